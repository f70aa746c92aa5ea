/** Turns a listener into an async iterable with a bounded buffer. */
import { QuorateError } from "../base/errors.ts";
import type { Cancel } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";

export interface Subscription<T> {
  /** Registers a listener, which may be called at once. */
  readonly listen: (push: (item: T) => void) => Cancel;
  /** With more unread items, the oldest is dropped. */
  readonly unreadMax: number;
  readonly dropped?: () => void;
  /** The member's signal. It ends the loop, with an error if the member has lost its name. */
  readonly closing: AbortSignal;
  /** Each of them ends the loop. */
  readonly signals: readonly (AbortSignal | undefined)[];
}

/** Listens from this call on, also before the first `next()`. */
export function subscribe<T, Out = T>(
  { listen, unreadMax, dropped, closing, signals }: Subscription<T>,
  read: (item: T) => Promise<readonly Out[]> | readonly Out[],
): AsyncGenerator<Out, void> {
  const unread: T[] = [];
  const stops: Cancel[] = [];
  let wake = (): void => {};
  const stop = (): void => {
    for (const each of stops.splice(0)) each();
    wake();
  };
  const push = (item: T): void => {
    if (unread.push(item) > unreadMax) {
      unread.shift();
      dropped?.();
    }
    wake();
  };
  const ends = [closing, ...signals];
  if (!ends.some((signal) => signal?.aborted))
    stops.push(listen(push), ...ends.map((signal) => onAbort(signal, stop)));
  async function* items(): AsyncGenerator<Out, void> {
    try {
      while (stops.length > 0) {
        if (unread.length > 0) yield* await read(unread.shift() as T);
        else await new Promise<void>((resolve) => (wake = resolve));
      }
      if (QuorateError.is(closing.reason, "LOST")) throw closing.reason;
    } finally {
      stop();
    }
  }
  const generator = items();
  const finish = generator.return.bind(generator);
  // A generator that has not started, or that waits, would not reach its `finally`.
  generator.return = (value) => {
    stop();
    return finish(value);
  };
  return generator;
}

/** Returns a `read` for `subscribe` that skips a value that equals the one before it as JSON. */
export function ifChanged<T>(read: () => T): () => T[] {
  let previous: string | undefined;
  return () => {
    const [value, before] = [read(), previous];
    previous = JSON.stringify(value) ?? "";
    return previous === before ? [] : [value];
  };
}
