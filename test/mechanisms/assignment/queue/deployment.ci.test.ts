/** Tests the stored policy through deployments, for every way of adding and claiming. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { protocolHandler } from "../../../../src/protocol/index.ts";
import { define, type Quorate, steps } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../src/testing/virtual.ts";
import { upTo } from "../../../support/shorthands.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const [OLD, NEW, NEWER] = [1, 2, 3];
const KILLED_MS = 180_000;

const release = (n: number) =>
  define.queue("jobs", { concurrency: 4 + n, retry: { attempts: n }, claimMs: 12_000 / n });
const inForce = async (q: Quorate) => (await q.queue("jobs").explain()).policy?.retry?.attempts;

/** Starts a process in which each job takes 5 s, and adds another. Returns a function that ends it. */
async function pod(world: Virtual, n: number, end: "stopped" | "killed" = "stopped") {
  const [process, stop] = [await world.another(`release ${n}`), new AbortController()];
  const jobs = process.q.queue(release(n));
  const handle = (): Promise<unknown> => process.sleep(5_000).then(() => jobs.add("traffic"));
  const { done } = jobs.work(handle, { signal: stop.signal });
  await jobs.add("traffic");
  await world.clock.advance(100);
  return async (): Promise<void> => {
    if (end === "killed") return process.kill();
    stop.abort();
    await world.clock.runUntil(done);
  };
}

/** Checks what an old definition, a name and HTTP get when they add and claim. */
async function assertInForce({ q, clock }: Virtual, n: number): Promise<void> {
  const { fetch } = protocolHandler(q, { authorize: () => ({ access: "write" }) });
  const post = async (method: string, fields: object): Promise<never> => {
    const [headers, body] = [{ "content-type": "application/json" }, { name: "jobs", ...fields }];
    const init = { method: "POST", headers, body: JSON.stringify(body) };
    return (await fetch(new Request(`http://x/v1/queue/${method}`, init))).json() as Promise<never>;
  };
  const [named, some] = [q.queue("jobs"), { limit: 20, waitMs: 0 }];
  const jobs = upTo(8).map((payload) => ({ payload, priority: 1, id: `${payload}` }));
  for (const [add, claim] of [
    [() => q.queue(release(OLD)).addMany(jobs), () => named.claim(some)],
    [() => named.addMany(jobs), () => named.claim(some)],
    [() => post("addMany", { jobs }), () => post("claim", some)],
  ] as const) {
    await add();
    const claimed = (await claim()).jobs;
    assert.equal((await named.explain()).running, release(n).concurrency);
    assert.ok(claimed.length > 0);
    for (const { id } of jobs) await named.cancel(id);
    for (const { claimId, maxAttempts, expiresAt } of claimed) {
      const seconds = Math.round((Number(new Date(expiresAt)) - Number(clock.now())) / 1_000);
      assert.deepEqual([maxAttempts, seconds], [n, 12 / n]);
      await named.release(claimId);
    }
  }
}

for (const end of ["stopped", "killed"] as const)
  test(`[POL-3] old, new, one old pod again, rollback and newer each have their policy (${end})`, async () => {
    await using world = await virtual();
    const endOld = await pod(world, OLD, end);
    await assertInForce(world, OLD);
    const endNew = await pod(world, NEW, end);
    await assertInForce(world, NEW);
    await endOld();
    await pod(world, OLD);
    await world.clock.advance(KILLED_MS);
    await assertInForce(world, NEW);
    await endNew();
    await world.clock.advance(end === "killed" ? KILLED_MS : 5_000);
    await assertInForce(world, OLD);
    await pod(world, NEWER);
    await assertInForce(world, NEWER);
  });

test("[POL-4] an idle worker rolls back at once after a stop, and callers of claim roll back too", async () => {
  await using world = await virtual();
  const [{ q, clock }, stop] = [world, new AbortController()];
  const stopOld = new AbortController();
  const { done } = q.queue(release(OLD)).work(() => {}, { signal: stopOld.signal });
  await clock.advance(100);
  q.queue(release(NEW)).work(() => {}, { signal: stop.signal });
  await clock.advance(100);
  assert.equal(await inForce(q), NEW);
  stop.abort();
  await clock.advance(100);
  assert.equal(await inForce(q), OLD);
  stopOld.abort();
  await clock.runUntil(done);
  for (const n of [NEWER, OLD]) await q.queue(release(n)).claim({ waitMs: 0 });
  q.queue(release(OLD)).work(() => {});
  await clock.advance(100);
  assert.equal(await inForce(q), NEWER);
  await clock.advance(KILLED_MS);
  assert.equal(await inForce(q), OLD);
});

test("[POL-5] an old worker that is first after a long outage does not bring its policy back", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await using old = faultyConnection(q);
  await using next = faultyConnection(q);
  old.q.queue(release(OLD)).work(() => {});
  await clock.advance(100);
  next.q.queue(release(NEW)).work(() => {});
  await clock.advance(100);
  for (const each of [old, next]) each.refuse("UNAVAILABLE");
  await clock.advance(KILLED_MS);
  for (const [at, each] of [old, next].entries()) {
    each.heal();
    await clock.advance(20_000);
    assert.deepEqual([(await q.queue("jobs").explain()).workers, await inForce(q)], [at + 1, NEW]);
  }
});

test("[POL-7] an override of the rate takes effect in running workers, and survives a deployment", async () => {
  await using world = await virtual();
  const [{ q, clock }, stop, jobs] = [world, new AbortController(), world.q.queue("jobs")];
  let started = 0;
  const startsIn = async (ms: number, change: () => unknown): Promise<number> => {
    started = 0;
    await change();
    await clock.advance(ms);
    return started;
  };
  const work = (rate: `${number}/s`, signal?: AbortSignal) =>
    q.queue("jobs", { rate }).work(() => void started++, { signal });
  await jobs.addMany(upTo(100).map((payload) => ({ payload })));
  assert.equal(await startsIn(1_500, () => work("10/s", stop.signal)), 20);
  assert.equal(await startsIn(30_000, () => jobs.override({ rate: "2/min" })), 2);
  assert.equal(await startsIn(60_000, () => [work("20/s"), stop.abort()]), 2);
  const { policy, override } = await jobs.explain();
  assert.deepEqual([policy, override], [{ rate: "20/s" }, { rate: "2/min" }]);
  assert.equal(await startsIn(100, () => jobs.clearOverride()), 20);
});

test("[POL-1] every way of adding gets the stored policy, and a job keeps it", async () => {
  await using world = await virtual({ strict: true });
  const [{ q, clock }, jobs] = [world, world.q.queue("jobs")];
  await q.queue("jobs", { retry: { attempts: 7 }, keepResultMs: 60_000 }).add(0);
  await q.queue("jobs", { concurrency: 1 }).add(1);
  await q.queue("parents").add(0, { children: [{ queue: "jobs", payload: 2 }] });
  await world.transaction((tx) => jobs.add(3, { tx }));
  await q.schedule("soon", { delayMs: 10 }).addTo("jobs", 4);
  await q.queue("before").add(0);
  q.queue("before").work((job) => job.onSuccess.add("jobs", 5));
  await clock.advance(1_000);
  assert.match(JSON.stringify(await jobs.result("other")), /not-found/);
  const attempts: unknown[] = [];
  q.queue(release(NEW)).work((job) => attempts.push(job.maxAttempts));
  await clock.advance(1_000);
  assert.deepEqual(attempts, [7, 7, 7, 7, 7, 7]);
  assert.deepEqual(await jobs.result("#1"), { ok: true, value: 1 });
});

for (const part of ["key", "tenant"] as const)
  test(`[POL-2] only a waiting caller without a definition is refused for a missing ${part}`, async () => {
    await using world = await virtual();
    const [{ q, clock }, jobs] = [world, world.q.queue("jobs")];
    await q.schedule("earlier", { delayMs: 100 }).addTo("jobs", 0);
    await jobs.setPolicy({ [part]: true });
    for (const add of [
      () => jobs.add(0),
      () => jobs.addMany([{ payload: 0, [part]: "a" }, { payload: 0 }]),
      () => q.queue("parents").add(0, { children: [{ queue: "jobs" }] }),
      () => q.schedule("later", { delayMs: 100 }).addTo("jobs", 0),
    ])
      await assert.rejects(add, new RegExp(`INVALID \\(definite.*of jobs needs a ${part}`));
    await jobs.add(1, { [part]: "a" });
    await q.queue(release(OLD)).add(2);
    await world.transaction((tx) => jobs.add(3, { tx }));
    await q.queue("before").add(0);
    q.queue("before").work((job) => job.onSuccess.add("jobs", 4));
    await clock.advance(1_000);
    assert.equal((await jobs.explain()).added, 5);
  });

test("[POL-6] setPolicy holds against known definitions, which get one warning", async () => {
  await using world = await virtual();
  const [{ q, clock }, log] = [world, [] as string[]];
  await using old = faultyConnection(q, { warn: (line) => void log.push(line) });
  old.q.queue(release(OLD)).work(() => {});
  await old.q.queue(release(OLD)).add(0);
  assert.equal(log.length, 0);
  await q.queue(release(NEW)).setPolicy();
  await old.q.queue(release(OLD)).add(0);
  await old.q.queue("jobs").add(0);
  await clock.advance(KILLED_MS);
  assert.deepEqual([await inForce(q), log.length], [NEW, 1]);
  assert.match(log.join(), /stored policy differs.*"concurrency":6.*and not.*"concurrency":5/);
  for (const invalid of [{ concurrency: 0 }, { perKey: {} }, { keepMs: 1_000 }, { key: "a" }])
    await assert.rejects(q.queue("jobs").setPolicy(invalid as never), { code: "INVALID" });
});

test("[POL-8] a running handler follows a shorter claimMs, and is aborted before its claim ends", async () => {
  await using world = await virtual();
  const [{ q, clock }, signals] = [world, [] as AbortSignal[]];
  await using worker = faultyConnection(q);
  await q.queue("jobs", { claimMs: 30_000 }).add(0);
  worker.q.queue("jobs").work(({ signal }) => (signals.push(signal), clock.sleep(50_000)));
  await clock.advance(100);
  await q.queue("jobs").setPolicy({ claimMs: 3_000 });
  await clock.advance(40_000);
  const seen = async () => [signals[0]?.aborted, (await q.queue("jobs").get("#1"))?.state];
  assert.deepEqual(await seen(), [false, "running"]);
  worker.refuse("UNAVAILABLE");
  await clock.advance(3_100);
  assert.deepEqual(await seen(), [true, "ready"]);
  worker.heal();
  await clock.advance(60_000);
});

test("[POL-8] a new job gets the shorter claimMs, also beside a handler whose claim has expired", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await using worker = faultyConnection(q, { warn: () => {} });
  const jobs = q.queue<number>("jobs", { claimMs: 30_000 });
  const signals = new Map<string, AbortSignal>();
  worker.q.queue<number>("jobs").work(
    ({ id, payload: takesMs, signal }) => {
      signals.set(id, signal);
      return clock.sleep(takesMs);
    },
    { concurrency: 2, onError: () => {} },
  );
  await jobs.add(300_000, { id: "expired" });
  await clock.advance(100);
  worker.refuse("UNAVAILABLE");
  await clock.advance(90_000);
  await jobs.cancel("expired");
  worker.heal();
  await clock.advance(30_000);

  await jobs.add(1, { id: "under the long claim" });
  await clock.advance(100);
  await jobs.setPolicy({ claimMs: 3_000 });
  await jobs.add(50_000, { id: "under the short claim" });
  await clock.advance(100);
  worker.refuse("UNAVAILABLE");
  await clock.advance(3_100);
  const state = (await jobs.get("under the short claim"))?.state;
  const isAborted = signals.get("under the short claim")?.aborted;
  worker.heal();
  await clock.advance(300_000);
  assert.deepEqual({ state, isAborted }, { state: "ready", isAborted: true });
});

test("[POL-1] a saga that is used by its name gets the stored retries and retention", async () => {
  await using world = await virtual();
  const [{ q, clock }, Named, attempts] = [world, define.saga("s"), [] as number[]];
  await q.saga("s").setPolicy({ retry: { attempts: 2, minMs: 1 }, keepMs: 5_000 });
  const list = steps(Named).step("a", {
    run: (step) => assert.fail(`${attempts.push(step.attempt)}`),
  });
  q.saga("s").work(list, { onError: () => {} });
  await q.saga("s").start(0, { id: "a" });
  await clock.advance(10_000);
  assert.deepEqual([attempts, await q.saga("s").get("a")], [[1, 2], undefined]);
});

test("[POL-4] the workers of a deleted queue do not keep their definition alive", async () => {
  await using world = await virtual();
  await pod(world, OLD);
  const endNew = await pod(world, NEW);
  const jobs = world.q.queue("jobs");
  // A job that is added meanwhile keeps the policy.
  const keepAdding = async (): Promise<void> => {
    for (const _ of upTo(10)) await jobs.add(0);
  };
  await world.clock.runUntil(Promise.all([jobs.delete(), keepAdding()]));
  await world.clock.advance(10_000);
  await endNew();
  await world.clock.advance(KILLED_MS);
  assert.equal(await inForce(world.q), OLD);
});
