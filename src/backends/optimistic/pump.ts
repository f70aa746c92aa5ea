/**
 * The commit pump: runs procedures in the client, for backends that cannot run them. These are etcd
 * and a user's own storage, where a transaction has one revision and at most 128 operations.
 *
 * Calls with the same contention key share a queue. A process therefore does not conflict with
 * itself, and many calls share one commit. Each queue has a `Committer`, which works on one batch
 * at a time.
 *
 * Invariants:
 * - I1 A call's writes are committed at most once.
 * - I2 Calls with the same contention key complete in order. Renewals have a queue of their own.
 * - I3 A commit is not sent, or sent again, after one of its writing calls has timed out or was
 *   aborted.
 *
 * Source: group commit (DeWitt et al., SIGMOD 1984).
 */
import type { Bytes } from "../../base/bytes.ts";
import { must } from "../../base/assert.ts";
import { asFailure } from "../../base/errors.ts";
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import type { RunRequest } from "../../contract/requests.ts";
import type { Outgoing } from "../send-queue/call.ts";
import { CallQueue, earliestDeadline, type QueuedCall } from "./call-queue.ts";

/** Above this number of queues, idle queues and their caches are evicted. */
const QUEUES_MAX = 256;

export interface Committer {
  /**
   * Makes one attempt to commit the first calls of `batch`. The calls that it does not end are in
   * the next batch. If it throws, they all fail with that error.
   */
  attempt(batch: readonly QueuedCall[]): Promise<void>;
  /** Called before each attempt, and when the queue has become empty. Calls may have left since. */
  onCallsLeft?(): void;
}

type CreateCommitter = (queue: CallQueue, pump: Pump) => Committer;

interface Entry {
  readonly queue: CallQueue;
  readonly committer: Committer;
  isDraining: boolean;
}

export class Pump {
  readonly #clock: Clock;
  readonly #label: string;
  readonly #createCommitter: CreateCommitter;
  /** By contention key. The least recently used comes first. */
  readonly #entries = new Map<string, Entry>();

  constructor(clock: Clock, label: string, createCommitter: CreateCommitter) {
    this.#clock = clock;
    this.#label = label;
    this.#createCommitter = createCommitter;
  }

  /** Takes a procedure call from the send queue, which calls the result if its caller gives up. */
  submit(contention: string, outgoing: Outgoing): Cancel {
    const { args, prefix = "" as Bytes } = outgoing.request as RunRequest;
    const call: QueuedCall = {
      procedure: must(outgoing.procedure, "the procedure of a call"),
      args,
      prefix,
      state: outgoing,
      done: outgoing.done,
      timeoutMs: outgoing.timeoutMs,
      deadline: outgoing.deadline,
      isRenewal: outgoing.priority === "renew",
      isAbandoned: false,
      number: 0,
      conflicts: 0,
    };
    this.enqueue(contention, call);
    return () => {
      call.isAbandoned = true;
    };
  }

  enqueue(contention: string, call: QueuedCall): void {
    // A queue can be blocked for seconds: while it pauses for another writer, or waits for a reply
    // that was lost. A claim must not expire meanwhile, so renewals do not share it.
    const name = `${call.isRenewal ? "renew" : "call"} ${call.prefix}\n${contention}`;
    const entry = this.#entries.get(name) ?? this.#createEntry();
    this.#entries.delete(name);
    this.#entries.set(name, entry);
    entry.queue.add(call);
    if (entry.isDraining) return;
    entry.isDraining = true;
    // Defer, so that calls made in the same event-loop turn share a commit.
    this.#clock.soon(() => void this.#drain(entry));
  }

  #createEntry(): Entry {
    const queue = new CallQueue();
    return { queue, committer: this.#createCommitter(queue, this), isDraining: false };
  }

  async #drain(entry: Entry): Promise<void> {
    const { queue, committer } = entry;
    for (;;) {
      const batch = queue.nextBatch();
      committer.onCallsLeft?.();
      if (batch.length === 0) break;
      try {
        await committer.attempt(batch);
      } catch (error) {
        queue.fail(batch, asFailure(error, this.#label));
      }
      if (earliestDeadline(batch) > this.#clock.monotonicMs()) continue;
      for (const call of batch) call.isSurvivor = true;
      // Only its timer removes a call that has timed out. On a backend without I/O, the next
      // attempts would keep that timer from firing.
      await new Promise<void>((resolve) => this.#clock.soon(resolve));
    }
    entry.isDraining = false;
    this.#evictIdleQueues();
  }

  #evictIdleQueues(): void {
    for (const [name, { isDraining }] of this.#entries) {
      if (this.#entries.size <= QUEUES_MAX) return;
      if (!isDraining) this.#entries.delete(name);
    }
  }
}
