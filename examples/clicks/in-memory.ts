/**
 * The unprotected version: a consumer that counts in a Map. Its position is stored and its counts are
 * not, so a kill loses the clicks of all open windows. Without faults, its results are correct.
 */
import type { Quorate, TopicDefinition } from "quorate";
import { type Click, WINDOW_MS, windowStart } from "./protocol.ts";

export function countInMemory(
  q: Quorate,
  source: TopicDefinition<Click>,
  results: string,
  delayMs: number,
): void {
  q.group("counter", { partitions: 1 }).work(({ signal }) => {
    const open = new Map<number, Map<string, number>>();
    const highest = Array.from({ length: source.partitions ?? 1 }, () => 0);
    const isClosed = (startMs: number): boolean =>
      startMs + WINDOW_MS <= Math.min(...highest) - delayMs;

    async function count(partition: number, { page, atMs }: Click): Promise<void> {
      if (isClosed(windowStart(atMs))) return;
      const pages = open.get(windowStart(atMs)) ?? new Map<string, number>();
      open.set(windowStart(atMs), pages.set(page, (pages.get(page) ?? 0) + 1));
      highest[partition] = Math.max(highest[partition] ?? 0, atMs);
      for (const [startMs, counts] of open) {
        if (!isClosed(startMs)) continue;
        open.delete(startMs);
        const events = [...counts].map(([key, clicks]) => {
          return { payload: { key, startAt: new Date(startMs), value: { clicks } } };
        });
        await q.topic(results).publishMany(events);
      }
    }

    const options = { group: "counter", from: "beginning", signal } as const;
    return q.topic(source).work(({ partition, payload }) => count(partition, payload), options)
      .done;
  });
}
