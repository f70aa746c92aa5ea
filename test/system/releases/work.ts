/**
 * The work that a process leaves unfinished when it is killed. Each check brings that work to its end.
 * See `samples.ts` for the times.
 */
import assert from "node:assert/strict";
import { define, type JobClaim, Snooze, steps, type Work } from "../../../src/sdk/index.ts";
import type { Primitives } from "../../../src/sdk/quorate.ts";
import { all, DAY_MS, eventually, HOUR_MS, type Sample, take } from "./samples.ts";

const KEPT = { keepResultMs: DAY_MS };
const HELD = { keepMs: DAY_MS, onUnknown: "hold", claimMs: HOUR_MS } as const;
const ALGORITHMS = ["token-bucket", "sliding-log", "sliding-counter", "fixed-window"] as const;
const YEARLY = { cron: "0 0 1 6 *" };
const LARGE = "large".repeat(400);
/** Its first 48 characters end within the escape sequence of a slash. */
const LONG_KEY = `${"k".repeat(47)}/${"k".repeat(300)}`;

const hang = (): Promise<never> => new Promise(() => {});
const ignore = (): void => {};

export async function claimOne(
  q: Primitives,
  name: string,
  claimMs: number,
): Promise<JobClaim<unknown>> {
  const { jobs } = await q.queue(name).claim({ claimMs, waitMs: 30_000 });
  return jobs[0] ?? assert.fail(`queue ${name} has no ready job`);
}

export function drain(q: Primitives, name: string, count: number): Promise<readonly unknown[]> {
  return take(count, (handler, options) => q.queue(name).work(handler, options));
}

async function noteOf(q: Primitives, key: string): Promise<string> {
  return (await q.kv.get(key))?.value ?? assert.fail(`the key ${key} is missing`);
}

function limitsOf(q: Primitives, name: string, rate: "1/d" | "2/d") {
  return ALGORITHMS.map((algorithm) =>
    q.limit(`${name} ${algorithm}`, { rate, algorithm, onOutage: "closed" }),
  );
}

function workOnOrders(
  q: Primitives,
  name: string,
  ship: () => unknown,
  refund: (result: unknown) => unknown,
): Work {
  const orders = define.saga(name, { claimMs: HOUR_MS, timeoutMs: DAY_MS, retry: { attempts: 1 } });
  const list = steps(orders)
    .step("charge", { run: () => "charged", compensate: ({ result }) => refund(result) })
    .step("ship", { run: ship, compensate: ignore });
  return q.saga(orders).work(list, { onError: ignore });
}

function workOnReports(q: Primitives, name: string, onEnd: () => unknown): Work {
  const reports = define.saga(name, { claimMs: HOUR_MS });
  const list = steps(reports)
    .step("ask", { run: ignore, rate: "1/h" })
    .job("print", { queue: name, payload: () => "page" })
    .onEnd(onEnd);
  return q.saga(reports).work(list);
}

function outOfStock(): never {
  throw Object.assign(new Error("out of stock"), { stack: "" });
}

export const WORK: Readonly<Record<string, Sample>> = {
  kv: {
    write: (q) => q.kv.put("settings/é", "välue"),
    check: async (q) => assert.equal(await noteOf(q, "settings/é"), "välue"),
  },
  "pause and expiry": {
    async write(q, name) {
      const jobs = q.queue(name);
      await jobs.addMany(["first", "second"].map((payload) => ({ payload, key: "ann" })));
      const { claimId } = await claimOne(q, name, HOUR_MS);
      await jobs.fail(claimId, new Snooze({ delayMs: HOUR_MS, pause: "key", reason: "429" }));
      await jobs.add("late", { key: "ann", startWithinMs: HOUR_MS / 2 });
    },
    async check(q, name) {
      assert.deepEqual(await drain(q, name, 2), ["first", "second"]);
      await eventually(async () => (await all(q.queue(name).list())).length === 0);
    },
  },
  "step limit, job step and end hook": {
    async write(q, name) {
      workOnReports(q, name, hang).done.catch(ignore);
      for (const id of ["begun", "waiting", "cancelled"]) await q.saga(name).start(null, { id });
      await q.saga(name).cancel("cancelled");
      await eventually(async () => (await q.queue(name).explain()).ready === 1);
    },
    async check(q, name) {
      let ends = 0;
      workOnReports(q, name, () => ends++).done.catch(ignore);
      assert.deepEqual(await drain(q, name, 2), ["page", "page"]);
      await eventually(() => Promise.resolve(ends >= 3));
    },
  },
  "running job": {
    async write(q, name) {
      const jobs = q.queue(name, { claimMs: HOUR_MS });
      await jobs.add(LARGE, { id: "job", tenant: "ann" });
      jobs.work(hang).done.catch(ignore);
      await eventually(async () => (await jobs.get("job"))?.state === "running");
    },
    check: async (q, name) => assert.deepEqual(await drain(q, name, 1), [LARGE]),
  },
  "replaced job": {
    async write(q, name) {
      await q.queue(name).add("first", { id: "job" });
      await claimOne(q, name, HOUR_MS);
      await q.queue(name).add("second", { id: "job", replace: true });
    },
    async check(q, name) {
      const jobs = q.queue(name);
      const seen: unknown[] = [];
      const stop = new AbortController();
      const work = jobs.work(({ payload }) => void seen.push(payload), { signal: stop.signal });
      await eventually(() => Promise.resolve(seen.includes("second")));
      stop.abort();
      await work.done;
      assert.equal(seen.at(-1), "second");
    },
  },
  "failed job": {
    async write(q, name) {
      const jobs = q.queue(name, { retry: { attempts: 1 } });
      await jobs.add("payload", { id: "job" });
      await jobs.fail((await claimOne(q, name, HOUR_MS)).claimId, "no route");
    },
    async check(q, name) {
      const job = await q.queue(name).get("job");
      assert.deepEqual([job?.state, job?.error], ["failed", "no route"]);
      assert.ok((await q.queue(name).retry("job")).ok);
      assert.deepEqual(await drain(q, name, 1), ["payload"]);
    },
  },
  "job with two lost claims": {
    async write(q, name) {
      await q.queue(name).add("payload", { id: "job" });
      await claimOne(q, name, 100);
      await claimOne(q, name, 100);
      await eventually(async () => (await q.queue(name).get("job"))?.state !== "running");
    },
    async check(q, name) {
      const { jobs } = await q.queue(name).claim({ waitMs: 30_000 });
      const [job = assert.fail("no job")] = jobs;
      assert.deepEqual([job.payload, job.lostClaims], ["payload", 2]);
      assert.ok((await q.queue(name).complete(job.claimId)).ok);
    },
  },
  "keyed jobs": {
    async write(q, name) {
      for (const payload of [1, 2, 3]) await q.queue(name).add(payload, { key: "ann" });
    },
    async check(q, name) {
      await q.queue(name).add(4, { key: "ann" });
      assert.deepEqual(await drain(q, name, 4), [1, 2, 3, 4]);
    },
  },
  "jobs with rates": {
    async write(q, name) {
      const byKey = q.queue(`${name} by key`, { key: String, perKey: { rate: "1/d" } });
      const byQueue = q.queue(name, { rate: "1/d" });
      for (const jobs of [byKey, byQueue]) {
        await jobs.add("ann");
        await take(1, (handler, options) => jobs.work(handler, options));
      }
    },
    async check(q, name) {
      const byKey = q.queue(`${name} by key`, { key: String, perKey: { rate: "1/d" } });
      const byQueue = q.queue(name, { rate: "1/d" });
      for (const jobs of [byKey, byQueue]) {
        await jobs.add("ann");
        assert.deepEqual((await jobs.claim({ waitMs: 0 })).jobs, []);
      }
    },
  },
  "jobs of tenants": {
    async write(q, name) {
      const jobs = q.queue(name, KEPT);
      await jobs.add("ann 0", { tenant: "ann" });
      await drain(q, name, 1);
      for (const payload of ["ann 1", "ann 2"]) await jobs.add(payload, { tenant: "ann" });
      await jobs.add("bob 1", { tenant: "bob", weight: 2 });
      await jobs.add("bob 2", { tenant: "bob", delayMs: HOUR_MS });
      await jobs.add("nobody");
    },
    async check(q, name) {
      const listed = await all(q.queue(name).list({ tenant: "ann" }));
      assert.deepEqual(listed.map(({ state }) => state).sort(), ["done", "ready", "ready"]);
      const payloads = (await drain(q, name, 5)) as readonly string[];
      assert.deepEqual(payloads.toSorted(), ["ann 1", "ann 2", "bob 1", "bob 2", "nobody"]);
      assert.deepEqual((await q.kv.range({ prefix: `q/${name}/g` })).entries, []);
    },
  },
  flow: {
    async write(q, name) {
      const children = [{ payload: "first" }, { payload: "second" }];
      await q.queue(name).add("parent", { children });
      await q.queue(name).complete((await claimOne(q, name, HOUR_MS)).claimId, { result: 1 });
    },
    check: async (q, name) => assert.deepEqual(await drain(q, name, 2), ["second", "parent"]),
  },
  "once keys": {
    async write(q, name) {
      const keys = q.once(name, HELD);
      await keys.run(LONG_KEY, () => "first");
      const running = await q.once(name, { ...HELD, claimMs: DAY_MS }).begin("running");
      const unknown = await keys.begin("unknown");
      assert.ok(running.ok && !running.duplicate && unknown.ok && !unknown.duplicate);
      await q.kv.put(`${name}/claim`, running.claimId);
      await q.kv.put(`${name}/effect`, unknown.effectKey);
    },
    async check(q, name) {
      const keys = q.once(name, HELD);
      const replay = await keys.run(LONG_KEY, () => "second");
      assert.equal(replay.ok && replay.value, "first");
      assert.equal((await keys.get("running"))?.state, "running");
      assert.ok((await keys.finish(await noteOf(q, `${name}/claim`), "late")).ok);
      const held = await keys.run("unknown", () => "too early");
      assert.equal(!held.ok && held.reason, "unknown");
      assert.ok((await keys.resolve("unknown", "rerun")).ok);
      const again = await keys.run("unknown", ({ effectKey }) => effectKey);
      assert.equal(again.ok && again.value, await noteOf(q, `${name}/effect`));
    },
  },
  sagaGuard: {
    async write(q, name) {
      const guard = q.sagaGuard(name, { keepMs: DAY_MS });
      await guard.run("ran", () => "result");
      await guard.compensate("barred", ignore);
    },
    async check(q, name) {
      const guard = q.sagaGuard(name, { keepMs: DAY_MS });
      assert.equal((await guard.run("barred", () => assert.fail("the step ran"))).ok, false);
      const results: unknown[] = [];
      await guard.compensate("ran", ({ result }) => results.push(result));
      assert.deepEqual(results, ["result"]);
    },
  },
  "saga in compensation": {
    async write(q, name) {
      await q.saga(name).start(null, { id: "run" });
      const refunding = Promise.withResolvers<void>();
      const refund = (): Promise<never> => {
        refunding.resolve();
        return hang();
      };
      workOnOrders(q, name, outOfStock, refund).done.catch(ignore);
      await refunding.promise;
    },
    async check(q, name) {
      const refunds: unknown[] = [];
      workOnOrders(q, name, outOfStock, (result) => refunds.push(result));
      await eventually(async () => (await q.saga(name).get("run"))?.state === "compensated");
      assert.deepEqual(refunds, ["charged"]);
    },
  },
  "finished saga": {
    async write(q, name) {
      const run = await q.saga(name).start(null, { id: "run" });
      workOnOrders(q, name, () => "shipped", ignore);
      await run.result();
    },
    async check(q, name) {
      const results = { charge: "charged", ship: "shipped" };
      assert.deepEqual(await q.saga(name).result("run"), { ok: true, results });
    },
  },
  "running schedule": {
    async write(q, name) {
      const schedule = q.schedule(name, { ...YEARLY, claimMs: HOUR_MS });
      const started = Promise.withResolvers<void>();
      const run = (): Promise<never> => {
        started.resolve();
        return hang();
      };
      schedule.work(run).done.catch(ignore);
      await eventually(async () => (await schedule.runNow()).ok);
      await started.promise;
    },
    async check(q, name) {
      const attempt = Promise.withResolvers<number>();
      q.schedule(name, YEARLY).work((run) => attempt.resolve(run.attempt));
      assert.equal(await attempt.promise, 2);
    },
  },
  "finished schedule": {
    async write(q, name) {
      // The store's time is not that of this process.
      await q.queue(name).add(null, { id: "now" });
      const { addedAt } = (await q.queue(name).get("now")) ?? assert.fail();
      const schedule = q.schedule(name, { at: addedAt });
      schedule.work(ignore).done.catch(ignore);
      await eventually(async () => (await schedule.explain()).last?.ok === true);
    },
    check: async (q, name) => assert.equal((await q.schedule(name).explain()).last?.ok, true),
  },
  backfill: {
    async write(q, name) {
      const target = define.queue(name, { ...KEPT, retry: { attempts: 7 } });
      const schedule = q.schedule(name, YEARLY);
      await schedule.addTo(target, "report");
      await schedule.backfill(new Date("2023-01-01"), new Date("2025-12-01"));
      await eventually(async () => (await all(q.queue(name).list())).length > 0);
    },
    async check(q, name) {
      for (const year of [2023, 2024, 2025]) {
        const job = await claimOne(q, name, HOUR_MS);
        assert.deepEqual([job.plannedAt?.getUTCFullYear(), job.maxAttempts], [year, 7]);
        await q.queue(name).complete(job.claimId);
        assert.equal((await q.queue(name).get(job.id))?.state, "done");
      }
    },
  },
  "used limits": {
    async write(q, name) {
      for (const limit of limitsOf(q, name, "2/d")) await limit.allow("ann");
      const logins = q.limit(name, { rate: "1/s", blockMs: DAY_MS, onOutage: "closed" });
      await eventually(async () => !(await logins.allow(LONG_KEY)).ok);
    },
    async check(q, name) {
      for (const limit of limitsOf(q, name, "2/d")) {
        assert.equal((await limit.allow("ann")).ok, true, limit.name);
        assert.equal((await limit.allow("ann")).ok, false, limit.name);
      }
      const logins = q.limit(name, { rate: "1/s", blockMs: DAY_MS, onOutage: "closed" });
      assert.equal((await logins.allow(LONG_KEY)).ok, false);
    },
  },
  "reserved limits": {
    async write(q, name) {
      for (const limit of limitsOf(q, name, "1/d")) {
        await limit.allow("ann");
        assert.ok((await limit.reserve("ann", { waitMs: 9 * DAY_MS })).ok);
        limit.wait("ann", { waitMs: 9 * DAY_MS }).catch(ignore);
        await limit.allow("bob");
      }
    },
    async check(q, name) {
      for (const limit of limitsOf(q, name, "1/d")) {
        const next = await limit.reserve("ann", { waitMs: 9 * DAY_MS });
        assert.equal(next.ok && Math.round(next.delayMs / DAY_MS), 3, limit.name);
      }
    },
  },
  "ended offers and holds": {
    async write(q, name) {
      const rides = q.dispatch(name, { keepMs: HOUR_MS });
      await rides.offer("ride", { to: ["ann"], respondMs: 100 });
      const seats = q.inventory(name, { holdMs: HOUR_MS, keepMs: HOUR_MS });
      await seats.stock(["seat"]);
      const hold = await seats.hold(["seat"], { for: "ann" });
      await seats.void(hold.ok ? hold.id : "");
    },
    async check(q, name) {
      await eventually(async () => (await q.dispatch(name).get("ride")) === undefined);
      assert.equal((await q.inventory(name).hold(["seat"], { for: "bob" })).ok, true);
    },
  },
};

/**
 * These samples leave deadlines that are due at once. They are written last, while no deadline can
 * fire.
 */
export const DUE: Readonly<Record<string, Sample>> = {
  "cancelled flow": {
    async write(q, name) {
      await q.queue(name).add("parent", { id: "job", children: [{ payload: "child" }] });
      await q.queue(name).cancel("job");
    },
    check: (q, name) => eventually(async () => (await all(q.queue(name).list())).length === 0),
  },
  "woken worker": {
    async write(q, name) {
      for (const _ of [1, 2]) q.queue(name, { claimMs: HOUR_MS }).work(hang).done.catch(ignore);
      await eventually(
        async () => (await q.kv.range({ prefix: `q/${name}/b/` })).entries.length === 2,
      );
      await q.queue(name).add("payload", { id: "job" });
      await eventually(async () => (await q.queue(name).get("job"))?.state === "running");
    },
    check: async (q, name) => assert.deepEqual(await drain(q, name, 1), ["payload"]),
  },
  "shorter retention": {
    async write(q, name) {
      await q.topic(name, { retention: { ageMs: DAY_MS } }).publish(1);
      await q.topic(name).setPolicy({ retention: { ageMs: HOUR_MS } });
    },
    check: (q, name) => eventually(async () => (await q.topic(name).explain()).bytes === 0),
  },
  "waiting offer": {
    async write(q, name) {
      const rides = q.dispatch(name);
      const offer = { to: ["ann"], respondMs: DAY_MS };
      rides.offer("first", offer).catch(ignore);
      await eventually(async () => (await rides.current("ann")) !== undefined);
      rides.offer("second", offer).catch(ignore);
      await eventually(async () => (await rides.get("second"))?.state === "waiting");
      await rides.decline("first", "ann");
    },
    check: (q, name) =>
      eventually(async () => (await q.dispatch(name).current("ann"))?.job === "second"),
  },
};

/** Checks the work that only earlier releases could leave. */
export const RETIRED: Readonly<Record<string, Pick<Sample, "check">>> = {
  "outcome that was handed over": {
    async check(q, name) {
      // No worker runs, so only the stored outcome can end the job.
      await eventually(async () => (await q.queue(name).get("job")) === undefined);
      assert.deepEqual((await q.kv.range({ prefix: `q/${name}/C` })).entries, []);
    },
  },
};
