/**
 * The transactions of the events that a handler has received together. A group has one position for
 * each partition, so a commit also passes all earlier events.
 *
 * Invariants:
 * - I1 The transactions run one at a time, in the order of the calls.
 * - I2 A transaction passes an event that has no committed transaction only with `includeEarlier`.
 *   Once that has refused one, it refuses all later ones, which could pass the refused event.
 * - I3 A handler's transaction waits for room in a full store, so that its event loses no attempt.
 */
import { fail, QuorateError } from "../../../../base/errors.ts";
import { retry } from "../../../../base/ports/backoff.ts";
import { requireCallback, requireCallOptions } from "../../../../contract/call-options.ts";
import { finishBeforeClose, type PrimitiveObject } from "../../../kit/object/object.ts";
import type { TopicEvent } from "../events.ts";
import type {
  EventTransacted,
  EventTransaction,
  EventTransactOptions,
  FenceRefusal,
  GroupEvent,
} from "./api.ts";
import type { Cursor } from "./cursor.ts";
import type { Fence } from "./positions.ts";
import { transactEvent } from "./transaction.ts";

export class Span {
  /** The first position that none of the transactions has committed. */
  from: number;
  /** True if I2 or an overlap has refused a transaction. The batch then runs again in any case. */
  isOutOfOrder = false;
  /** Resolves when all transactions so far have ended. Undefined if there was none. */
  ended: Promise<unknown> | undefined;
  /** Set if a reset or a later owner has refused a transaction. The handler may still return. */
  refusal: FenceRefusal | undefined;
  readonly #on: PrimitiveObject;
  readonly #cursor: Cursor;
  readonly #fence: Fence;
  readonly #isLetter: boolean;

  constructor(on: PrimitiveObject, cursor: Cursor, from: number, isLetter = false) {
    this.#on = on;
    this.#cursor = cursor;
    this.#fence = cursor.fence;
    this.from = from;
    this.#isLetter = isLetter;
  }

  /** Returns `transact` for an event. Only an event of a handler has a `signal`. */
  transactFor(
    { position: at, missed }: TopicEvent,
    signal?: () => AbortSignal,
  ): GroupEvent["transact"] {
    return async <R>(
      work: (tx: EventTransaction) => R | Promise<R>,
      options: EventTransactOptions = {},
    ) => {
      const on = this.#on;
      requireCallOptions(on.object, options, { retry: true, includeEarlier: true });
      requireCallback(on.object, work);
      const { includeEarlier, ...call } = options;
      const commit = (): Promise<EventTransacted<R>> => {
        const target = { at, from: Math.min(this.from, at), isLetter: this.#isLetter };
        return transactEvent(
          on,
          { ...this.#fence, ...target, effort: { ...this.#cursor.effort } },
          work,
          call,
          () => void (this.isOutOfOrder = true),
        );
      };
      const run = async (): Promise<EventTransacted<R>> => {
        if (this.refusal !== undefined) return this.refusal;
        const isEarly = this.from < at - missed && includeEarlier !== true;
        if (isEarly || this.isOutOfOrder) throw this.#outOfOrder(at);
        const waits = signal !== undefined && call.timeoutMs === undefined;
        return this.#note(at, await (waits ? this.#withRoom(commit, signal) : commit()));
      };
      const result = this.ended?.then(run) ?? run();
      this.ended = result.catch(() => {});
      return await finishBeforeClose(on, result);
    };
  }

  #note<R>(at: number, result: EventTransacted<R>): EventTransacted<R> {
    if (result.ok) this.from = Math.max(this.from, at + 1);
    else this.#cursor.refused((this.refusal = result).reason, this.#fence);
    return result;
  }

  /** Repeats `commit` while the store is full, until the handler's signal aborts. */
  async #withRoom<R>(commit: () => Promise<R>, signal: () => AbortSignal): Promise<R> {
    try {
      return await commit();
    } catch (error) {
      if (!isFull(error)) throw error;
      await this.#cursor.beginWaitForRoom(error);
      const retried = retry(this.#on.layer, commit, { canRetry: isFull, signal: signal() });
      return await retried.finally(() => this.#cursor.endWaitForRoom());
    }
  }

  #outOfOrder(at: number): Error {
    this.isOutOfOrder = true;
    return fail("CONTENTION", {
      object: this.#on.object,
      what: `did not run the transaction of event ${at}, because an earlier event of its batch has not committed`,
      remedy: "The events run again one at a time. To commit several at once, give includeEarlier.",
    });
  }
}

function isFull(error: unknown): error is QuorateError {
  return QuorateError.is(error, "QUOTA");
}
