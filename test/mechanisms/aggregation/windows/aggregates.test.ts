/** The ready-made aggregates, and the checks of a definition. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { countMinSketch } from "../../../../src/sdk/structures/index.ts";
import { define } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { payloadsOf } from "./job.ts";

const source = define.topic<{ at: number; user: string; ms: number }>("requests");

test("[WND-10] every aggregate merges across slices and survives a restart", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const job = define.windows("latency", {
    source,
    window: { type: "hopping", sizeMs: 100, everyMs: 25 },
    time: ({ at }) => new Date(at),
    delayMs: 1_000,
    aggregate: (a) => ({
      fastest: a.min(({ ms }) => ms),
      mean: a.mean(({ ms }) => ms),
      users: a.distinct(({ user }) => user, { precision: 10 }),
      median: a.quantile(0.5, ({ ms }) => ms),
      busiest: a.top(1, ({ user }) => user),
      byUser: a.sketch(countMinSketch, ({ user }) => user, { error: 0.01 }),
      last: a.custom("last", { of: (event) => event, merge: (x, y) => (x.at > y.at ? x : y) }),
    }),
  });
  const events = Array.from({ length: 100 }, (_, at) => {
    return {
      payload: { at: 100 + at, user: at % 2 === 0 ? "ann" : `user ${at % 10}`, ms: at + 1 },
    };
  });
  for (const half of [events.slice(40), events.slice(0, 40)]) {
    const stop = new AbortController();
    const { done } = q.windows(job).work({ signal: stop.signal });
    await q.topic(source).publishMany(half);
    await (half.length === 40 ? clock.runUntil(q.windows(job).flush()) : clock.settle());
    stop.abort();
    await clock.runUntil(done);
  }
  const values = (await payloadsOf(q, job.results)).map(({ value }) => value);
  const annsCounts = values.map(({ busiest }) => busiest[0]?.count);
  assert.deepEqual(annsCounts, [13, 25, 38, 50, 37, 25, 12]);
  const { fastest, mean, users, median, byUser, last } = values[3] ?? assert.fail();
  assert.deepEqual([fastest, mean, users, last.ms], [1, 50.5, 6, 100]);
  assert.ok(Math.abs(median - 50) <= 0.5, `${median}`);
  assert.equal(countMinSketch.fromBytes(Buffer.from(byUser, "base64")).count("user 3"), 10);
});

test("[WND-1] the results of one job can be the source of another", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const fine = define.windows("fine", {
    source,
    window: { type: "tumbling", sizeMs: 10 },
    time: ({ at }) => at,
    delayMs: 0,
    aggregate: ({ count }) => ({ requests: count() }),
  });
  const coarse = define.windows("coarse", {
    source: fine.results,
    window: { type: "tumbling", sizeMs: 100 },
    time: ({ startAt }) => startAt,
    delayMs: 0,
    aggregate: ({ max }) => ({ peak: max(({ value }) => value.requests) }),
  });
  q.windows(coarse).work();
  q.windows(fine).work();
  for (const at of [1, 20, 21, 99, 100, 110])
    await q.topic(source).publish({ at, user: "", ms: 0 });
  await clock.settle();
  const values = (await payloadsOf(q, coarse.results)).map(({ value }) => value);
  assert.deepEqual(values, [{ peak: 2 }]);
});

test("[WND-9] a sketch of another size is another definition", async () => {
  await using world = await virtual();
  const flush = (precision: number): Promise<unknown> =>
    world.q
      .windows("users", {
        source,
        window: { type: "session", gapMs: 5 },
        aggregate: ({ distinct }) => ({ users: distinct(({ user }) => user, { precision }) }),
      })
      .flush();
  await flush(10);
  await assert.rejects(flush(11), { code: "INVALID", message: /aggregates/ });
});

test("[WND-10] an invalid definition is refused with the name of its option", () => {
  const valid = {
    source,
    window: { type: "tumbling", sizeMs: 10 },
    aggregate: (a: { count(): unknown }) => ({ n: a.count() }),
  };
  const cases: readonly (readonly [object, RegExp])[] = [
    [{ source: "requests" }, /source is "requests"/],
    [{ window: undefined }, /window.type is undefined/],
    [{ window: { type: "session", sizeMs: 5 } }, /no option sizeMs/],
    [{ window: { type: "sliding", sizeMs: 0.5 } }, /window.sizeMs is 0.5/],
    [{ window: { type: "hopping", sizeMs: 5, everyMs: 6 } }, /everyMs is 6/],
    [{ window: { type: "hopping", sizeMs: 86_400_000, everyMs: 1 } }, /everyMs is 1/],
    [{ time: () => 0 }, /delayMs is undefined/],
    [{ key: "user" }, /key is "user"/],
    [{ idleMs: Infinity }, /finite idleMs/],
    [{ aggregate: undefined }, /aggregate is undefined/],
    [{ aggregate: (a: { count(): unknown }) => a.count() }, /Return an object/],
    [{ aggregate: (a: { sum(of: string): unknown }) => ({ n: a.sum("ms") }) }, /sum.*"ms"/],
    [{ retention: { latestPerKey: true } }, /no option latestPerKey/],
    [{ graceMs: 5 }, /no option graceMs/],
  ];
  define.windows("job", valid as never);
  for (const [change, message] of cases)
    assert.throws(() => define.windows("job", { ...valid, ...change } as never), {
      code: "INVALID",
      message,
    });
});
