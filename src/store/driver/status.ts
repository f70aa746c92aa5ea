/** Builds a driver's status for clients and for the peer network. */
import type { AlarmKind, StatusResponse } from "../../contract/requests.ts";
import { fullFor, isFull, type QuotaOptions } from "../keyspace/quota.ts";
import type { Replica } from "../replica/replica.ts";
import type { MemberState } from "./api.ts";
import { VERSION } from "./version.ts";

/** Returns the status response. `nowMs` is this member's reading of the store's clock. */
export function statusOf(
  replica: Replica,
  of: {
    readonly ids: Pick<StatusResponse, "clusterId" | "memberId">;
    readonly quota: QuotaOptions;
    readonly watchers: number;
  },
  nowMs: number,
): StatusResponse {
  const { base, raft } = replica;
  const purpose = fullFor(base, of.quota);
  return {
    revision: base.revision,
    compactRevision: base.compactRevision,
    ...of.ids,
    leader: BigInt(replica.leader.id),
    term: raft.term,
    commitIndex: base.appliedIndex,
    version: VERSION,
    keys: base.versions.liveKeys,
    bytes: base.bytes,
    quotaBytes: of.quota.quotaBytes,
    leases: base.leases.count,
    watchers: of.watchers,
    alarms: alarmsOf(replica, of.quota),
    ...(purpose && { fullFor: purpose }),
    time: Math.max(base.time, nowMs),
    procedures: replica.procedureNames,
    tokenBase: base.tokenBase,
  };
}

/** Returns the logged alarms, plus NOSPACE while the store is full and CORRUPT during a repair. */
function alarmsOf({ base, raft }: Replica, quota: QuotaOptions): readonly AlarmKind[] {
  const alarms = new Set(base.alarms);
  if (isFull(base, quota)) alarms.add("NOSPACE");
  if (raft.isRepairing) alarms.add("CORRUPT");
  return [...alarms];
}

/** Returns the member's state. `identity` identifies its data directory. */
export function memberStateOf({ raft }: Replica, identity: string): MemberState {
  const { id, role, term, leader, isRepairing, awaitsSnapshot } = raft;
  return { id, role, term, leader, identity, isRepairing, awaitsSnapshot };
}
