/**
 * Tests the ordering, delays, retries, retention, fairness and limits of queues in virtual time.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { QuorateError } from "../../../../src/base/errors.ts";
import { keysOf } from "../../../support/shorthands.ts";
import { retryDelay } from "../../../../src/mechanisms/assignment/queue/layout.ts";
import { define } from "../../../../src/sdk/define.ts";
import { connect } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { checkQueue } from "./invariants.ts";

describe("queues in virtual time", () => {
  test("[QUE-1] jobs run in the order they were added, and an idle queue stores only its policy, job counter and history", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const jobs = q.queue(define.queue<number>("plain"));
    const stop = new AbortController();
    const seen: unknown[] = [];
    for (let at = 0; at < 5; at++)
      assert.deepEqual(await jobs.add(at), { ok: true, duplicate: false, id: `#${at + 1}` });
    const { done } = jobs.work(({ payload, id }) => void seen.push([payload, id]), {
      signal: stop.signal,
    });
    await clock.advance(10);
    assert.deepEqual(
      seen,
      [0, 1, 2, 3, 4].map((at) => [at, `#${at + 1}`]),
    );
    await jobs.add(5);
    await clock.advance(10);
    assert.equal(seen.length, 6, "an idle worker is woken");
    await checkQueue(q, "plain");
    stop.abort();
    await clock.runUntil(done);
    await clock.advance(60_000);
    assert.deepEqual(await keysOf(q, "q/"), [
      "q/plain/Hcp",
      "q/plain/Hcw",
      "q/plain/P",
      "q/plain/n",
      "q/plain/ns",
    ]);
  });

  test("[QUE-10] the retry delay never decreases and never exceeds maxMs", () => {
    for (const name of ["a1", "a7", "b1z"]) {
      const delays = Array.from({ length: 1_100 }, (_, at) =>
        retryDelay(name, at + 1, [2_000, 1_000, 60_000]),
      );
      for (const [at, delay] of delays.entries())
        assert.ok(delay >= (delays[at - 1] ?? 500) && delay <= 60_000, `${at}: ${delay}`);
      assert.ok((delays.at(-1) ?? 0) >= 30_000);
      assert.equal(
        retryDelay(name, 1_100, [2_000, 0, 60_000]),
        0,
        "a minMs of 0 must not produce NaN",
      );
    }
  });

  test("[QUE-13] a job's result and log are deleted after keepResultMs", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const jobs = q.queue(define.queue("results", { keepResultMs: 60_000 }));
    jobs.work(({ log }) => log("line"));
    await jobs.add(4, { id: "four" });
    await clock.advance(59_000);
    assert.ok((await jobs.result("four")).ok);
    await clock.advance(4_000);
    const gone = await jobs.result("four");
    assert.equal(gone.ok || gone.reason, "not-found");
    await checkQueue(q, "results");
  });

  test("[QUE-15] a job that exceeds timeoutMs has its signal aborted and is retried", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const Jobs = define.queue("slow", { timeoutMs: 30_000, claimMs: 1_000, retry: { minMs: 100 } });
    const seen: [number, number][] = [];
    await q.queue(Jobs).add(1);
    q.queue(Jobs).work(async ({ attempt, signal }) => {
      seen.push([attempt, clock.elapsedMs]);
      if (attempt === 1)
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
    });
    await clock.advance(40_000);
    assert.equal(seen.length, 2, "a job may run longer than claimMs, up to timeoutMs");
    assert.ok((seen[1]?.[1] ?? 0) >= 30_000);
    assert.equal(await q.queue(Jobs).get("#1"), undefined);
  });

  test("[QUE-20] tenants take turns by weight, regardless of their backlog or idle time", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const Jobs = define.queue<string>("tenants", {
      tenant: (payload) => payload,
      weight: (tenant) => (tenant === "gold" ? 2 : 1),
    });
    const jobs = q.queue(Jobs);
    const add = (tenant: string, count: number): Promise<unknown> =>
      Promise.all(Array.from({ length: count }, () => jobs.add(tenant)));
    await add("large", 200);
    const seen: string[] = [];
    const stop = new AbortController();
    const { done } = jobs.work(
      async ({ payload }) => {
        seen.push(payload);
        await clock.sleep(10);
      },
      { signal: stop.signal },
    );
    await clock.advance(300);
    await add("small", 10);
    await add("gold", 20);
    const from = seen.length;
    await clock.advance(350);
    const shares = seen.slice(from, from + 24);
    const count = (tenant: string): number => shares.filter((each) => each === tenant).length;
    assert.ok(Math.abs(count("gold") - 12) <= 2, String(shares));
    assert.ok(Math.abs(count("small") - 6) <= 2, String(shares));
    await checkQueue(q, "tenants");
    stop.abort();
    await clock.runUntil(done);
  });

  test("[QUE-20] each busy tenant gets its weighted share of the jobs, within 5 % (10,000 completions, 3 workers)", async () => {
    await using q = await connect("memory:");
    const weights = [0.5, 1, 2.5, 6];
    const jobs = q.queue(define.queue<number>("shares", { tenant: String, weight: Number }));
    // Give each tenant 10 % more jobs than it should complete, so that it never runs out of jobs.
    for (const weight of weights)
      for (let page = 0; page < 10; page++)
        await Promise.all(Array.from({ length: weight * 110 }, () => jobs.add(weight)));
    const [stop, completed] = [new AbortController(), [] as number[]];
    const workers = [1, 7, 32].map((concurrency) =>
      jobs.work(({ payload }) => completed.push(payload) === 10_000 && stop.abort(), {
        concurrency,
        signal: stop.signal,
      }),
    );
    await Promise.all(workers.map(({ done }) => done));
    for (const weight of weights) {
      const count = completed.slice(0, 10_000).filter((each) => each === weight).length;
      assert.ok(Math.abs(count / (weight * 1_000) - 1) <= 0.05, `weight ${weight}: ${count}`);
    }
  });

  test("[QUE-21] job starts across 2 processes stay within the queue's rate and the per-key rate", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const other = await world.another("other");
    const began: { key: string; at: number }[] = [];
    const most = (key: string | undefined, periodMs: number): number =>
      Math.max(
        ...began.map(
          ({ at }) =>
            began.filter(
              (each) => (key ?? each.key) === each.key && each.at >= at && each.at < at + periodMs,
            ).length,
        ),
      );
    const Jobs = define.queue<string>("rates", {
      ...{ key: (payload) => payload, perKey: { concurrency: 3, rate: "5/s" }, rate: "12/s" },
    });
    for (const key of ["a", "b", "c", "d"])
      for (let at = 0; at < 20; at++) await q.queue(Jobs).add(key);
    for (const each of [q, other.q])
      each
        .queue(Jobs)
        .work(({ payload }) => void began.push({ key: payload, at: clock.elapsedMs }), {
          concurrency: 10,
        });
    await clock.advance(4_000);
    await checkQueue(q, "rates");
    await clock.advance(6_000);
    assert.equal(began.length, 80, "all jobs should have started");
    assert.ok(most(undefined, 1_000) <= 12, `${most(undefined, 1_000)} jobs started in one second`);
    for (const key of ["a", "b", "c", "d"]) assert.ok(most(key, 1_000) <= 5, `${most(key, 1_000)}`);
    await clock.advance(60_000);
    await checkQueue(q, "rates");
  });

  test("[QUE-22] running jobs across 3 processes never exceed the queue's concurrency", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const Jobs = define.queue("together", { concurrency: 5, claimMs: 1_000 });
    for (let at = 0; at < 100; at++) await q.queue(Jobs).add(at);
    let [running, most, ended] = [0, 0, 0];
    const others = [await world.another("one"), await world.another("two")];
    for (const each of [q, ...others.map((other) => other.q)])
      each.queue(Jobs).work(
        async () => {
          most = Math.max(most, ++running);
          await clock.sleep(100);
          running--;
          ended++;
        },
        { concurrency: 4 },
      );
    await clock.advance(3_000);
    assert.equal(most, 5);
    assert.equal(ended, 100, "all jobs should have ended");
  });

  test("[QUE-25] workBatches calls the handler once per batch, and retries only the job that failed", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const jobs = q.queue(define.queue<number>("batches", { retry: { attempts: 2, minMs: 1_000 } }));
    for (let at = 0; at < 25; at++) await jobs.add(at);
    const sizes: number[] = [];
    let failures = 0;
    jobs.workBatches(
      (batch) => {
        sizes.push(batch.length);
        return batch.map(({ payload, attempt }) =>
          payload === 3 && attempt === 1 ? new Error(`failure ${++failures}`) : payload,
        );
      },
      { size: 10 },
    );
    await clock.advance(400);
    assert.deepEqual(sizes, [10, 10, 5]);
    await clock.advance(5_000);
    assert.deepEqual(sizes, [10, 10, 5, 1]);
    assert.equal(failures, 1);
    await checkQueue(q, "batches");
  });

  test("[QUE-27] invalid arguments and options throw INVALID", async () => {
    await using world = await virtual();
    const jobs = world.q.queue("refuses");
    const isInvalid = (error: unknown): boolean => QuorateError.is(error, "INVALID");
    const wrong = [
      { delayMs: -1 },
      { delayMs: Number.NaN },
      { priority: 1.5 },
      { id: "#1" },
      { delayMs: 1e300 },
    ];
    for (const options of [...wrong, { id: "" }, { replace: true }, { delayMS: 1 } as object])
      await assert.rejects(jobs.add(1, options), isInvalid, JSON.stringify(options));
    await assert.rejects(jobs.add(1n), isInvalid);
    await assert.rejects(jobs.cancelAll(undefined as never), isInvalid);
    const Weightless = define.queue("weightless", { tenant: String, weight: () => Number.NaN });
    await assert.rejects(world.q.queue(Weightless).add(1), isInvalid);
    for (const options of [{ timeoutMs: Infinity }, { perKey: {} }, { key: "to" as never }])
      assert.throws(() => define.queue("wrong", options), isInvalid, JSON.stringify(options));
    await assert.rejects(jobs.result("any"), isInvalid);
    assert.throws(() => jobs.work(() => {}, { concurrency: 0 }), isInvalid);
    assert.throws(() => jobs.work(undefined as never), isInvalid);
    for (const options of [{ retry: { attempts: 0 } }, { rate: "1/week" as "1/s" }, { claimMs: 1 }])
      assert.throws(() => define.queue("wrong", options), isInvalid, JSON.stringify(options));
  });

  test("[QUE-32] watch yields the summary and then its changes, at most once a second", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const jobs = q.queue("watched");
    const stop = new AbortController();
    const seen: number[] = [];
    const watching = (async (): Promise<void> => {
      for await (const { ready } of jobs.watch({ signal: stop.signal })) seen.push(ready);
    })();
    await clock.settle();
    for (let at = 0; at < 4; at++) await jobs.add(at);
    await clock.advance(3_000);
    stop.abort();
    await clock.runUntil(watching);
    assert.deepEqual(seen, [0, 4]);
  });
});

test("[QUE-13] logging a line does not erase the progress of an earlier attempt", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("notes");
  const { id } = await jobs.add(1);
  jobs.work(({ attempt, progress, log }) => {
    if (attempt === 1) progress(50);
    else log("again");
    throw new Error("not yet");
  });
  await world.clock.advance(5_000);
  const job = await jobs.get(id);
  assert.deepEqual([job?.progress, job?.logs?.[0]], [50, "again"]);
});
