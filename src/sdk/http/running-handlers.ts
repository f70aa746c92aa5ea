/** The handlers of one request that have begun and not ended. */
import { idle, sleep } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { hostClock } from "../../host/clock.ts";

/** A handler may hang for good. This is how long `fetch` waits for a response. */
const OVERRUN_MS = 300_000;

export class RunningHandlers {
  readonly #calls = new Set<object>();
  #onNone = (): void => {};

  begin(call: object): void {
    this.#calls.add(call);
  }

  end(call: object): void {
    this.#calls.delete(call);
    if (this.#calls.size === 0) this.#onNone();
  }

  /** Reports whether a handler goes on. One that has just sent its own response gets a moment to return. */
  async outlastResponse(): Promise<boolean> {
    if (this.#calls.size > 0) await new Promise<void>((resolve) => hostClock.soon(resolve));
    return this.#calls.size > 0;
  }

  /** Resolves when all have ended, when `signal` aborts, or after `OVERRUN_MS`. */
  async ended(signal: AbortSignal): Promise<void> {
    if (this.#calls.size === 0 || signal.aborted) return;
    const over = new AbortController();
    this.#onNone = () => over.abort();
    await sleep(idle(hostClock), OVERRUN_MS, over.signal).finally(onAbort(signal, this.#onNone));
  }
}
