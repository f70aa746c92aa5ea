/** Bounds the space taken by a key that an outsider chooses, such as the name in a login form. */
import { utf8 } from "../../../base/bytes.ts";
import type { Sha256 } from "../../../base/ports/digest.ts";
import { fingerprint } from "./fingerprint.ts";

const KEY_BYTES_MAX = 256;
/**
 * Matches the start of a key, without splitting an escape sequence of `keyPart`. Even at four bytes
 * per character, the match leaves room for the hash.
 */
const HEAD = /^.{46,48}(?<!%2?)/su;

/**
 * Returns `key` if it has at most 256 bytes. Otherwise returns its first characters, `#` and its
 * hash. The result maps to itself, so a listed key can be used in place of the original.
 */
export function boundedKey(key: string, sha256: Sha256): string {
  // A UTF-16 code unit takes at most three bytes.
  if (3 * key.length <= KEY_BYTES_MAX || utf8(key).length <= KEY_BYTES_MAX) return key;
  return `${HEAD.exec(key)?.[0] ?? ""}#${fingerprint(key, sha256)}`;
}
