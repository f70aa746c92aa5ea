/**
 * Checks that no lease ends before its TTL has passed, unless it was revoked. The TTL counts from
 * when the last confirmed renewal was sent.
 *
 * The replay checks the other two lease rules: all keys of a lease are deleted at one revision, and
 * no key is attached to a lease that has ended.
 *
 * Not checked: how soon a lease expires once renewals stop.
 */
import type { AnswerOf } from "./history/calls.ts";
import type { History, Operation } from "./history/history.ts";
import { formatValue } from "./difference.ts";
import type { KeyspaceVerdict } from "./keyspace.ts";
import { firstSeenAt, type RevisionOrder } from "./keyspace-order.ts";
import type { LeaseTimes } from "./lease-times.ts";
import { Findings, formatOperation, type Verdict, type Violation } from "./verdict.ts";

const LEASE_NOT_FOUND = "LEASE_NOT_FOUND";

export function checkLeases(
  history: History,
  times: LeaseTimes,
  keyspace: KeyspaceVerdict | undefined,
): Verdict | undefined {
  if (times.count === 0) return undefined;
  const findings = new Findings();
  for (const operation of history.operations) {
    const found = checkMissingLease(operation, times);
    if (found !== undefined) findings.add(found);
  }
  const ends = keyspace?.replay?.ends ?? [];
  const reported = keyspace?.reported;
  if (reported !== undefined)
    for (const { lease, revision } of ends) {
      const found = checkExpiry(history, times, reported, lease, revision);
      if (found !== undefined) findings.add(found);
    }
  const counts = { leases: times.count, renewals: times.renewals, ends: ends.length };
  return findings.verdict("lease", counts);
}

/** Returns a violation if `operation` found its lease missing before the deadline. */
function checkMissingLease(operation: Operation, times: LeaseTimes): Violation | undefined {
  const { call, outcome, failed } = operation;
  if (call.kind !== "leaseKeepAlive" && call.kind !== "leaseRevoke") return undefined;
  const absent =
    outcome.kind === "answer"
      ? call.kind === "leaseKeepAlive" && (outcome.answer as AnswerOf["leaseKeepAlive"]).ttlMs <= 0
      : outcome.kind === "definite" && outcome.code === LEASE_NOT_FOUND;
  if (!absent) return undefined;
  const place = failed ?? operation.returned;
  const renewal = times.activeRenewal(call.id, place, operation.returnedAt);
  if (renewal === undefined) return undefined;
  const what = `${formatOperation(operation)} found that lease ${formatValue(call.id)} had ended, ${formatTimeLeft(renewal.deadline, operation.returnedAt)} set by ${formatOperation(renewal.operation)}`;
  const operations = [operation.id, renewal.operation.id];
  return { rule: "HIST-LEASE-EARLY", what, place, operations };
}

function checkExpiry(
  history: History,
  times: LeaseTimes,
  reported: RevisionOrder["reported"],
  lease: bigint,
  revision: number,
): Violation | undefined {
  const place = firstSeenAt(reported, revision);
  const at = history.times[place] ?? Number.POSITIVE_INFINITY;
  const renewal = times.activeRenewal(lease, place, at);
  if (renewal === undefined) return undefined;
  const what = `lease ${formatValue(lease)} ended at revision ${revision}, ${formatTimeLeft(renewal.deadline, at)} set by ${formatOperation(renewal.operation)}`;
  return { rule: "HIST-LEASE-EARLY", what, place, operations: [renewal.operation.id] };
}

function formatTimeLeft(deadline: number, at: number): string {
  return `${(deadline - at).toFixed(3)} ms before the deadline`;
}
