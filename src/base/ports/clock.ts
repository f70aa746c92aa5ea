/**
 * The clock port. Other modules must read the time and set timers only through this interface.
 *
 * `monotonicMs` measures elapsed time and never jumps. `wallMs` is calendar time and may jump.
 */
import { onAbort } from "./on-abort.ts";

/** Cancels a timer. Does nothing if the timer has already fired. */
export type Cancel = () => void;

/** The clocks and timers of one process. */
export interface Clock {
  /**
   * Returns the milliseconds since an arbitrary start. The value never decreases and may be
   * fractional.
   */
  monotonicMs(): number;
  /**
   * Returns the milliseconds since 1970 on the machine's wall clock. The value may jump in either
   * direction.
   */
  wallMs(): number;
  /** Runs `fire` once, `delayMs` from now or later. `idle` timers do not keep the process alive. */
  after(
    delayMs: number,
    fire: () => void,
    options?: { readonly idle?: boolean | undefined },
  ): Cancel;
  /** Runs `fire` as soon as the current work has finished, without waiting for a timer. */
  soon(fire: () => void): void;
  /**
   * Runs `fire` in every event-loop turn, right after the loop wakes up. The callback neither wakes
   * the loop nor keeps the process alive. This method is absent in environments where a process
   * cannot be paused.
   */
  eachTurn?(fire: () => void): Cancel;
  /**
   * Only the clocks of `virtual()` have this method. Returns the number of ms for which an idle
   * process need not show that it is alive. Unless that is 0, `wake` runs when the rest ends.
   */
  rest?(wake: () => void): number;
}

/** The maximum delay that the timers of JavaScript runtimes accept. */
const DELAY_MAX_MS = 0x7fff_ffff;

/**
 * Implements `Clock.after` with a runtime's timers. These can fire about 1 ms early, and accept at
 * most 24.8 days. So the returned function sets another timer while time is left.
 */
export function neverEarly(monotonicMs: () => number, setTimer: Clock["after"]): Clock["after"] {
  return (delayMs, fire, options) => {
    const dueAt = monotonicMs() + delayMs;
    const set = (ms: number): Cancel =>
      setTimer(Math.min(DELAY_MAX_MS, Math.max(0, Math.ceil(ms))), check, options);
    const check = (): void => {
      const leftMs = dueAt - monotonicMs();
      if (leftMs > 0) cancel = set(leftMs);
      else fire();
    };
    let cancel = set(delayMs);
    return () => cancel();
  };
}

/** Explains a timeout under `virtual()`. */
export const REAL_IO_REMEDY =
  "Virtual time does not wait for real I/O or real timers, unless you pass their promise to clock.waitFor.";

/** Wraps `clock` so that its timers do not keep the process alive. Use it for background work. */
export function idle(clock: Clock): Clock {
  return {
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs(),
    after: (delayMs, fire) => clock.after(delayMs, fire, { idle: true }),
    soon: (fire) => clock.soon(fire),
  };
}

export const BEAT_MS = 100;

/**
 * Shortens the pause of a poll so that it ends at a multiple of `BEAT_MS`. The polls of many stores
 * then wake the process together, and share their writes to a socket.
 */
export function toBeat(clock: Clock, pauseMs: number): number {
  return Math.ceil(pauseMs - ((clock.monotonicMs() + pauseMs) % BEAT_MS));
}

/** A timer that is later than this shows that the event loop was blocked. */
const LATE_MS = 20;

/**
 * Sets a timer that gives up on an answer. Node runs a late timer before it reads the sockets, where
 * the answer may be. So after a blocked event loop, this timer waits until they have been read.
 */
export function afterReading(clock: Clock, delayMs: number, fire: () => void): Cancel {
  const lateMs = clock.monotonicMs() + delayMs + LATE_MS;
  let isCancelled = false;
  const cancel = clock.after(delayMs, () => {
    if (clock.monotonicMs() <= lateMs) fire();
    else clock.soon(() => isCancelled || fire());
  });
  return () => {
    isCancelled = true;
    cancel();
  };
}

/** Resolves after `delayMs` or when `signal` aborts, whichever comes first. Never rejects. */
export function sleep(
  clock: Clock,
  delayMs: number,
  signal?: AbortSignal | undefined,
): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) return resolve();
    const cancel = clock.after(delayMs, () => {
      stopWaiting();
      resolve();
    });
    const stopWaiting = onAbort(signal, () => {
      cancel();
      resolve();
    });
  });
}
