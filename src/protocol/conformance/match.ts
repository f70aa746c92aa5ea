/** Fills in the variables of a case, and compares a response with what the case expects. */

export type Variables = Readonly<Record<string, unknown>>;

/** Replaces `"$a.id"` with that value, and `${a.id}` inside a text with its text. */
export function fill(template: unknown, variables: Variables): unknown {
  if (Array.isArray(template)) return template.map((each) => fill(each, variables));
  if (isObject(template))
    return Object.fromEntries(
      Object.entries(template).map(([name, each]) => [name, fill(each, variables)]),
    );
  if (typeof template !== "string") return template;
  if (/^\$[a-z][\w.]*$/i.test(template)) return lookUp(template.slice(1), variables);
  return template.replaceAll(/\$\{([\w.]+)\}/g, (_, path: string) =>
    String(lookUp(path, variables)),
  );
}

function lookUp(path: string, variables: Variables): unknown {
  const step = (value: unknown, name: string): unknown => (value as Variables | undefined)?.[name];
  const found = path.split(".").reduce(step, variables);
  if (found === undefined) throw new Error(`$${path} has no value`);
  return found;
}

const OPERATORS: Readonly<Record<string, (actual: unknown, operand: never) => boolean>> = {
  $gt: (actual, than: number | string) =>
    typeof actual === typeof than && (actual as typeof than) > than,
  $absent: (actual, isAbsent: boolean) => (actual === undefined) === isAbsent,
};

/** Describes the first difference. An object may have more fields than expected. */
export function mismatch(
  expected: unknown,
  actual: unknown,
  path = "response",
): string | undefined {
  const differs = `${path} is ${JSON.stringify(actual)?.slice(0, 400)}, expected ${JSON.stringify(expected)}`;
  if (typeof expected !== "object" || expected === null)
    return expected === actual ? undefined : differs;
  const entries = Object.entries(expected);
  const [name = "", operand] = entries[0] ?? [];
  const operator = Object.hasOwn(OPERATORS, name) ? OPERATORS[name] : undefined;
  if (operator !== undefined) return operator(actual, operand as never) ? undefined : differs;
  const isAlike = Array.isArray(expected)
    ? Array.isArray(actual) && actual.length === expected.length
    : isObject(actual);
  if (!isAlike) return differs;
  return entries
    .map(([field, each]) => mismatch(each, (actual as Variables)[field], `${path}.${field}`))
    .find((each) => each !== undefined);
}

function isObject(value: unknown): value is Variables {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
