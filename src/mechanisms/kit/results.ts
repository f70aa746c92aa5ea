/** The results that all primitives share. */
import type { Refused } from "./object.ts";

/** A request has succeeded. */
export interface Accepted {
  readonly ok: true;
  /** True if an earlier call had already made this change. */
  readonly duplicate: boolean;
}

export type Deleted = { readonly ok: true } | Refused<"not-found">;

/** The result for a missing item or object. `what` names it, as in `job 7`. */
export function notFound(what: string): Refused<"not-found"> {
  return { ok: false, reason: "not-found", why: `there is no ${what}` };
}

/** The result of deleting `what`. */
export function deleted(what: string, existed: boolean): Deleted {
  return existed ? { ok: true } : notFound(what);
}
