/**
 * Validates values with a user's schema. Supports any library that implements Standard Schema 1,
 * such as zod, valibot and arktype.
 */

type Issue = {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
};

type Outcome<Out> =
  | { readonly value: Out; readonly issues?: undefined }
  | { readonly issues: readonly Issue[] };

export interface StandardSchema<In = unknown, Out = In> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Outcome<Out> | Promise<Outcome<Out>>;
    readonly types?: { readonly input: In; readonly output: Out } | undefined;
  };
}

export type InputOf<S> = S extends StandardSchema<infer In, unknown> ? In : never;
export type OutputOf<S> = S extends StandardSchema<unknown, infer Out> ? Out : never;

export type Checked<T> = { readonly value: T } | { readonly problem: string };

/**
 * Validates `value`. Returns the schema's output, or a description of the issues. Without a schema,
 * every value is valid.
 */
export async function validateWithSchema<Out>(
  schema: StandardSchema<unknown, Out> | undefined,
  value: unknown,
): Promise<Checked<Out>> {
  if (schema === undefined) return { value: value as Out };
  return describeOutcome(await schema["~standard"].validate(value));
}

/** Like `validateWithSchema`, for calls that cannot wait. An asynchronous schema is a problem. */
export function validateAtOnce<Out>(
  schema: StandardSchema<unknown, Out> | undefined,
  value: unknown,
): Checked<Out> {
  if (schema === undefined) return { value: value as Out };
  const outcome = schema["~standard"].validate(value);
  if (!("then" in outcome)) return describeOutcome(outcome);
  outcome.catch(() => {});
  return { problem: "the schema is asynchronous" };
}

function describeOutcome<Out>(outcome: Outcome<Out>): Checked<Out> {
  if (outcome.issues === undefined) return { value: outcome.value };
  return { problem: issuesText(outcome.issues) };
}

export function issuesText(issues: readonly Issue[]): string {
  const messages = issues.map(({ message, path = [] }) => {
    const at = path.map((part) => String(typeof part === "object" ? part.key : part)).join(".");
    return at === "" ? message : `${at}: ${message}`;
  });
  return messages.join("; ");
}
