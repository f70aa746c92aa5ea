/**
 * Commits the calls of one queue optimistically: evaluates them against cached reads, and sends the
 * writes on the condition that those reads are unchanged.
 *
 * Invariant: a call's result or error reflects the state at a single point after the call began. Its
 * reads were either fetched after the call began, or validated by a commit.
 *
 * Cost: 1 round trip if the reads are cached from the last commit. A stale cache makes it 2, because
 * the failed commit returns the new values. Uncached reads add 1 for each level of dependent reads.
 *
 * Source: Kung and Robinson, On Optimistic Methods for Concurrency Control (TODS 1981).
 */
import { asFailure, QuorateError } from "../../base/errors.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import type { TxnRequest, TxnResponse } from "../../contract/requests.ts";
import { conditionsOf, evaluate, type Evaluation, type ReadCache, wrote } from "./batch.ts";
import {
  type CallQueue,
  earliestDeadline,
  type QueuedCall,
  sharedTimeoutMs,
} from "./call-queue.ts";
import { Conflicts } from "./conflicts.ts";
import { contentionFailure, FETCHES_MAX, fetchInto, storeResults } from "./fetch.ts";
import type { OptimisticClient } from "./optimistic.ts";
import type { Committer, Pump } from "./pump.ts";
import { applyWrites, operation, rangeFor, type ReadResult, withReadAhead } from "./reads.ts";

interface Cache extends ReadCache {
  /**
   * The number of the last call that began before the cached data was fetched. The data is fresh
   * enough for that call and all earlier ones.
   */
  readonly freshFor: number;
}

export class OptimisticCommitter implements Committer {
  readonly #client: OptimisticClient;
  readonly #queue: CallQueue;
  readonly #conflicts: Conflicts;
  /** The reads of the previous batch. */
  #cache: Cache | undefined;

  constructor(client: OptimisticClient, queue: CallQueue, pump: Pump) {
    this.#client = client;
    this.#queue = queue;
    this.#conflicts = new Conflicts(client, queue, pump);
  }

  onCallsLeft(): void {
    this.#conflicts.onCallsLeft();
  }

  async attempt(calls: readonly QueuedCall[]): Promise<void> {
    const { cache, evaluation } = await this.#fetchAndEvaluate(calls);
    const { outcomes, writes } = evaluation;
    const batch = calls.slice(0, outcomes.length);
    if (writes.size === 0) {
      this.#keepReads(evaluation, cache.revision, cache.freshFor);
      return this.#queue.complete(batch, outcomes, cache.revision);
    }
    this.#cache = cache;
    // A call that timed out or was aborted has already reported that it had no effect, so it must
    // not commit. The batch will be evaluated again without it.
    if (batch.some((call) => call.isAbandoned)) return;
    const readers = batch.slice(0, outcomes.findIndex(wrote));
    if (isFreshFor(cache, readers)) {
      // Complete the read-only calls at the front of the batch now. Including their reads would
      // only make the commit more likely to conflict.
      const seen = outcomes.map((outcome) => ({ ...outcome, overtaken: false }));
      return this.#queue.complete(readers, seen, cache.revision);
    }
    const pause = this.#conflicts.pauseBefore(writes);
    await (pause ?? this.#commit(batch, evaluation, cache.revision));
  }

  /**
   * Evaluates the calls, fetches the reads that missed the cache, and repeats until no read misses.
   * Uses possibly stale data only if a commit will validate that data.
   */
  async #fetchAndEvaluate(
    calls: readonly QueuedCall[],
  ): Promise<{ readonly cache: Cache; readonly evaluation: Evaluation }> {
    const { backend, leasedKeys } = this.#client;
    let cache = this.#cache ?? emptyCache(0);
    this.#cache = undefined;
    let isPinned = false;
    for (let fetches = 0; fetches < FETCHES_MAX; fetches++) {
      const evaluation = evaluate(calls, cache, await this.#client.context());
      const { missing, allReads, writes, outcomes } = evaluation;
      const isFresh = isFreshFor(cache, calls.slice(0, outcomes.length));
      const isUsable = isPinned || allReads.length === 0 || isFresh || writes.size > 0;
      if (missing.length === 0 && isUsable) return { cache, evaluation };
      if (cache.freshFor === 0 && leasedKeys.guess(cache, missing)) continue;
      // The cached values may be stale, but evaluating against them showed which reads are needed.
      // Discard the cache and fetch all those reads in one round trip.
      if (!isPinned) cache = emptyCache(this.#queue.lastNumber);
      try {
        await fetchInto(cache, isPinned ? missing : allReads, (request) =>
          backend.call(request, this.#optionsOf(calls)),
        );
        isPinned = true;
      } catch (error) {
        // If the revision being read has been compacted, start again at the current revision.
        if (!QuorateError.is(error, "COMPACTED")) throw error;
        isPinned = false;
      }
    }
    const what = "reads data that keeps changing";
    throw new QuorateError(contentionFailure(calls[0] as QueuedCall, backend.label, what));
  }

  async #commit(
    batch: readonly QueuedCall[],
    evaluation: Evaluation,
    readAt: number,
  ): Promise<void> {
    const { backend, clock } = this.#client;
    const { outcomes, writes, used } = evaluation;
    const reads = [...used.values()].map((result) => withReadAhead(result.read));
    const request: TxnRequest = {
      kind: "txn",
      compare: conditionsOf(used.values(), readAt),
      success: [...writes.values()].map(operation),
      failure: reads.map((read) => rangeFor(read)),
    };
    const writers = batch.filter((_, at) => wrote(outcomes[at]));
    for (const call of writers) call.state.sent = true;
    const freshFor = this.#queue.lastNumber;
    const sentAt = clock.monotonicMs();
    let response: TxnResponse;
    try {
      response = await this.#client.commit(request, this.#optionsOf(batch), () =>
        earliestDeadline(writers),
      );
    } catch (error) {
      this.#cache = undefined;
      return this.#queue.failCommit(batch, outcomes, asFailure(error, backend.label));
    }
    if (response.succeeded) {
      this.#keepReads(evaluation, response.revision, freshFor);
      this.#queue.complete(batch, outcomes, response.revision);
      return await this.#conflicts.afterCommit(writes);
    }
    for (const call of writers) call.state.sent = false;
    this.#cache = { revision: response.revision, results: new Map(), freshFor };
    storeResults(this.#cache, reads, response);
    await this.#conflicts.afterConflict(batch, reads, clock.monotonicMs() - sentAt);
  }

  /** Caches the reads of `evaluation`, as they are after its writes were committed at `revision`. */
  #keepReads({ used, writes }: Evaluation, revision: number, freshFor: number): void {
    const results = new Map<string, ReadResult>();
    for (const [name, result] of used) {
      const changed = applyWrites(result, writes, revision);
      if (changed !== undefined) results.set(name, changed);
    }
    this.#cache = { revision, results, freshFor };
    this.#client.leasedKeys.remember(this.#cache);
  }

  #optionsOf(calls: readonly QueuedCall[]): CallOptions {
    return { timeoutMs: sharedTimeoutMs(calls, this.#client.clock.monotonicMs()) };
  }
}

function emptyCache(freshFor: number): Cache {
  return { revision: 0, results: new Map(), freshFor };
}

function isFreshFor({ freshFor }: Cache, calls: readonly QueuedCall[]): boolean {
  return (calls.at(-1)?.number ?? Infinity) <= freshFor;
}
