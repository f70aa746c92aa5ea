/** Tests the waiting room under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { summarize } from "../../../../src/cli/explain-format.ts";
import { isLong } from "../../../support/effort.ts";
import type { WaitingRoomHandle } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

/**
 * Calls `enter` for each visitor and returns their positions in line. An admitted visitor has
 * position 0.
 */
async function positions(room: WaitingRoomHandle, visitors: readonly string[]): Promise<number[]> {
  const places = await Promise.all(visitors.map((each) => room.enter(each)));
  return places.map((place) => (place.ok ? 0 : place.position));
}

const crowdOf = (length: number): string[] => Array.from({ length }, (_, i) => `visitor ${i}`);

test("[WAI-3] the line advances at the admission rate without polling, and the estimated wait is accurate", async () => {
  await using world = await virtual();
  const room = world.q.waitingRoom("sale", { admit: "200/min", inside: 500 });
  await positions(room, crowdOf(103));
  assert.equal((await room.explain()).admitted, 4);
  const last = await room.enter("last");
  assert.ok(!last.ok);
  assert.deepEqual([last.position, last.etaMs, last.retryAfterMs], [100, 30_000, 15_000]);
  await world.clock.advance(29_700);
  assert.equal((await room.explain()).waiting, 1);
  await world.clock.advance(300);
  assert.ok((await room.enter("last")).ok);
});

test("[WAI-5] polling does not extend an admitted visitor's time, after which the visitor rejoins the back of the line", async () => {
  await using world = await virtual();
  const room = world.q.waitingRoom("sale", { admit: "9/s", inside: 1, stayMs: 5_000 });
  const first = await room.enter("ann");
  await positions(room, ["bob", "cid"]);
  await world.clock.advance(4_999);
  assert.deepEqual(await room.enter("ann"), first);
  await world.clock.advance(1);
  assert.deepEqual(await positions(room, ["ann", "bob", "cid"]), [2, 0, 1]);
});

test("[WAI-6] [WAI-9] visitors who stop polling do not delay the line and leave no keys behind", async () => {
  await using world = await virtual();
  const room = world.q.waitingRoom("sale", {
    admit: "6/min",
    inside: 1,
    stayMs: 20_000,
    awayMs: 8_000,
  });
  await positions(room, crowdOf(100));
  for (let place = await room.enter("ann"); !place.ok; place = await room.enter("ann"))
    await world.clock.advance(place.retryAfterMs);
  assert.equal(world.clock.elapsedMs, 20_000);
  await world.clock.advance(21_000);
  assert.deepEqual(await world.q.explain("sale"), []);
});

const CROWD = isLong ? 20_000 : 2_000;

test(`[WAI-7] ${CROWD} visitors who poll get their exact positions without a write`, async () => {
  await using world = await virtual();
  const room = world.q.waitingRoom("sale", { admit: "9/s", inside: 1 });
  const revision = async (): Promise<number> =>
    (await world.q.commitment.keyspace.call({ kind: "status" })).revision;
  const crowd = crowdOf(CROWD);
  await positions(room, crowd);
  await world.clock.advance(45_000);
  const before = await revision();
  assert.deepEqual(await positions(room, crowd), [...crowd.keys()]);
  assert.equal(await revision(), before);
});

test("[WAI-8] new options apply at once, and explain and watch show them", async () => {
  await using world = await virtual();
  const tenant = world.q.namespace("acme");
  const small = tenant.waitingRoom("sale", { admit: "9/s", inside: 1 });
  const watching = small.watch();
  assert.deepEqual(await positions(small, crowdOf(3)), [0, 1, 2]);
  assert.equal((await watching.next()).value?.capacity, 1);
  const larger = tenant.waitingRoom("sale", { admit: "9/s", inside: 2 });
  assert.deepEqual(await positions(larger, crowdOf(3)), [0, 0, 1]);
  assert.equal((await world.clock.runUntil(watching.next())).value?.capacity, 2);
  assert.deepEqual((await tenant.explain("sale")).map(summarize), [
    "waiting-room sale: 2 of 2 inside, admits 9/s; 1 waiting, the last for about 5 min more",
  ]);
  assert.deepEqual(
    await positions(small, crowdOf(3)),
    [0, 0, 1],
    "a lower capacity evicts no visitor",
  );
});

test("[API-13] a waiting room refuses invalid options and visitors", async () => {
  await using world = await virtual();
  const options = { admit: "9/s", inside: 1 } as const;
  for (const wrong of [
    { admit: "0/s" },
    { admit: 5 },
    { inside: 0 },
    { stayMs: Infinity },
    { awayMs: "1" },
  ])
    assert.throws(() => world.q.waitingRoom("sale", { ...options, ...wrong } as never), {
      code: "INVALID",
    });
  for (const visitor of [undefined, "", {}, "\ud800", "x".repeat(257)])
    await assert.rejects(world.q.waitingRoom("sale", options).enter(visitor as never), {
      code: "INVALID",
    });
});
