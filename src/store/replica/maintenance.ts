/**
 * What a leader proposes by itself: the end of leases whose time is over, of idle callers and of old history, and the
 * alarm about the clock. All of it is evaluated at the head and logged like any command.
 */
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Head } from "../keyspace/head.ts";
import type { KeyspaceTime } from "../keyspace/keyspace-time.ts";
import type { ReplicaOutput, Retention } from "./inputs.ts";

export interface Maintained {
  readonly base: Base;
  readonly head: Head;
  readonly time: KeyspaceTime;
  readonly retention: Retention;
}

/** Leases whose end is proposed in one tick. */
const EXPIRIES_PER_TICK = 512;
/** Idle callers whose end is proposed in one tick. */
const CLOSINGS_PER_TICK = 4_096;

/** How many keys of an expired lease the log names at most. */
const KEYS_TOLD = 100;

export function maintain(
  parts: Maintained,
  time: number,
  monotonicMs: number,
  told: ReplicaOutput[],
): void {
  const { base, head, retention } = parts;
  for (const id of base.leases.expired(monotonicMs, EXPIRIES_PER_TICK)) {
    // What does not fit the open entry is found again at the next tick.
    if (head.full) break;
    if (head.isLive(id)) told.push(...expiring(base, id));
    head.expire(id);
  }
  if (head.full) return;
  // What is proposed twice because the first has not been committed yet does no harm.
  const idle = base.callers.idle(time - retention.callerIdleMs).slice(0, CLOSINGS_PER_TICK);
  if (idle.length > 0) head.propose(idle.map((id) => ({ kind: "callerClosed", id })));
  const trim =
    base.trimTarget(retention.historyMs, retention.historyBytes) ??
    surplus(base.revision, base.compactRevision, retention.historyRevisions);
  if (trim !== undefined) head.propose([{ kind: "compacted", revision: trim }]);
  if (parts.time.isDoubtful !== base.alarms.has("CLOCK")) {
    head.propose([{ kind: "alarmed", alarm: "CLOCK", on: parts.time.isDoubtful }]);
  }
}

/** Reports a lease that expires, unless it has no keys. */
function expiring(base: Base, id: bigint): readonly ReplicaOutput[] {
  const lease = base.leases.get(id);
  if (lease === undefined || lease.keys.size === 0) return [];
  const held: KeyValue[] = [];
  for (const key of lease.keys) {
    const kv = base.get(key);
    if (kv !== undefined) held.push(kv);
    if (held.length === KEYS_TOLD) break;
  }
  return [{ kind: "expired", ttlMs: lease.ttlMs, held }];
}

/** The revision to compact to so that `keep` revisions stay; undefined while there are not many more. */
function surplus(revision: number, compacted: number, keep: number): number | undefined {
  return revision - compacted > keep * 1.1 ? revision - keep : undefined;
}
