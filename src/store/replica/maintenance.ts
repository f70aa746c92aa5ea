/**
 * The leader's periodic maintenance. It revokes expired leases, drops the deduplication state of
 * idle clients, compacts old history and updates the CLOCK alarm. These changes are evaluated and
 * logged like client commands.
 */
import { isServing } from "../../contract/move.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Head } from "../keyspace/head.ts";
import type { KeyspaceTime } from "../keyspace/keyspace-time.ts";
import type { ReplicaOutput, Retention } from "./inputs.ts";

export interface MaintenanceParts {
  readonly base: Base;
  readonly head: Head;
  readonly time: KeyspaceTime;
  readonly retention: Retention;
}

/** Maximum number of leases revoked per tick. */
const EXPIRIES_PER_TICK = 512;
/** Maximum number of idle callers closed per tick. */
const CLOSINGS_PER_TICK = 4_096;

/** Maximum number of keys reported for an expired lease. */
const REPORTED_KEYS_MAX = 100;

export function maintain(
  parts: MaintenanceParts,
  time: number,
  monotonicMs: number,
  outputs: ReplicaOutput[],
): void {
  const { base, head, retention } = parts;
  // Leases do not expire during a move. They get their full TTL when the store serves again.
  const isFrozen = !head.isServing || !isServing(base.move);
  for (const id of isFrozen ? [] : base.leases.expired(monotonicMs, EXPIRIES_PER_TICK)) {
    // The limit on uncommitted bytes is reached. The next tick revokes the remaining leases.
    if (head.full) break;
    if (head.isLive(id)) outputs.push(...reportExpiry(base, id));
    head.expire(id);
  }
  if (head.full) return;
  // The changes proposed below may duplicate changes that are not committed yet, which is harmless.
  const idle = base.callers.idle(time - retention.callerIdleMs).slice(0, CLOSINGS_PER_TICK);
  if (idle.length > 0) head.propose(idle.map((id) => ({ kind: "callerClosed", id })));
  const trim =
    base.trimTarget(retention.historyMs, retention.historyBytes) ??
    trimTargetByCount(base.revision, base.compactRevision, retention.historyRevisions);
  if (trim !== undefined) head.propose([{ kind: "compacted", revision: trim }]);
  head.trim();
  if (parts.time.needsAlarm !== base.alarms.has("CLOCK")) {
    head.propose([{ kind: "alarmed", alarm: "CLOCK", on: parts.time.needsAlarm }]);
  }
}

/** Reports a lease that expires, unless it has no keys. */
function reportExpiry(base: Base, id: bigint): readonly ReplicaOutput[] {
  const lease = base.leases.get(id);
  if (lease === undefined || lease.keys.size === 0) return [];
  const held: KeyValue[] = [];
  for (const key of lease.keys) {
    const kv = base.get(key);
    if (kv !== undefined) held.push(kv);
    if (held.length === REPORTED_KEYS_MAX) break;
  }
  return [{ kind: "expired", ttlMs: lease.ttlMs, held }];
}

/**
 * Returns the revision to compact to so that `keep` revisions remain. Returns undefined unless the
 * history exceeds `keep` by more than 10%.
 */
function trimTargetByCount(revision: number, compacted: number, keep: number): number | undefined {
  return revision - compacted > keep * 1.1 ? revision - keep : undefined;
}
