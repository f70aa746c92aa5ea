/** The watermark of a windows job under virtual time: idle partitions, late events and quiet input. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { define, type Window } from "../../../../src/sdk/index.ts";
import { virtual, type Virtual } from "../../../../src/testing/index.ts";
import type { ModelEvent } from "./model.ts";
import { defineJob, type Job, payloadsOf, publishAt, resultsOf } from "./job.ts";

const MINUTE: Window = { type: "tumbling", sizeMs: 60_000 };

/** Returns the start, the end and the count of each result so far. */
async function closed({ q, clock }: Virtual, job: Job): Promise<number[][]> {
  await clock.settle();
  return (await resultsOf(q, job)).map(({ startMs, endMs, value }) => [
    startMs,
    endMs,
    value.count,
  ]);
}

test("[WND-3] a partition without events holds the watermark only for idleMs, and explain names it", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", MINUTE, { idleMs: 5_000 });
  const handle = q.windows(job.job);
  handle.work();
  await publishAt(q, job, 10_000, [0, 1, 2]);
  await clock.advance(2_000);
  await publishAt(q, job, 61_000, [0, 1, 2]);
  await clock.advance(2_999);
  assert.deepEqual(await closed(world, job), []);
  const waiting = await handle.explain();
  assert.equal(waiting.heldByPartition, 3);
  assert.match(waiting.summary, /held by partition 3/);
  await clock.advance(1);
  assert.deepEqual(await closed(world, job), [[0, 60_000, 3]]);
  const states = (await handle.explain()).partitions.map(({ state }) => state);
  assert.deepEqual(states, ["holding", "active", "active", "idle"]);

  await publishAt(q, job, 20_000, [3]);
  assert.deepEqual(await closed(world, job), [[0, 60_000, 3]]);
  const payload = { key: "a", timeMs: 20_000, amount: 1 };
  const [at, watermarkAt] = [new Date(20_000), new Date(61_000)];
  assert.deepEqual(await payloadsOf(q, job.job.late), [
    { partition: 3, position: 0, key: "a", at, watermarkAt, payload },
  ]);
  const after = await handle.explain();
  assert.deepEqual([after.watermarkAt, after.heldByPartition, after.late], [watermarkAt, 3, 1]);
});

test("[WND-3] a partition that falls silent becomes idle, although the worker keeps being replaced", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", MINUTE, { idleMs: 5_000 });
  await publishAt(q, job, 10_000);
  for (let second = 0; second < 5; second++) {
    assert.deepEqual(await closed(world, job), []);
    const stop = new AbortController();
    const { done } = q.windows(job.job).work({ signal: stop.signal });
    await publishAt(q, job, 61_000 + second, [0, 1, 3]);
    await clock.advance(1_000);
    stop.abort();
    await clock.runUntil(done);
  }
  assert.deepEqual(await closed(world, job), [[0, 60_000, 4]]);
});

test("[WND-3] a partition with unread events is not idle, however old they are", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const source = define.topic<ModelEvent>("clicks", { partitions: 2 });
  const job = defineJob("clicks", MINUTE, { source, idleMs: 1 });
  // One poll cannot read all of these events, but it does read the one of partition 1.
  for (let at = 0; at < 60; at++) await publishAt(q, job, at, [0]);
  await publishAt(q, job, 500_000, [1]);
  await clock.advance(10);
  q.windows(job.job).work();
  assert.deepEqual(await closed(world, job), [[0, 60_000, 60]]);
  assert.deepEqual(await payloadsOf(q, job.job.late), []);
});

async function sessionsOf(times: readonly (readonly [key: string, timeMs: number])[]) {
  await using world = await virtual();
  const source = define.topic<ModelEvent>("clicks");
  const job = defineJob("visits", { type: "session", gapMs: 5_000 }, { source });
  world.q.windows(job.job).work();
  for (const [key, timeMs] of times) await publishAt(world.q, job, timeMs, [0], key);
  await world.clock.settle();
  const own = (await resultsOf(world.q, job)).filter(({ key }) => key === "a");
  return {
    sessions: own.map(({ startMs, endMs, value }) => [startMs, endMs, value.count]),
    late: (await payloadsOf(world.q, job.job.late)).map(({ at }) => Number(at)),
  };
}

test("[WND-4] an event inside a closed session is late, and opens no second one", async () => {
  // prettier-ignore
  const found = await sessionsOf([["a", 0], ["other", 6_000], ["a", 3_000], ["other", 20_000]]);
  assert.deepEqual(found, { sessions: [[0, 5_000, 1]], late: [3_000] });
});

test("[WND-4] a late event is not counted in the next session, but one inside an open session is", async () => {
  const times = [0, 7_000, 4_000, 10_000, 8_000].map((timeMs) => ["a", timeMs] as const);
  const { sessions, late } = await sessionsOf([...times, ["other", 20_000]]);
  assert.deepEqual(sessions.flat(), [0, 5_000, 1, 7_000, 15_000, 3]);
  assert.deepEqual(late, [4_000]);
});

test("[WND-6] while the source is quiet, the last window waits for flush, and the worker sends nothing", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", MINUTE, { idleMs: 5_000 });
  q.windows(job.job).work();
  await publishAt(q, job, 10_000);
  await clock.advance(6_000);
  const before = await q.kv.get("windows/clicks/job");
  await clock.advance(600_000);
  assert.deepEqual(await q.kv.get("windows/clicks/job"), before);
  assert.deepEqual(await closed(world, job), []);
  assert.deepEqual(await clock.runUntil(q.windows("clicks").flush()), { ok: true });
  assert.deepEqual(await closed(world, job), [[0, 60_000, 4]]);
  await publishAt(q, job, 59_999, [0]);
  await publishAt(q, job, 60_000, [0]);
  await clock.runUntil(q.windows("clicks").flush());
  assert.deepEqual((await closed(world, job)).at(-1), [60_000, 120_000, 1]);
  assert.equal((await q.windows("clicks").explain()).late, 1);
});

test("[WND-6] a flush without a worker times out, is shown, and is done by the next worker", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", MINUTE);
  assert.deepEqual(await q.windows(job.job).flush(), { ok: true }, "there is no source yet");
  await publishAt(q, job, 10_000);
  const flushed = await clock.runUntil(q.windows(job.job).flush({ waitMs: 100 }));
  assert.equal(flushed.ok || flushed.reason, "timeout");
  assert.equal((await q.windows("clicks").explain()).trouble, "no worker");
  q.windows(job.job).work();
  assert.deepEqual(await closed(world, job), [[0, 60_000, 4]]);
});

test("[WND-5] the source shows the job's lag as a group, and a reset of that group repeats nothing", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", MINUTE);
  const lags = async (): Promise<unknown> =>
    (await q.topic("clicks").explain()).groups.map(({ group, lag }) => [group, lag]);
  const stop = new AbortController();
  q.windows(job.job).work({ signal: stop.signal });
  await publishAt(q, job, 10_000);
  await clock.settle();
  stop.abort();
  await publishAt(q, job, 20_000, [1, 2]);
  assert.deepEqual(await lags(), [["windows/clicks", 2]]);
  await q.topic("clicks").reset("windows/clicks", "beginning");
  q.windows(job.job).work();
  await clock.runUntil(q.windows("clicks").flush());
  assert.deepEqual(await closed(world, job), [[0, 60_000, 6]]);
  assert.deepEqual(await lags(), [["windows/clicks", 0]]);
});

test("[WND-6] with whenQuiet: advance, event time follows the clock from the last event", async () => {
  await using world = await virtual();
  const job = defineJob("clicks", MINUTE, { idleMs: 5_000, delayMs: 2_000, whenQuiet: "advance" });
  world.q.windows(job.job).work();
  await publishAt(world.q, job, 10_000, [2]);
  await world.clock.advance(51_999);
  assert.deepEqual(await closed(world, job), []);
  await world.clock.advance(1);
  assert.deepEqual(await closed(world, job), [[0, 60_000, 1]]);
});

test("[WND-6] without time, a window has the events published in it, and closes a second after its end", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const source = define.topic("clicks", { partitions: 4 });
  const job = define.windows("clicks", {
    source,
    window: MINUTE,
    aggregate: ({ count }) => ({ clicks: count() }),
  });
  q.windows(job).work();
  const startAt = clock.now();
  for (const waitMs of [30_000, 30_000, 999]) {
    await q.topic(source).publish(null);
    await clock.advance(waitMs);
  }
  assert.deepEqual(await payloadsOf(q, job.results), []);
  await clock.advance(1);
  const endAt = new Date(Number(startAt) + 60_000);
  const result = { key: "", startAt, endAt, value: { clicks: 2 } };
  assert.deepEqual(await payloadsOf(q, job.results), [result]);
});

test("[WND-2] the reader of a late event gets the output of the source's schema", async () => {
  await using world = await virtual();
  const source = define.topic("times", { payload: z.string().transform(Number) });
  const job = define.windows("j", {
    source,
    window: MINUTE,
    time: (timeMs) => timeMs,
    delayMs: 0,
    aggregate: ({ count }) => ({ count: count() }),
  });
  world.q.windows(job).work();
  for (const time of ["61000", "5"]) {
    await world.q.topic(source).publish(time);
    await world.clock.advance(2_000);
  }
  assert.equal((await payloadsOf(world.q, job.late))[0]?.payload, 5);
});

test("[WND-3] [WND-7] a partition that gets only failed events becomes idle", async () => {
  await using world = await virtual();
  const job = defineJob("clicks", MINUTE, { idleMs: 1_000 });
  world.q.windows(job.job).work({ onError: () => {} });
  for (const timeMs of [10_000, 61_000, 62_000]) {
    await publishAt(world.q, job, timeMs, [0]);
    await publishAt(world.q, job, Number(world.clock.now()) + 3_600_000, [1]);
    await world.clock.advance(500);
  }
  assert.deepEqual(await closed(world, job), [[0, 60_000, 1]]);
});

test("[WND-3] an event from a fast clock makes no other event late", async () => {
  await using world = await virtual();
  const job = defineJob("clicks", { type: "tumbling", sizeMs: 10_000 }, { delayMs: 5_000 });
  const handle = world.q.windows(job.job);
  handle.work();
  for (const aheadMs of [50_000, 0]) {
    await publishAt(world.q, job, Number(world.clock.now()) + aheadMs);
    await world.clock.settle();
  }
  const { events, late } = await handle.explain();
  assert.deepEqual({ events, late }, { events: 8, late: 0 });
});

test("[WND-6] a flush includes the events of a transaction that has committed", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", MINUTE);
  await publishAt(q, job, 10, [0]);
  q.windows(job.job).work();
  await clock.settle();
  const payload = { key: "a", timeMs: 20, amount: 1 };
  await world.transaction((tx) => q.topic(job.source).publish(payload, { tx }));
  await clock.runUntil(q.windows("clicks").flush());
  assert.deepEqual(await closed(world, job), [[0, 60_000, 2]]);
});
