/**
 * Lets the updates of one CRDT on one member run one after another. Concurrent updates would each
 * need a replica id, which stays in the CRDT for ever, and would each leave a sibling.
 *
 * Invariant: an update loses its slot when it times out or is aborted, so a callback that hangs
 * holds up no key.
 */
import { fail } from "../../base/errors.ts";
import { Limiter } from "../../base/limiter.ts";
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";

/** An update that began at the very end of its time would fail with an indefinite error. */
const WAITING_SHARE = 0.8;

export class UpdateSlots {
  readonly #object: string;
  readonly #clock: Clock;
  readonly #byKey = new Map<string, Limiter>();

  constructor(object: string, clock: Clock) {
    this.#object = object;
    this.#clock = clock;
  }

  /** Waits for the key's slot, and returns the function that frees it. Its errors are definite. */
  async take(key: string, timeoutMs: number, signal: AbortSignal | undefined): Promise<Cancel> {
    const endsAt = this.#clock.monotonicMs() + timeoutMs;
    const limiter = this.#byKey.get(key) ?? new Limiter(1, this.#clock);
    if (signal?.aborted !== true) this.#byKey.set(key, limiter);
    if (!(await limiter.acquire({ signal, timeoutMs: timeoutMs * WAITING_SHARE }))) {
      const code = signal?.aborted === true ? "ABORTED" : "TIMEOUT";
      const what = "did not begin the update, which waited for earlier updates of its key";
      const remedy = "Try again, or make several changes in one update.";
      throw fail(code, { object: this.#object, what, remedy, outcome: "definite" }, signal?.reason);
    }
    const release = (): void => {
      if (stops.length === 0) return;
      for (const stop of stops.splice(0)) stop();
      limiter.release();
      if (limiter.length === 0) this.#byKey.delete(key);
    };
    const leftMs = endsAt - this.#clock.monotonicMs();
    const stops = [this.#clock.after(leftMs, release), onAbort(signal, release)];
    return release;
  }
}
