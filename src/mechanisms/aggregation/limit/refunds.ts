/**
 * One abort or `close()` can end thousands of waits. Each step rewrites a whole entry, so their
 * refunds share steps. One by one, they would outlast a closing connection.
 */
import type { PrimitiveObject } from "../../kit/object/object.ts";
import type { Reply } from "./admission.ts";
import { REFUNDS_MAX, take, type TakeStep } from "./procedures.ts";

interface Unsent {
  readonly back: Reply[];
  readonly done: Promise<unknown>;
}

export class SharedRefunds {
  readonly #unsent = new Map<string, Unsent>();

  /** Refunds `reply` in the next microtask, with the other refunds of its keys. */
  send(on: PrimitiveObject, step: TakeStep, reply: Reply): Promise<unknown> {
    const name = JSON.stringify([on.layer.prefix, step.keys, step.policies]);
    let unsent = this.#unsent.get(name);
    if (unsent === undefined || unsent.back.length === REFUNDS_MAX) {
      const back: Reply[] = [];
      const done = Promise.resolve().then(() => {
        this.#unsent.delete(name);
        return on.step(take, { ...step, cost: 0, back });
      });
      unsent = { back, done };
      this.#unsent.set(name, unsent);
    }
    unsent.back.push(reply);
    return unsent.done;
  }
}
