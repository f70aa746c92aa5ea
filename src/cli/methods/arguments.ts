/** Turns the operands and flags of a command line into the input of a method. */
import { fail, type QuorateError } from "../../base/errors.ts";
import { requireLimits } from "../../protocol/input.ts";
import type { Flags } from "../flags.ts";
import { accepts, describeValues, type Field, isSwitch } from "./fields.ts";

export type Input = Readonly<Record<string, unknown>>;

interface Given {
  /** The call, for messages: `queue emails add`. */
  readonly call: string;
  readonly values: readonly string[];
  readonly flags: Flags;
  /** All flags of the command. Those that are not in `fields` are refused. */
  readonly known: readonly string[];
}

/** Returns the validated input. Throws INVALID, which names the operand or flag. */
export function parseInput(fields: readonly Field[], { call, values, flags, known }: Given): Input {
  const operands = fields.filter(({ flag }) => flag === undefined);
  if (values.length > operands.length) {
    const wanted = operands.map(({ label }) => label).join(" ");
    throw invalid(call, `was given ${values.length} values`, `Give ${wanted || "none"}.`);
  }
  const extra = known.find((each) => flags.has(each) && !fields.some(({ flag }) => flag === each));
  if (extra !== undefined) throw invalid(call, `takes no --${extra}`, "Leave it out.");
  const entries = fields.map((field, at) => {
    if (isSwitch(field) && flags.on(field.flag ?? "")) return [field.name, true] as const;
    const text = field.flag === undefined ? values[at] : flags.text(field.flag);
    if (text === undefined && !field.isOptional)
      throw invalid(call, `needs ${field.label}`, `Give ${describeValues(field)}.`);
    return [field.name, validate(field, text)] as const;
  });
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/** Returns the value of one operand or flag. Throws INVALID. */
export function validate(field: Field, text: string | undefined): unknown {
  const parsed = field.schema.safeParse(text === undefined ? undefined : valueOf(field, text));
  if (parsed.success) return parsed.data;
  const { path = [], message = "" } = parsed.error.issues[0] ?? {};
  const why = message
    .replace(/^Invalid \w+(: )?/, "")
    .replace(/^./, (first) => first.toLowerCase());
  const what = `${JSON.stringify(text)} is not valid${why && `: ${why}`}`;
  throw invalid([field.label, ...path].join("."), what, `Give ${describeValues(field)}.`);
}

/** Parses an argument as its field's type. For example, `42` stays a string if it is an id. */
function valueOf(field: Field, text: string): unknown {
  // An argument such as "$(cat file)" may begin with a byte order mark, which `trim` removes.
  const json = tryParseJson(text.trim());
  const exact = (): unknown => (requireLimits(text), json);
  if (/^\s*[{[]/.test(text) && accepts(field, "unknown", "array", "object", "record")) {
    if (json !== undefined) return exact();
    const remedy = `Put JSON in single quotes, as '{"to":"ann"}'. For text, give a JSON string, as '"[draft]"'.`;
    throw invalid(
      field.label,
      `${JSON.stringify(text)} begins like JSON, but is not valid`,
      remedy,
    );
  }
  if (json !== undefined && accepts(field, "unknown")) return exact();
  if (typeof json === "number" && accepts(field, "number")) return json;
  return accepts(field, "array") && !accepts(field, "string") ? text.split(",") : text;
}

export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

export function invalid(object: string, what: string, remedy: string): QuorateError {
  return fail("INVALID", { object, what, remedy });
}
