/** Timers for simulated user code, with the same interface as Node's timers. */
import { AsyncResource } from "node:async_hooks";
import type { Cancel } from "../base/ports/clock.ts";
import type { MachineIncarnation } from "./simulator/machine.ts";

type Callback = (...args: unknown[]) => unknown;

/** Normalises a delay as Node does: a missing, non-numeric or out-of-range delay becomes 1 ms. */
function delayOf(given: unknown): number {
  const delayMs = Number(given);
  return delayMs >= 1 && delayMs <= 0x7fff_ffff ? delayMs : 1;
}

/** The handle that `setTimeout`, `setInterval` and `setImmediate` return in a simulation. */
export class SimTimer {
  static #count = 0;
  static readonly #byId = new Map<number, SimTimer>();
  readonly #id = ++SimTimer.#count;
  readonly #incarnation: MachineIncarnation;
  readonly #fire: () => void;
  readonly #delayMs: number;
  readonly #repeats: boolean;
  #cancel: Cancel = () => {};
  #isRef = true;

  private constructor(
    incarnation: MachineIncarnation,
    delayMs: number,
    repeats: boolean,
    fire: () => void,
  ) {
    this.#incarnation = incarnation;
    this.#delayMs = delayMs;
    this.#repeats = repeats;
    // As in Node, the callback sees the AsyncLocalStorage of the code that set the timer.
    this.#fire = AsyncResource.bind(fire);
    this.#schedule();
  }

  static timeout(
    this: void,
    incarnation: MachineIncarnation,
    callback: Callback,
    delay: unknown,
    ...args: unknown[]
  ): SimTimer {
    return new SimTimer(incarnation, delayOf(delay), false, () => callback(...args));
  }
  static interval(
    this: void,
    incarnation: MachineIncarnation,
    callback: Callback,
    delay: unknown,
    ...args: unknown[]
  ): SimTimer {
    return new SimTimer(incarnation, delayOf(delay), true, () => callback(...args));
  }
  static immediate(
    this: void,
    incarnation: MachineIncarnation,
    callback: Callback,
    ...args: unknown[]
  ): SimTimer {
    return new SimTimer(incarnation, 0, false, () => callback(...args));
  }

  /** Cancels a simulated timer, given its handle or id. Returns false for any other value. */
  static clear(given: unknown): boolean {
    const timer =
      typeof given === "number" || typeof given === "string"
        ? SimTimer.#byId.get(Number(given))
        : given;
    if (!(timer instanceof SimTimer)) return false;
    timer.close();
    return true;
  }

  #schedule(): void {
    this.#cancel = this.#incarnation.clock.after(this.#delayMs, () => {
      if (this.#repeats) this.#schedule();
      else SimTimer.#byId.delete(this.#id);
      this.#fire();
    });
  }

  close(): this {
    this.#cancel();
    SimTimer.#byId.delete(this.#id);
    return this;
  }
  refresh(): this {
    this.#cancel();
    this.#schedule();
    return this;
  }
  ref(): this {
    this.#isRef = true;
    return this;
  }
  unref(): this {
    this.#isRef = false;
    return this;
  }
  hasRef(): boolean {
    return this.#isRef;
  }
  [Symbol.toPrimitive](): number {
    SimTimer.#byId.set(this.#id, this);
    return this.#id;
  }
  [Symbol.dispose](): void {
    this.close();
  }
}
