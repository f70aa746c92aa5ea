/** Converts the backend's replies to the results of the public API. */
import { assert } from "../../../base/assert.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import type { Refused } from "../../kit/object/object.ts";
import type { Accepted } from "../../kit/object/results.ts";
import type { Hold, Stocked } from "./handle.ts";
import { freeOf, type HoldState, type StoredHold } from "./layout.ts";
import type { Reply } from "./procedures.ts";

/** Asserts that a reply is one of `kinds`, and narrows its type. */
export function expectReply<K extends Reply["is"]>(
  reply: Reply,
  ...kinds: readonly K[]
): Reply & { readonly is: K } {
  assert(kinds.includes(reply.is as K), "the kind of reply matches the step");
  return reply as Reply & { readonly is: K };
}

export function holdOf(stored: StoredHold): Hold {
  const { id, state, customer, line, units, quantity, expiresAt, token, key } = stored;
  return {
    id,
    state,
    for: customer,
    line,
    units,
    quantity,
    expiresAt: dateOf(expiresAt),
    token,
    key,
  };
}

type RefusalReason<S> = Exclude<HoldState, S | "confirming"> | "not-found";

/**
 * Returns the result of a step that requires a hold in the state `needed`. A successful result
 * includes the fields of `more`.
 */
export function resultOf<S extends "held" | "sold", M extends object>(
  id: string,
  given: Reply,
  needed: S,
  more: M,
): (Hold & M & { readonly ok: true }) | Refused<RefusalReason<S>> {
  const reply = expectReply(given, "done", "same", "capped", "refused");
  if (reply.is !== "refused") return { ok: true, ...holdOf(reply.hold), ...more };
  const reason = (reply.hold?.state ?? "not-found") as RefusalReason<S>;
  return { ok: false, reason, why: `hold ${id} ${describeRefusal(reply.hold, needed)}` };
}

/** Returns the result of a step that moves a hold from the state `needed` to the state `end`. */
export function endResultOf<S extends "held" | "sold", E extends "voided" | "restocked">(
  id: string,
  reply: Reply,
  needed: S,
  end: E,
): (Hold & Accepted) | Refused<Exclude<RefusalReason<S>, E>> {
  if (reply.is === "refused" && reply.hold?.state === end)
    return { ok: true, ...holdOf(reply.hold), duplicate: true };
  const result = resultOf(id, reply, needed, { duplicate: false });
  return result.ok ? result : (result as Refused<Exclude<RefusalReason<S>, E>>);
}

function describeRefusal(hold: StoredHold | undefined, needed: HoldState): string {
  if (hold === undefined) return "does not exist, or ended more than keepMs ago";
  if (hold.state === "expired") return `expired at ${dateOf(hold.expiresAt).toISOString()}`;
  if (hold.state === "sold") return `was already confirmed with key ${hold.key}`;
  return `is ${hold.state}, not ${needed}`;
}

export function stockResultOf(given: Reply): Stocked {
  const reply = expectReply(given, "seen", "short", "exists");
  if (reply.is === "exists") {
    const why = `the total is already ${reply.total}; to change it, give the option overwrite`;
    return { ok: false, reason: "exists", why };
  }
  if (reply.is === "seen")
    return { ok: true, total: reply.totals.total, free: freeOf(reply.totals) };
  return {
    ok: false,
    reason: reply.reason === "not-found" ? "not-found" : "taken",
    why: reply.why,
  };
}
