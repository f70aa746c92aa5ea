/**
 * Decides what one queue does when its commits lose against other writers, or make others lose.
 *
 * A losing queue retries at once, then backs off, then asks the other writers to pause, and at last
 * gives up.
 */
import { Backoff } from "../../base/ports/backoff.ts";
import { sleep } from "../../base/ports/clock.ts";
import type { Evaluation } from "./batch.ts";
import type { CallQueue, QueuedCall } from "./call-queue.ts";
import { type Contender, isDistant } from "./fairness.ts";
import { contentionFailure } from "./fetch.ts";
import type { OptimisticClient } from "./optimistic.ts";
import type { Pump } from "./pump.ts";
import { type Read, writesWithin } from "./reads.ts";

/** A call fails with CONTENTION after this many conflicts. */
const CONFLICTS_MAX = 64;
/** The first conflicts often come from a stale cache, so they are retried without a backoff. */
const IMMEDIATE_RETRIES = 2;
const BACKOFF = { minMs: 2, maxMs: 64 };
/** How long a queue waits for a deadline of its own process that it has made conflict. */
const GIVE_WAY_MS = 100;
/** A call asks other writers to pause after it has conflicted for this long, or for this share of its timeout. */
const STARVING = { ms: 500, share: 1 / 8 };

export class Conflicts {
  readonly #client: OptimisticClient;
  readonly #queue: CallQueue;
  readonly #pump: Pump;
  readonly #contender: Contender;
  #backoff: Backoff | undefined;
  /** The queue keeps its pause request until the calls up to this number have ended. */
  #requestedFor = 0;

  constructor(client: OptimisticClient, queue: CallQueue, pump: Pump) {
    this.#client = client;
    this.#queue = queue;
    this.#pump = pump;
    this.#contender = { queue };
  }

  /** Returns a pause if committing `writes` now would starve another writer. */
  pauseBefore(writes: Evaluation["writes"]): Promise<void> | undefined {
    return this.#client.fairness?.pauseBefore(this.#contender, writes);
  }

  /** Stops holding up other writers for calls that have ended. */
  onCallsLeft(): void {
    const { starvingDeadlines, fairness } = this.#client;
    const [first] = this.#queue.calls;
    if (!isStarvingDeadline(first)) starvingDeadlines.delete(this.#queue);
    if (first === undefined || first.number > this.#requestedFor)
      fairness?.withdraw(this.#contender);
  }

  /** If `writes` have made a deadline of this process conflict again, waits so that it can commit. */
  async afterCommit(writes: Evaluation["writes"]): Promise<void> {
    const { starvingDeadlines, clock } = this.#client;
    this.onCallsLeft();
    const until = clock.monotonicMs() + GIVE_WAY_MS;
    for (const [queue, reads] of [...starvingDeadlines]) {
      if (!reads.some((read) => writesWithin(read, writes).length > 0)) continue;
      while (starvingDeadlines.has(queue) && clock.monotonicMs() < until)
        await sleep(clock, BACKOFF.minMs);
    }
  }

  /** Resolves when the queue may try again. `reads` are those of the commit that has lost. */
  async afterConflict(
    batch: readonly QueuedCall[],
    reads: readonly Read[],
    roundTripMs: number,
  ): Promise<void> {
    const { clock, fairness, starvingDeadlines } = this.#client;
    fairness?.noteContention();
    for (const call of batch) this.#countConflict(call, clock.monotonicMs() - roundTripMs);
    this.onCallsLeft();
    const [first] = this.#queue.calls;
    if (first !== undefined) this.#requestPauseIfStarving(first, reads, roundTripMs);
    if (isStarvingDeadline(first)) starvingDeadlines.set(this.#queue, reads);
    // The other queues wait for a starving deadline, so it does not back off.
    if ((first?.conflicts ?? 0) <= IMMEDIATE_RETRIES || isStarvingDeadline(first)) {
      this.#backoff = undefined;
      return;
    }
    this.#backoff ??= new Backoff(this.#client, BACKOFF);
    await this.#backoff.pause();
  }

  #countConflict(call: QueuedCall, sentAt: number): void {
    call.conflictedAt ??= sentAt;
    call.conflicts++;
    if (call.conflicts >= CONFLICTS_MAX) {
      const what = `conflicted with other clients ${CONFLICTS_MAX} times`;
      this.#queue.fail([call], contentionFailure(call, this.#client.backend.label, what));
    } else if (call.conflicts === IMMEDIATE_RETRIES && call.procedure.separate !== undefined) {
      // The deadlines of all objects share this queue. One busy object must not hold up the others.
      this.#queue.remove([call]);
      this.#pump.enqueue(call.procedure.separate(), call);
    }
  }

  #requestPauseIfStarving(call: QueuedCall, reads: readonly Read[], roundTripMs: number): void {
    const { clock, fairness } = this.#client;
    const starvedMs = clock.monotonicMs() - (call.conflictedAt ?? Infinity);
    const patienceMs = Math.min(STARVING.ms, STARVING.share * call.timeoutMs);
    const isStarving = call.conflicts >= IMMEDIATE_RETRIES && starvedMs >= patienceMs;
    // For a distant writer, each further try costs a good part of its timeout.
    if (!isStarving && !isDistant(roundTripMs)) return;
    if (fairness?.request(this.#contender, reads, roundTripMs, starvedMs))
      this.#requestedFor = this.#queue.lastNumber;
  }
}

function isStarvingDeadline(call: QueuedCall | undefined): boolean {
  return call?.procedure.separate !== undefined && call.conflicts > IMMEDIATE_RETRIES;
}
