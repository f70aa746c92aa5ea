/**
 * Parses a transaction in etcdctl's syntax. Empty lines separate its three parts: the conditions,
 * the operations to run if all conditions are true, and the operations to run otherwise.
 *
 *     mod("config/limit") = "3"
 *     value("config/owner") != "ann"
 *
 *     put config/limit 4
 *     get config/ --prefix
 *
 *     get config/limit
 *
 * Invariants:
 * - I1 The error for invalid input includes the line number.
 * - I2 Quoting works as in a shell: '…' is literal, and "…" supports \" and \\.
 */
import { utf8 } from "../base/bytes.ts";
import { fail } from "../base/errors.ts";
import type { Compare, TxnOperation, TxnRequest } from "../contract/requests.ts";
import { camelCase, Flags, parseId, parseInteger } from "./flags.ts";
import { keyRange } from "./key-range.ts";

const RESULTS = { "=": "equal", "!=": "notEqual", "<": "less", ">": "greater" } as const;
const NUMBERS = {
  ver: "version",
  version: "version",
  c: "create",
  create: "create",
  m: "mod",
  mod: "mod",
} as const;
const VALUES = ["val", "value"];
/** Matches a quoted string. It may contain any character, including the line separator U+2028. */
const QUOTED = String.raw`'[^']*'|"(?:[^"\\]|\\.)*"`;
const CONDITION = new RegExp(
  String.raw`^(\w+)\(((?:[^'")]|${QUOTED})+)\)\s*(!=|=|<|>)\s*(.+)$`,
  "s",
);

interface Line {
  readonly number: number;
  readonly text: string;
}

/** Parses a transaction. Throws INVALID (definite) for a syntax error. */
export function parseTxn(source: string): TxnRequest {
  const [compare = [], success = [], failure = [], ...more] = splitParts(source);
  const beyond = more.flat()[0];
  if (beyond !== undefined)
    throw syntaxError(beyond, "is a fourth part", "Give at most three parts.");
  return {
    kind: "txn",
    compare: compare.map(parseCompare),
    success: success.map(parseOperation),
    failure: failure.map(parseOperation),
  };
}

/** Splits the text into parts at empty lines. Skips comment lines, which start with #. */
function splitParts(source: string): readonly (readonly Line[])[] {
  const found: Line[][] = [[]];
  for (const [at, raw] of source.replace(/\n$/, "").split("\n").entries()) {
    const text = raw.trim();
    if (text === "") found.push([]);
    else if (!text.startsWith("#")) found.at(-1)?.push({ number: at + 1, text });
  }
  return found;
}

function parseCompare(line: Line): Compare {
  const match = CONDITION.exec(line.text);
  const [, kind = "", keyText = "", sign = "", wantedText = ""] = match ?? [];
  const [key, ...otherKeys] = splitWords(line, keyText);
  const [wanted, ...others] = splitWords(line, wantedText);
  if (
    match === null ||
    key === undefined ||
    wanted === undefined ||
    otherKeys.length + others.length > 0
  )
    throw syntaxError(line, "is not a condition", 'Write for example mod("config/limit") = "3".');
  return {
    key: utf8(unquote(key)),
    result: RESULTS[sign as keyof typeof RESULTS],
    target: parseTarget(line, kind, unquote(wanted)),
  };
}

function parseTarget(line: Line, kind: string, wanted: string): Compare["target"] {
  const object = `line ${line.number} of the transaction`;
  if (VALUES.includes(kind)) return { kind: "value", value: utf8(wanted) };
  if (kind === "lease") return { kind: "lease", value: parseId(object, wanted) };
  const number = NUMBERS[kind as keyof typeof NUMBERS] as (typeof NUMBERS)["mod"] | undefined;
  if (number === undefined) {
    const what = `compares ${JSON.stringify(kind)}`;
    throw syntaxError(line, what, "Compare value, version, create, mod or lease.");
  }
  return { kind: number, value: parseInteger(object, wanted, 0) };
}

const BOOLEAN_FLAGS = new Set(["prefix", "keys-only", "count-only", "prev-kv"]);
const VALUE_FLAGS = new Set(["range-end", "lease", "limit", "rev"]);
const OPERANDS = { put: 2, get: 1, del: 1 } as const;
/** A flag that `del` ignored, such as `--limit`, would delete more than the user meant. */
const FLAGS_OF: Readonly<Record<string, readonly string[]>> = {
  put: ["lease", "prev-kv"],
  del: ["prefix", "range-end", "prev-kv"],
};

function parseOperation(line: Line): TxnOperation {
  const [first = "", ...rest] = splitWords(line, line.text);
  const command = unquote(first);
  const { operands, flags } = split(line, rest, command);
  const expected = OPERANDS[command as keyof typeof OPERANDS] as number | undefined;
  if (expected === undefined) {
    throw syntaxError(
      line,
      `has the unknown command ${JSON.stringify(command)}`,
      "Write put KEY VALUE, get KEY or del KEY.",
    );
  }
  if (operands.length !== expected)
    throw syntaxError(
      line,
      `has ${operands.length} operands`,
      `Give ${command} exactly ${expected}.`,
    );
  const [key = "", value = ""] = operands;
  const prevKv = flags.on("prev-kv");
  if (command === "put")
    return { kind: "put", key: utf8(key), value: utf8(value), lease: flags.id("lease"), prevKv };
  const range = keyRange(key, flags);
  if (command === "del") return { kind: "deleteRange", ...range, prevKv };
  return {
    kind: "range",
    ...range,
    limit: flags.integer("limit", 1),
    revision: flags.integer("rev", 1),
    keysOnly: flags.on("keys-only"),
    countOnly: flags.on("count-only"),
  };
}

/**
 * Separates flags from operands. A quoted word is always an operand, even if its text starts with
 * `--`.
 */
function split(
  line: Line,
  given: readonly string[],
  command: string,
): { readonly operands: readonly string[]; readonly flags: Flags } {
  const operands: string[] = [];
  const values: Record<string, unknown> = {};
  for (let at = 0; at < given.length; at++) {
    const word = unquote(given[at] ?? "");
    const [name = "", joined] = word.replace(/^--/, "").split(/=(.*)/s, 2);
    if (given[at]?.startsWith("--") !== true) operands.push(word);
    else if (Object.hasOwn(FLAGS_OF, command) && FLAGS_OF[command]?.includes(name) !== true)
      throw syntaxError(line, `has the flag ${word}, which ${command} does not take`, "Remove it.");
    else if (BOOLEAN_FLAGS.has(name) && joined !== undefined)
      throw syntaxError(line, `gives --${name} a value`, "Write the flag alone, or leave it out.");
    else if (BOOLEAN_FLAGS.has(name)) values[camelCase(name)] = true;
    else if (VALUE_FLAGS.has(name)) values[camelCase(name)] = joined ?? unquote(given[++at] ?? "");
    else throw syntaxError(line, `has the unknown flag ${word}`, "quorate help txn lists them.");
  }
  return { operands, flags: new Flags(values) };
}

/** Splits text into words and keeps their quotes. */
function splitWords(line: Line, text: string): readonly string[] {
  const found: string[] = [];
  const word = new RegExp(String.raw`\s*((?:[^\s'"]|${QUOTED})+)`, "gsy");
  let end = 0;
  for (const match of text.matchAll(word)) {
    end = match.index + match[0].length;
    found.push(match[1] ?? "");
  }
  if (text.slice(end).trim() !== "")
    throw syntaxError(
      line,
      "has a quote that is not closed",
      'Close it, or write it as \\" within "…".',
    );
  return found;
}

function unquote(word: string): string {
  return word.replace(
    /'([^']*)'|"((?:[^"\\]|\\.)*)"/gs,
    (_, plain?: string, escaped?: string) => plain ?? (escaped ?? "").replace(/\\(["\\])/g, "$1"),
  );
}

function syntaxError(line: Line, what: string, remedy: string): Error {
  return fail("INVALID", {
    object: `line ${line.number} of the transaction`,
    what: `${JSON.stringify(line.text)} ${what}`,
    remedy,
  });
}
