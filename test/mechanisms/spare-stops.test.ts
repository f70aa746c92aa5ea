/** Tests in virtual time that a stopped worker stores its outcomes during a transfer. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../src/base/errors.ts";
import { LARGE_BYTES } from "../../src/contract/spare.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { saga } from "../../src/mechanisms/agreement/saga/saga.ts";
import { define, steps } from "../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { blockable } from "../support/blockable.ts";
import { times } from "../support/shorthands.ts";
import { wrapped } from "../support/wrapped.ts";
import { checkQueue } from "./assignment/queue/invariants.ts";
import { startRuns, successesIn } from "./stopped-runs.ts";

test("[PROC-SPARE] a stopped worker stores an outcome on the first client if the second hangs", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000 };
  const { id } = await q.queue("q", policy).add(0);
  const options = { signal: stop.signal, drainMs: 10_000 };
  const { done } = queue(on, "q", policy).work(() => clock.sleep(2_000), options);
  await clock.advance(1_000);
  Object.assign(link, { downloads: true, delayMs: 1_000, dialMs: 30_000 });
  stop.abort();
  await clock.runUntil(done);
  assert.equal((await q.queue("q", policy).get(id))?.state, "done");
  await clock.advance(60_000);
});

for (const [what, { bytes, endsAtMs, stopsAtMs, drainMs }] of Object.entries({
  "of 40 kB": { bytes: 40_000, endsAtMs: 1_200, stopsAtMs: 1_000, drainMs: 8_000 },
  "that comes after drainMs": { bytes: 1, endsAtMs: 2_000, stopsAtMs: 1_000, drainMs: 0 },
  "that has timed out before": { bytes: 40_000, endsAtMs: 200, stopsAtMs: 15_000, drainMs: 3_000 },
}))
  test(`[PROC-SPARE] a stopped worker's outcome ${what} passes a transfer`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const policy = { keepResultMs: 600_000 };
    const { id } = await q.queue("q", policy).add(0);
    const handler = () => clock.sleep(endsAtMs).then(() => "r".repeat(bytes));
    const { done } = queue(on, "q", policy).work(handler, { signal: stop.signal, drainMs });
    await clock.advance(100);
    Object.assign(link, { dialMs: 400 }).block(60_000);
    await clock.advance(stopsAtMs - 100);
    stop.abort();
    await clock.runUntil(done);
    assert.equal((await q.queue("q", policy).get(id))?.state, "done");
    await clock.advance(120_000);
  });

const several = (count: number, job: { payload?: number; result?: number; endsAtMs: number }) =>
  Array.from({ length: count }, () => job);

for (const [what, jobs] of Object.entries({
  "that pile up": [{ endsAtMs: 500 }, ...several(10, { result: 10_000, endsAtMs: 1_100 })],
  "whose payloads are large together": several(8, { payload: 10_000, endsAtMs: 1_100 }),
  "that were sent in one large turn": several(8, { payload: 10_000, endsAtMs: 500 }),
  "that follow a large one": [
    { endsAtMs: 500 },
    { result: 70_000, endsAtMs: 1_100 },
    ...several(3, { endsAtMs: 1_100 }),
  ],
}) as [string, ReturnType<typeof several>][])
  test(`[PROC-SPARE] a stopped worker's small outcomes ${what} pass a transfer`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const policy = { keepResultMs: 600_000 };
    const near = q.queue("q", policy);
    const small: string[] = [];
    for (const { payload = 0, result = 0, endsAtMs } of jobs) {
      const { id } = await near.add({ result, endsAtMs, text: "p".repeat(payload) });
      if (result < LARGE_BYTES) small.push(id);
    }
    const { done } = queue<{ result: number; endsAtMs: number }>(on, "q", policy).work(
      ({ payload }) =>
        clock.sleep(payload.endsAtMs - clock.elapsedMs).then(() => "r".repeat(payload.result)),
      { signal: stop.signal, drainMs: 3_000, concurrency: jobs.length },
    );
    await clock.advance(100);
    Object.assign(link, { dialMs: 400 }).block(60_000);
    await clock.advance(900);
    stop.abort();
    await clock.runUntil(done);
    for (const id of small) assert.equal((await near.get(id))?.state, "done", `job ${id}`);
    await clock.advance(120_000);
  });

type Link = ReturnType<typeof blockable>["link"];
interface Stop {
  readonly jobs: number;
  readonly text?: string;
  readonly resultBytes?: number;
  readonly change?: (payload: { text: string }) => void;
  /** Runs when the transfer begins. */
  readonly begin?: (link: Link, world: Virtual) => unknown;
}

const STOPS: Record<string, Stop> = {
  "whose handlers have enlarged their payloads": {
    jobs: 3,
    text: "p".repeat(400),
    resultBytes: 1,
    change: (payload) => (payload.text = "p".repeat(100_000)),
  },
  "whose payloads are not ASCII and not stored again": { jobs: 3, text: "漢".repeat(25_000) },
  "with many payloads, on a link with a long round trip": {
    jobs: 60,
    text: "p".repeat(20_000),
    begin: (link) => (link.spareDelayMs = 500),
  },
  "with many results, on a link with a long round trip": {
    jobs: 60,
    resultBytes: 17_000,
    begin: (link) => (link.spareDelayMs = 500),
  },
  "between short transfers, if the second client never opens": {
    jobs: 24,
    text: "p".repeat(20_000),
    begin: async (link, { clock }) => {
      link.dialMs = 60_000;
      for (let n = 0; n < 10; n++) {
        link.block(2_000);
        await clock.sleep(2_000);
      }
    },
  },
};

for (const [what, { jobs, text = "", resultBytes, change, begin }] of Object.entries(STOPS))
  test(`[PROC-SPARE] a stop during a transfer stores the outcomes of jobs ${what}`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const policy = resultBytes === undefined ? {} : { keepResultMs: 600_000 };
    const near = q.queue("q", policy);
    for (let n = 0; n < jobs; n++) await near.add({ text });
    const { done } = queue<{ text: string }>(on, "q", policy).work(
      async ({ payload }) => {
        change?.(payload);
        await clock.sleep(5_100 - clock.elapsedMs);
        return "r".repeat(resultBytes ?? 0);
      },
      { signal: stop.signal, drainMs: 8_000, concurrency: jobs },
    );
    await clock.advance(4_000);
    assert.equal((await near.explain()).running, jobs);
    link.block(60_000);
    void begin?.(link, world);
    await clock.advance(1_000);
    stop.abort();
    await clock.runUntil(done);
    const { running, ready } = await near.explain();
    assert.deepEqual({ running, ready }, { running: 0, ready: 0 });
    await clock.advance(120_000);
  });

test("[PROC-SPARE] a stopped worker's small outcomes pass another worker's large result", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000 };
  const resultAt = (ms: number, bytes: number) => () =>
    clock.sleep(ms - clock.elapsedMs).then(() => "r".repeat(bytes));
  await q.queue("large", policy).add(0);
  const { id } = await q.queue("small", policy).add(0);
  link.uploadMs = 40_000;
  queue(on, "large", policy).work(resultAt(500, 1_200_000), { signal: stop.signal });
  const small = queue(on, "small", policy).work(resultAt(1_000, 10_000), { signal: stop.signal });
  await clock.advance(1_100);
  stop.abort();
  await clock.runUntil(small.done);
  assert.equal((await q.queue("small", policy).get(id))?.state, "done");
  assert.ok(clock.elapsedMs < 2_500, `the stop ended at ${clock.elapsedMs} ms`);
  await clock.advance(120_000);
});

for (const drainMs of [25_000, 5_000])
  test(`[PROC-SPARE] workers that stop within ${drainMs} ms take turns on the second client`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const policy = { keepResultMs: 600_000 };
    const names = Array.from({ length: 5 }, (_, n) => `q${n}`);
    for (const name of names) await q.queue(name, policy).add(0);
    const handler = () => clock.sleep(2_000 - clock.elapsedMs).then(() => "r".repeat(50_000));
    const workers = names.map((name) =>
      queue(on, name, policy).work(handler, { signal: stop.signal, drainMs }),
    );
    await clock.advance(1_000);
    Object.assign(link, { spareDelayMs: 1_000 }).block(60_000);
    stop.abort();
    await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
    for (const name of names) assert.equal((await q.queue(name, policy).explain()).running, 0);
    assert.ok(link.spareBulkMax < LARGE_BYTES, `${link.spareBulkMax} bytes were in flight`);
    await clock.advance(120_000);
  });

test("[PROC-SPARE] small outcomes pass together after a large one has timed out", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000 };
  for (let n = 0; n <= 40; n++) await q.queue("q", policy).add(n);
  const { done } = queue<number>(on, "q", policy).work(
    async ({ payload }) => {
      await clock.sleep((payload === 0 ? 1_100 : 6_000) - clock.elapsedMs);
      return payload === 0 ? "r".repeat(100_000) : 1;
    },
    { signal: stop.signal, concurrency: 41, drainMs: 10_000 },
  );
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 1_000, timesOut: true }).block(60_000);
  await clock.advance(6_000);
  stop.abort();
  await clock.runUntil(done);
  assert.equal((await q.queue("q", policy).explain()).running, 1);
  await clock.advance(120_000);
});

test("[PROC-SPARE] the records of many tiny outcomes do not fill the second client", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000 };
  for (let n = 0; n < 100; n++) await q.queue("q", policy).add(n);
  const { done } = queue(on, "q", policy).work(() => clock.sleep(2_000 - clock.elapsedMs), {
    signal: stop.signal,
    concurrency: 100,
  });
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 3_000 }).block(60_000);
  stop.abort();
  await clock.runUntil(done);
  assert.equal((await q.queue("q", policy).explain()).running, 0);
  const most = Math.max(...link.passed.map((args) => args.split('"is":"done"').length - 1));
  assert.ok(most <= 50, `one turn had ${most} outcomes`);
  await clock.advance(120_000);
});

test("the first turns of a worker limit the inputs that its outcomes store again", async () => {
  await using world = await virtual();
  const [{ clock, q }, stop] = [world, new AbortController()];
  const counts: number[] = [];
  const on = wrapped(q, (inner) => ({
    run: (...all) => {
      counts.push(successesIn(all[1]));
      return inner.run(...all);
    },
  }));
  const { work } = await startRuns(world, 30, 20_000);
  const options = { signal: stop.signal, concurrency: 30 };
  const { done } = work(on, () => clock.sleep(5_000 - clock.elapsedMs), options);
  await clock.advance(6_000);
  stop.abort();
  await clock.runUntil(done);
  const turns = counts.filter((count) => count > 0);
  assert.equal(
    turns.reduce((sum, count) => sum + count),
    30,
  );
  assert.ok(Math.max(...turns.slice(0, 2)) <= 10, `outcomes in each turn: ${turns.join(", ")}`);
});

for (const [drainMs, tripMs, count, bytes] of [
  [0, 300, 100, 30_000],
  [8_000, 300, 100, 30_000],
  [25_000, 1_100, 60, 70_000],
] as const)
  test(`on a distant link, a stop stores ${count} large runs within ${drainMs} ms`, async () => {
    await using world = await virtual();
    const [{ clock, q }, stop] = [world, new AbortController()];
    const on = wrapped(q, (inner) => ({
      // A turn with several outcomes needs more round trips.
      run: async (...all) => {
        const sent = successesIn(all[1]);
        await clock.sleep(sent === 0 ? 0 : Math.max(tripMs, sent > 1 ? 610 : 0));
        return await inner.run(...all);
      },
    }));
    const { work, open } = await startRuns(world, count, bytes);
    const { done } = work(on, () => clock.sleep(5_000 - clock.elapsedMs), {
      signal: stop.signal,
      concurrency: 100,
      drainMs,
    });
    await clock.advance(5_000);
    stop.abort();
    await clock.runUntil(done);
    assert.equal(await open(), 0);
    // Only the last try after drainMs may need that long.
    if (drainMs > 0) assert.ok(clock.elapsedMs < 5_000 + drainMs, `${clock.elapsedMs} ms`);
    await clock.advance(60_000);
  });

for (const [what, { closes, drainMs, earlier, least, fail }] of Object.entries({
  "a short drainMs": { closes: false, drainMs: 5_000, earlier: 0, fail: 0, least: 12 },
  "close()": { closes: true, drainMs: 25_000, earlier: 0, fail: 0, least: 60 },
  "a stop after failures": { closes: false, drainMs: 25_000, earlier: 0, fail: 10, least: 60 },
  "a stop on a link that was fast": {
    closes: false,
    drainMs: 25_000,
    earlier: 100,
    fail: 0,
    least: 60,
  },
}))
  test(`on a slow link, ${what} stores the large runs that fit into its time`, async () => {
    await using world = await virtual();
    const [{ clock, q }, stop] = [world, new AbortController()];
    let [stored, freeAt, largest] = [0, 0, 0];
    const on = wrapped(q, (inner) => ({
      // At 0.5 Mbit/s, each run takes 320 ms. An abandoned turn still fills the link.
      run: async (...all) => {
        if (clock.elapsedMs < 5_000) return await inner.run(...all);
        const count = successesIn(all[1]);
        if (clock.elapsedMs < 5_900 + drainMs) largest = Math.max(largest, count);
        freeAt = Math.max(freeAt, clock.elapsedMs) + 320 * count;
        await clock.sleep(freeAt - clock.elapsedMs);
        const reply = await inner.run(...all);
        stored += count;
        return reply;
      },
    }));
    const { work } = await startRuns(world, earlier + 100, 20_000);
    let started = 0;
    const handler = async () => {
      const n = started++;
      await clock.sleep((n < earlier ? 1_000 : n < fail ? 5_950 : 6_000) - clock.elapsedMs);
      if (n < fail) throw new Error("failed");
    };
    const options = { signal: stop.signal, concurrency: 100, drainMs };
    const { done } = work(on, handler, options);
    await clock.advance(5_900);
    if (!closes) stop.abort();
    await clock.runUntil(closes ? q.close() : done);
    assert.ok(largest <= 10, `one turn had ${largest} outcomes`);
    assert.ok(stored >= least, `${stored} outcomes were stored`);
    await clock.advance(60_000);
  });

test("[PROC-SPARE] more stopped workers pass a transfer at once if their turns are quick", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const [policy, options] = [{ keepResultMs: 600_000 }, { signal: stop.signal, drainMs: 3_000 }];
  const names = Array.from({ length: 24 }, (_, n) => `q${n}`);
  for (const name of names) await q.queue(name, policy).add(0);
  const handler = () => clock.sleep(2_000 - clock.elapsedMs).then(() => "r".repeat(50_000));
  const workers = names.map((name) => queue(on, name, policy).work(handler, options));
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 300 }).block(60_000);
  stop.abort();
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  for (const name of names) assert.equal((await q.queue(name, policy).explain()).running, 0);
  await clock.advance(120_000);
});

test("[PROC-SPARE] outcomes stay on the first client if the worker's own turn was the transfer", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const { work, open } = await startRuns(world, 25, 20_000);
  // A connection counts as blocked only a second after its transfer has begun.
  const late = wrapped(on, (inner) => ({
    spare: () => (clock.elapsedMs < 3_100 ? undefined : inner.spare?.()),
  }));
  const { done } = work(late, () => clock.sleep(2_000 - clock.elapsedMs), {
    signal: stop.signal,
    concurrency: 25,
  });
  await clock.advance(1_000);
  link.delayMs = 100;
  stop.abort();
  await clock.advance(1_150);
  link.block(1_900);
  await clock.runUntil(done);
  assert.equal(await open(), 0);
  const passed = link.passed.join("").split('"is":"done"').length - 1;
  assert.ok(passed <= 3, `${passed} outcomes used the second client`);
  await clock.advance(60_000);
});

for (const part of ["result", "input"])
  test(`[PROC-SPARE] an outcome whose ${part} has 60,000 characters and 180 kB stays off the second client`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    const definition = define.saga<string, { only: string }>("s");
    const textOf = (each: string): string => (each === part ? "漢".repeat(60_000) : "");
    const { id } = await q.saga(definition).start(textOf("input"));
    const run = () => clock.sleep(1_100).then(() => textOf("result"));
    const only = steps(definition).step("only", { run });
    const { done } = saga(on, definition).work(only, { signal: stop.signal });
    await clock.advance(1_000);
    link.block(2_500);
    stop.abort();
    await clock.runUntil(done);
    assert.equal((await q.saga(definition).get(id))?.state, "done");
    assert.equal(link.passed.filter((args) => args.includes('"reports":[{')).length, 0);
    await clock.advance(60_000);
  });

for (const keepResultMs of [0, 600_000])
  test(`[PROC-SPARE] the outcome of a large payload passes a transfer, with keepResultMs of ${keepResultMs}`, async () => {
    await using world = await virtual();
    const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    await q.queue("q", { keepResultMs }).add("p".repeat(200_000));
    const options = { signal: stop.signal, drainMs: 3_000 };
    const { done } = queue(on, "q", { keepResultMs }).work(() => clock.sleep(1_100), options);
    await clock.advance(1_000);
    link.block(60_000);
    stop.abort();
    await clock.runUntil(done);
    assert.equal((await q.queue("q", { keepResultMs }).explain()).running, 0);
    await clock.advance(1_000);
    await checkQueue(q, "q");
    await clock.advance(120_000);
  });

test("[PROC-SPARE] many stopped workers share a slow link, and do not pass each other's outcomes", async () => {
  await using world = await virtual();
  const [{ clock }, link, stop] = [world, blockable(world), new AbortController()];
  let [freeAt, mostMs] = [0, 0];
  const on = wrapped(link.on, (inner) => ({
    // Each run takes 320 ms, and a transfer of over a second blocks the connection.
    run: async (...all) => {
      freeAt = Math.max(freeAt, clock.elapsedMs) + 320 * successesIn(all[1]);
      const waitMs = freeAt - clock.elapsedMs;
      mostMs = Math.max(mostMs, waitMs);
      if (waitMs > 1_000) void clock.sleep(1_000).then(() => link.link.block(waitMs - 1_000));
      await clock.sleep(waitMs);
      return await inner.run(...all);
    },
  }));
  const sagas = await times(8, (at) => startRuns(world, 6, 20_000, `s${at}`));
  const options = { signal: stop.signal, concurrency: 6 };
  const handler = () => clock.sleep(5_100 - clock.elapsedMs);
  const workers = sagas.map(({ work }) => work(on, handler, options).done);
  await clock.advance(5_000);
  stop.abort();
  await clock.runUntil(Promise.all(workers));
  for (const { open } of sagas) assert.equal(await open(), 0);
  assert.ok(mostMs < 4_000, `a turn has waited ${mostMs} ms`);
  assert.ok(!link.link.passed.join("").includes('"is":"done"'));
  await clock.advance(60_000);
});

test("[PROC-SPARE] the final failure of a large payload passes a transfer, although its job is not kept", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepFailedMs: 0, retry: { attempts: 1 } };
  for (const bytes of [200_000, 400_000]) await q.queue("q", policy).add("p".repeat(bytes));
  const handler = () => clock.sleep(1_100).then(() => Promise.reject(new Error("no")));
  const options = { signal: stop.signal, drainMs: 3_000, concurrency: 2, onError: () => {} };
  const { done } = queue(on, "q", policy).work(handler, options);
  await clock.advance(1_000);
  link.block(60_000);
  stop.abort();
  await clock.runUntil(done);
  assert.equal((await q.queue("q", policy).explain()).running, 0);
  await clock.advance(1_000);
  await checkQueue(q, "q");
  await clock.advance(120_000);
});

test("[PROC-SPARE] with little time left, stopped workers pass a transfer that has just begun", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const policy = { keepResultMs: 600_000 };
  for (let n = 0; n < 10; n++) await q.queue("q", policy).add(n);
  // A connection counts as blocked only a second after its transfer has begun.
  const late = wrapped(on, (inner) => ({
    spare: () => (clock.elapsedMs < 2_000 ? undefined : inner.spare?.()),
  }));
  const handler = () => clock.sleep(1_100 - clock.elapsedMs).then(() => "r".repeat(10_000));
  const options = { signal: stop.signal, drainMs: 2_000 };
  const workers = Array.from({ length: 10 }, () => queue(late, "q", policy).work(handler, options));
  await clock.advance(1_000);
  Object.assign(link, { timesOut: true }).block(60_000);
  stop.abort();
  await clock.advance(options.drainMs);
  assert.equal((await q.queue("q", policy).explain()).running, 0);
  await clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  await clock.advance(120_000);
});

test("[PROC-SPARE] a long round trip does not shrink the turns that pass a transfer", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const { work, open } = await startRuns(world, 30, 4_000);
  const options = { signal: stop.signal, concurrency: 30 };
  const { done } = work(on, () => clock.sleep(3_100 - clock.elapsedMs), options);
  await clock.advance(1_000);
  Object.assign(link, { spareDelayMs: 2_800 }).block(60_000);
  await clock.advance(2_000);
  stop.abort();
  await clock.runUntil(done);
  assert.equal(await open(), 0);
  const counts = link.passed.map((args) => successesIn(JSON.parse(args))).filter(Boolean);
  assert.ok(Math.min(...counts.slice(1, -1)) >= 6, counts.join(" "));
  await clock.advance(120_000);
});

test("a worker pauses if a full store refuses even the confirmation of a failure", async () => {
  await using world = await virtual();
  const [{ clock, q }, stop] = [world, new AbortController()];
  let refused = 0;
  const on = wrapped(q, (inner) => ({
    run: async (...all) => {
      if (clock.elapsedMs < 500 || clock.elapsedMs > 5_000) return await inner.run(...all);
      refused++;
      await clock.sleep(1);
      throw fail("QUOTA", { object: "store", what: "is full", remedy: "Make room." });
    },
  }));
  await q.queue("q", { retry: { attempts: 1 } }).add(0);
  const options = { signal: stop.signal, onError: () => clock.sleep(1_000) };
  const { done } = queue(on, "q").work(() => Promise.reject(new Error("no")), options);
  await clock.advance(20_000);
  assert.ok(refused > 0 && refused < 100, `${refused} turns were refused`);
  stop.abort();
  await clock.runUntil(done);
});
