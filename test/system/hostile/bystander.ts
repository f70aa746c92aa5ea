/** A namespace that goes about its work while another caller attacks the store. */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";

const DELAY_MS = 300;

export interface Bystander {
  /** Asserts that the lock was kept, and that every job has started. Returns how late they were. */
  stop(): Promise<{ readonly jobs: number; readonly medianMs: number; readonly worstMs: number }>;
}

/** Holds a lock, and adds a delayed job every 200 ms. */
export async function startBystander(q: Quorate): Promise<Bystander> {
  const own = q.namespace("bystander");
  const held = await own.lock("kept").acquire();
  const jobs = own.queue<number>("delayed");
  const lateMs = new Map<number, number>();
  const errors: unknown[] = [];
  const stopping = new AbortController();
  void jobs.work(
    ({ payload: dueAt }) => void lateMs.set(dueAt, lateMs.get(dueAt) ?? Date.now() - dueAt),
    {
      signal: stopping.signal,
    },
  );
  let [added, isStopped] = [0, false];
  const adding = (async () => {
    for (; !isStopped; await setTimeout(200))
      await jobs.add(Date.now() + DELAY_MS, { delayMs: DELAY_MS, timeoutMs: 60_000 }).then(
        () => added++,
        (error: unknown) => errors.push(error),
      );
  })();
  return {
    async stop() {
      isStopped = true;
      await adding;
      try {
        assert.deepEqual(errors, []);
        await until(
          () => lateMs.size >= added,
          () => `${added - lateMs.size} delayed jobs to start`,
        );
        assert.equal(held.signal.aborted, false, String(held.signal.reason));
      } finally {
        stopping.abort();
        await held.release();
      }
      const sorted = [...lateMs.values()].sort((a, b) => a - b);
      return { jobs: added, medianMs: sorted[added >> 1] ?? 0, worstMs: sorted.at(-1) ?? 0 };
    },
  };
}
