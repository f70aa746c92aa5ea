/** The results that all primitives share. */
import type { Refused } from "./object.ts";

/** The result of a request that succeeded. */
export interface Accepted {
  readonly ok: true;
  /** True if an earlier call had already made this change. */
  readonly duplicate: boolean;
}

export type Deleted = { readonly ok: true } | Refused<"not-found">;

/** Returns the result for a missing item or object. `what` is its name, such as `job 7`. */
export function notFound(what: string): Refused<"not-found"> {
  return { ok: false, reason: "not-found", why: `there is no ${what}` };
}

/** Returns the result of a call that has waited for `what`. */
export function deletedMeanwhile(what: string): Refused<"not-found"> {
  return { ok: false, reason: "not-found", why: `${what} was deleted while this call waited` };
}

/** Returns the result of deleting an item that has not ended. */
export function stillOpen(what: string): Refused<"open"> {
  return {
    ok: false,
    reason: "open",
    why: `${what} has not ended: wait for its end, or end it first`,
  };
}

/** Returns the result of a deletion: `ok` if the item existed, otherwise `not-found`. */
export function deleteResult(what: string, existed: boolean): Deleted {
  return existed ? { ok: true } : notFound(what);
}

/** Returns a copy without the fields that are undefined. */
export function withoutUndefined<T extends object>(fields: T): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T;
}
