/** Conformance tests for queues. Flows are tested in queue-flows.ts. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import type { StandardSchema } from "../../../../src/mechanisms/kit/values/standard-schema.ts";
import { JobError, QuorateError } from "../../../../src/sdk/index.ts";
import { upTo, take, waitForAbort } from "../../../support/shorthands.ts";
import { eventually, gate, HOUR_MS, type QueueTest } from "./fixture.ts";

const ascending = (numbers: readonly number[]): number[] => numbers.toSorted((x, y) => x - y);
const firstLetter = (payload: string): string => payload.slice(0, 1);
const failing = (): never => {
  throw new Error("no");
};

export function claimCases(test: QueueTest): void {
  for (const [what, limit] of [
    ["key", { key: () => "one" }],
    ["queue", { concurrency: 1 }],
  ] as const)
    test(`[QUE-5] a late result from a paused worker is ignored and frees no concurrency slot (limit per ${what})`, async (make) => {
      const queue = make<string>({ ...limit, retry: { attempts: 9 } });
      await queue.add("A");
      const paused = [await queue.claimAndGoSilent(), await queue.claimAndGoSilent()];
      await queue.waitForState("#1", "ready");
      await queue.add("B", "C");
      const { opened, open } = gate();
      queue.work(() => opened.then(() => "current"), 3);
      await queue.waitForStarts(1);
      const accepted = await Promise.all(paused.map((report) => report()));
      const { running, ready, parked } = await queue.jobs.explain();
      open();
      assert.deepEqual([accepted, running, ready + parked], [[false, false], 1, 2]);
      assert.deepEqual(await queue.jobs.result("#1"), { ok: true, value: "current" });
      assert.deepEqual(await queue.waitForStarts(3), ["A", "B", "C"]);
    });

  test("[QUE-6] an expired claim does not shorten the delay or backoff of other jobs", async (make) => {
    const queue = make<string>({ retry: { attempts: 2, minMs: HOUR_MS, maxMs: HOUR_MS } });
    await queue.jobs.add("far", { delayMs: 40 * 24 * HOUR_MS });
    await queue.add("other");
    await queue.claimAndGoSilent();
    await queue.add("backs off");
    const { id } = await queue.jobs.add("near", { delayMs: 400 });
    queue.work(({ payload }) => payload === "backs off" && failing());
    const near = await queue.waitForState(id, "done");
    assert.ok(Number(near?.endedAt) - Number(near?.addedAt) >= 390);
    await queue.waitForState("#2", "done");
    assert.deepEqual(queue.started.toSorted(), ["backs off", "near", "other"]);
    assert.equal((await queue.jobs.explain()).delayed, 2);
  });

  test("[QUE-7] an expired claim is counted apart from failed attempts", async (make) => {
    const queue = make({ retry: { attempts: 5 } });
    await queue.add("job");
    for (let killed = 0; killed < 4; killed++) await queue.claimAndGoSilent();
    queue.work();
    const job = await queue.waitForState("#1", "done");
    assert.deepEqual([job?.attempts, job?.lostClaims], [5, 4]);
  });

  test("[QUE-7] a job that kills every worker fails permanently", async (make) => {
    const queue = make({ retry: { attempts: 2 } });
    await queue.add("poison");
    for (let killed = 0; killed < 3; killed++) await queue.claimAndGoSilent();
    assert.match((await queue.waitForState("#1", "failed"))?.error ?? "", /stopped reporting/);
  });

  test("[QUE-15] a handler that hangs is aborted, and blocks neither the next attempt nor shutdown", async (make) => {
    const queue = make({ timeoutMs: 50, retry: { attempts: 2, minMs: 0 } });
    let first: AbortSignal | undefined;
    queue.work(({ attempt, signal }) => {
      first ??= signal;
      return attempt === 1 ? gate().opened : "second";
    });
    await queue.add("job");
    assert.deepEqual(await queue.jobs.result("#1"), { ok: true, value: "second" });
    assert.ok(QuorateError.is(first?.reason, "TIMEOUT"));
  });

  test("[QUE-16] a stopping worker finishes its running jobs and starts no new jobs", async (make) => {
    const queue = make();
    await queue.add(...upTo(5));
    const { opened, open } = gate();
    queue.work(() => opened, 2);
    await queue.waitForStarts(2);
    const ended = queue.end();
    open();
    await ended;
    const { ready, running, workers } = await queue.jobs.explain();
    assert.deepEqual([queue.started.length, ready, running, workers], [2, 3, 0, 0]);
  });

  test("[QUE-28] a new worker with concurrency 130 starts 130 jobs, although claiming them takes several transactions", async (make) => {
    const queue = make({ keepResultMs: 0 });
    await queue.jobs.addMany(upTo(130).map((payload) => ({ payload })));
    const { opened, open } = gate();
    queue.work(() => opened, 130);
    await queue.waitForStarts(130).finally(open);
    assert.equal(new Set(queue.started).size, 130);
  });

  test("[WRK-12] a job starts although the worker that it wakes does not answer", async (make) => {
    const queue = make();
    for (const worker of ["silent", "mute"]) await queue.turn(worker, []);
    queue.work();
    await eventually("three workers", async () => (await queue.jobs.explain()).workers === 3);
    await queue.add(1);
    // This is well before the idle worker's own next turn.
    assert.ok((await queue.jobs.result("#1", { waitMs: 15_000 })).ok);
  });
}

export function retryCases(test: QueueTest): void {
  test("[QUE-19] a failed attempt is retried with a higher token", async (make) => {
    const queue = make({ retry: { minMs: 1 } });
    const tokens: number[] = [];
    queue.work(({ attempt, token }) => (tokens.push(token) < 3 ? failing() : attempt));
    await queue.add("job");
    assert.deepEqual(await queue.jobs.result("#1"), { ok: true, value: 3 });
    assert.deepEqual(tokens, ascending([...new Set(tokens)]));
  });

  test("[QUE-10] a backoff above 2^32 ms is capped at maxMs and has jitter", async (make) => {
    const queue = make({ retry: { minMs: 2 ** 40, maxMs: 2 ** 33 } });
    await queue.add(1, 2);
    queue.work(failing, 2);
    const jobs = [
      await queue.waitForState("#1", "delayed"),
      await queue.waitForState("#2", "delayed"),
    ];
    const [one = 0, two = 0] = jobs.map((job) => Number(job?.runAt) - Number(job?.addedAt));
    for (const delay of [one, two]) assert.ok(delay >= 2 ** 32 && delay <= 2 ** 33, `${delay}`);
    assert.ok(Math.abs(one - two) > HOUR_MS);
  });

  test("[QUE-33] a handler can fail its job permanently or choose the retry delay", async (make) => {
    const queue = make<JobError["retry"]>({ retry: { attempts: 5, minMs: 0 } });
    queue.work(({ payload }) => Promise.reject(new JobError("refused", { retry: payload })));
    await queue.add(false, { delayMs: HOUR_MS });
    assert.equal((await queue.waitForState("#1", "failed"))?.attempts, 1);
    const later = await queue.waitForState("#2", "delayed");
    assert.ok(Number(later?.runAt) - Number(later?.addedAt) > 0.99 * HOUR_MS);
  });

  test("[QUE-11] failed jobs keep their id, payload and error, and retry or retryAll requeues them", async (make) => {
    const queue = make();
    const { jobs } = queue;
    for (const to of ["ann", "bob", "eve"]) await jobs.add({ to }, { id: to });
    let isDown = true;
    queue.work(() => isDown && failing());
    await queue.waitForState("eve", "failed");
    const [first, ...others] = await take(jobs.list({ state: "failed" }));
    assert.deepEqual(
      [first?.id, first?.payload, first?.error, others.length],
      ["ann", { to: "ann" }, "Error: no", 2],
    );
    assert.equal(await jobs.retryAll(), 3, "each job is retried once, although it fails again");
    await eventually("all have failed", async () => (await jobs.explain()).failed === 3);
    isDown = false;
    assert.deepEqual(await jobs.retry("ann"), { ok: true });
    await queue.waitForState("ann", "done");
    await jobs.add("newer", { id: "bob", delayMs: HOUR_MS });
    const refusals = [await jobs.retry("ann"), await jobs.retry("#2")];
    assert.deepEqual(
      refusals.map((each) => each.ok || each.reason),
      ["not-failed", "taken"],
    );
  });
}

export function completionCases(test: QueueTest): void {
  for (const how of ["done", "failed", "removed", "cancelled", "killed", "timed out"] as const)
    test(`[QUE-9] a job occupies its id and key only until it ends: ${how}`, async (make) => {
      const keepFailedMs = how === "removed" ? 0 : HOUR_MS;
      const queue = make({ key: () => "one", timeoutMs: 50, keepFailedMs });
      await queue.jobs.add("first", { id: "it" });
      const again = await queue.remote.add("dropped", { id: "it" });
      assert.ok(again.duplicate && again.id === "it");
      if (how === "cancelled") await queue.jobs.cancel("it");
      if (how === "killed") await queue.claimAndGoSilent();
      queue.work(({ payload }) => {
        if (payload === "second" || how === "done") return payload;
        return how === "timed out" ? gate().opened : failing();
      });
      await queue.jobs.result("#1");
      assert.ok(!(await queue.jobs.add("second", { id: "it" })).duplicate);
      assert.deepEqual(await queue.jobs.result("it"), { ok: true, value: "second" });
    });

  test("[QUE-9] deleting an old failed job does not free its id if a newer job uses that id", async (make) => {
    const queue = make();
    queue.work(failing);
    await queue.jobs.add("old", { id: "it" });
    await queue.waitForState("it", "failed");
    await queue.jobs.add("new", { id: "it", delayMs: HOUR_MS });
    assert.equal((await queue.jobs.cancel("#1")).ok, true);
    assert.equal((await queue.jobs.add("third", { id: "it" })).duplicate, true);
  });

  test("[QUE-12] cancelling a running job aborts its signal with the reason and prevents a retry", async (make) => {
    const queue = make({ retry: { attempts: 5, minMs: 0 } });
    await queue.add("runs", "waits");
    let reason: unknown;
    queue.work(async ({ signal }) => {
      reason = await waitForAbort(signal);
      failing();
    });
    await queue.waitForStarts(1);
    assert.equal((await queue.jobs.cancel("#2")).ok, true);
    assert.equal((await queue.jobs.cancel("#1", { reason: "account closed" })).ok, true);
    await queue.waitForState("#1", "gone");
    assert.ok(QuorateError.is(reason, "CANCELLED") && /account closed/.test(reason.message));
    assert.deepEqual([queue.started, (await queue.jobs.cancel("#1")).ok], [["runs"], false]);
  });

  test("[QUE-24] with replace, only the latest payload runs, even if it is added while the job is running", async (make) => {
    const queue = make();
    const change = (version: number, delayMs = 0): Promise<unknown> =>
      queue.jobs.add(version, { id: "document", replace: true, delayMs });
    const { opened, open } = gate();
    queue.work(() => opened, 2);
    await change(1, HOUR_MS);
    await change(2);
    await queue.waitForStarts(1);
    await change(3);
    await change(4);
    open();
    assert.deepEqual(await queue.waitForStarts(2), [2, 4]);
  });
}

export function reportCases(test: QueueTest): void {
  test("[QUE-13] another process follows the progress of a job and gets its result", async (make) => {
    const queue = make<number>();
    const { opened, open } = gate();
    queue.work(async ({ payload, progress }) => {
      for (const rows of upTo(5_000)) progress(rows);
      await opened;
      return { half: payload / 2 };
    });
    await queue.add(4);
    await eventually("progress", async () => (await queue.jobs.get("#1"))?.progress === 4_999);
    const early = await queue.jobs.result("#1", { waitMs: 1 });
    const states = [];
    for await (const { state } of queue.jobs.follow("#1")) {
      states.push(state);
      open();
    }
    assert.deepEqual([early.ok || early.reason, states], ["timeout", ["running", "done"]]);
    assert.deepEqual(await queue.jobs.result("#1"), { ok: true, value: { half: 2 } });
  });

  test("[QUE-34] a failed job keeps the last 100 lines that its attempts logged", async (make) => {
    const queue = make({ retry: { attempts: 2, minMs: 0 } });
    queue.work(async ({ attempt, log }) => {
      for (const at of upTo(60)) {
        log(`line ${(attempt - 1) * 60 + at}`);
        if (at % 20 === 0) await setImmediate();
      }
      failing();
    });
    await queue.add("job");
    assert.deepEqual(await queue.jobs.result("#1"), {
      ok: false,
      reason: "failed",
      why: "Error: no",
    });
    assert.deepEqual(
      (await queue.jobs.get("#1"))?.logs,
      upTo(100).map((at) => `line ${at + 20}`),
    );
    await queue.jobs.cancel("#1");
  });

  test("[QUE-35] jobs are listed and cancelled by state, over several pages", async (make) => {
    const queue = make({ key: () => "a/b" });
    await queue.add(...upTo(35));
    await queue.jobs.add("later", { delayMs: HOUR_MS });
    const payloads = async (options = {}): Promise<unknown[]> =>
      (await take(queue.jobs.list(options))).map(({ payload }) => payload);
    assert.deepEqual(await payloads({ state: "ready" }), [0]);
    assert.deepEqual(await payloads({ state: "delayed" }), ["later"]);
    assert.deepEqual(await payloads({ state: "parked", limit: 2 }), [1, 2]);
    assert.equal(await queue.jobs.cancelAll("parked"), 34);
    assert.deepEqual(await payloads(), [0, "later"]);
  });

  test("[QUE-25] the handler is called once per batch, and each job has its own result", async (make) => {
    const queue = make<number>();
    await queue.add(...upTo(6));
    const [stop, sizes] = [new AbortController(), [] as number[]];
    const { done } = queue.remote.workBatches(
      (batch) => {
        sizes.push(batch.length);
        return batch.map(({ payload }) => (payload === 4 ? new Error("no") : payload));
      },
      { size: 3, waitMs: HOUR_MS, signal: stop.signal },
    );
    const results = await Promise.all(["#4", "#5", "#6"].map((id) => queue.jobs.result(id)));
    stop.abort();
    await done;
    assert.deepEqual(
      results.map((each) => (each.ok ? each.value : each.reason)),
      [3, "failed", 5],
    );
    assert.deepEqual(sizes, [3, 3]);
  });

  test("[QUE-26] a payload nested 200 levels deep is delivered, and a deeper payload is refused", async (make) => {
    const nested = (levels: number): unknown => JSON.parse("[".repeat(levels) + "]".repeat(levels));
    const queue = make();
    await assert.rejects(queue.add(nested(201)), { code: "INVALID", message: /deeper than 200/ });
    await queue.add(nested(200));
    queue.work();
    assert.deepEqual(await queue.waitForStarts(1), [nested(200)]);
  });

  test("[QUE-26] a payload must match its schema, and the handler gets the schema's output", async (make) => {
    const validate: StandardSchema["~standard"]["validate"] = (value) =>
      typeof value === "string" ? { value: value.length } : { issues: [{ message: "is no text" }] };
    const options = {
      payload: { "~standard": { version: 1, vendor: "test", validate } },
      key: String,
    };
    const queue = make(options);
    await assert.rejects(queue.add(7), { code: "INVALID", message: /is no text/ });
    await queue.add("four");
    queue.work();
    assert.deepEqual(await queue.waitForStarts(1), [4]);
  });
}

export function orderCases(test: QueueTest): void {
  test("[QUE-18] with two producers and two workers, each job runs once and in order per key", async (make) => {
    const keyOf = (payload: number): string => `${payload % 3}`;
    const queue = make({ key: keyOf, tenant: keyOf });
    const { jobs, remote } = queue;
    for (const on of [jobs, remote]) queue.work(() => setImmediate(), 8, on);
    const added = await Promise.all(upTo(18).map((at) => (at % 2 === 0 ? jobs : remote).add(at)));
    assert.deepEqual(ascending(await queue.waitForStarts(18)), upTo(18));
    for (const key of upTo(3)) {
      const numbers = queue.started
        .filter((at) => at % 3 === key)
        .map((at) => Number(added[at]?.id.slice(1)));
      assert.deepEqual(numbers, ascending(numbers));
    }
  });

  test("[QUE-75] addMany adds jobs in order, also if they need several transactions", async (make) => {
    const { jobs } = make<number>({ key: String, tenant: String });
    const added = await jobs.addMany(
      upTo(131).map((payload) => ({ payload, id: `é${payload % 130}` })),
    );
    assert.deepEqual(
      added,
      upTo(131).map((at) => ({ ok: true, duplicate: at === 130, id: `é${at % 130}` })),
    );
    assert.deepEqual(await jobs.addMany([{ payload: 0 }]), [
      { ok: true, duplicate: false, id: "#131" },
    ]);
    assert.equal((await jobs.get("#130"))?.payload, 129);
  });

  test("[QUE-1] jobs start by priority, then in the order in which they were added", async (make) => {
    const queue = make();
    for (const [at, priority] of [0, -500, 500, 0, 1].entries())
      await queue.jobs.add(at, { priority });
    queue.work();
    assert.deepEqual(await queue.waitForStarts(5), [2, 4, 0, 3, 1]);
  });

  test("[QUE-8] jobs with the same key stay in order despite a killed worker and two failed attempts", async (make) => {
    const queue = make({ key: firstLetter, retry: { minMs: 20 } });
    await queue.add("kA", "kB", "kC");
    await queue.claimAndGoSilent();
    queue.work(({ payload, attempt }) => payload === "kA" && attempt < 4 && failing(), 4);
    assert.deepEqual(await queue.waitForStarts(5), ["kA", "kA", "kA", "kB", "kC"]);
  });

  test("[QUE-8] a job that awaits a retry blocks only jobs with the same key, whatever their priority", async (make) => {
    const queue = make({ key: firstLetter, retry: { minMs: HOUR_MS, maxMs: HOUR_MS } });
    queue.work(({ payload }) => payload === "kA" && failing(), 4);
    await queue.add("kA");
    await queue.waitForState("#1", "delayed");
    await queue.jobs.add("kB", { priority: 9 });
    await queue.add("other");
    await queue.waitForStarts(2);
    await queue.jobs.cancel("#1");
    assert.deepEqual(await queue.waitForStarts(3), ["kA", "other", "kB"]);
  });

  test("[QUE-20] tenants are served in proportion to their weight, regardless of arrival order", async (make) => {
    const queue = make<string>({ tenant: String, weight: (tenant) => (tenant === "gold" ? 3 : 1) });
    for (const tenant of ["early", "gold"]) await queue.add(...upTo(12).map(() => tenant));
    queue.work(() => {}, 4);
    const gold = (await queue.waitForStarts(12)).slice(0, 12).filter((each) => each === "gold");
    assert.ok(Math.abs(gold.length - 9) <= 1, String(queue.started));
  });
}

export function limitCases(test: QueueTest): void {
  test("[QUE-14] a paused queue starts no job until it is resumed", async (make) => {
    const queue = make();
    await queue.jobs.pause();
    await queue.add("job");
    queue.work();
    await eventually(
      "the worker has registered",
      async () => (await queue.jobs.explain()).workers === 1,
    );
    const { ready, paused } = await queue.jobs.explain();
    assert.deepEqual([ready, paused], [1, true]);
    await queue.jobs.resume();
    await queue.waitForStarts(1);
  });

  for (const [rule, what, options, expected] of [
    ["22", "concurrency of the queue", { concurrency: 3 }, "aaa"],
    ["22", "concurrency of each key", { key: String, perKey: { concurrency: 2 } }, "aabb"],
    ["21", "rate of the queue", { rate: "3/d" }, "aaa"],
    ["21", "rate of each key", { key: String, perKey: { concurrency: 9, rate: "1/d" } }, "ab"],
  ] as const)
    test(`[QUE-${rule}] two workers together do not exceed the ${what}`, async (make) => {
      const queue = make<string>(options);
      await queue.add("a", "a", "a", "b", "b", "b");
      const { opened, open } = gate();
      for (const on of [queue.jobs, queue.remote]) queue.work(() => opened, 6, on);
      await eventually(
        "both workers have registered",
        async () => (await queue.jobs.explain()).workers === 2,
      );
      const started = (await queue.waitForStarts(expected.length)).toSorted().join("");
      const { running } = await queue.jobs.explain();
      open();
      assert.deepEqual([started, running], [expected, expected.length]);
      if (rule === "22") await queue.waitForStarts(6);
    });

  test("[QUE-30] a worker finds a ready job behind more rate-limited jobs than one transaction can skip", async (make) => {
    const queue = make<string>({ key: String, perKey: { concurrency: 99, rate: "1/d" } });
    await queue.add(...upTo(46).map(() => "limited"), "free");
    queue.work();
    assert.deepEqual(await queue.waitForStarts(2), ["limited", "free"]);
  });
}
