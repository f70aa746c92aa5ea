/**
 * Checks that the keyspace is linearizable by replaying its operations in revision order.
 *
 * If every write has a known revision, the check takes O(n log n) time. To explain gaps, the first
 * replay assumes that watches are correct and that no lease expires early. If that replay fails,
 * further replays drop these assumptions. The outcome shows whether a watch, a lease or the
 * keyspace is at fault.
 *
 * Not checked: whether definite errors were justified, which revisions a compaction makes
 * unreadable, and leases with more keys than one transaction can delete.
 */
import { isKeyspaceCall, type KeyspaceCall } from "./history/calls.ts";
import { invalidHistory } from "./history/fields.ts";
import type { History, Scope } from "./history/history.ts";
import { Evidence } from "./keyspace-evidence.ts";
import { type RevisionOrder, revisionOrder, INITIAL_REVISION } from "./keyspace-order.ts";
import { type Replay, Replayer } from "./keyspace-replay.ts";
import { covers, type KeyRange } from "./keyspace-state.ts";
import type { LeaseTimes } from "./lease-times.ts";
import { Findings, formatOperation, type Verdict } from "./verdict.ts";

export interface KeyspaceVerdict {
  readonly verdict: Verdict;
  /** The successful replay of the operations, or undefined if no replay matched the history. */
  readonly replay: Replay | undefined;
  readonly reported: RevisionOrder["reported"];
}

export function checkKeyspace(
  history: History,
  times: LeaseTimes,
  stepsMax: number,
): KeyspaceVerdict | undefined {
  if (!history.operations.some(({ call }) => isKeyspaceCall(call))) return undefined;
  const { scope } = history.header;
  if (scope !== undefined) checkScope(history, scope);
  const order = revisionOrder(history);
  const findings = new Findings();
  for (const violation of order.violations) findings.add(violation);
  const since = history.header.since ?? INITIAL_REVISION;
  const base = { since, others: scope !== undefined };
  const runReplay = (trustsWatches: boolean, strict: boolean, steps: number): Replay =>
    new Replayer(history, order, new Evidence(history, order, trustsWatches), {
      ...base,
      stepsMax: steps,
      times: strict ? times : undefined,
    }).run();
  const first = runReplay(true, true, stepsMax);
  let best: Replay | undefined = first.result === "valid" ? first : undefined;
  let { steps } = first;
  for (const [trustsWatches, strict] of [
    [true, false],
    [false, true],
    [false, false],
  ] as const) {
    if (best !== undefined || steps >= stepsMax) break;
    const next = runReplay(trustsWatches, strict, stepsMax - steps);
    steps += next.steps;
    if (next.result === "valid") best = next;
  }
  const unknown = best === undefined && (first.result === "unknown" || steps >= stepsMax);
  if (best === undefined && !unknown && first.violation !== undefined)
    findings.add(first.violation);
  const counts = {
    operations: order.operations,
    writes: order.writers.size,
    reads: order.reads.length,
    unanswered: order.guesses.length,
    guessed: (best ?? first).guessed,
    steps,
  };
  return {
    verdict: findings.verdict("keyspace", counts, unknown),
    replay: best,
    reported: order.reported,
  };
}

/**
 * Throws INVALID if an operation uses keys outside `scope`. Unrecorded clients may change those
 * keys, so they cannot be checked.
 */
function checkScope({ operations }: History, scope: readonly Scope[]): void {
  for (const operation of operations) {
    if (isKeyspaceCall(operation.call) && !isWithin(operation.call, scope))
      throw invalidHistory(
        formatOperation(operation),
        "uses keys outside of the scope that the header declares",
      );
  }
}

/** Reports whether all keys of `call` are inside `scope`. */
export function isWithin(call: KeyspaceCall, scope: readonly Scope[]): boolean {
  return rangesOf(call).every((range) => scope.some((each) => within(each, range)));
}

function within(scope: Scope, { key, end }: KeyRange): boolean {
  if (end === undefined) return covers(scope, key);
  if (scope.end === undefined) return false;
  const open = "\0";
  return key >= scope.key && (scope.end === open || (end !== open && end <= scope.end));
}

function rangesOf(call: KeyspaceCall): readonly KeyRange[] {
  switch (call.kind) {
    case "range":
    case "put":
    case "deleteRange":
      return [call];
    case "txn":
      return [...call.compare, ...[...call.success, ...call.failure].flatMap(rangesOf)];
    default:
      return [];
  }
}
