/** Compares the computation of windows with a batch model, while it is restarted from its commits. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  aggregatesOf,
  combine,
} from "../../../../src/mechanisms/aggregation/windows/aggregates.ts";
import { Changelog } from "../../../../src/mechanisms/aggregation/windows/changelog.ts";
import type { Window } from "../../../../src/mechanisms/aggregation/windows/shapes.ts";
import { fc } from "../../../support/properties.ts";
import { batchWindows, isLate, type ModelEvent } from "./model.ts";
import { PureJob } from "./pure-job.ts";

const ms = fc.integer({ min: 1, max: 12 });
const WINDOWS: Readonly<Record<Window["type"], fc.Arbitrary<Window>>> = {
  tumbling: ms.map((sizeMs) => ({ type: "tumbling", sizeMs })),
  hopping: fc.tuple(ms, ms).map(([a, b]) => ({ type: "hopping", sizeMs: a + b - 1, everyMs: a })),
  sliding: ms.map((sizeMs) => ({ type: "sliding", sizeMs })),
  session: ms.map((gapMs) => ({ type: "session", gapMs })),
};

const steps = fc.array(
  fc.record({
    partition: fc.nat(3),
    key: fc.constantFrom("", "a", "é\t\n"),
    offsetMs: fc.nat(15),
    amount: fc.integer({ min: -9, max: 9 }),
    next: fc.constantFrom("publish", "publish", "publish", "read", "restart"),
  }),
  { maxLength: 120, size: "max" },
);

/** Takes events as the job does, from the partition that is furthest behind, and marks late ones. */
function modelOf(window: Window, delayMs: number, log: readonly (readonly ModelEvent[])[]) {
  const partitions = log.map((events) => ({ events, position: 0, highestMs: 0 }));
  const taken: ModelEvent[] = [];
  const catchUp = (): void => {
    const unread = partitions.filter(({ events, position }) => position < events.length);
    const [from] = unread.toSorted((a, b) => a.highestMs - b.highestMs);
    const event = from?.events[from.position++];
    if (from === undefined || event === undefined) return;
    const watermarkMs = Math.min(...partitions.map(({ highestMs }) => highestMs)) - delayMs;
    const earlier = taken.filter(({ key, lateAtMs }) => key === event.key && !lateAtMs);
    const times = earlier.map(({ timeMs }) => timeMs);
    const late = isLate(window, event.timeMs, watermarkMs, times);
    taken.push(late ? { ...event, lateAtMs: watermarkMs } : event);
    from.highestMs = Math.max(from.highestMs, event.timeMs);
    catchUp();
  };
  return { taken, catchUp };
}

for (const [type, windows] of Object.entries(WINDOWS))
  test(`[WND-1] [WND-2] ${type} windows on 4 partitions equal a batch model`, async () => {
    const limits = fc.integer({ min: 1, max: 9 });
    const property = fc.property(
      windows,
      fc.nat(8),
      limits,
      steps,
      (window, delayMs, limit, all) => {
        const log: ModelEvent[][] = [[], [], [], []];
        const [job, model] = [new PureJob(window, delayMs, log), modelOf(window, delayMs, log)];
        all.forEach(({ partition, key, offsetMs, amount, next }, at) => {
          log[partition]?.push({ key, timeMs: at + offsetMs, amount });
          if (next === "publish") return;
          job.step(limit);
          if (next === "restart") job.restart();
          job.drain(limit);
          model.catchUp();
        });
        while (job.step(limit, 1)?.flushed === undefined) job.restart();
        model.catchUp();
        assert.deepEqual(job.results, batchWindows(window, model.taken));
        const late = [...job.late].map(([event, lateAtMs]) => ({ ...event, lateAtMs }));
        assert.deepEqual(
          late,
          model.taken.filter(({ lateAtMs }) => lateAtMs),
        );
        job.drain(limit);
        assert.equal(job.pages.size, 0);
      },
    );
    await fc.assert(property, { numRuns: 60 });
  });

for (const window of [
  { type: "hopping", sizeMs: 30, everyMs: 10 },
  { type: "sliding", sizeMs: 30 },
] as const)
  test(`[WND-8] closing many ${window.type} windows continues after a restart at any commit`, () => {
    const events = Array.from({ length: 2_000 }, (_, at) => {
      return { key: `key ${at % 1_500}`, timeMs: 100 + (at % 7), amount: at };
    });
    const job = new PureJob(window, 10, [events]);
    job.drain(1_000);
    let commits = 1;
    for (; job.step(1, 1)?.flushed === undefined; commits++) job.restart();
    assert.ok(commits > 2, `${commits} commits`);
    assert.deepEqual(job.results, batchWindows(window, events));
  });

test("[WND-8] a sliding window costs a few merges, however many events it has", () => {
  const of = aggregatesOf<ModelEvent>();
  const counting = combine([of.count(), of.count(), of.count()]);
  let merges = 0;
  const merge = (a: unknown[], b: unknown[]): unknown[] => (merges++, counting.merge(a, b));
  const events = Array.from({ length: 2_000 }, (_, timeMs) => ({ key: "", timeMs, amount: 0 }));
  const job = new PureJob({ type: "sliding", sizeMs: 500 }, 0, [events], { ...counting, merge });
  job.drain(100);
  assert.equal(job.results.at(-1)?.value.count, 500);
  assert.ok(merges < 6 * job.results.length, `${merges} merges`);
});

test("[WND-8] the changelog equals a map, takes bounded space, and writes little for a small change", async () => {
  const change = fc.tuple(fc.nat(60), fc.option(fc.constantFrom(1, 900, 70_000), { freq: 3 }));
  const commits = fc.array(fc.array(change, { maxLength: 6 }), { maxLength: 60, size: "max" });
  const property = fc.property(commits, (all) => {
    const [map, pages] = [new Map<string, string>(), [] as string[]];
    const log = new Changelog(0, []);
    let [changedBytes, writtenBytes] = [0, 0];
    for (const [at, list] of all.entries()) {
      const changes = new Map<string, string | undefined>();
      for (const [id, size] of list) changes.set(`${id}`, size ? `${at}`.padEnd(size) : undefined);
      for (const [id, value] of changes) {
        changedBytes += 1_024 + (value ?? "").length + (map.get(id) ?? "").length;
        if (value === undefined) map.delete(id);
        else map.set(id, value);
      }
      pages.push(...log.append(changes));
      while (log.isWasteful) pages.push(...log.append(new Map()));
      const kept = pages.slice(log.range.first);
      assert.deepEqual(new Map(new Changelog(log.range.first, kept).entries()), map);
      assert.ok(kept.reduce((sum, { length }) => sum + length, 0) <= 2 * log.bytes + 4_096);
    }
    for (const { length } of pages) writtenBytes += length;
    assert.ok(writtenBytes <= 3 * changedBytes, `${writtenBytes} for ${changedBytes}`);
  });
  await fc.assert(property, { numRuns: 15 });
});
