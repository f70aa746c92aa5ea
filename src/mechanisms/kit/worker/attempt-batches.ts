/**
 * Passes many attempts of a worker to one handler call. Each keeps its own claim and outcome.
 *
 * Invariants:
 * - I1 An attempt starts when its batch does. Until then it has no timeout, and can be given back.
 * - I2 A worker claims work only while it may start another batch.
 * - I3 A batch starts only at the end of a turn, so a pause requested while it filled applies.
 * - I4 A task with `claimIsStart` does not wait for its batch to fill. After a short batch, the
 *   worker stops claiming for a while, so that work accumulates in the backend.
 */
import type { Attempt } from "./attempt.ts";
import { callBatch, isError } from "./batch-results.ts";
import type { Claim } from "../holds/claim.ts";
import { traceProcess } from "../object/diagnostics.ts";
import type { PrimitiveObject } from "../object/object.ts";
import type { Task } from "./work-source.ts";

export interface Batching<J> {
  readonly size: number;
  /** How long a batch may take to fill, in ms. */
  readonly waitMs: number;
  /** May return an array with one result or Error for each piece of work. */
  readonly handler: (batch: readonly J[]) => unknown;
}

/**
 * The longest pause in claiming after a short batch (I4). The worker notices no backlog meanwhile,
 * so a longer pause would leave part of a per-second rate limit unused.
 */
const REST_MS_MAX = 1_000;

export class AttemptBatches<T extends Task, J, D> {
  /** Until this monotonic time, the worker leaves new work in the backend. */
  restsUntil = 0;
  readonly #on: PrimitiveObject;
  readonly #batching: Batching<J>;
  readonly #concurrency: number;
  #running: (readonly Attempt<T, J, D>[])[] = [];

  constructor(on: PrimitiveObject, batching: Batching<J>, concurrency: number) {
    this.#on = on;
    this.#batching = batching;
    this.#concurrency = concurrency;
  }

  /** Returns how many more attempts fit into the next batch. */
  room(waiting: number): number {
    return this.#isFree ? Math.max(0, this.#batching.size - waiting) : 0;
  }

  /** Returns the monotonic time at which the next batch may start, even if it is not full. */
  dueAt(waiting: ReadonlySet<Attempt<T, J, D>>, mustDrain = false): number {
    const [first] = waiting;
    const { size, waitMs } = this.#batching;
    if (first === undefined || !this.#isFree) return Infinity;
    const isDue = mustDrain || waiting.size >= size || [...waiting].some(cannotWait);
    return isDue ? 0 : first.claimedAt + waitMs;
  }

  /** Starts a batch from `waiting` if one is due. `hasMore` means that more work may be ready. */
  startIfDue(
    waiting: Set<Attempt<T, J, D>>,
    claim: Claim,
    now: number,
    { hasMore, mustDrain }: Record<"hasMore" | "mustDrain", boolean>,
  ): boolean {
    const { size, waitMs } = this.#batching;
    if (this.dueAt(waiting, mustDrain) > now || (hasMore && waiting.size < size)) return false;
    const all = [...waiting].slice(0, size);
    if (all.length < size && all.some(fillsInBackend))
      this.restsUntil = now + Math.min(waitMs, REST_MS_MAX);
    for (const attempt of all) waiting.delete(attempt);
    this.#running.push(all);
    void this.#run(all, claim);
    return true;
  }

  async #run(all: readonly Attempt<T, J, D>[], claim: Claim): Promise<void> {
    const { handler } = this.#batching;
    await Promise.all(all.map((attempt) => attempt.prepare(claim)));
    const batch = all.filter((attempt) => attempt.confirmStart());
    const given = batch.map((attempt) => attempt.argument as J);
    // Each attempt has its own span. A handler call for several attempts gets a separate trace.
    const traced = (work: readonly J[]): unknown =>
      batch.length === 1
        ? handler(work)
        : traceProcess(this.#on, { events: batch.map(({ task }) => task) }, () => handler(work));
    let results: Promise<readonly unknown[]> | undefined;
    for (const [at, attempt] of batch.entries())
      void attempt.call(async () => {
        try {
          const each = await (results ??= callBatch(traced, given));
          if (each.length === 0) throwIfStopped(batch, attempt);
          const result = await each[at];
          if (isError(result)) throw result;
          return result;
        } catch (thrown) {
          // A batch that stops because one job was aborted costs the others no attempt.
          if (batch.some((each) => each.hasInterrupted(attempt.task, thrown)))
            attempt.end({ is: "release" });
          throw thrown;
        }
      });
  }

  get #isFree(): boolean {
    this.#running = this.#running.filter((all) => all.some(({ needsSlot }) => needsSlot));
    return this.#running.length < this.#concurrency;
  }
}

/**
 * Without a result for each item, nothing shows which of them a handler has finished before it stopped.
 * A cancellation stops only its own item.
 */
function throwIfStopped<T extends Task, J, D>(
  batch: readonly Attempt<T, J, D>[],
  own: Attempt<T, J, D>,
): void {
  for (const { seenReason } of batch)
    if (seenReason !== undefined && seenReason.code !== "CANCELLED") throw own.reason ?? seenReason;
}

function cannotWait({ task }: { readonly task: Task }): boolean {
  return task.claimIsStart === true || task.aloneMs !== undefined;
}

/** Reports whether I4's pause applies. A task that runs alone is no sign of a lack of work. */
function fillsInBackend({ task }: { readonly task: Task }): boolean {
  return task.claimIsStart === true && task.aloneMs === undefined;
}
