/** What a profile needs to describe its streams and waiting calls to `outages.ci.test.ts`. */
import type { Quorate } from "../../src/sdk/index.ts";

export type Act = (q: Quorate, name: string) => unknown;

export type Stream = (q: Quorate) => AsyncGenerator<unknown, void>;

interface Waiting {
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

/** Makes the call wait, and returns the function that lets it succeed. */
export type Block = (q: Quorate) => Promise<() => Promise<unknown>>;

export type Wait = (q: Quorate, options: Waiting) => Promise<unknown>;

/** Starts a worker that fails one attempt and stops. */
export function failOnce(
  start: (handler: () => never, options: { signal: AbortSignal }) => unknown,
): void {
  const stop = new AbortController();
  const handler = (): never => {
    stop.abort();
    throw new Error("not now");
  };
  start(handler, { signal: stop.signal });
}

export const holding =
  (take: (q: Quorate) => Promise<AsyncDisposable>): Block =>
  async (q) => {
    const held = await take(q);
    return async () => await held[Symbol.asyncDispose]();
  };
