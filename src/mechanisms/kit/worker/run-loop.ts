/**
 * Starts, stops and drains the loop of a worker or of a group's member.
 *
 * Invariants:
 * - I1 The caller's signal, `closeOn` and closing the connection each stop the loop.
 * - I2 The process stays alive until `done` settles, which is at most `drainMs` plus 2 s after a stop.
 * - I3 If a handler hangs, the loop and its watches outlive `done` to store its late outcome.
 */
import { Backoff } from "../../../base/ports/backoff.ts";
import { idle } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { isStoreGone } from "../../../contract/gone.ts";
import type { PrimitiveObject } from "../object/object.ts";

/** How long aborted handlers may take to end before `done` resolves without them. */
const ABORT_MS = 2_000;

type Watch = (signal: AbortSignal) => Promise<void>;
type Layer = PrimitiveObject["layer"];

interface Loop {
  readonly role: "worker" | "member";
  readonly watches: readonly Watch[];
  /** Aborts when `stop` is called, or when the loop stops by itself. */
  readonly stopping: AbortSignal;
  run(): Promise<void>;
  /** Called when a watch finds that the store is gone. The loop's next request reports it. */
  onGone(): void;
  stop(): void;
  /** Follows `stop` when a closing connection waits no longer for handlers to finish. */
  interrupt(): void;
  /** Called `drainMs` after the stop, unless the loop has ended. */
  endDrain?(): void;
}

/** Runs `loop`, and returns its `done`. */
export async function runLoop(
  { layer, object }: PrimitiveObject,
  signal: AbortSignal | undefined,
  drainMs: number,
  loop: Loop,
): Promise<void> {
  if (layer.stopping.aborted) throw layer.stopping.reason;
  if (signal?.aborted === true) return;
  const [clock, watching] = [idle(layer.clock), new AbortController()];
  const listeners = [
    onAbort(signal, () => loop.stop()),
    onAbort(layer.stopping, () => loop.stop()),
    onAbort(layer.closing, () => loop.interrupt()),
  ];
  const ends = [layer.trackCallback(`a ${loop.role} of ${object}`), layer.keepProcessAlive()];
  const gaveUp = new Promise<void>((resolve) => {
    onAbort(loop.stopping, () => {
      ends.push(clock.after(drainMs, () => loop.endDrain?.()));
      ends.push(clock.after(drainMs + ABORT_MS, resolve));
    });
  });
  const onError = (error: unknown): void => (isStoreGone(error) ? loop.onGone() : undefined);
  for (const watch of loop.watches)
    void keepWatching(layer, (until) => watch(until).catch(onError), watching.signal);
  const ended = loop.run().finally(() => {
    watching.abort();
    for (const forget of listeners) forget();
  });
  const done = Promise.race([ended, gaveUp]).finally(() => {
    for (const end of ends) end();
    layer.workers.delete(stop);
  });
  const stop = (): Promise<void> => {
    loop.stop();
    return done;
  };
  layer.workers.add(stop);
  await done;
}

/**
 * Restarts `watch` whenever it ends, until `signal` aborts. Ignores its errors, because the loop's
 * own requests report them.
 */
export async function keepWatching(layer: Layer, watch: Watch, signal: AbortSignal): Promise<void> {
  const backoff = new Backoff({ clock: idle(layer.clock), entropy: layer.entropy });
  while (!signal.aborted) {
    await watch(signal).catch(() => {});
    await backoff.pause(signal);
  }
}
