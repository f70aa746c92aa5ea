/** Errors of a replica that is not the leader. They include a hint about the current leader. */
import { failure, type Failure } from "../../base/errors.ts";
import type { MemberRecord } from "../keyspace/members.ts";
import { NOBODY, type MemberId } from "../raft/messages.ts";

/** The last known leader. */
export interface LeaderHint {
  readonly id: MemberId;
  readonly term: number;
  readonly record: MemberRecord | undefined;
}

function details({ id, term, record }: LeaderHint): Failure["details"] {
  const urls = record?.clientUrls.join(",") ?? "";
  return { leader: id, term, ...(urls === "" ? {} : { leaderUrls: urls }) };
}

/** Returns NOT_LEADER. The request definitely had no effect. */
export function notLeader(hint: LeaderHint): Failure {
  return failure("NOT_LEADER", {
    object: "replica",
    what:
      hint.id === NOBODY
        ? "is not the leader and knows of no leader"
        : "is not the leader, or is not ready to serve yet",
    remedy: "Retry. The connection finds the leader automatically.",
    details: details(hint),
  });
}

/** Returns LEADER_CHANGED. The command may still be committed. */
export function leaderChanged(hint: LeaderHint): Failure {
  return failure("LEADER_CHANGED", {
    object: "replica",
    what: "lost leadership while the command was being committed, so it may or may not happen",
    remedy:
      "Retry through the same caller, which applies the command only once, or read the state first.",
    details: details(hint),
  });
}
