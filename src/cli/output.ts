/**
 * Formats CLI output as tables or JSON. Errors go to standard error in the same format.
 *
 * Invariants:
 * - I1 With `json`, every line on standard output is one JSON document.
 * - I2 Byte strings are printed unambiguously. Control characters, backslashes and invalid UTF-8
 *   appear as \xNN, which `--escapes` accepts as input.
 * - I3 In JSON, bytes that are not UTF-8 appear as `{"base64": "…"}` instead of a string.
 */
import { type Bytes, printable, text, toArray, utf8 } from "../base/bytes.ts";
import { type Failure, fail } from "../base/errors.ts";
import type { KeyValue } from "../contract/requests.ts";

export type Format = "table" | "json";

/** The output streams of a command. */
export interface Terminal {
  readonly format: Format;
  /** Writes one line to standard output. */
  line(text: string): void;
  /** Writes one JSON document to standard output. */
  json(document: unknown): void;
  /** Writes the bytes to standard output unchanged. */
  raw(bytes: Bytes): void;
  /** Writes a progress message or warning to standard error, regardless of the format. */
  note(text: string): void;
  failure(failure: Failure, message: string): void;
}

/** Returns a terminal that writes to this process's stdout and stderr. */
export function processTerminal(format: Format): Terminal {
  return {
    format,
    line: (text) => void process.stdout.write(`${text}\n`),
    json: (document) => void process.stdout.write(`${JSON.stringify(document)}\n`),
    raw: (bytes) => void process.stdout.write(toArray(bytes)),
    note: (text) => void process.stderr.write(`${text}\n`),
    failure: (failure, message) => {
      const output = format === "json" ? JSON.stringify({ error: failure }) : message;
      process.stderr.write(`${output}\n`);
    },
  };
}

/** Formats a table without borders, so that both people and shell tools can read it. */
export async function table(
  heading: readonly string[],
  rows: readonly (readonly string[])[],
): Promise<string> {
  const { default: Table } = await import("cli-table3");
  const none = {
    top: "",
    "top-mid": "",
    "top-left": "",
    "top-right": "",
    bottom: "",
    "bottom-mid": "",
    "bottom-left": "",
    "bottom-right": "",
    left: "",
    "left-mid": "",
    mid: "",
    "mid-mid": "",
    right: "",
    "right-mid": "",
    middle: "  ",
  };
  const drawn = new Table({
    ...(heading.every((title) => title === "") ? {} : { head: [...heading] }),
    chars: none,
    style: { "padding-left": 0, "padding-right": 0, head: [], border: [] },
  });
  for (const row of rows) drawn.push([...row]);
  return drawn
    .toString()
    .split("\n")
    .map((line) => line.trimEnd())
    .join("\n");
}

/** Formats bytes as readable text that `--escapes` accepts as input. */
export function escapeBytes(bytes: Bytes): string {
  const read = text(bytes);
  if (utf8(read) !== bytes) return printable(bytes);
  // oxlint-disable-next-line no-control-regex -- control characters must not reach a terminal
  return read.replace(
    /[\x00-\x1f\x7f-\x9f\\\u2028\u2029\u202a-\u202e\u2066-\u2069]/g,
    (character) => printable(utf8(character)),
  );
}

/** Encodes bytes for JSON: as a string if they are UTF-8, otherwise as base64. */
export function jsonBytes(bytes: Bytes): string | { readonly base64: string } {
  const read = text(bytes);
  if (utf8(read) === bytes) return read;
  return { base64: Buffer.from(toArray(bytes)).toString("base64") };
}

/** Encodes a key-value pair for JSON. The 64-bit lease id becomes a hex string. */
export function jsonKeyValue(kv: KeyValue): Readonly<Record<string, unknown>> {
  return {
    key: jsonBytes(kv.key),
    value: jsonBytes(kv.value),
    createRevision: kv.createRevision,
    modRevision: kv.modRevision,
    version: kv.version,
    ...(kv.lease === 0n ? {} : { lease: hex(kv.lease) }),
  };
}

/**
 * Encodes an argument as UTF-8. With `escapes`, also decodes \xNN and \\, which reverses
 * `escapeBytes`.
 */
export function argumentBytes(argument: string, escapes: boolean): Bytes {
  if (!escapes) return utf8(argument);
  const parts = argument.split(/(\\x[0-9a-fA-F]{2}|\\\\)/);
  return parts.map((part) => unescapePart(part, argument)).join("") as Bytes;
}

function unescapePart(part: string, argument: string): Bytes {
  if (part === "\\\\") return "\\" as Bytes;
  if (/^\\x[0-9a-fA-F]{2}$/.test(part)) {
    return String.fromCharCode(Number.parseInt(part.slice(2), 16)) as Bytes;
  }
  if (!part.includes("\\")) return utf8(part);
  throw fail("INVALID", {
    object: `argument ${JSON.stringify(argument)}`,
    what: "has a backslash that is not followed by xNN",
    remedy: "Write a backslash as \\\\, a byte as \\xNN, or leave out --escapes.",
  });
}

/** Formats a lease or member id as unsigned hexadecimal. */
export function hex(id: bigint): string {
  return BigInt.asUintN(64, id).toString(16);
}

/** Quotes a word for a POSIX shell, unless it is safe as it is. */
export function quoteForShell(word: string): string {
  return /^[\w@%+:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
