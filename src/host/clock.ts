/**
 * Implements the `Clock` interface on Node. Idle timers do not keep the process alive.
 *
 * The time and timer functions are captured at import. A test runner's fake timers therefore cannot
 * stall Quorate or move its clock backwards.
 *
 * Each call sets a timeout of several seconds, and nearly always cancels it within milliseconds. A
 * timer of Node is costly for that. So new long timers wait in a set, behind one shared timer. Only
 * those that are still set when it fires get a timer of their own.
 */
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import timers from "node:timers";
import { type Cancel, type Clock, idle, neverEarly } from "../base/ports/clock.ts";

// In a test with a DOM, the global timers are those of a browser.
const { setTimeout, clearTimeout, setImmediate, clearImmediate } = timers;
const monotonicMs = performance.now.bind(performance);
const wallMs = Date.now;

/** The shared timer would otherwise retain the async context of the caller that started it. */
const detached = AsyncLocalStorage.snapshot();

const LONG_MS = 1_000;
const SHARED_MS = 250;

const setOwnTimer = neverEarly(monotonicMs, (delayMs, fire, options) => {
  const timer = setTimeout(fire, delayMs);
  if (options?.idle === true) timer.unref();
  return () => clearTimeout(timer);
});

interface LongTimer {
  readonly dueAt: number;
  readonly fire: () => void;
  readonly idle: boolean;
  /** As with a timer of Node, `fire` runs in the async context of the code that set it. */
  readonly context: AsyncResource;
  /** Set while it has a timer of its own. */
  cancelOwn: Cancel | undefined;
}

const sharing = new Set<LongTimer>();
/** How many timers in `sharing` keep the process alive. */
let keepingAlive = 0;
let sharedTimer: NodeJS.Timeout | undefined;

function setLongTimer(delayMs: number, fire: () => void, isIdle: boolean): Cancel {
  const timer: LongTimer = {
    dueAt: monotonicMs() + delayMs,
    fire,
    idle: isIdle,
    context: new AsyncResource("QuorateTimer"),
    cancelOwn: undefined,
  };
  sharing.add(timer);
  sharedTimer ??= detached(() => setTimeout(endSharing, SHARED_MS).unref());
  if (!isIdle && keepingAlive++ === 0) sharedTimer.ref();
  return () => {
    if (sharing.delete(timer) && !isIdle && --keepingAlive === 0) sharedTimer?.unref();
    timer.cancelOwn?.();
    timer.cancelOwn = undefined;
  };
}

function endSharing(): void {
  const timers = [...sharing].sort((a, b) => a.dueAt - b.dueAt);
  sharing.clear();
  keepingAlive = 0;
  sharedTimer = undefined;
  const now = monotonicMs();
  for (const timer of timers) {
    const setOwn = (): Cancel => setOwnTimer(timer.dueAt - now, timer.fire, timer);
    timer.cancelOwn = timer.context.runInAsyncScope(setOwn);
  }
  // After a pause, some are overdue. A new timer would fire after the program's overdue timers, and
  // the program would go on before it learns that its claim has expired.
  for (const { dueAt, cancelOwn, context, fire } of timers) {
    if (dueAt > now || cancelOwn === undefined) continue;
    cancelOwn();
    context.runInAsyncScope(fire);
  }
}

export const hostClock: Clock = {
  monotonicMs,
  wallMs,
  after: (delayMs, fire, options) =>
    delayMs >= LONG_MS
      ? setLongTimer(delayMs, fire, options?.idle === true)
      : setOwnTimer(delayMs, fire, options),
  soon: (fire) => {
    setImmediate(fire);
  },
  eachTurn: (fire) => {
    // Node runs immediates right after polling for I/O, before any overdue timers.
    const turn = (): void => {
      next = setImmediate(turn).unref();
      fire();
    };
    let next = setImmediate(turn).unref();
    return () => clearImmediate(next);
  },
};

export const idleClock: Clock = idle(hostClock);
