/** Lets a decision about an item apply only to the item that the caller has seen. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject, Refused } from "../object/object.ts";

export interface IfMatchOptions extends CallOptions {
  /**
   * The `etag` that `get` or `list` has shown. If the item has another one now, the call changes
   * nothing and returns "changed". Default: no condition.
   */
  readonly ifMatch?: string | undefined;
}

/** Returns `ifMatch` and the other options. Throws INVALID unless it is a string or absent. */
export function splitIfMatch<O extends IfMatchOptions>(
  on: PrimitiveObject,
  options: O | undefined,
): [string | undefined, O | undefined] {
  if (options?.ifMatch === undefined) return [undefined, options];
  const { ifMatch, ...rest } = options;
  if (typeof ifMatch === "string") return [ifMatch, rest as O];
  throw on.invalidValue("ifMatch", ifMatch, "Give the etag that get or list has shown.");
}

export const HAS_CHANGED = "has changed since it was read: look at it again";

/** Returns the result for an item that fails its condition. `what` is its name, such as `key 7`. */
export function changed(what: string): Refused<"changed"> {
  return { ok: false, reason: "changed", why: `${what} ${HAS_CHANGED}` };
}
