/**
 * A sample is a primitive's data in a release's fixture. `write` stores it, and `check` uses it two
 * hours later. The writer's session is then still open, and deadlines of one hour have passed.
 *
 * `check` also runs on the data of earlier releases, so it may rely only on what they wrote.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Primitives } from "../../../src/sdk/quorate.ts";

export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

export interface Sample {
  readonly write: (q: Primitives, name: string) => Promise<unknown>;
  readonly check: (q: Primitives, name: string) => Promise<unknown>;
}

/** Waits until `holds` returns true. The test's timeout ends the wait. */
export async function eventually(holds: () => Promise<boolean>): Promise<void> {
  while (!(await holds())) await sleep(5, undefined, { ref: false });
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list = [];
  for await (const item of items) list.push(item);
  return list;
}

export const untilStored = (q: Primitives, prefix: string): Promise<void> =>
  eventually(async () => (await q.kv.range({ prefix })).entries.length > 0);

/** Returns the payloads of the first `count` jobs that `start` passes to its handler. */
export async function take(
  count: number,
  start: (
    handler: (job: { readonly payload: unknown }) => void,
    options: { readonly signal: AbortSignal },
  ) => { readonly done: Promise<void> },
): Promise<readonly unknown[]> {
  const [payloads, stop] = [[] as unknown[], new AbortController()];
  const handler = ({ payload }: { readonly payload: unknown }): void => {
    if (payloads.push(payload) === count) stop.abort();
  };
  await start(handler, { signal: stop.signal }).done;
  return payloads;
}
