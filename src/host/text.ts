/** Turns the bytes of a user's file or input into text. */
import { readFileSync } from "node:fs";
import { fail } from "../base/errors.ts";

const UTF_8 = new TextDecoder("utf-8", { fatal: true });

/** Drops a byte order mark. Throws INVALID, which names `object`, if the bytes are not UTF-8. */
export function decodeText(bytes: Uint8Array, object: string): string {
  try {
    return UTF_8.decode(bytes);
  } catch (error) {
    const remedy = "Save it as UTF-8. In PowerShell, add -Encoding utf8.";
    throw fail("INVALID", { object, what: "is not UTF-8", remedy }, error);
  }
}

/** Throws the error of the file system, or that of `decodeText`. */
export function readTextFile(path: string): string {
  return decodeText(readFileSync(path), `file ${path}`);
}

/**
 * Returns the place and reason of an error of `JSON.parse`: `line 3, column 19: Expected …`. It quotes
 * nothing of `text`, which may hold secrets.
 */
export function locateJsonError(text: string, { message }: SyntaxError): string {
  const found = /^(.*?),? (?:in JSON )?at position (\d+)/.exec(message);
  if (found === null && !message.includes("end of JSON"))
    return "it has an unexpected character, such as a comma before ] or text without quotes";
  const position = found === null ? text.trimEnd().length : Number(found[2]);
  const before = text.slice(0, position).split("\n");
  const column = (before.at(-1) ?? "").length + 1;
  return `line ${before.length}, column ${column}: ${found?.[1] ?? message}`;
}
