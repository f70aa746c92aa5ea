/**
 * Keeps a worker from claiming a job that a committed SQL transaction has replaced.
 *
 * Invariants:
 * - I1 Only a job with an id can be replaced. Before a turn may claim one, the worker waits for the
 *   staged replacements of its queue.
 * - I2 A turn also stores outcomes, so that wait has a short timeout. After a timeout, turns skip the
 *   wait until the staged calls are applied. A replacement whose job has started runs after it.
 *
 * Cost: none until the worker meets a job with an id. Then one read before each turn that claims.
 */
import { type PrimitiveObject, waitForStaged } from "../../kit/object/object.ts";
import type { TurnResult } from "./turn.ts";

const WAIT_MS_MAX = 2_000;
const CLAIM_SHARE = 1 / 6;

export class Replacements {
  readonly #on: PrimitiveObject;
  #hasMetId = false;
  #isWaiting = false;

  constructor(on: PrimitiveObject) {
    this.#on = on;
  }

  /** Takes a turn that may claim jobs. */
  async turn(
    claimMs: number,
    send: (stopsAtId: boolean) => Promise<TurnResult>,
  ): Promise<TurnResult> {
    if (this.#hasMetId && !this.#isWaiting) await this.#wait(claimMs);
    const reply = await send(!this.#hasMetId);
    this.#hasMetId ||= reply.is === "claimed" && reply.hasMetId === true;
    return reply;
  }

  #wait(claimMs: number): Promise<void> {
    const on = this.#on;
    this.#isWaiting = true;
    return new Promise((resolve) => {
      const cancel = on.layer.clock.after(Math.min(WAIT_MS_MAX, claimMs * CLAIM_SHARE), resolve);
      const end = (): void => {
        this.#isWaiting = false;
        cancel();
        resolve();
      };
      // The turn itself reports an outage.
      waitForStaged(on, {}, { ...on.inSql, onlyUrgent: true }).then(end, end);
    });
  }
}
