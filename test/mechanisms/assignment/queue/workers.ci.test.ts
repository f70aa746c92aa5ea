/** Tests queue workers under kills, pauses, closed connections, lost replies and heavy load. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";
import { queue } from "../../../../src/mechanisms/assignment/queue/queue.ts";
import type { Handler } from "../../../../src/mechanisms/assignment/queue/running-job.ts";
import type { QueueOptions } from "../../../../src/mechanisms/assignment/queue/definition.ts";
import type { Turn } from "../../../../src/mechanisms/assignment/queue/turn.ts";
import { define } from "../../../../src/sdk/define.ts";
import { JobError } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { checkQueue } from "./invariants.ts";

const never = new Promise<never>(() => {});

describe("queue workers", () => {
  test("[QUE-61] a result schema that outlasts the timeout does not repeat the work", async () => {
    for (const [schemaMs, state] of [
      [1_500, "done"],
      [10_000, "failed"],
    ] as const) {
      await using world = await virtual();
      let [runs, finish] = [0, (): void => {}];
      const finished = new Promise<void>((resolve) => (finish = resolve));
      const validate = (value: unknown) => finished.then(() => ({ value }));
      const result = { "~standard": { version: 1, vendor: "test", validate } } as const;
      const jobs = world.q.queue("slow", { result, timeoutMs: 1_000, keepResultMs: 600_000 });
      jobs.work(() => ++runs, { onError: () => {} });
      const { id } = await jobs.add(1);
      await world.clock.advance(schemaMs);
      finish();
      await world.clock.advance(60_000);
      assert.deepEqual([(await jobs.get(id))?.state, runs], [state, 1]);
    }
  });

  test("[QUE-72] every job ends as it should if a turn has room for only one operation", async () => {
    await using world = await virtual();
    const jobs = world.q.queue("jobs", { keepResultMs: 60_000 });
    const isCrowded = ({ reports = [], want = 0, told = [] }: Partial<Turn>): boolean => {
      const { size } = new Set(reports.map(({ job }) => job));
      return size > 0 && size + want + told.length > 1;
    };
    const tooLarge = fail("TOO_LARGE", { object: "test", what: "has no room", remedy: "" });
    const on = wrapped(world.q, (inner) => ({
      run: (...all) =>
        (all[1] as Turn[]).some(isCrowded) ? Promise.reject(tooLarge) : inner.run(...all),
    }));
    for (const payload of [0, 1, 2, 3]) await jobs.add(payload);
    const handle: Handler<unknown> = async ({ payload, progress }) => {
      await world.clock.sleep(100);
      progress(1);
      if (payload === 0) throw new JobError("no", { retry: false });
      return "ok";
    };
    queue(on, "jobs").work(handle, { concurrency: 3, onError: () => {} });
    await world.clock.advance(2_000);
    const states = ["#1", "#2", "#3", "#4"].map(async (id) => (await jobs.get(id))?.state);
    assert.deepEqual(await Promise.all(states), ["failed", "done", "done", "done"]);
  });

  test("[WRK-8] two workers that each refuse the other's job do not swap them for ever", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const handled: unknown[] = [];
    for (const own of ["old", "new"]) {
      const validate = (value: unknown) =>
        value === own ? { value } : { issues: [{ message: "another version" }] };
      const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
      const worker = await world.another(own);
      worker.q.queue(define.queue("mixed", { payload })).work((job) => handled.push(job.payload));
      await clock.advance(1_000);
    }
    // The worker that has been idle longest is woken, so each job first meets the wrong one.
    for (const payload of ["new", "old"]) {
      await q.queue("mixed").add(payload);
      await clock.advance(1_000);
    }
    assert.deepEqual(handled, []);
    await clock.advance(60_000);
    assert.deepEqual(new Set(handled), new Set(["old", "new"]));
  });

  test("[QUE-2] another worker retries the jobs of a killed worker when their claims expire", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const Jobs = define.queue<number>("killed", { claimMs: 2_000 });
    for (let at = 0; at < 20; at++) await q.queue(Jobs).add(at);
    const dying = await world.another("dying");
    const tokens = new Map<string, number>();
    dying.q.queue(Jobs).work(
      ({ id, token }) => {
        tokens.set(id, token);
        return never;
      },
      { concurrency: 20 },
    );
    await clock.advance(10_000);
    assert.equal(tokens.size, 20);
    dying.kill();
    const diedAt = clock.elapsedMs;
    const attempts: number[] = [];
    q.queue(Jobs).work(
      ({ id, attempt, token }) => {
        assert.ok(token > (tokens.get(id) ?? Infinity), "the token should increase");
        attempts.push(attempt);
      },
      { concurrency: 20 },
    );
    while (attempts.length < 20) await clock.advance(10);
    assert.ok(clock.elapsedMs - diedAt <= 2_100, `${clock.elapsedMs - diedAt} ms`);
    assert.deepEqual(new Set(attempts), new Set([2]));
    await checkQueue(q, "killed");
  });

  test("[QUE-5] a worker that is paused until it loses its jobs cannot end them or free their concurrency slots", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const Jobs = define.queue<string>("paused", { claimMs: 1_000, key: () => "one" });
    const other = await world.another("other");
    let [running, most, ended] = [0, 0, 0];
    const work: Handler<string> = async ({ signal }) => {
      most = Math.max(most, ++running);
      const left = new Promise((resolve) => signal.addEventListener("abort", resolve));
      await Promise.race([clock.sleep(700), left]);
      running--;
      if (!signal.aborted) ended++;
    };
    for (let at = 0; at < 40; at++) await q.queue(Jobs).add("job");
    other.q.queue(Jobs).work(work, { concurrency: 4 });
    q.queue(Jobs).work(work, { concurrency: 4 });
    for (let time = 0; time < 20; time++) {
      await clock.advance(500);
      other.pause(3_000);
      await clock.advance(3_500);
      await checkQueue(q, "paused");
    }
    await clock.advance(60_000);
    assert.ok(ended >= 40, `${ended}`);
    // Two handlers can overlap, because the paused worker notices its lost claim only when it
    // resumes.
    assert.ok(most <= 2, `${most} at once`);
    assert.equal((await q.queue(Jobs).explain()).running, 0);
  });

  test("[QUE-17] jobs aborted by close() restart at once on another worker, without using up an attempt", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const other = await world.another("other");
    await q.queue("closed").add(1);
    other.q.queue("closed").work(
      ({ signal }) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener("abort", () => reject(new Error("stopped")));
        }),
    );
    await clock.advance(100);
    const attempts: number[] = [];
    q.queue("closed").work(({ attempt }) => void attempts.push(attempt));
    await clock.runUntil(other.q.close());
    await clock.advance(10);
    assert.deepEqual(attempts, [1]);
  });

  test("[INPUT-6] a success leaves only a record that became unreadable while the job ran", async () => {
    await using world = await virtual();
    const jobs = world.q.queue<string>("j");
    for (const payload of ["plain", "logs", "damaged"]) await jobs.add(payload);
    jobs.work(async (job) => {
      // A copy has the fields that are created on first use, too.
      const { payload, log, signal } = { ...job };
      signal.throwIfAborted();
      if (payload === "logs") log("a line");
      if (payload === "damaged") await world.q.kv.put("q/j/ja3", "{");
    });
    await world.clock.advance(100);
    const { entries } = await world.q.kv.range({ prefix: "q/j/" });
    const ofJobs = entries
      .map(({ key }) => key.slice(4, 5) + key.slice(-2))
      .filter((key) => /^[^bnwH]/.test(key));
    assert.deepEqual(ofJobs, ["fa3", "ja3"]);
  });

  test("[QUE-28] a worker with concurrency 250 runs 250 jobs at once", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const jobs = q.queue("wide");
    await Promise.all(Array.from({ length: 300 }, (_, at) => jobs.add(at)));
    let begun = 0;
    const stop = new AbortController();
    const work = (): Promise<void> => {
      begun++;
      return clock.sleep(10_000);
    };
    const { done } = jobs.work(work, { concurrency: 250, signal: stop.signal });
    await clock.advance(100);
    assert.equal(begun, 250);
    await checkQueue(q, "wide");
    stop.abort();
    await clock.runUntil(done);
    assert.equal((await jobs.explain()).ready, 50);
  });

  test("[QUE-28] one turn claims 128 jobs", async () => {
    await using world = await virtual();
    const [jobs, tokens] = [world.q.queue("wide"), new Set<number>()];
    await jobs.addMany(Array.from({ length: 256 }, (_, payload) => ({ payload })));
    jobs.work(({ token }) => void tokens.add(token), { concurrency: 200 });
    await world.clock.advance(100);
    assert.equal(tokens.size, 2);
  });

  test("[QUE-29] a worker recovers its claims after lost replies and completes each job once", async () => {
    await using world = await virtual();
    const { q, clock } = world;
    let calls = 0;
    const timeout = (): Error =>
      fail("TIMEOUT", { object: "test", what: "had no reply", remedy: "" });
    const losing = losingReplies(() => ++calls % 5 >= 2, timeout);
    const Jobs = define.queue<number>("lossy", {
      claimMs: 10_000,
      keepResultMs: 600_000,
      retry: { attempts: 3, minMs: 1 },
    });
    for (let at = 0; at < 40; at++) await q.queue(Jobs).add(at);
    const seen: number[] = [];
    const lossy = queue(wrapped(q, losing), Jobs);
    const work: Handler<number> = ({ payload, attempt, log }) => {
      log(`attempt ${attempt}`);
      if (attempt === 1) throw new Error("not yet");
      assert.equal(attempt, 2);
      seen.push(payload);
    };
    lossy.work(work, { concurrency: 3 });
    await clock.advance(60_000);
    assert.deepEqual(
      seen.toSorted((one, two) => one - two),
      Array.from({ length: 40 }, (_, at) => at),
    );
    assert.ok(calls >= 10);
    for await (const { logs } of q.queue(Jobs).list())
      assert.deepEqual(
        logs,
        ["attempt 1", "attempt 2"],
        "a resent report must not duplicate log lines",
      );
    await checkQueue(q, "lossy");
    const { ready, running } = await q.queue(Jobs).explain();
    assert.deepEqual([ready, running], [0, 0]);
  });

  test("[QUE-30] a batch of queue operations that is too large for one request is split, and each operation stays atomic", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const Jobs = define.queue<number>("crowd", {
      key: (payload) => `key ${payload % 64}`,
      tenant: (payload) => `tenant ${payload % 64}`,
    });
    const jobs = q.queue(Jobs);
    const add = (from: number): Promise<unknown> =>
      Promise.all(
        Array.from({ length: 200 }, (_, at) => jobs.add(from + at, { id: `job ${from + at}` })),
      );
    await add(0);
    let ended = 0;
    const work = async (): Promise<void> => {
      await clock.sleep(1_000);
      ended++;
    };
    jobs.work(work, { concurrency: 64 });
    await clock.advance(999);
    const timer = clock.sleep(1);
    await clock.advance(1);
    await Promise.all([timer, add(200)]);
    await checkQueue(q, "crowd");
    await clock.advance(20_000);
    await checkQueue(q, "crowd");
    assert.equal(ended, 400);
  });

  test("[QUE-31] a dead worker loses its jobs even if many jobs with the same keys or ids wait behind them", async () => {
    await using world = await virtual({ strict: true });
    const { q, clock } = world;
    const options: QueueOptions<number> = {
      ...{ claimMs: 1_000, retry: { attempts: 1 }, perKey: { concurrency: 4 } },
      ...{ key: (payload) => `key ${payload % 30}`, tenant: (payload) => `tenant ${payload}` },
    };
    const Jobs = define.queue("heavy", options);
    const jobs = q.queue(Jobs);
    const One = define.queue<number>("heavy", { ...options, perKey: { concurrency: 1 } });
    const dying = await world.another("dying");
    for (let at = 0; at < 30; at++) await q.queue(One).add(at, { id: `job ${at}` });
    dying.q.queue(Jobs).work(() => never, { concurrency: 30 });
    await clock.advance(100);
    for (let at = 30; at < 120; at++) await q.queue(at < 60 ? One : Jobs).add(at);
    for (let at = 0; at < 30; at++) await jobs.add(at, { id: `job ${at}`, replace: true });
    dying.kill();
    await clock.advance(5_000);
    await checkQueue(q, "heavy");
    const seen = new Set<number>();
    jobs.work(({ payload }) => void seen.add(payload), { concurrency: 30 });
    await clock.advance(5_000);
    assert.equal(seen.size, 120);
    await Promise.all(
      Array.from({ length: 50 }, (_, at) => jobs.add(1_000 + at, { delayMs: 1_000 })),
    );
    await clock.advance(3_000);
    assert.equal(seen.size, 170, "delayed jobs with the same due time should all run");
    await checkQueue(q, "heavy");
  });
});
