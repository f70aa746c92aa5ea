/** Estimates how many bytes a request or its reply takes on the link. */
import type { Command, Request } from "../../contract/requests.ts";
import { requestBytes } from "../../contract/validate.ts";

export function sizeOf(request: Request): number {
  try {
    return requestBytes(request as Command) || 0;
  } catch {
    // The engine refuses a malformed request with a clear error.
    return 0;
  }
}

/** Counts the text in a reply of any form. On PostgreSQL, a read can return the answer of a statement. */
export function replyBytes(reply: unknown): number {
  if (typeof reply === "string") return reply.length;
  if (typeof reply !== "object" || reply === null) return 0;
  let bytes = 0;
  for (const part of Object.values(reply)) bytes += replyBytes(part);
  return bytes;
}
