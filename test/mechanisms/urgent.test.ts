/** Tests in virtual time that begun work is renewed and finished during an overload. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../src/base/errors.ts";
import { saga } from "../../src/mechanisms/agreement/saga/saga.ts";
import { twoPhase } from "../../src/mechanisms/agreement/two-phase/two-phase.ts";
import { group } from "../../src/mechanisms/assignment/group/group.ts";
import { queue } from "../../src/mechanisms/assignment/queue/queue.ts";
import { schedule } from "../../src/mechanisms/assignment/schedule/schedule.ts";
import { topic } from "../../src/mechanisms/ordering/topic/topic.ts";
import { dispatch } from "../../src/mechanisms/selection/dispatch/dispatch.ts";
import { inventory } from "../../src/mechanisms/selection/inventory/inventory.ts";
import { lock } from "../../src/mechanisms/selection/lock/lock.ts";
import { waitingRoom } from "../../src/mechanisms/selection/waiting-room/waiting-room.ts";
import { once } from "../../src/mechanisms/suppression/once/once.ts";
import { define, steps } from "../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../src/testing/index.ts";
import { distant } from "../support/distant.ts";
import { wrapped } from "../support/wrapped.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const REFUSAL = fail("OVERLOADED", { object: "x", what: "is refused", remedy: "" });

/** Returns a connection that, after `overload`, refuses every procedure that is not urgent. */
function refusing({ q }: Virtual) {
  let [isOverloaded, requests, refusals] = [false, 0, 0];
  const on = wrapped(q, (inner) => ({
    sql: async () => await inner.sql?.(),
    run: (...all) => {
      requests++;
      if (!isOverloaded || (all[2]?.priority ?? "new") !== "new") return inner.run(...all);
      refusals++;
      return Promise.reject(REFUSAL);
    },
  }));
  return {
    on,
    overload: () => void (isOverloaded = true),
    requests: () => requests,
    refusals: () => refusals,
  };
}

test("[SEND-PRIORITY] a flood of once costs no running work its claim, and delays no result", async () => {
  await using world = await virtual();
  const { clock } = world;
  const slow = distant(world.q, 1_000);
  const pay = once(slow, "pay", ONCE);
  let wasLost: unknown;
  const calls: Promise<unknown>[] = [
    pay
      .run("long", ({ signal }) => clock.sleep(15_000).then(() => signal.aborted))
      .then((result) => (wasLost = result.ok ? result.value : result)),
  ];
  for (let tick = 0; tick < 200; tick++) {
    for (let at = 0; at < 20; at++) calls.push(pay.run(`${tick} ${at}`, () => 1).catch(() => {}));
    await clock.advance(100);
  }
  const duringFlood = wasLost;
  await clock.runUntil(Promise.all(calls));
  assert.equal(duringFlood, false);
});

for (const [flood, other] of [
  ["complete", "extend"],
  ["extend", "complete"],
] as const)
  test(`[SEND-PRIORITY] a flood of ${flood} calls costs no running job its claim`, async () => {
    await using world = await virtual();
    const [{ clock }, stop] = [world, new AbortController()];
    const slow = distant(world.q, 1_000);
    const jobs = queue(slow, "jobs", { claimMs: 10_000 });
    await world.q.queue("jobs").addMany([{ payload: 1 }, { payload: 2 }, { payload: 3 }]);
    const claimed = await world.q.queue("jobs").claim({ limit: 2, claimMs: 60_000 });
    const [first = "", second = ""] = claimed.jobs.map(({ claimId }) => claimId);
    const lost: boolean[] = [];
    jobs.work(({ signal }) => clock.sleep(20_000).then(() => void lost.push(signal.aborted)), {
      signal: stop.signal,
    });
    await clock.advance(2_000);
    const patient = { timeoutMs: 60_000 };
    const calls = Array.from({ length: 2_500 }, () => jobs[flood](first, patient));
    await clock.advance(100);
    const last = jobs[other](second, patient);
    await clock.runUntil(Promise.all([...calls, last]));
    stop.abort();
    await clock.advance(30_000);
    assert.deepEqual(lost, [false]);
  });

for (const flood of ["finish", "extend"] as const)
  test(`[SEND-PRIORITY] a flood of ${flood} calls costs hundreds of running once calls no claim`, async () => {
    await using world = await virtual();
    const { clock } = world;
    const manual = world.q.once("pay", { ...ONCE, claimMs: 60_000 });
    const begun = await Promise.all(
      Array.from({ length: 5_000 }, (_, at) => manual.begin(`m${at}`)),
    );
    const pay = once(distant(world.q, 500), "pay", ONCE);
    const lost: boolean[] = [];
    const running = Array.from({ length: 400 }, (_, at) =>
      pay.run(`${at}`, ({ signal }) =>
        clock.sleep(22_000).then(() => void lost.push(signal.aborted)),
      ),
    );
    await clock.advance(2_600);
    const patient = { timeoutMs: 60_000 };
    const calls = begun.map((each) => {
      assert.ok("claimId" in each);
      return flood === "finish"
        ? pay.finish(each.claimId, 1, patient)
        : pay.extend(each.claimId, patient);
    });
    await clock.runUntil(Promise.all([...calls, ...running]));
    assert.deepEqual([lost.length, lost.filter(Boolean).length], [400, 0]);
  });

test("[SEND-PRIORITY] the turns of many busy workers starve no outcome", async () => {
  await using world = await virtual();
  const [{ clock }, stop] = [world, new AbortController()];
  const slow = distant(world.q, 100);
  await world.q.queue("manual").add(1);
  const [job] = (await world.q.queue("manual").claim()).jobs;
  const payloads = Array.from({ length: 5 }, () => ({ payload: 1 }));
  for (let at = 0; at < 600; at++) await world.q.queue(`busy-${at}`).addMany(payloads);
  for (let at = 0; at < 600; at++)
    queue(slow, `busy-${at}`).work(() => {}, { concurrency: 1, signal: stop.signal });
  await clock.advance(700);
  const completing = queue(slow, "manual").complete(job?.claimId ?? "", { timeoutMs: 4_000 });
  assert.ok((await clock.runUntil(completing)).ok);
  stop.abort();
  await clock.advance(3_000);
});

test("[SEND-PRIORITY] urgent calls that fill every batch starve no other calls", async () => {
  await using world = await virtual();
  const { clock } = world;
  const seats = inventory(distant(world.q, 200), "seats");
  await world.q.inventory("seats").stock(1);
  const hold = await world.q.inventory("seats").hold(1, { for: "ann" });
  assert.ok(hold.ok);
  let isBusy = true;
  const callers = Array.from({ length: 300 }, async () => {
    for (; ; await seats.confirm(hold.id, { key: "payment" })) if (!isBusy) return;
  });
  await clock.advance(500);
  const others = Array.from({ length: 100 }, (_, at) =>
    seats.hold(1, { for: `${at}`, timeoutMs: 3_000 }),
  );
  const ended = await clock.runUntil(Promise.allSettled(others));
  isBusy = false;
  await clock.runUntil(Promise.all(callers));
  assert.equal(ended.filter(({ status }) => status === "rejected").length, 0);
});

test("[SEND-PRIORITY] a visitor's leave does not pass the same visitor's enter", async () => {
  await using world = await virtual();
  const slow = distant(world.q, 100);
  const room = () => waitingRoom(slow, "sale", { inside: 100, admit: "100000/s" });
  const others = Array.from({ length: 40 }, (_, at) => room().enter(`${at}`));
  const own = [room().enter("ann"), room().leave("ann")];
  await world.clock.runUntil(Promise.all([...others, ...own]));
  const { admitted, waiting } = await world.clock.runUntil(room().explain());
  assert.equal(admitted + waiting, 40);
});

test("[SEND-PRIORITY] alternating calls of one visitor share a batch", async () => {
  await using world = await virtual();
  const room = waitingRoom(distant(world.q, 100), "sale", { inside: 1, admit: "100000/s" });
  const soon = { timeoutMs: 500 };
  const calls = Array.from({ length: 50 }, () => [room.enter("a", soon), room.leave("a", soon)]);
  await world.clock.runUntil(Promise.all(calls.flat()));
  assert.equal((await world.clock.runUntil(room.explain())).admitted, 0);
});

test("[SEND-PRIORITY] a lock's lease is extended and released, but a new one is refused", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const lease = await lock(on, "a").lease({ ttlMs: 5_000 });
  assert.ok(lease.ok);
  overload();
  assert.ok((await lock(on, "a").extendLease(lease.id, 5_000)).ok);
  assert.ok((await lock(on, "a").releaseLease(lease.id)).ok);
  await assert.rejects(lock(on, "a").lease({ ttlMs: 5_000 }), { code: "OVERLOADED" });
});

test("[SEND-PRIORITY] a refused once sends no release on a backend with SQL", async () => {
  await using world = await virtual();
  const { on, overload, requests } = refusing(world);
  overload();
  await assert.rejects(world.clock.runUntil(once(on, "pay", ONCE).run("k", () => 1)), {
    code: "OVERLOADED",
  });
  await world.clock.advance(5_000);
  assert.equal(requests(), 1);
});

test("[SEND-PRIORITY] the workers of a queue and a schedule keep their claims", async () => {
  await using world = await virtual();
  const [{ clock }, { on, overload }, stop] = [world, refusing(world), new AbortController()];
  const lost: boolean[] = [];
  const handler = ({ signal }: { readonly signal: AbortSignal }): Promise<void> =>
    clock.sleep(120_000).then(() => void lost.push(signal.aborted));
  await queue(on, "jobs").add(1);
  queue(on, "jobs", { claimMs: 10_000 }).work(handler, { signal: stop.signal });
  schedule(on, "tick", { everyMs: 1_000 }).work(handler, { signal: stop.signal });
  await clock.advance(2_000);
  overload();
  await clock.advance(100_000);
  stop.abort();
  await clock.advance(30_000);
  assert.deepEqual(lost, [false, false]);
});

test("[SEND-PRIORITY] a manual claim is extended and completed, but a new one is refused", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const jobs = queue(on, "jobs");
  await jobs.add(1);
  const claimId = (await jobs.claim()).jobs[0]?.claimId ?? "";
  overload();
  assert.ok((await jobs.extend(claimId)).ok);
  assert.ok((await jobs.complete(claimId)).ok);
  await assert.rejects(jobs.claim({ waitMs: 0 }), { code: "OVERLOADED" });
});

test("[SEND-PRIORITY] locks are released, alone and in a batch", async () => {
  await using world = await virtual();
  const [{ on, overload }, names] = [refusing(world), ["a", "b", "c"]];
  const holds = await Promise.all(names.map((name) => lock(on, name).acquire()));
  overload();
  await Promise.all(holds.map((held) => held.release()));
  for (const name of names) assert.ok((await world.q.lock(name).tryAcquire()).ok);
});

test("[SEND-PRIORITY] a caller that already waits for a lock gets its lease", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const held = await world.q.lock("a").acquire();
  const waiting = lock(on, "a").lease({ ttlMs: 5_000, waitMs: 5_000 });
  await world.clock.advance(100);
  overload();
  await held.release();
  assert.ok((await world.clock.runUntil(waiting)).ok);
});

test("[SEND-PRIORITY] a saga's worker keeps its claim and stores the step's result", async () => {
  await using world = await virtual();
  const [{ clock }, { on, overload }] = [world, refusing(world)];
  const Order = define.saga("order", { claimMs: 10_000 });
  const lost: boolean[] = [];
  saga(on, Order).work(
    steps(Order).step("charge", {
      run: ({ signal }) => clock.sleep(25_000).then(() => void lost.push(signal.aborted)),
    }),
  );
  const run = await world.q.saga(Order).start(1);
  await clock.advance(1_000);
  overload();
  await clock.advance(30_000);
  assert.deepEqual(lost, [false]);
  assert.ok((await clock.runUntil(run.result({ waitMs: 0 }))).ok);
});

const OWNER = { partition: 0, token: 1 };

test("[SEND-PRIORITY] a topic's reader acknowledges and transacts", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const orders = topic(on, "orders");
  await world.clock.runUntil(Promise.all([orders.publish(1), orders.publish(2)]));
  const events = orders.read({ group: "a", ...OWNER });
  const [first, second] = await world.clock.runUntil(Promise.all([events.next(), events.next()]));
  const page = await orders.consume("b", OWNER);
  assert.ok(page.ok);
  overload();
  assert.ok((await first.value?.ack())?.ok);
  assert.ok((await second.value?.transact(() => {}))?.ok);
  assert.ok((await orders.ack("b", { ...OWNER, generation: page.generation, position: 1 })).ok);
  await events.return();
});

test("[SEND-PRIORITY] a topic's worker stores its position", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const orders = world.q.topic("orders");
  await world.clock.runUntil(orders.publish(1));
  topic(on, "orders").work(overload, { group: "a" });
  await world.clock.advance(10_000);
  assert.equal((await orders.explain()).groups[0]?.lag, 0);
});

test("[SEND-PRIORITY] a group's lease is extended and released, but a new one is refused", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const pollers = group(on, "pollers", { partitions: 1 });
  const { id } = await pollers.lease({ ttlMs: 5_000 });
  overload();
  assert.ok((await pollers.extendLease(id, 5_000)).ok);
  assert.ok((await pollers.releaseLease(id)).ok);
  await assert.rejects(pollers.lease({ ttlMs: 5_000 }), { code: "OVERLOADED" });
});

test("[SEND-PRIORITY] a visitor leaves a waiting room, but a new one is refused", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const room = waitingRoom(on, "sale", { inside: 1, admit: "10/s" });
  await room.enter("ann");
  overload();
  assert.ok((await room.leave("ann")).ok);
  await assert.rejects(room.enter("bob"), { code: "OVERLOADED" });
});

test("[SEND-PRIORITY] an inventory's hold is extended, confirmed or voided, but a new one is refused", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const seats = inventory(on, "seats");
  await seats.stock(3);
  const [paid, unpaid] = [await seats.hold(1, { for: "a" }), await seats.hold(1, { for: "b" })];
  assert.ok(paid.ok && unpaid.ok);
  overload();
  assert.ok((await seats.extend(paid.id)).ok);
  assert.ok((await seats.confirm(paid.id, { key: "payment" })).ok);
  assert.ok((await seats.void(unpaid.id)).ok);
  await assert.rejects(seats.hold(1, { for: "c" }), { code: "OVERLOADED" });
});

test("[SEND-PRIORITY] an open offer is accepted, extended and completed", async () => {
  await using world = await virtual();
  const { on, overload } = refusing(world);
  const rides = dispatch(on, "rides");
  const search = { to: ["ann"], respondMs: 10_000 };
  const offered = dispatch(world.q, "rides").offer("first", search);
  await world.clock.advance(1_000);
  overload();
  assert.ok((await rides.accept("first", "ann")).ok);
  assert.ok((await world.clock.runUntil(offered)).ok);
  assert.ok((await rides.extend("first", "ann")).ok);
  assert.ok((await rides.complete("first", "ann")).ok);
});

test("[SEND-PRIORITY] a prepared two-phase commit is decided and settled", async () => {
  await using world = await virtual();
  const { on, overload, refusals } = refusing(world);
  const end = async (): Promise<void> => {};
  const prepare = async (_id: string, _work: number): Promise<void> => overload();
  const stock = { prepare, commit: end, abort: end, prepared: async () => [] };
  const checkout = twoPhase(on, "checkout", { participants: { stock } });
  assert.ok((await world.clock.runUntil(checkout.run({ stock: 1 }))).ok);
  assert.equal(refusals(), 0);
});
