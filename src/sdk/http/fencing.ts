/**
 * Formats and checks the header `Fencing-Token: 1093;holder=<percent-encoded>`, independently of
 * any framework.
 */
import { QuorateError } from "../../base/errors.ts";
import { ownerOf, type Guarded, type Owner } from "../../mechanisms/selection/guard/guard.ts";
import { isOutage, problem, type HttpResponse } from "./idempotency.ts";

export const FENCING_TOKEN = "fencing-token";

/** The part of `q.guard(…)` that the middleware uses. */
export interface Guard {
  admit(owner: Guarded): Promise<void>;
}

export interface FencedOptions<R> {
  /** Returns the guard of the requested resource, such as `q.guard(["report", id])`. */
  readonly guard: (request: R) => Guard | Promise<Guard>;
}

/**
 * Returns the header that `fenced` checks. Throws INVALID unless `owner` has a token and a holder.
 */
export function fencingHeaders(owner: Owner): { readonly "Fencing-Token": string } {
  const { token, holder } = ownerOf("header Fencing-Token", owner);
  return { "Fencing-Token": `${token};holder=${encodeURIComponent(holder)}` };
}

/**
 * Checks the header against `guard`. Returns the admitted token and holder, or an error response.
 */
export async function checkFence(guard: Guard, header: unknown): Promise<Guarded | HttpResponse> {
  const form = "Send Fencing-Token: <token>;holder=<name>.";
  if (typeof header !== "string")
    return problem(428, "token-missing", "The fencing token is missing", form);
  const owner = parseHeader(header);
  if (owner === undefined)
    return problem(400, "token-invalid", "The fencing token is invalid", form);
  try {
    await guard.admit(owner);
    return owner;
  } catch (error) {
    // The response omits the newer token, because a client could copy it.
    if (QuorateError.is(error, "STALE_TOKEN"))
      return problem(412, "token-stale", "There is a newer holder", "Acquire the lock again.");
    if (!isOutage(error)) throw error;
    const title = "The fencing token cannot be checked";
    return problem(503, "unavailable", title, "Try again.", [["retry-after", "1"]]);
  }
}

function parseHeader(header: string): Guarded | undefined {
  const [, digits, holder = ""] = /^(\d{1,16}); ?holder=([^\s,;]{0,4096})$/.exec(header) ?? [];
  if (!Number.isSafeInteger(Number(digits))) return undefined;
  try {
    return { token: Number(digits), holder: decodeURIComponent(holder) };
  } catch {
    return undefined;
  }
}
