/** Tests in virtual time that renewals pass a transfer which blocks their connection. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../src/base/bytes.ts";
import { group } from "../../src/mechanisms/assignment/group/group.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { schedule } from "../../src/mechanisms/assignment/schedule/schedule.ts";
import { registry } from "../../src/mechanisms/membership/registry/registry.ts";
import { inventory } from "../../src/mechanisms/selection/inventory/inventory.ts";
import { lock } from "../../src/mechanisms/selection/lock/lock.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { define } from "../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { blockable } from "../support/blockable.ts";
import { leaveWaiting } from "../support/shorthands.ts";
import { lostReply, wrapped } from "../support/wrapped.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const STATUS = { kind: "status" } as const;
const PATIENT = { timeoutMs: 300_000 };

test("[PROC-SPARE] a session outlasts a long transfer, and its second client is open only then", async () => {
  await using world = await virtual();
  const [{ clock }, { link, startSession }] = [world, blockable(world)];
  const { signal } = await startSession();
  await clock.advance(20_000);
  assert.equal(link.dials, 0);
  link.block(60_000);
  await clock.advance(60_000);
  assert.deepEqual([signal.aborted, link.dials, link.open], [false, 1, 1]);
  await clock.advance(25_000);
  assert.deepEqual([signal.aborted, link.open], [false, 0]);
});

for (const refusesLate of [false, true])
  test(`[PROC-SPARE] a session outlasts a handshake that ${refusesLate ? "dies" : "stalls"}`, async () => {
    await using world = await virtual();
    const [{ clock }, { link, startSession }] = [world, blockable(world)];
    const { signal } = await startSession();
    link.dialMs = 10_000;
    link.block(30_000);
    while (link.dials === 0) await clock.advance(100);
    link.dialMs = 100;
    await clock.advance(5_000);
    link.refuses = refusesLate;
    await clock.advance(20_000);
    assert.deepEqual([signal.aborted, link.dials, link.open], [false, 2, 1]);
    await clock.advance(30_000);
    assert.equal(link.open, 0);
  });

test("[PROC-SPARE] an outcome keeps its claim if new connections hang for 4 s", async () => {
  await using world = await virtual();
  const [{ clock }, { link, jobs, ids }] = [world, await claimBoth(world, 10_000)];
  // The transfer is cut off, and the first client then hangs too.
  Object.assign(link, { dialMs: 10_000, delayMs: 20_000 }).block(2_000);
  const completed = jobs.complete(ids.job, PATIENT);
  await clock.advance(4_250);
  link.dialMs = 100;
  await clock.advance(6_250);
  assert.deepEqual((await world.q.queue("q").claim({ waitMs: 0 })).jobs, []);
  assert.ok((await clock.runUntil(completed)).ok);
});

test("[PROC-SPARE] an outcome keeps its claim if the second client is silent for 7 s", async () => {
  await using world = await virtual();
  const [{ clock }, { link, jobs, ids }] = [world, await claimBoth(world, 10_000)];
  link.block(20_000);
  const completed = jobs.complete(ids.job, PATIENT);
  await clock.advance(3_500);
  link.spareDelayMs = 7_000;
  await clock.advance(7_000);
  assert.deepEqual((await world.q.queue("q").claim({ waitMs: 0 })).jobs, []);
  assert.ok((await clock.runUntil(completed)).ok);
});

test("[PROC-SPARE] a store with another lineage does not renew a session", async () => {
  await using world = await virtual();
  const { link, startSession } = blockable(world);
  const { signal } = await startSession();
  link.spareLineage = { store: 1, skips: [[5, 9]] };
  link.block(20_000);
  await world.clock.advance(10_000);
  assert.ok(signal.aborted && link.dials > 0);
  await world.clock.advance(20_000);
});

test("[PROC-SPARE] a request fails as definite if the second client does not open", async () => {
  await using world = await virtual();
  const [{ clock }, { link, spare }] = [world, blockable(world)];
  link.dialMs = 60_000;
  link.block(3_000);
  const reply = spare.get(true)?.call(STATUS, { timeoutMs: 4_000 });
  assert.ok(reply);
  const failed = assert.rejects(reply, { code: "UNAVAILABLE", outcome: "definite" });
  await clock.advance(1_600);
  assert.equal(spare.works, false);
  await clock.runUntil(failed);
  assert.equal(clock.elapsedMs, 2_000);
  await spare.close();
  await clock.advance(1);
  assert.equal(link.open, 0);
});

type Start = (
  world: Virtual,
  on: ReturnType<typeof blockable>["on"],
  work: (attempt: { signal: AbortSignal }) => Promise<void>,
  signal: AbortSignal,
) => unknown;

const WORK: Record<string, Start> = {
  "a call of once": ({ q }, on, work) =>
    Promise.all([on, q].map((each) => once(each, "o", ONCE).run("k", work, { waitMs: 600_000 }))),
  "a job": async ({ q, clock }, on, work, signal) => {
    await q.queue("q").add(0);
    queue(on, "q").work(work, { signal });
    await clock.sleep(500);
    q.queue("q").work(work, { signal });
  },
  "a scheduled run": async ({ q, clock }, on, work, signal) => {
    const plan = { at: new Date(q.commitment.clock.wallMs() + 100) };
    schedule(on, "s", plan).work(work, { signal });
    await clock.sleep(500);
    q.schedule("s", plan).work(work, { signal });
  },
};

for (const [what, start] of Object.entries(WORK))
  for (const workMs of [5_000, 100_000])
    test(`[PROC-SPARE] ${what} that takes ${workMs} ms runs once beside a transfer of 90 s`, async () => {
      await using world = await virtual();
      const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
      const lost: boolean[] = [];
      let runs = 0;
      const work = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
        runs++;
        await clock.sleep(workMs);
        lost.push(signal.aborted);
      };
      start(world, on, work, stop.signal);
      await clock.advance(1_000);
      link.block(90_000);
      await clock.advance(250_000);
      stop.abort();
      await clock.advance(30_000);
      assert.deepEqual([runs, lost], [1, [false]]);
    });

test("[PROC-SPARE] manual renewals that a transfer holds up keep their claims and leases", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }] = [world, blockable(world)];
  const [jobs, pay] = [
    queue(on, "q", { claimMs: 9_000 }),
    once(on, "o", { ...ONCE, claimMs: 9_000 }),
  ];
  const [door, team] = [lock(on, "l"), group(on, "g", { partitions: 1 })];
  await jobs.add(0);
  const [job] = (await jobs.claim()).jobs;
  const [begun, lease] = [await pay.begin("k"), await door.lease({ ttlMs: 9_000 })];
  const member = await clock.runUntil(team.lease({ ttlMs: 9_000 }));
  assert.ok(job && begun.ok && !begun.duplicate && lease.ok);
  await clock.advance(4_000);
  link.block(8_000);
  const calls = Promise.all([
    jobs.extend(job.claimId, { progress: 1 }),
    pay.extend(begun.claimId),
    door.extendLease(lease.id, 9_000),
    team.extendLease(member.id, 9_000),
  ]);
  await clock.advance(7_000);
  assert.equal((await world.q.once("o", ONCE).get("k"))?.state, "running");
  assert.deepEqual((await world.q.queue("q", { claimMs: 9_000 }).claim({ waitMs: 0 })).jobs, []);
  assert.ok((await clock.runUntil(calls)).every(({ ok }) => ok));
});

test("[PROC-SPARE] a hold, a member and the claims of waiting outcomes outlast a transfer", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }] = [world, blockable(world)];
  const [jobs, pay] = [
    queue(on, "q", { claimMs: 9_000 }),
    once(on, "o", { ...ONCE, claimMs: 9_000 }),
  ];
  const [seats, member] = [inventory(on, "i"), { address: "a:1", ttlMs: 9_000 }];
  await clock.runUntil(
    Promise.all([jobs.add(0), seats.stock(["A"]), registry(on, "r").lease(member)]),
  );
  const [[job], begun] = [(await jobs.claim()).jobs, await pay.begin("k")];
  const hold = await clock.runUntil(seats.hold(["A"], { for: "a", holdMs: 9_000 }));
  assert.ok(job && begun.ok && !begun.duplicate && hold.ok);
  await clock.advance(4_000);
  link.block(8_000);
  const calls = Promise.all([
    jobs.complete(job.claimId),
    pay.finish(begun.claimId),
    seats.extend(hold.id, { holdMs: 9_000 }),
    registry(on, "r").lease(member),
  ]);
  await clock.advance(7_000);
  assert.equal((await q.registry("r").view()).members.length, 1);
  assert.equal((await q.once("o", ONCE).get("k"))?.state, "running");
  assert.deepEqual((await q.queue("q", { claimMs: 9_000 }).claim({ waitMs: 0 })).jobs, []);
  assert.ok((await clock.runUntil(calls)).every(({ ok }) => ok));
});

test("[PROC-SPARE] extendLease calls keep their order beside a transfer", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }] = [world, blockable(world)];
  const lease = await lock(on, "l").lease({ ttlMs: 60_000 });
  assert.ok(lease.ok);
  link.block(8_000);
  const short = lock(on, "l").extendLease(lease.id, 2_000);
  await clock.advance(3_000);
  await clock.runUntil(Promise.all([short, lock(on, "l").extendLease(lease.id, 60_000)]));
  await clock.advance(30_000);
  assert.equal((await world.q.lock("l").lease({ ttlMs: 1_000, waitMs: 0 })).ok, false);
});

/** Claims a job and a key for `claimMs`. */
async function claimBoth(world: Virtual, claimMs: number) {
  const [{ q }, { on, link }] = [world, blockable(world)];
  const options = { claimMs, keepResultMs: 600_000 };
  const [jobs, pay] = [queue(on, "q", options), once(on, "o", { ...ONCE, claimMs })];
  await jobs.add(0);
  const [[job], begun] = [(await jobs.claim()).jobs, await pay.begin("k")];
  assert.ok(job && begun.ok && !begun.duplicate);
  const revision = async () => (await q.commitment.keyspace.call(STATUS)).revision;
  const assertHeld = async (): Promise<void> => {
    assert.deepEqual((await q.queue("q", options).claim({ waitMs: 0 })).jobs, []);
    assert.equal((await q.once("o", ONCE).get("k"))?.state, "running");
  };
  return { link, jobs, pay, ids: { job: job.claimId, key: begun.claimId }, revision, assertHeld };
}

for (const bytes of [1, 100_000])
  test(`[PROC-SPARE] outcomes of ${bytes} bytes keep claims that have 2 s left`, async () => {
    await using world = await virtual();
    const { link, jobs, pay, ids, assertHeld } = await claimBoth(world, 10_000);
    await world.clock.advance(8_000);
    link.block(100_000);
    const result = "x".repeat(bytes);
    const calls = Promise.all([
      jobs.complete(ids.job, { result, ...PATIENT }),
      pay.finish(ids.key, result, PATIENT),
    ]);
    await world.clock.advance(99_000);
    await assertHeld();
    assert.ok((await world.clock.runUntil(calls)).every(({ ok }) => ok));
    assert.ok(link.passed.length <= 6, `${link.passed.length} requests have passed`);
  });

test("[PROC-SPARE] repeated extensions with progress and a short timeout keep their claim", async () => {
  await using world = await virtual();
  const { link, jobs, pay, ids, assertHeld } = await claimBoth(world, 10_000);
  link.block(20_000);
  for (let at = 0; at < 9; at++) {
    leaveWaiting(jobs.extend(ids.job, { progress: at, timeoutMs: 2_000 }));
    leaveWaiting(pay.extend(ids.key));
    await world.clock.advance(2_000);
  }
  await assertHeld();
  await world.clock.advance(5_000);
});

test("[PROC-SPARE] outcomes that are repeated with a timeout of 200 ms keep their claims", async () => {
  await using world = await virtual();
  const { link, jobs, pay, ids, assertHeld } = await claimBoth(world, 10_000);
  link.block(20_000);
  for (let at = 0; at < 70; at++) {
    leaveWaiting(jobs.complete(ids.job, { timeoutMs: 200 }));
    leaveWaiting(pay.finish(ids.key, 1, { timeoutMs: 200 }));
    await world.clock.advance(250);
  }
  await assertHeld();
  await world.clock.advance(5_000);
});

test("[PROC-SPARE] a worker that stops during a blocked first turn ends without an error", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  const { id } = await q.queue("q").add(0);
  link.block(60_000);
  const { done } = queue(on, "q").work(() => {}, { signal: stop.signal });
  await clock.advance(500);
  stop.abort();
  await clock.runUntil(done);
  assert.ok(clock.elapsedMs < 15_000, `it has taken ${clock.elapsedMs} ms`);
  await clock.advance(3_000);
  assert.equal((await q.queue("q").get(id))?.state, "ready");
  await clock.advance(60_000);
});

/** Runs a worker whose first turn never arrives, and stops it. Returns a function that delivers that turn. */
async function loseFirstTurn({ clock, q }: Virtual): Promise<() => Promise<unknown>> {
  const stop = new AbortController();
  let deliver: (() => Promise<unknown>) | undefined;
  const on = wrapped(q, (inner) => ({
    batchesCalls: undefined,
    run: (procedure, args, options) => {
      if (deliver !== undefined) return inner.run(procedure, args, options);
      deliver = () => inner.run(procedure, args, { prefix: options?.prefix });
      return Promise.reject(lostReply());
    },
  }));
  const { done } = queue(on, "q").work(() => {}, { signal: stop.signal });
  await clock.advance(2_000);
  assert.equal((await q.queue("q").explain()).workers, 1);
  stop.abort();
  await clock.runUntil(done);
  assert.ok(deliver);
  return deliver;
}

test("[PROC-SPARE] a refused worker name does not keep a schedule from missing times", async () => {
  await using world = await virtual();
  const [{ clock, q }, Jobs] = [world, define.queue("q")];
  await loseFirstTurn(world);
  const every = q.schedule("s", { everyMs: 10_000, overlap: "skip" });
  await every.addTo(Jobs, 0);
  await every.runNow();
  await clock.advance(55_000);
  let runs = 0;
  q.queue(Jobs).work(() => void runs++);
  await clock.advance(20_000);
  assert.ok(runs <= 4, `${runs} jobs have run`);
});

test("[PROC-SPARE] a first turn that arrives after the second claims no job", async () => {
  await using world = await virtual();
  const [{ clock, q }, deliver] = [world, await loseFirstTurn(world)];
  const { id } = await q.queue("q").add(0);
  await deliver();
  assert.equal((await q.queue("q").get(id))?.state, "ready");
  const count = async (): Promise<number> => {
    const everything = { kind: "range", key: utf8("\0"), end: utf8("\0") } as const;
    const { kvs } = await q.commitment.keyspace.call(everything);
    return kvs.filter(({ value }) => value.includes('"turn":')).length;
  };
  assert.equal(await count(), 1);
  await clock.advance(100_000);
  assert.equal(await count(), 0);
});

test("[PROC-SPARE] a call that has timed out behind a transfer leaves time to repeat it", async () => {
  await using world = await virtual();
  const { link, jobs, pay, ids, assertHeld } = await claimBoth(world, 45_000);
  link.block(80_000);
  leaveWaiting(jobs.extend(ids.job, { progress: 1 }));
  leaveWaiting(pay.finish(ids.key, 1));
  await world.clock.advance(70_000);
  await assertHeld();
  await world.clock.advance(15_000);
});

test("[PROC-SPARE] a large outcome that is refused leaves no rejection unhandled, and no long claim", async () => {
  await using world = await virtual();
  const { jobs, pay, ids } = await claimBoth(world, 10_000);
  const [result, signal] = ["x".repeat(400_000), AbortSignal.abort()];
  await assert.rejects(jobs.complete(ids.job, { result, signal }), { code: "ABORTED" });
  await assert.rejects(pay.finish(ids.key, result, { signal }), { code: "ABORTED" });
  for (const options of [{ signal: {} as AbortSignal }, { timeoutMs: -1 }])
    await assert.rejects(pay.finish(ids.key, result, options), { code: "INVALID" });
  await assert.rejects(pay.finish(ids.key, "x".repeat(5 << 20)), { code: "TOO_LARGE" });
  // The last call has extended the claim to its timeout of 10 s, and 9 s more.
  await world.clock.advance(20_000);
  assert.equal((await pay.get("k"))?.state, "unknown");
});

test("[PROC-SPARE] an idle worker stops soon behind a transfer if the second client cannot open", async () => {
  await using world = await virtual();
  const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
  link.refuses = true;
  link.block(60_000);
  const { done } = queue(on, "q").work(() => {}, { signal: stop.signal });
  await clock.advance(500);
  stop.abort();
  await clock.runUntil(done);
  assert.ok(clock.elapsedMs < 15_000, `it has taken ${clock.elapsedMs} ms`);
  await clock.advance(60_000);
});

test("[PROC-SPARE] progress that follows a transfer does not lengthen its claim", async () => {
  await using world = await virtual();
  const { link, jobs, ids } = await claimBoth(world, 10_000);
  link.block(2_000);
  await world.clock.runUntil(jobs.extend(ids.job));
  link.delayMs = 100;
  const extended = await world.clock.runUntil(jobs.extend(ids.job, { progress: 1 }));
  assert.ok(extended.ok);
  assert.ok(extended.expiresAt.getTime() <= world.q.commitment.clock.wallMs() + 10_000);
});

test("[PROC-SPARE] a claim is lengthened before its large outcome, and not during the upload", async () => {
  await using world = await virtual();
  const { link, jobs, pay, ids, revision } = await claimBoth(world, 10_000);
  link.uploadMs = 9_000;
  const result = "x".repeat(400_000);
  const calls = Promise.all([jobs.complete(ids.job, { result }), pay.finish(ids.key, result)]);
  const forgotten = pay.forget(ids.key, PATIENT);
  await world.clock.advance(500);
  const before = await revision();
  await world.clock.advance(8_000);
  assert.equal(await revision(), before);
  assert.ok((await world.clock.runUntil(calls)).every(({ ok }) => ok));
  assert.equal((await world.clock.runUntil(forgotten)).ok, false);
});

test("[PROC-SPARE] an extension that times out has lengthened its claim by claimMs", async () => {
  await using world = await virtual();
  const { link, jobs, pay, ids, assertHeld } = await claimBoth(world, 60_000);
  await world.clock.advance(30_000);
  link.block(55_000);
  leaveWaiting(Promise.all([jobs.extend(ids.job), pay.extend(ids.key)]));
  await world.clock.advance(50_000);
  await assertHeld();
  await world.clock.advance(10_000);
});

test("[PROC-SPARE] nothing writes to a long claim while its outcome is on its way", async () => {
  await using world = await virtual();
  const { link, jobs, pay, ids, revision } = await claimBoth(world, 120_000);
  link.block(30_000);
  const outcomes = Promise.all([jobs.complete(ids.job, PATIENT), pay.finish(ids.key, 1, PATIENT)]);
  await world.clock.advance(1_000);
  const before = await revision();
  const refused = [jobs.extend(ids.job), pay.extend(ids.key)].map((extended) =>
    assert.rejects(extended, { code: "TIMEOUT", outcome: "definite" }),
  );
  await world.clock.runUntil(Promise.all(refused));
  assert.equal(await revision(), before);
  const late = Promise.all([jobs.extend(ids.job, PATIENT), pay.extend(ids.key, PATIENT)]);
  assert.ok((await world.clock.runUntil(outcomes)).every(({ ok }) => ok));
  assert.ok((await world.clock.runUntil(late)).every(({ ok }) => !ok));
});

test("[PROC-SPARE] the claim of a waiting outcome is lengthened once, although the call is repeated", async () => {
  await using world = await virtual();
  const { link, jobs, ids, revision } = await claimBoth(world, 10_000);
  link.block(28_000);
  const complete = () => jobs.complete(ids.job);
  const completed = complete().catch(complete).catch(complete);
  await world.clock.advance(12_000);
  const before = await revision();
  await world.clock.advance(15_000);
  assert.equal(await revision(), before);
  assert.ok((await world.clock.runUntil(completed)).ok);
});

test("[PROC-SPARE] the spare connection does not lengthen a claim beyond its job's time limit", async () => {
  await using world = await virtual();
  const [{ clock, q }, { on, link }] = [world, blockable(world)];
  const options = { timeoutMs: 6_000 };
  const { id } = await q.queue("q", options).add(0);
  const [job] = (await queue(on, "q", options).claim()).jobs;
  assert.ok(job);
  link.block(9_000);
  const extended = queue(on, "q", options).extend(job.claimId, { claimMs: 60_000 });
  await clock.advance(8_000);
  assert.ok(link.passed.length > 0);
  assert.notEqual((await q.queue("q", options).get(id))?.state, "running");
  assert.equal((await clock.runUntil(extended)).ok, false);
});

for (const [what, start] of Object.entries(WORK))
  test(`[PROC-SPARE] ${what} that ends after a stop does not wait for a transfer`, async () => {
    await using world = await virtual();
    const [{ clock }, { on, link }, stop] = [world, blockable(world), new AbortController()];
    start(world, on, () => clock.sleep(5_000), stop.signal);
    await clock.advance(1_000);
    link.block(60_000);
    stop.abort();
    await clock.advance(6_000);
    assert.ok(link.passed.some((args) => /"finish"|"done"/.test(args)));
    await clock.advance(90_000);
  });
