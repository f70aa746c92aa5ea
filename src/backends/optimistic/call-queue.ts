/**
 * The calls that have one contention key, and so share their commits.
 *
 * Invariants:
 * - I1 A batch is a prefix of the queue, so calls commit in the order in which they arrived.
 * - I2 A commit with an unknown outcome is never repeated. Its writing calls fail as indefinite.
 */
import { asFailure, type Failure } from "../../base/errors.ts";
import type { CallState } from "../await-reply.ts";
import { encodeResult } from "../../contract/commit-revision.ts";
import type { Reply } from "../../contract/requests.ts";
import { type Call, type Outcome, wrote } from "./batch.ts";

const BATCH_CALLS_MAX = 128;

export interface QueuedCall extends Call {
  readonly state: CallState;
  readonly done: (reply: Reply) => void;
  readonly timeoutMs: number;
  /** The monotonic time at which the call times out. */
  readonly deadline: number;
  readonly isRenewal: boolean;
  /** True if the call timed out or was aborted. Its caller already has an error. */
  isAbandoned: boolean;
  /** Its position among all calls that its queue has had, from 1. */
  number: number;
  conflicts: number;
  /** The monotonic time at which its first losing commit was sent. */
  conflictedAt?: number;
  /** True if another call of its batch timed out or was aborted, which can cancel the commit. */
  isSurvivor?: boolean;
}

export class CallQueue {
  /** The number of the latest call. */
  lastNumber = 0;
  #calls: QueuedCall[] = [];
  /** Set after the backend has rejected a commit, to find the call that caused the rejection. */
  #runsSingleCall = false;

  get calls(): readonly QueuedCall[] {
    return this.#calls;
  }

  add(call: QueuedCall): void {
    call.number = ++this.lastNumber;
    this.#calls.push(call);
  }

  remove(calls: readonly QueuedCall[]): void {
    const gone = new Set(calls);
    this.#calls = this.#calls.filter((call) => !gone.has(call));
  }

  /** Returns the calls for the next commit. They stay in the queue until they end. */
  nextBatch(): readonly QueuedCall[] {
    this.#calls = this.#calls.filter((call) => !call.isAbandoned);
    const batch = this.#calls.slice(0, this.#runsSingleCall ? 1 : BATCH_CALLS_MAX);
    this.#runsSingleCall = false;
    // A call that times out cancels the commit of its whole batch. If each retry took in new calls
    // with short timeouts, a patient call would never commit. So the survivors go without them.
    const survivors = batch.findLastIndex((call) => call.isSurvivor) + 1;
    return survivors > 0 ? batch.slice(0, survivors) : batch;
  }

  /** Ends `calls` with their outcomes, which were committed or read at `revision`. */
  complete(calls: readonly QueuedCall[], outcomes: readonly Outcome[], revision: number): void {
    this.remove(calls);
    calls.forEach((call, at) => call.done(replyOf(call, outcomes[at] as Outcome, revision)));
  }

  fail(calls: readonly QueuedCall[], failure: Failure): void {
    this.remove(calls);
    for (const call of calls) call.done({ ok: false, failure });
  }

  /** Handles a commit that the backend rejected, or whose outcome is unknown. */
  failCommit(calls: readonly QueuedCall[], outcomes: readonly Outcome[], failure: Failure): void {
    if (failure.outcome !== "definite") {
      // The calls that only read can run again. If there are no others, they could do so forever.
      const writers = calls.filter((_, at) => wrote(outcomes[at]));
      return this.fail(writers.length > 0 ? writers : calls, failure);
    }
    const wasLate = failure.code === "TIMEOUT";
    if (calls.length === 1 && !wasLate) return this.fail(calls, failure);
    // Nothing has happened, so the calls that still have time run again.
    for (const call of calls) call.state.sent = false;
    this.#runsSingleCall = !wasLate;
  }
}

/** Returns the monotonic time at which the first of `calls` gives up. */
export function earliestDeadline(calls: readonly QueuedCall[]): number {
  return Math.min(...calls.map((call) => (call.isAbandoned ? -Infinity : call.deadline)));
}

const TIMEOUT_MARGIN_MS = 10;

/**
 * Returns the timeout of a request that `calls` share: the longest time that one of them has left.
 * The margin lets each call time out on its own first.
 */
export function sharedTimeoutMs(calls: readonly QueuedCall[], nowMs: number): number {
  const leftMs = Math.max(...calls.map((call) => call.deadline)) - nowMs;
  return Math.max(0, Math.ceil(leftMs)) + TIMEOUT_MARGIN_MS;
}

function replyOf({ procedure }: QueuedCall, outcome: Outcome, revision: number): Reply {
  if (outcome.kind === "thrown") return { ok: false, failure: outcome.failure };
  try {
    const result = encodeResult(outcome.result, revision, procedure.name);
    // If a later call in the same commit changed this call's keys, report the previous revision. A
    // watch that starts after the reported revision then sees that change.
    const seen = outcome.overtaken ? revision - 1 : revision;
    return { ok: true, response: { revision: seen, result } };
  } catch (error) {
    return { ok: false, failure: asFailure(error, `procedure ${procedure.name}`) };
  }
}
