/** Tests the dispatch under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ExtendJobResult, OfferResult, TakerResult } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take } from "../../../support/shorthands.ts";

const BOTH = { to: ["ann", "bob"], respondMs: 1_000 };
const START = { ...BOTH, waitMs: 0 };

async function outcome(
  call: Promise<TakerResult | OfferResult | ExtendJobResult> | undefined,
): Promise<string | undefined> {
  const result = await call;
  return result?.ok === true ? "ok" : result?.reason;
}

for (const [afterMs, wanted] of [
  [999, ["ok", "taken"]],
  [1_001, ["expired", "ok"]],
] as const)
  test(`[DIS-2] two candidates that accept ${afterMs} ms into a 1000 ms offer get the results ${wanted.join(", ")}`, async () => {
    await using world = await virtual();
    const rides = world.q.dispatch("rides");
    await rides.offer("ride", START);
    await world.clock.advance(afterMs);
    assert.deepEqual(
      await Promise.all(BOTH.to.map((taker) => outcome(rides.accept("ride", taker)))),
      wanted,
    );
  });

test("[DIS-2] a late response to an old offer does not apply to a new offer of the same job", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  await rides.offer("ride", { ...START, payload: { fare: 20 } });
  const old = await rides.current("ann");
  await world.clock.advance(3_000);
  await rides.offer("ride", { ...START, payload: { fare: 5 } });
  assert.equal(await outcome(old?.accept()), "expired");
  assert.equal(await outcome(old?.decline()), "expired");
  assert.deepEqual((await rides.current("ann"))?.payload, { fare: 5 });
});

test("[DIS-4] [DIS-9] an offer still moves to the next candidate after its sender is killed, and follow() yields each state", async () => {
  await using world = await virtual();
  const rides = world.q.namespace("berlin").dispatch("rides");
  const rider = await world.another("rider");
  await rider.q.namespace("berlin").dispatch("rides").offer("ride", START);
  rider.kill();
  const seen: string[] = [];
  const watch = async (): Promise<void> => {
    for await (const { state, taker } of rides.follow("ride")) {
      seen.push(`${state} ${taker}`);
      if (taker === "bob") await rides[state === "offered" ? "accept" : "complete"]("ride", taker);
    }
  };
  await world.clock.runUntil(watch());
  assert.deepEqual(seen, ["offered ann", "offered bob", "taken bob", "completed bob"]);
  assert.deepEqual(await rides.offer("ride", BOTH), { ok: true, duplicate: true, taker: "bob" });
});

test("[DIS-4] offer() throws an indefinite error on abort, timeout and close, and the offer stays open", async () => {
  await using world = await virtual();
  const { q } = await world.another("rider");
  const stop = new AbortController();
  const calls = { ABORTED: { signal: stop.signal }, TIMEOUT: { timeoutMs: 100 }, CLOSED: {} };
  const ended = Object.entries(calls).map(([code, call]) =>
    assert.rejects(q.dispatch("rides").offer("ride", { ...BOTH, ...call }), {
      code,
      outcome: "indefinite",
    }),
  );
  const loop = q.dispatch("rides").offersFor("cid").next();
  await world.clock.advance(200);
  stop.abort();
  await world.clock.settle();
  await world.clock.runUntil(Promise.all([q.close(), ...ended]));
  assert.equal((await loop).done, true);
  assert.equal(await outcome(world.q.dispatch("rides").accept("ride", "ann")), "ok");
});

test("[DIS-5] offersFor() skips expired offers, and yields an offer again only if it was accepted outside the iterator", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const offers = rides.offersFor("ann");
  await rides.offer("first", START);
  await (await offers.next()).value?.accept();
  const next = offers.next();
  await world.clock.advance(100);
  await rides.complete("first", "ann");
  await rides.offer("second", START);
  assert.equal((await next).value?.job, "second");
  await rides.accept("second", "ann");
  const { value: again } = await offers.next();
  assert.deepEqual([again?.job, again?.accepted], ["second", true]);
  await again?.complete();
  await rides.offer("missed", START);
  await world.clock.advance(1_100);
  await rides.offer("third", START);
  assert.equal((await offers.next()).value?.job, "third");
  await offers.return();
});

test("[DIS-6] refusals give the right reason, and a candidate's late response to one job does not affect its next job", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  await rides.offer("first", START);
  for (const [verb, taker, wanted] of [
    ["accept", "bob", "not-offered"],
    ["complete", "ann", "not-accepted"],
    ["accept", "ann", "ok"],
    ["decline", "ann", "taken"],
    ["release", "ann", "ok"],
    ["complete", "ann", "expired"],
    ["accept", "bob", "ok"],
    ["complete", "bob", "ok"],
    ["accept", "bob", "completed"],
  ] as const)
    assert.equal(await outcome(rides[verb]("first", taker)), wanted, `${verb} ${taker}`);
  await rides.offer("second", { ...START, to: ["bob"] });
  await rides.accept("second", "bob");
  assert.equal(await outcome(rides.complete("first", "bob")), "ok");
  assert.equal((await rides.cancel("first")).ok, false);
  assert.deepEqual((await rides.watch().next()).value, {
    kind: "dispatch",
    name: "rides",
    summary: "0 offered, 1 taken",
    holders: [],
    waiters: [],
    offered: 0,
    taken: 1,
  });
});

test("[DIS-7] cancel() makes both a pending and a later offer() of the job return `cancelled`", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const waiting = rides.offer("first", BOTH);
  await world.clock.settle();
  await Promise.all([rides.cancel("first"), rides.cancel("second")]);
  for (const call of [waiting, rides.offer("second", BOTH), rides.accept("first", "ann")])
    assert.equal(await outcome(call), "cancelled");
});

test("[API-13] a dispatch refuses invalid candidates, times and payloads, and stores nothing", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const many = Array.from({ length: 65 }, (_, i) => `${i}`);
  for (const wrong of [
    { to: "ann" },
    { to: [7] },
    { to: many },
    { respondMs: 0 },
    { holdMs: 0 },
    { payload: 1n },
    { payload: "x".repeat(20_000) },
  ])
    await assert.rejects(rides.offer("ride", { ...BOTH, ...wrong } as never), { code: "INVALID" });
  await assert.rejects(rides.offer("", BOTH), { code: "INVALID" });
  await assert.rejects(rides.offer("ride", undefined as never), { code: "INVALID" });
  assert.deepEqual(await world.q.explain("rides"), []);
});

test("[DIS-12] a waiting job writes nothing, and the oldest waiting job gets a candidate that becomes free", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const search = { to: ["ann"], respondMs: 60_000, waitMs: 0 };
  for (const job of ["first", "z-older", "a-younger"]) {
    await rides.offer(job, search);
    await world.clock.advance(1);
  }
  const revision = async (): Promise<number> => (await world.q.kv.range("none")).revision;
  const before = await revision();
  await world.clock.advance(30_000);
  assert.equal(await revision(), before);
  await rides.decline("first", "ann");
  await world.clock.advance(5);
  assert.equal((await rides.current("ann"))?.job, "z-older");
  await rides.accept("z-older", "ann");
  await world.clock.advance(5);
  assert.equal((await rides.get("a-younger"))?.state, "nobody");
});

test("[DIS-12] a job can wait for 63 candidates, and leaves their wait lists when it ends", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const to = Array.from({ length: 64 }, (_, i) => `driver/${i}`);
  for (const taker of to.slice(1))
    await rides.offer(taker, { to: [taker], respondMs: 60_000, waitMs: 0 });
  await rides.offer("ride", { ...START, to });
  await world.clock.advance(1_500);
  assert.equal((await rides.get("ride"))?.state, "waiting");
  await rides.cancel("driver/63");
  await world.clock.advance(5);
  assert.equal((await rides.get("ride"))?.taker, "driver/63");
  assert.deepEqual((await world.q.kv.range({ prefix: "dispatch/rides/w/" })).entries, []);
});

test("[DIS-13] the job of a taker that vanishes goes to the next candidate, with a higher token", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const gone = await world.another("ann's phone");
  await gone.q.dispatch("rides").offer("ride", { ...START, holdMs: 60_000 });
  const first = await gone.q.dispatch("rides").accept("ride", "ann");
  gone.kill();
  assert.ok(first.ok);
  assert.equal(first.expiresAt.getTime() - world.clock.now().getTime(), 60_000);
  await world.clock.advance(60_001);
  assert.equal(await rides.current("ann"), undefined);
  assert.equal(await outcome(rides.extend("ride", "ann", { offerId: first.id })), "expired");
  assert.equal(await outcome(rides.complete("ride", "ann")), "expired");
  const second = await rides.accept("ride", "bob");
  assert.ok(second.ok && second.token > first.token);
  assert.equal((await rides.current("bob"))?.token, second.token);
});

test("[DIS-13] extend() moves the deadline of a hold, keeps its token, and never shortens it", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  await rides.offer("ride", { ...START, holdMs: 60_000 });
  const offer = await rides.current("ann");
  assert.equal(await outcome(offer?.extend()), "not-accepted");
  const accepted = await offer?.accept();
  assert.ok(accepted?.ok);
  await world.clock.advance(50_000);
  const expiresAt = new Date(accepted.expiresAt.getTime() + 50_000);
  const hold = { ok: true, id: accepted.id, token: accepted.token, expiresAt };
  assert.deepEqual(await offer?.extend(), hold);
  assert.deepEqual(await offer?.extend({ holdMs: 1 }), hold);
  await world.clock.advance(50_000);
  assert.deepEqual((await rides.get("ride"))?.expiresAt, expiresAt);
  assert.equal(await outcome(offer?.complete()), "ok");
});

test("[DIS-12] a new job cannot take a candidate that has just become free from a waiting job", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  const search = { ...START, to: ["bob"] };
  for (const job of ["first", "old"]) await rides.offer(job, search);
  await world.clock.advance(1);
  await Promise.all([rides.decline("first", "bob"), rides.offer("new", search)]);
  await world.clock.advance(5);
  assert.equal(await outcome((await rides.current("bob"))?.accept()), "ok");
  await world.clock.advance(5);
  const states = [(await rides.get("old"))?.state, (await rides.get("new"))?.state];
  assert.deepEqual(states, ["taken", "nobody"]);
});

test("[DIS-9] follow() ends when a job that nobody took is deleted", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides", { keepMs: 1_000 });
  await rides.offer("ride", START);
  const states = await world.clock.runUntil(take(rides.follow("ride")), { withinMs: 600_000 });
  assert.equal(states.length, 3);
});

test("[DIS-9] follow() throws if the job is deleted before it has seen the end", async () => {
  await using world = await virtual();
  const rides = world.q.dispatch("rides");
  await rides.offer("ride", START);
  const states = rides.follow("ride");
  await states.next();
  await world.q.kv.delete("dispatch/rides/j/ride");
  const next = world.clock.runUntil(states.next(), { withinMs: 1_000 });
  await assert.rejects(next, { code: "EXPIRED" });
});
