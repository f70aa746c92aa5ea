/**
 * Parses and validates request headers.
 *
 * Source: RFC 9113, §8.2 and §8.3. Extended CONNECT is not supported, and gRPC headers are
 * interpreted elsewhere.
 */
import type { HeaderField } from "./hpack-static.ts";

/**
 * The headers of a request. Requests with identical headers on one connection may share this
 * object.
 */
export interface RequestHead {
  readonly method: string;
  /** Empty for CONNECT. */
  readonly path: string;
  /** The declared body length, if any. */
  readonly contentLength: number | undefined;
  readonly fields: readonly HeaderField[];
}

/** Returns the value of the first field called `name`. */
export function fieldOf(head: RequestHead, name: string): string | undefined {
  return head.fields.find((field) => field[0] === name)?.[1];
}

const PSEUDO: readonly string[] = [":method", ":scheme", ":path", ":authority"];
const CONNECTION_HEADERS: readonly string[] = [
  ...["connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade"],
];
const COLON = 0x3a;
/** RFC 9110's tokens, without upper case. */
const NAME = /^[!#$%&'*+\-.^_`|~0-9a-z]+$/;
/** Forbids NUL, CR and LF anywhere, and whitespace at either end. */
const VALUE = /^(?![ \t])[^\0\r\n]*(?<![ \t])$/;
const LENGTH = /^\d{1,15}$/;

/** Parses `fields` as a request head. Returns undefined if they are malformed. */
export function parseRequestHead(fields: readonly HeaderField[]): RequestHead | undefined {
  const pseudo: (string | undefined)[] = [];
  let length: string | undefined;
  let regular = false;
  for (const field of fields) {
    const [name, value] = field;
    if (name.charCodeAt(0) === COLON) {
      const which = PSEUDO.indexOf(name);
      if (regular || which < 0 || pseudo[which] !== undefined) return undefined;
      if (!VALUE.test(value)) return undefined;
      pseudo[which] = value;
      continue;
    }
    regular = true;
    if (!isValidField(field)) return undefined;
    if (name !== "content-length") continue;
    if (!LENGTH.test(value) || (length !== undefined && length !== value)) return undefined;
    length = value;
  }
  if (!areValidPseudoFields(pseudo)) return undefined;
  const contentLength = length === undefined ? undefined : Number(length);
  return { method: pseudo[0] ?? "", path: pseudo[2] ?? "", contentLength, fields };
}

/** Returns whether `fields` are valid trailers. */
export function areValidTrailers(fields: readonly HeaderField[]): boolean {
  return fields.every(isValidField);
}

function areValidPseudoFields([method = "", scheme, path, authority]: readonly (
  | string
  | undefined
)[]): boolean {
  if (method === "CONNECT")
    return scheme === undefined && path === undefined && authority !== undefined;
  return [method, scheme ?? "", path ?? ""].every((value) => value !== "");
}

function isValidField([name, value]: HeaderField): boolean {
  if (!NAME.test(name) || !VALUE.test(value) || CONNECTION_HEADERS.includes(name)) return false;
  return name !== "te" || value === "trailers";
}
