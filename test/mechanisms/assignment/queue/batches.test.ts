/** Tests `workBatches` together with timeouts, concurrency, cancellations and stops. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { virtual } from "../../../../src/testing/index.ts";
import { take } from "../../../support/shorthands.ts";

type World = Awaited<ReturnType<typeof virtual>>;

test("[QUE-25] a job's timeout starts when its batch does", async () => {
  await using world = await virtual();
  const retry = { attempts: 3, minMs: 10 };
  const jobs = world.q.queue("j", { timeoutMs: 500, retry, keepResultMs: 60_000 });
  const batches: string[][] = [];
  jobs.workBatches((all) => void batches.push(all.map(({ id }) => id)), {
    size: 100,
    waitMs: 4_000,
  });
  await jobs.add(1, { id: "x" });
  await world.clock.advance(6_000);
  assert.deepEqual([batches, (await jobs.get("x"))?.state], [[["x"]], "done"]);
});

for (const concurrency of [undefined, 3])
  test(`[QUE-25] ${concurrency ?? 1} batches run at once, and the other jobs stay ready`, async () => {
    await using world = await virtual();
    const [jobs, sizes] = [world.q.queue("j"), [] as number[]];
    const handler = (all: readonly unknown[]): Promise<void> => {
      sizes.push(all.length);
      return world.clock.sleep(5_000);
    };
    jobs.workBatches(handler, { size: 100, concurrency });
    for (let n = 0; n < 10; n++) {
      await jobs.add(n);
      await world.clock.advance(100);
    }
    const running = concurrency ?? 1;
    assert.deepEqual([sizes.length, (await jobs.explain()).ready], [running, 10 - running]);
    await world.clock.advance(5_000);
    assert.deepEqual(sizes.slice(running), [10 - running]);
  });

test("[QUE-25] a batch has no job that was cancelled while it filled, and none begins after a stop", async () => {
  await using world = await virtual();
  const [jobs, stop, batches] = [world.q.queue("j"), new AbortController(), [] as unknown[][]];
  const { done } = jobs.workBatches((all) => void batches.push(all.map(({ id }) => id)), {
    size: 10,
    waitMs: 1_000,
    signal: stop.signal,
  });
  for (const id of ["cancelled", "runs"]) await jobs.add(1, { id });
  await world.clock.advance(100);
  await jobs.cancel("cancelled");
  await world.clock.advance(2_000);
  await jobs.add(1, { id: "late" });
  await world.clock.advance(100);
  stop.abort();
  await world.clock.runUntil(done);
  const { state, attempts } = (await jobs.get("late")) ?? {};
  assert.deepEqual([batches, state, attempts], [[["runs"]], "ready", 0]);
});

test("[QUE-14] a batch that fills does not start in a paused queue", async () => {
  await using world = await virtual();
  const [jobs, sizes] = [world.q.queue("j"), [] as number[]];
  jobs.workBatches((all) => void sizes.push(all.length), { size: 10, waitMs: 1_000 });
  await jobs.add(1);
  await world.clock.advance(100);
  await jobs.pause();
  await world.clock.advance(5_000);
  const { state, attempts } = (await jobs.get("#1")) ?? {};
  assert.deepEqual([sizes, state, attempts], [[], "ready", 0]);
  await jobs.resume();
  await world.clock.advance(1_100);
  assert.deepEqual(sizes, [1]);
});

for (const [of, queueRate, keyRate] of [
  ["the queue", "4/s", undefined],
  ["a key", undefined, "4/s"],
] as const)
  test(`[QUE-21] the jobs of a batch start within the rate of ${of}`, async () => {
    await using world = await virtual();
    const ofKey = keyRate && { key: () => "k", perKey: { concurrency: 99, rate: keyRate } };
    const [jobs, sizes] = [world.q.queue("j", { rate: queueRate, ...ofKey }), [] as number[]];
    for (let n = 0; n < 12; n++) await jobs.add(n);
    jobs.workBatches((all) => void sizes.push(all.length), { size: 100, waitMs: 3_000 });
    await world.clock.advance(900);
    assert.deepEqual(sizes, [4]);
    await world.clock.advance(1_000);
    assert.deepEqual(sizes, [4, 4]);
  });

test("[QUE-25] with a rate, a worker waits at most 1 s after a batch that was not full", async () => {
  await using world = await virtual();
  const [jobs, sizes] = [world.q.queue("j", { rate: "1000/s" }), [] as number[]];
  await jobs.add(0);
  jobs.workBatches((all) => void sizes.push(all.length), { size: 10, waitMs: Infinity });
  await world.clock.advance(100);
  for (let n = 0; n < 25; n++) await jobs.add(n);
  await world.clock.advance(800);
  assert.deepEqual(sizes, [1]);
  await world.clock.advance(600);
  assert.deepEqual(sizes, [1, 10, 10, 5]);
});

test("[QUE-25] a batch takes as many ready jobs as fit, also above the limit of one request", async () => {
  await using world = await virtual();
  const [jobs, sizes] = [world.q.queue("j"), [] as number[]];
  await Promise.all(Array.from({ length: 120 }, () => jobs.add(1)));
  jobs.workBatches((all) => void sizes.push(all.length), { size: 100, waitMs: 0 });
  await world.clock.advance(100);
  assert.deepEqual(sizes, [100, 20]);
});

const send = ({ payload }: { payload: number }): Error | undefined =>
  payload === 3 ? new Error("refused") : undefined;
type Batch = { payload: number }[];

for (const [what, handler, failed] of [
  [
    "sorts its argument",
    (all: Batch) => all.sort((a, b) => a.payload - b.payload).map(send),
    [2, 3, 1],
  ],
  ["returns only its errors", (all: Batch) => all.map(send).filter(Boolean), [2, 3, 1]],
  [
    "returns settled promises",
    (all: Batch) => Promise.allSettled(all.map(async (job) => assert.ifError(send(job)))),
    [3],
  ],
  ["sorts and succeeds", (all: Batch) => void all.sort((a, b) => a.payload - b.payload), []],
  ["returns no rows", () => [], []],
] as const)
  test(`[QUE-25] no failure counts as a success if a handler ${what}`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue<number>("j", { retry: { attempts: 1 } });
    for (const n of [2, 3, 1]) await jobs.add(n);
    jobs.workBatches(handler as never, { size: 3, onError: () => {} });
    await world.clock.advance(100);
    assert.deepEqual(
      (await take(jobs.list())).map(({ payload }) => payload),
      failed,
    );
  });

for (const method of ["all", "allSettled"] as const)
  test(`[QUE-25] with Promise.${method}, a cancelled job costs the others no attempt and no result`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("j", { retry: { attempts: 1 }, keepResultMs: 60_000 });
    for (const id of "abc") await jobs.add(1, { id });
    jobs.workBatches(
      (all) => {
        const results = all.map(async ({ id }) => {
          await world.clock.sleep(1_000);
          for (const { signal } of all) signal.throwIfAborted();
          return id;
        });
        return method === "all" ? Promise.all(results) : Promise.allSettled(results);
      },
      { size: 3 },
    );
    await world.clock.advance(100);
    await jobs.cancel("b");
    await world.clock.advance(3_000);
    for (const id of "ac") assert.deepEqual(await jobs.result(id), { ok: true, value: id });
  });

test("[QUE-25] the result of a job is the value that Promise.allSettled has wrapped", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<number, number>("j", { keepResultMs: 60_000 });
  await jobs.add(1);
  jobs.workBatches((all) => Promise.allSettled(all.map(() => Promise.resolve(42))), { size: 1 });
  assert.deepEqual(await world.clock.runUntil(jobs.result("#1")), { ok: true, value: 42 });
});

/** Adds jobs that have lost two claims, and so must run alone. */
async function addSuspects({ q, clock }: World, count: number): Promise<void> {
  for (let n = 0; n < count; n++) await q.queue("j").add(n);
  for (let lost = 0; lost < 2; lost++) {
    await q.queue("j").claim({ limit: count, claimMs: 100 });
    await clock.advance(2_000);
  }
}

test("[QUE-25] a worker does not wait after a job that has run alone", async () => {
  await using world = await virtual();
  const [jobs, sizes] = [world.q.queue("j"), [] as number[]];
  await addSuspects(world, 3);
  jobs.workBatches((all) => void sizes.push(all.length), { size: 10, waitMs: 60_000 });
  await world.clock.advance(500);
  assert.deepEqual(sizes, [1, 1, 1]);
});

test("[QUE-25] a batch does not wait to fill if the next job must run alone", async () => {
  await using world = await virtual();
  const [jobs, sizes] = [world.q.queue("j"), [] as number[]];
  await addSuspects(world, 1);
  await jobs.add("first", { priority: 1 });
  for (let n = 0; n < 10; n++) await jobs.add(n);
  jobs.workBatches((all) => void sizes.push(all.length), { size: 10, waitMs: Infinity });
  await world.clock.advance(500);
  assert.deepEqual(sizes, [1, 1, 10]);
});

for (const [what, failure] of [
  ["a promise that rejects", () => Promise.reject(new Error("down"))],
  ["a promise of an Error", () => Promise.resolve(new Error("down"))],
  ["an Error of another realm", () => runInNewContext("new Error('down')") as unknown],
] as const)
  for (const matches of [true, false])
    test(`[QUE-25] ${what} fails ${matches ? "its job" : "a batch with too few results"}`, async () => {
      await using world = await virtual();
      const jobs = world.q.queue("j", { retry: { attempts: 1 }, keepResultMs: 60_000 });
      await jobs.addMany([{ payload: 1 }, { payload: 2 }]);
      jobs.workBatches(() => (matches ? [failure(), 2] : [failure()]), {
        size: 2,
        onError: () => {},
      });
      await world.clock.advance(500);
      assert.match((await jobs.get("#1"))?.error ?? "", /^Error: down/);
      assert.equal((await jobs.get("#2"))?.state, matches ? "done" : "failed");
    });

test("[QUE-25] a job does not wait for the promise of another job", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { keepResultMs: 60_000 });
  await jobs.addMany([{ payload: 1 }, { payload: 2 }]);
  jobs.workBatches(() => [world.clock.sleep(1_000), Promise.resolve(2)], { size: 2 });
  await world.clock.advance(500);
  assert.equal((await jobs.get("#2"))?.state, "done");
  await world.clock.advance(1_000);
});

test("[QUE-25] data that looks like a rejection is a result inside a promise", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { keepResultMs: 60_000 });
  await jobs.add(1);
  const data = { status: "rejected", reason: "fraud" };
  jobs.workBatches(() => [Promise.resolve(data)], { size: 2 });
  await world.clock.advance(10_000);
  const job = await jobs.get("#1");
  assert.deepEqual([job?.state, job?.attempts, job?.result], ["done", 1, data]);
});

test("[QUE-25] the error of an attempt says that its result was read as a rejection", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { retry: { attempts: 1 } });
  await jobs.addMany([{ payload: 1 }, { payload: 2 }]);
  const results = ["fraud", new Error("down")].map((reason) => ({ status: "rejected", reason }));
  const errors: string[] = [];
  jobs.workBatches((): unknown[] => results, {
    size: 2,
    onError: (error) => void errors.push(String(error)),
  });
  await world.clock.advance(10_000);
  assert.match(errors[0] ?? "", /read as a rejection.*in a promise.*fraud/);
  assert.equal(errors[1], "Error: down");
});

for (const size of [1, 2])
  test(`[QUE-25] a settled rejection that is not an Error is retried in a batch of ${size}`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("j", { keepResultMs: 60_000 });
    await jobs.addMany([{ payload: 1 }, { payload: 2 }]);
    let calls = 0;
    const rejected: PromiseRejectedResult = { status: "rejected", reason: { code: 503 } };
    jobs.workBatches(() => (++calls === 1 ? [rejected] : []), { size, onError: () => {} });
    await world.clock.advance(10_000);
    for (const id of ["#1", "#2"]) assert.equal((await jobs.get(id))?.state, "done");
    assert.ok(calls > 2 / size, "the rejected job has run again");
  });

for (const cause of ["timeout", "cancellation"])
  for (const error of ["the reason", "its own error"])
    test(`[QUE-25] a handler that throws ${error} after one job's ${cause} costs the others ${error === "the reason" ? "no" : "an"} attempt`, async () => {
      await using world = await virtual();
      const jobs = world.q.queue("j", { retry: { attempts: 1 }, keepResultMs: 60_000 });
      for (const attemptTimeoutMs of [500, 5_000, undefined])
        await jobs.add(1, { attemptTimeoutMs });
      jobs.workBatches(
        async (all) => {
          await world.clock.sleep(1_000);
          for (const { signal } of all)
            if (signal.aborted) throw error === "the reason" ? signal.reason : new Error("closed");
        },
        { size: 3, onError: () => {} },
      );
      await world.clock.advance(100);
      if (cause === "cancellation") await jobs.cancel("#1");
      await world.clock.advance(3_000);
      for (const id of ["#2", "#3"])
        assert.equal((await jobs.get(id))?.state, error === "the reason" ? "done" : "failed");
    });

test("[QUE-25] jobs with the same timeout all lose their attempt", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { retry: { attempts: 1 }, timeoutMs: 500 });
  await jobs.addMany([{ payload: 1 }, { payload: 2 }]);
  let calls = 0;
  jobs.workBatches(
    ([first]) => {
      calls++;
      return new Promise<void>((_, reject) => first?.signal.addEventListener("abort", reject));
    },
    { size: 2, onError: () => {} },
  );
  await world.clock.advance(3_000);
  assert.deepEqual([calls, (await jobs.explain()).failed], [1, 2]);
});
