/**
 * Hands out values from a local supply, such as a block of numbers, and refills it when it is empty.
 *
 * Invariants:
 * - I1 The callers on one connection share one refill. Each has its own `signal` and `timeoutMs`.
 * - I2 Every error is definite. A refill whose reply is lost wastes values, but hands out none.
 */
import { QuorateError } from "../../base/errors.ts";
import { TIMEOUT_MS, type CallOptions } from "../../contract/keyspace.ts";
import { asDefinite, TimeLimit } from "../agreement/time-limit.ts";
import type { PrimitiveObject } from "../kit/object/object.ts";

type Fill = (call: CallOptions) => Promise<void>;

export class Refill {
  /** The number of callers that wait for a value. */
  waiting = 0;
  #running: Promise<void> | undefined;

  /** Calls `fill` until `take` returns a value. Call it after `take` has returned none. */
  async wait<T>(
    on: PrimitiveObject,
    options: CallOptions,
    fill: Fill,
    take: () => T | undefined,
  ): Promise<T> {
    // In an edge runtime, a call must not wait for the I/O of another request.
    const isAlone = on.layer.keyspace.spansRequests === true;
    const timeoutMs = Math.max(TIMEOUT_MS, options.timeoutMs ?? 0);
    this.waiting++;
    try {
      return await TimeLimit.run(on, options, async (limit) => {
        for (;;) {
          await limit.race(() => (isAlone ? fill(limit.call) : this.#start(fill, { timeoutMs })));
          const value = take();
          if (value !== undefined) return value;
        }
      });
    } catch (error) {
      throw asDefinite(error);
    } finally {
      this.waiting--;
    }
  }

  /** Refills in the background. If that fails, a later caller finds the supply empty and retries. */
  startEarly(on: PrimitiveObject, fill: Fill): void {
    if (on.layer.keyspace.spansRequests !== true) this.#start(fill, {}).catch(() => {});
  }

  #start(fill: Fill, call: CallOptions): Promise<void> {
    if (this.#running === undefined)
      return (this.#running = fill(call).finally(() => (this.#running = undefined)));
    // The running refill has the time limit of an earlier caller.
    return this.#running.catch((error: unknown) => {
      if (!QuorateError.is(error, "TIMEOUT")) throw error;
    });
  }
}
