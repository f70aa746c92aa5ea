/** Counts the user's code that runs on a connection, so that `close` can wait for it. */
import { type Clock, sleep } from "../base/ports/clock.ts";

/**
 * How long closing waits in all. Kubernetes and ECS kill a process 30 s after SIGTERM, which leaves
 * 5 s to release locks and permits.
 */
export const CLOSE_MS = 25_000;
/** Handlers that have used up that time get this much after their abort. */
const ABORT_MS = 2_000;
/** How many running callbacks one log line names. */
const NAMES_MAX = 10;

export class RunningCode {
  readonly handlers: Handlers;
  readonly callbacks: Callbacks;
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.handlers = new Handlers(clock);
    this.callbacks = new Callbacks(clock);
  }

  /** Gives handlers `drainMs`, calls `abort`, and waits for all callbacks. Returns a warning if some still run. */
  async drain(drainMs: number | undefined, abort: () => void): Promise<string | undefined> {
    const beganAt = this.#clock.monotonicMs();
    const waitedMs = (): number => this.#clock.monotonicMs() - beganAt;
    if (this.handlers.count > 0) await this.handlers.ended(drainMs ?? CLOSE_MS);
    abort();
    const running = await this.callbacks.ended(Math.max(ABORT_MS, CLOSE_MS - waitedMs()));
    return running.length > 0 ? stillRunningMessage(waitedMs(), running) : undefined;
  }
}

/** The handlers that may finish before the connection closes. */
class Handlers {
  count = 0;
  readonly #clock: Clock;
  #onNone = (): void => {};

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The returned function must be called exactly once. */
  readonly begin = (): (() => void) => {
    this.count++;
    return this.#end;
  };

  readonly #end = (): void => {
    if (--this.count === 0) this.#onNone();
  };

  /** Resolves when no handler is running, or after `waitMs`. */
  async ended(waitMs: number): Promise<void> {
    const none = new AbortController();
    // The claim of `once` ends just before its work begins, so look again a moment later.
    this.#onNone = () =>
      this.#clock.soon(() => {
        if (this.count === 0) none.abort();
      });
    await sleep(this.#clock, waitMs, none.signal);
  }
}

/** All callbacks and writes that the connection waits for before it releases everything. */
class Callbacks {
  readonly #clock: Clock;
  readonly #running = new Set<{ readonly what: string }>();
  readonly #drained = new AbortController();
  #isAwaited = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Aborts at the moment when `ended` stops waiting, so that no callback can begin in between. */
  get drained(): AbortSignal {
    return this.#drained.signal;
  }

  readonly begin = (what = "a callback"): (() => void) => {
    const callback = { what };
    this.#running.add(callback);
    return () => {
      this.#running.delete(callback);
      if (this.#isAwaited && this.#running.size === 0) this.#drained.abort();
    };
  };

  /** Waits up to `waitMs` until no callback is running. Returns the descriptions of those that still run. */
  async ended(waitMs: number): Promise<readonly string[]> {
    this.#isAwaited = true;
    if (this.#running.size > 0) await sleep(this.#clock, waitMs, this.drained);
    this.#drained.abort();
    return Array.from(new Set(Array.from(this.#running, ({ what }) => what)));
  }
}

function stillRunningMessage(waitedMs: number, running: readonly string[]): string {
  const more = running.length > NAMES_MAX ? ` and ${running.length - NAMES_MAX} more` : "";
  const names = running.slice(0, NAMES_MAX).join(", ") + more;
  return `close() waited ${Math.round(waitedMs / 1_000)} s and now releases everything. Still running: ${names}. Make this work stop when its signal aborts.`;
}
