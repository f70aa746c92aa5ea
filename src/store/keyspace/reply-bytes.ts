/**
 * Computes an upper bound on the size of a stored reply in a log entry. The reply is logged with
 * its command's writes, so it needs a size limit too.
 */
import { utf8 } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import type { Reply } from "../../contract/requests.ts";

/**
 * Maximum size of a reply that is stored for retries. To get a larger reply, the client must send
 * the command without a caller id. The command is then not deduplicated. A procedure's result
 * always has this limit.
 */
export const REPLY_BYTES_MAX: number = 4 << 20;
/** Upper bound on the encoded size of a number, length or flag. */
const SCALAR_BYTES = 9;

/** Returns an upper bound on the reply's encoded size, in linear time. */
export function replyBytes(reply: Reply): number {
  return reply.ok ? shapeBytes(reply.response) : utf8(JSON.stringify(reply.failure)).length;
}

const MESSAGE_LENGTH_MAX = 2_000;

/** Cuts the texts of an error, which can quote a client's arguments or a stored value. */
export function shortened(failure: Failure): Failure {
  return { ...failure, object: cut(failure.object), what: cut(failure.what) };
}

function cut(text: string): string {
  return text.length > MESSAGE_LENGTH_MAX ? `${text.slice(0, MESSAGE_LENGTH_MAX)}…` : text;
}

function shapeBytes(value: unknown): number {
  // A decoded reply must have the size of its original, which may omit such a field.
  if (value === undefined) return 0;
  if (typeof value === "string") return SCALAR_BYTES + value.length;
  if (typeof value !== "object" || value === null) return SCALAR_BYTES;
  let bytes = SCALAR_BYTES;
  const fields = value as Readonly<Record<string, unknown>>;
  for (const name in fields) bytes += shapeBytes(fields[name]);
  return bytes;
}
