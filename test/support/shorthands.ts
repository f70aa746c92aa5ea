/** Shorthands that the tests of many primitives use. */
import type { Quorate } from "../../src/sdk/quorate.ts";

export function upTo(length: number): number[] {
  return Array.from({ length }, (_, at) => at);
}

/** Returns all items, or the first `count`, and ends the loop. */
export async function take<T>(items: AsyncIterable<T>, count = Infinity): Promise<T[]> {
  const taken: T[] = [];
  for await (const item of items) if (taken.push(item) === count) break;
  return taken;
}

/** Returns `ok`, or the reason of a refusal. */
export function reasonOf(result: { readonly ok: boolean; readonly reason?: string }): string {
  return result.reason ?? "ok";
}

/** Resolves with the reason when the signal aborts. */
export async function waitForAbort(signal: AbortSignal): Promise<unknown> {
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
  return signal.reason;
}

export async function keysOf(q: Quorate, prefix: string): Promise<string[]> {
  return (await q.kv.range({ prefix })).entries.map(({ key }) => key);
}

/** Leaves a call waiting. It fails when the store closes. */
export const leaveWaiting = (call: Promise<unknown>): void => void call.catch(() => {});

/** Makes `length` calls at once. */
export const times = <T>(length: number, make: (at: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, at) => make(at)));
