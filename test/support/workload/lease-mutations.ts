/**
 * Edits to a valid history that violate the guarantees of leases. The checker must detect each
 * edit.
 */
import type { Delivered, HistoryEvent } from "../../../src/testing/checker/history/history.ts";
import { withResult, pickOne, pairs } from "./edit.ts";
import type { Mutation } from "./mutations.ts";

const LONG_TTL_MS = 100_000;

/** Returns the ids of the leases that a client tried to revoke. */
function revokedIds(events: readonly HistoryEvent[]): ReadonlySet<bigint> {
  return new Set(
    events.flatMap((event) =>
      event.type === "invoke" && event.call.kind === "leaseRevoke" ? [event.call.id] : [],
    ),
  );
}

/** Reports whether any operation other than a campaign has an unknown outcome. */
function isLossy(events: readonly HistoryEvent[]): boolean {
  const ended = new Set(
    events.flatMap((event) =>
      event.type === "answer" || event.type === "definite" ? [event.op] : [],
    ),
  );
  return events.some(
    (event) => event.type === "invoke" && !ended.has(event.op) && event.call.kind !== "campaign",
  );
}

/**
 * Finds the lease expiries in a history. A watch's delete event counts as an expiry if no completed
 * operation caused it. Returns the deleted keys and their leases by revision.
 */
function findExpiries(
  events: readonly HistoryEvent[],
): ReadonlyMap<number, ReadonlyMap<string, bigint>> {
  const made = new Set(
    pairs(events, "put", "txn", "deleteRange", "leaseRevoke").map(({ answer }) => answer.revision),
  );
  const found = new Map<number, Map<string, bigint>>();
  for (const event of events) {
    if (event.type !== "batch") continue;
    for (const { kind, kv, prevKv } of event.events) {
      if (kind !== "delete" || made.has(kv.modRevision) || !prevKv?.lease) continue;
      const keys = found.get(kv.modRevision) ?? new Map<string, bigint>();
      found.set(kv.modRevision, keys.set(kv.key, prevKv.lease));
    }
  }
  return found;
}

export const LEASE_MUTATIONS: readonly Mutation[] = [
  {
    name: "a lease that expired early",
    check: "lease",
    apply(events, chance) {
      if (isLossy(events)) return undefined;
      const wanted = revokedIds(events);
      const gone = new Set(
        [...findExpiries(events).values()].flatMap((keys) => [...keys.values()]),
      );
      const grants = pairs(events, "leaseGrant").filter(
        ({ answer }) => gone.has(answer.id) && !wanted.has(answer.id),
      );
      const grant = pickOne(grants, chance);
      return grant && withResult(events, grant, { ...grant.answer, ttlMs: LONG_TTL_MS });
    },
  },
  {
    name: "a keep-alive that reports a live lease as expired",
    check: "lease",
    apply(events, chance) {
      const wanted = revokedIds(events);
      const alive = pairs(events, "leaseKeepAlive").filter(({ invoke, answer, from, to }) => {
        const { id } = invoke.call;
        const repliedAt = (events[to] as HistoryEvent).at;
        const renewed = pairs(events, "leaseGrant", "leaseKeepAlive").some((other) => {
          const same = "id" in other.answer ? other.answer.id === id : other.invoke.call.id === id;
          const sent = (events[other.from] as HistoryEvent).at;
          return (
            same &&
            other.from !== from &&
            other.from < to &&
            other.answer.ttlMs > 0 &&
            sent + other.answer.ttlMs > repliedAt
          );
        });
        return answer.ttlMs > 0 && !wanted.has(id) && renewed;
      });
      const found = pickOne(alive, chance);
      return found && withResult(events, found, { ...found.answer, ttlMs: 0 });
    },
  },
  {
    name: "a lease that left a key behind",
    check: "watch",
    apply(events, chance) {
      if (isLossy(events)) return undefined;
      const several = [...findExpiries(events)].filter(([, keys]) => keys.size > 1);
      const found = pickOne(several, chance);
      if (found === undefined) return undefined;
      const [revision, keys] = found;
      const left = pickOne([...keys.keys()], chance);
      const seen = (batch: Delivered): Delivered => ({
        ...batch,
        events: batch.events.filter(({ kv }) => kv.modRevision !== revision || kv.key !== left),
      });
      return events.map((event) => (event.type === "batch" ? seen(event) : event));
    },
  },
];
