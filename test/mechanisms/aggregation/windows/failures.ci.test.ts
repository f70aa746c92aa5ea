/** What a windows job does with bad events, broken aggregates, changed definitions and lost workers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { fail } from "../../../../src/base/errors.ts";
import { commit } from "../../../../src/mechanisms/aggregation/windows/procedures.ts";
import { windows } from "../../../../src/mechanisms/aggregation/windows/windows.ts";
import { define, type Window } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";
import type { ModelEvent } from "./model.ts";
import { assertEqualsBatch, defineJob, payloadsOf, publishAt, resultsOf } from "./job.ts";

const window: Window = { type: "tumbling", sizeMs: 100 };

test("[WND-7] an event that cannot be used goes to failed, and changes neither a window nor the watermark", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const payload = z.object({ key: z.any(), at: z.any(), n: z.any() });
  const job = define.windows("sums", {
    source: define.topic("numbers", { payload }),
    window,
    key: ({ key }) => key.valueOf(),
    time: ({ at }) => at,
    delayMs: 0,
    aggregate: ({ count, sum }) => ({ count: count(), sum: sum(({ n }) => n) }),
  });
  const good = { key: "a", at: 10, n: 1 };
  const bad: readonly (readonly [unknown, RegExp])[] = [
    [{ ...good, n: [] }, /sum cannot use/],
    [{ ...good, key: null }, /TypeError/],
    [{ ...good, key: 7 }, /its key is 7/],
    [{ ...good, key: "k".repeat(200_000) }, /200000 characters/],
    [{ ...good, at: null }, /its time is null/],
    [{ ...good, at: -1 }, /its time is -1/],
    [{ ...good, at: "2026-01-01 10:00" }, /its time is/],
    [{ ...good, at: Number(clock.now()) * 1_000 }, /its time is/],
    [{ ...good, at: Number(clock.now()) + 60_001 }, /maxAheadMs/],
    [{ ...good, at: 5_000, n: "2" }, /sum cannot use "2"/],
    [{ ...good, n: 1e308 }, /sum cannot use/],
  ];
  const last = { ...good, at: "1970-01-01T01:00:00.020+01:00" };
  const all = [good, ...bad.map(([each]) => each), last];
  await q.topic("numbers").publishMany(all.map((each) => ({ payload: each })));
  const errors: unknown[] = [];
  q.windows(job).work({ onError: (error) => errors.push(error) });
  await clock.runUntil(q.windows(job).flush());
  const values = (await payloadsOf(q, job.results)).map(({ value }) => value);
  assert.deepEqual(values, [{ count: 2, sum: 2 }]);
  const failed = await payloadsOf(q, job.failed);
  for (const [at, [, why]] of bad.entries()) assert.match(failed[at]?.why ?? "", why);
  const { why } = failed[0] ?? {};
  assert.deepEqual(failed[0], { type: "event", partition: 0, position: 1, payload: all[1], why });
  const explained = await q.windows(job).explain();
  assert.equal(explained.failed, bad.length);
  for (const each of [explained.trouble, errors[0]]) assert.match(String(each), /event 11 .* sum/);
  await clock.advance(3_600_000);
  assert.equal((await q.windows(job).explain()).trouble, undefined);
});

/** Returns a release of one job, whose schema accepts the numbers up to `max`. */
function releaseUpTo(max: number, schemaWaitMs?: number) {
  return define.windows("counts", {
    source: define.topic("versions", { payload: z.number().max(max), schemaWaitMs }),
    window,
    time: () => 10,
    delayMs: 0,
    aggregate: ({ count }) => ({ count: count() }),
  });
}

test("[WND-7] old workers step aside at an event that their schema refuses, and a newer one counts it", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = q.windows(releaseUpTo(1));
  await q.topic("versions").publishMany([1, 2, 2, 1].map((payload) => ({ payload })));
  job.work();
  job.work();
  await clock.advance(60_000);
  const waiting = await job.explain();
  assert.deepEqual([waiting.events, waiting.failed, waiting.lag], [1, 0, 3]);
  assert.match(waiting.trouble ?? "", /^waits until .* event 1 of partition 0 .*schema/);
  q.windows(releaseUpTo(2)).work();
  await clock.advance(20_000);
  const { events, failed, trouble, workers } = await job.explain();
  assert.deepEqual([events, failed, trouble, workers], [4, 0, undefined, 3]);
  await clock.runUntil(job.flush());
  assert.equal((await payloadsOf(q, releaseUpTo(2).results))[0]?.value.count, 4);
});

test("[WND-7] refused events fail after one hour for all, across a restart, and wait again after a quiet hour", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [job, stop] = [q.windows(releaseUpTo(1)), new AbortController()];
  const after = async (minutes: number, ...payloads: number[]): Promise<number[]> => {
    for (const payload of payloads) await q.topic("versions").publish(payload);
    await clock.advance(minutes * 60_000);
    const { failed, lag } = await job.explain();
    return [failed, lag];
  };
  job.work({ signal: stop.signal });
  assert.deepEqual(await after(1, 2, 1, 2), [0, 3]);
  stop.abort();
  await after(57);
  job.work({ onError: () => {} });
  assert.deepEqual(await after(1), [0, 3]);
  assert.deepEqual(await after(2), [2, 0]);
  assert.deepEqual(await after(61, 2), [3, 0]);
  assert.deepEqual(await after(1, 2), [3, 1]);
});

test("[WND-7] a refused event stops the job for schemaWaitMs of its source", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = q.windows(releaseUpTo(1, 1_000));
  await q.topic("versions").publishMany([2, 1, 2].map((payload) => ({ payload })));
  const until = new Date(Number(clock.now()) + 1_000).toISOString();
  job.work({ onError: () => {} });
  await clock.advance(900);
  assert.match((await q.windows("counts").explain()).trouble ?? "", RegExp(`until ${until}`));
  await clock.advance(200);
  const { failed, lag } = await job.explain();
  assert.deepEqual([failed, lag], [2, 0]);
});

test("[WND-7] a window whose aggregate breaks goes to failed, also after a restart, and the others go on", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const source = define.topic<{ key: string; at: number }>("words");
  const job = define.windows("joined", {
    source,
    window: { type: "hopping", sizeMs: 20, everyMs: 10 },
    key: ({ key }) => key,
    time: ({ at }) => at,
    delayMs: 100,
    aggregate: ({ custom }) => ({
      words: custom("words", {
        of: ({ key }) => [key],
        merge: (a, b) => {
          a.push(...b);
          if (a[0] === "merge") throw new Error("half done");
          return a[0] === "large" ? ["x".repeat(300_000)] : a;
        },
        result: (all) => (all[0] === "result" && all.length > 1 ? NaN : all.length),
      }),
    }),
  });
  const keys = ["fine", "large", "merge", "result"];
  const events = [10, 11, 20].flatMap((at) => keys.map((key) => ({ payload: { key, at } })));
  await q.topic(source).publishMany(events);
  const stop = new AbortController();
  q.windows(job).work({ signal: stop.signal });
  await clock.settle();
  stop.abort();
  q.windows(job).work({ onError: () => {} });
  await clock.runUntil(q.windows(job).flush());
  const results = (await payloadsOf(q, job.results)).map(({ key, value }) => key + value.words);
  assert.deepEqual(results, ["fine2", "fine3", "fine1", "large1", "merge1", "result1"]);
  const failed = await payloadsOf(q, job.failed);
  assert.equal(failed.length, 6);
  for (const [at, { why }] of failed.entries())
    assert.match(why, [/state has \d+ bytes/, /half done/, /is NaN/][at % 3] as RegExp);
});

test("[WND-9] a worker with a changed definition is refused, and does not disturb the running one", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const first = defineJob("clicks", window);
  q.windows(first.job).work();
  await publishAt(q, first, 10);
  await clock.settle();
  const { holders } = await q.windows("clicks").explain();
  const options = first.job.options as never as Parameters<
    typeof define.windows<ModelEvent, {}>
  >[1];
  const changes: readonly (readonly [Partial<typeof options>, RegExp])[] = [
    [{ window: { type: "tumbling", sizeMs: 200 } }, /window: .*100.* has .*200/],
    [{ source: define.topic<ModelEvent>("other") }, /source: "clicks"/],
    [{ key: undefined }, /hasKey/],
    [{ aggregate: (a) => ({ count: a.count(), sum: a.count(), max: a.count() }) }, /sum: sum/],
  ];
  for (const [change, message] of changes) {
    const { done } = q.windows("clicks", { ...options, ...change }).work();
    await assert.rejects(clock.runUntil(done), { code: "INVALID", message });
  }
  q.windows("clicks", { ...options, delayMs: 5, idleMs: 9 }).work();
  await clock.settle();
  const after = await q.windows("clicks").explain();
  assert.deepEqual([after.holders, after.waiters.length], [holders, 1]);
});

for (const [title, message] of [
  ["a source that was deleted and created again", /the topic clicks was deleted/],
  ["a page that cannot be read", /cannot read/],
  ["a missing page", /page 0 is missing/],
] as const)
  test(`[WND-9] ${title} stops the job with a reason, until it is deleted`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const job = defineJob("clicks", window);
    const workFor = async (ms: number, during?: () => Promise<void>): Promise<void> => {
      const stop = new AbortController();
      const { done } = q.windows(job.job).work({ signal: stop.signal, onError: () => {} });
      await clock.advance(ms);
      await during?.();
      stop.abort();
      await clock.runUntil(done);
    };
    await publishAt(q, job, 10);
    await workFor(10);
    const page = "windows/clicks/p/0000000000000000";
    if (title.includes("source")) await q.topic(job.source).delete();
    else await (title.includes("missing") ? q.kv.delete(page) : q.kv.put(page, "1\t2"));
    await publishAt(q, job, 500);
    await workFor(5_000, async () => {
      assert.match((await q.windows("clicks").explain()).trouble ?? "", message);
      const refused = await q.windows("clicks").delete();
      assert.equal(refused.ok || refused.reason, "running");
    });
    assert.deepEqual(await resultsOf(q, job), []);
    assert.deepEqual(await q.windows("clicks").delete(), { ok: true });
    await workFor(10, async () => void (await clock.runUntil(q.windows("clicks").flush())));
    await assertEqualsBatch(q, job);
  });

test("[WND-9] events that retention deletes before the job reads them are counted", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const source = define.topic<ModelEvent>("clicks", { retention: { ageMs: 1_000 } });
  const job = defineJob("clicks", window, { source });
  const stop = new AbortController();
  await publishAt(q, job, 10, [0]);
  const { done } = q.windows(job.job).work({ signal: stop.signal });
  await clock.settle();
  stop.abort();
  await clock.runUntil(done);
  await publishAt(q, job, 20, [0, 0, 0]);
  assert.equal((await q.windows("clicks").explain()).trouble, "no worker");
  await clock.advance(600_000);
  q.windows(job.job).work();
  await clock.settle();
  const { missed, lag, trouble } = await q.windows("clicks").explain();
  assert.deepEqual([missed, lag, trouble], [3, 0, "3 events were gone before they were read"]);
});

test("[WND-5] a commit whose reply is lost applies once, and a delayed commit of an old worker is refused", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", window);
  const sent: (() => Promise<unknown>)[] = [];
  const lossy = wrapped(q, (inner) => ({
    run: async (procedure, ...rest) => {
      const reply = await inner.run(procedure, ...rest);
      if (procedure.name !== commit.name) return reply;
      if (sent.push(() => inner.run(procedure, rest[0])) % 2 === 0) return reply;
      throw fail("TIMEOUT", { object: "", what: "", remedy: "", outcome: "indefinite" });
    },
  }));
  const stop = new AbortController();
  windows(lossy, job.job).work({ signal: stop.signal });
  for (const timeMs of [10, 110, 210]) {
    await publishAt(q, job, timeMs);
    await clock.advance(500);
  }
  assert.equal((await resultsOf(q, job)).length, 2);
  stop.abort();
  q.windows(job.job).work();
  await clock.runUntil(q.windows("clicks").flush());
  for (const again of sent) await assert.rejects(again, { code: "STALE_TOKEN" });
  await assertEqualsBatch(q, job);
});

test("[WND-8] the next worker deletes the pages of a commit that was never finished", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const source = define.topic<number>("large");
  const job = define.windows("large", {
    source,
    window,
    key: String,
    time: () => 10,
    delayMs: 0,
    aggregate: ({ custom }) => ({
      size: custom("text", { of: () => "x".repeat(70_000), merge: (a) => a, result: () => 1 }),
    }),
  });
  await q.topic(source).publishMany(Array.from({ length: 40 }, (_, payload) => ({ payload })));
  const full = wrapped(q, (inner) => ({
    run: (procedure, ...rest) =>
      procedure.name === commit.name
        ? Promise.reject(fail("QUOTA", { object: "", what: "", remedy: "" }))
        : inner.run(procedure, ...rest),
  }));
  const pages = async (): Promise<number> =>
    (await q.kv.range({ prefix: "windows/large/p/" })).entries.length;
  const stop = new AbortController();
  const { done } = windows(full, job).work({ signal: stop.signal });
  await clock.advance(100);
  stop.abort();
  await clock.runUntil(done);
  assert.equal(await pages(), 39);
  await clock.runUntil(q.windows(job).flush({ waitMs: 0 }));
  q.windows(job).work();
  await clock.runUntil(q.windows(job).flush());
  assert.deepEqual([(await payloadsOf(q, job.results)).length, await pages()], [40, 0]);
});

test("[WND-8] explain says that a job waits for a full store, and the job continues when there is room", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", window);
  let isFull = true;
  const full = wrapped(q, (inner) => ({
    run: (procedure, ...rest) =>
      isFull && procedure.name === commit.name
        ? Promise.reject(fail("QUOTA", { object: "store", what: "is full", remedy: "" }))
        : inner.run(procedure, ...rest),
  }));
  await publishAt(q, job, 10);
  windows(full, job.job).work({ onError: () => {} });
  for (let minutes = 0; minutes < 5; minutes++) {
    await clock.advance(60_000);
    assert.match((await q.windows("clicks").explain()).trouble ?? "", /is full/);
  }
  isFull = false;
  await clock.advance(60_000);
  assert.equal((await q.windows("clicks").explain()).trouble, undefined);
  await clock.runUntil(q.windows("clicks").flush());
  await assertEqualsBatch(q, job);
});

test("[TOP-4] a running job takes up the partitions that its source gains", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = defineJob("clicks", window, { source: define.topic<ModelEvent>("clicks") });
  await publishAt(q, job, 10, [0]);
  q.windows(job.job).work();
  await clock.advance(1_000);
  await q.topic("clicks", { partitions: 3 }).create();
  await publishAt(q, job, 20, [0, 1, 2]);
  await clock.advance(1_000);
  const { events, lag, partitions } = await q.windows("clicks").explain();
  assert.deepEqual([events, lag, partitions.length], [4, 0, 3]);
});
