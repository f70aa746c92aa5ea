/** The callers of one process in one run. They time each call. */
import { setTimeout as sleep } from "node:timers/promises";

const STEADY_CALLS_PER_SECOND = 50;
const PAUSE_MS = 10;
const BLOCK_MS = 300;
const BLOCK_EVERY_MS = 1_500;

export class Callers {
  /** The duration of each finished call. */
  readonly callsMs: number[] = [];
  /** While this is set, the loops make no new calls. */
  isPaused = false;

  readonly #call: () => Promise<void>;
  readonly #running: Promise<void>[] = [];
  #isStopped = false;
  #blocking: NodeJS.Timeout | undefined;

  /** `call` must not reject. */
  constructor(call: () => Promise<void>) {
    this.#call = call;
  }

  /** Each loop makes one call after another. */
  startLoops(count: number): void {
    for (let started = 0; started < count; started++) this.#running.push(this.#loop());
  }

  /** Calls at planned times, whatever the replies do. */
  startSteadily(): void {
    this.#running.push(this.#callSteadily());
  }

  /** Blocks the event loop at once and then at intervals, as a long computation does. */
  blockRepeatedly(): void {
    const block = (): void => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BLOCK_MS);
    };
    setImmediate(block);
    this.#blocking = setInterval(block, BLOCK_EVERY_MS);
  }

  /** Resolves when the last call has finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    clearInterval(this.#blocking);
    await Promise.all(this.#running);
  }

  async #loop(): Promise<void> {
    while (!this.#isStopped) await (this.isPaused ? sleep(PAUSE_MS) : this.#timeCall());
  }

  /** Each interval has one call, at a random time. So the rate is exact, and processes are not in step. */
  async #callSteadily(): Promise<void> {
    const intervalMs = 1_000 / STEADY_CALLS_PER_SECOND;
    const calls: Promise<void>[] = [];
    for (let intervalAt = performance.now(); !this.#isStopped; intervalAt += intervalMs) {
      const waitMs = intervalAt + Math.random() * intervalMs - performance.now();
      if (waitMs > 0) await sleep(waitMs);
      calls.push(this.#timeCall());
    }
    await Promise.all(calls);
  }

  async #timeCall(): Promise<void> {
    const began = performance.now();
    await this.#call();
    this.callsMs.push(performance.now() - began);
  }
}
