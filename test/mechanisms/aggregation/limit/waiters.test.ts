/** Tests how waiting and cancelled calls count against a rate limit, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { virtual } from "../../../../src/testing/index.ts";

const onOutage = "closed";
const times = <T>(count: number, make: () => T): T[] => Array.from({ length: count }, make);
/** Returns the most turns that lie within `spanMs`. */
const peakOf = (turns: readonly number[], spanMs: number): number =>
  Math.max(...turns.map((from) => turns.filter((at) => at >= from && at < from + spanMs).length));

for (const ending of ["abort", "early abort", "close"])
  test(`[LIM-7] 50 waits give their room back: ${ending}`, async () => {
    await using world = await virtual();
    const { q } = await world.another("waiter");
    const [ours, theirs] = [world.q, q].map((on) => on.limit("l", { rate: "10/min", onOutage }));
    assert.ok(ours !== undefined && theirs !== undefined);
    await ours.allow("k", { cost: 10 });
    const stop = new AbortController();
    const waits = Promise.allSettled(times(50, () => theirs.wait("k", { signal: stop.signal })));
    await (ending === "early abort" ? Promise.resolve() : world.clock.settle());
    if (ending !== "close") stop.abort();
    await world.clock.runUntil(Promise.all([waits, q.close()]));
    const result = await ours.allow("k");
    assert.ok(!result.ok && result.retryAfterMs <= 6_000, JSON.stringify(result));
  });

for (const algorithm of [
  "token-bucket",
  "sliding-log",
  "sliding-counter",
  "fixed-window",
] as const) {
  test(`[LIM-3] the waiters of one key leave the rest of the rate to its group: ${algorithm}`, async () => {
    await using world = await virtual();
    const l = world.q.limit("l", {
      rate: "1/min",
      within: { rate: "10/min" },
      algorithm,
      onOutage,
    });
    await Promise.all(times(30, () => l.reserve(["acme", "ann"], { waitMs: Infinity })));
    assert.ok((await l.allow(["acme", "bob"])).ok);
  });

  test(`[LIM-5] a reservation from before a reset refunds nothing of later calls: ${algorithm}`, async () => {
    await using world = await virtual();
    const l = world.q.limit("l", { rate: "2/h", algorithm, onOutage });
    const old = await l.reserve("k");
    await l.reset("k");
    await world.clock.advance(1);
    await l.reserve("k", { cost: 2 });
    assert.ok(old.ok && (await old.cancel()).ok);
    assert.equal((await l.get("k")).remaining, 0);
  });
}

test("[LIM-3] calls that their group delays still keep to the rate of their key", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "1/s", within: { rate: "10/s", burst: 1 }, onOutage });
  const reserve = (user: string) => l.reserve(["acme", user], { waitMs: Infinity });
  await Promise.all(Array.from({ length: 80 }, (_, i) => reserve(`user ${i}`)));
  const turns = await Promise.all(times(4, () => reserve("ann")));
  const delays = turns.map((turn) => turn.ok && turn.delayMs);
  assert.deepEqual(delays, [8_000, 9_000, 10_000, 11_000]);
});

test("[LIM-6] a long queue keeps its exact turns in a small entry", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "7/s", burst: 1, onOutage });
  const turns = await Promise.all(times(300, () => l.reserve("k", { waitMs: Infinity })));
  for (const [i, turn] of turns.entries())
    assert.ok(turn.ok && Math.abs(turn.delayMs - (i * 1_000) / 7) <= 1, `turn ${i}`);
  const range = { kind: "range", key: utf8("l/l/t"), end: utf8("l/l/u") } as const;
  const [entry] = (await world.q.commitment.keyspace.call(range)).kvs;
  assert.ok(entry !== undefined && entry.value.length < 3_000);
});

test("[LIM-3] a key's long queue leaves its gaps and its cancelled turns to the other keys of its group", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "7/min", burst: 1, within: { rate: "1/s" }, onOutage });
  const reserve = (user: string) => l.reserve(["acme", user], { waitMs: Infinity });
  const turns = await Promise.all(times(500, () => reserve("ann")));
  const range = { kind: "range", key: utf8("l/l/T"), end: utf8("l/l/U") } as const;
  const [entry] = (await world.q.commitment.keyspace.call(range)).kvs;
  assert.ok(entry !== undefined && entry.value.length < 200, `${entry?.value.length} bytes`);
  // The turns 70 and 77 come after 600 and 660 s.
  assert.ok(turns[77]?.ok && (await turns[77].cancel()).ok);
  const delays = [];
  for (const ms of [599_500, 60_000]) {
    await world.clock.advance(ms);
    const turn = await reserve("bob");
    delays.push(turn.ok && Math.round(turn.delayMs / 100));
  }
  assert.deepEqual(delays, [15, 0]);
});

test("[LIM-18] a key that exceeds its rate is blocked, even if its group must wait longer", async () => {
  await using world = await virtual();
  const options = { rate: "1/s", within: { rate: "1/min" }, blockMs: 600_000, onOutage } as const;
  const l = world.q.limit("l", options);
  await l.allow(["acme", "ann"]);
  const result = await l.allow(["acme", "ann"]);
  assert.equal(!result.ok && result.retryAfterMs, 600_000);
});

for (const algorithm of ["token-bucket", "sliding-log"] as const)
  test(`[LIM-23] waits that miss their turns in a pause keep to the rate: ${algorithm}`, async () => {
    await using world = await virtual();
    const pod = await world.another("pod");
    const l = pod.q.limit("l", { rate: "1/s", algorithm, onOutage });
    const turns: number[] = [];
    const waits = times(6, async () => (await l.wait("k")).ok && turns.push(world.clock.elapsedMs));
    await world.clock.advance(500);
    pod.pause(3_000);
    await world.clock.runUntil(Promise.all(waits));
    const gaps = turns.slice(1).map((at, i) => at - (turns[i] ?? 0));
    assert.ok(turns.length === 6 && Math.min(...gaps) >= 999, turns.join());
  });

test("[LIM-23] [LIM-18] a wait that misses its turn keeps to waitMs, and starts no block", async () => {
  await using world = await virtual();
  const pod = await world.another("pod");
  const l = pod.q.limit("l", { rate: "1/s", blockMs: 600_000, onOutage });
  const waits = Promise.all(times(3, () => l.wait("k", { waitMs: 2_000 })));
  await world.clock.advance(500);
  pod.pause(3_000);
  const results = await world.clock.runUntil(waits);
  assert.deepEqual(
    results.map((result) => result.ok || result.retryAfterMs),
    [true, true, 1_000],
  );
});

test("[LIM-23] waits miss their turns if an earlier waiter blocks the process", async () => {
  await using world = await virtual();
  const pod = await world.another("pod");
  const l = pod.q.limit("l", { rate: "1/s", onOutage });
  const turns: number[] = [];
  const waits = times(6, async () => {
    await l.wait("k");
    if (turns.push(world.clock.elapsedMs) === 2) pod.pause(3_000);
  });
  await world.clock.runUntil(Promise.all(waits));
  assert.ok(
    turns.every((at, i) => at - (turns[i - 1] ?? -Infinity) >= 999),
    turns.join(),
  );
});

for (const [lateMs, isKept] of [
  [2_900, true],
  [3_100, false],
] as const)
  test(`[LIM-23] with 1/min, a wait that is ${lateMs} ms late ${isKept ? "keeps" : "loses"} its turn`, async () => {
    await using world = await virtual();
    const pod = await world.another("pod");
    const [ours, theirs] = [pod.q, world.q].map((q) => q.limit("l", { rate: "1/min", onOutage }));
    assert.ok(ours !== undefined && theirs !== undefined);
    await ours.allow("k");
    const first = ours.wait("k");
    await world.clock.advance(59_990);
    for (let i = 0; i < 3; i++) await theirs.reserve("k", { waitMs: Infinity });
    pod.pause(10 + lateMs);
    await world.clock.runUntil(first);
    assert.equal(world.clock.elapsedMs < 70_000, isKept);
  });

test("[LIM-23] after a pause, a small burst lets only the turns of 250 ms run together", async () => {
  await using world = await virtual();
  const pod = await world.another("pod");
  const l = pod.q.limit("l", { rate: "600/min", burst: 1, onOutage });
  const turns: number[] = [];
  const waits = times(60, () => l.wait("k").then(() => turns.push(world.clock.elapsedMs)));
  await world.clock.advance(1_050);
  pod.pause(2_900);
  await world.clock.runUntil(Promise.all(waits));
  assert.ok(peakOf(turns, 1) <= 3, turns.join());
});

test("[LIM-23] waits that a stall has delayed do not run together with the next period", async () => {
  await using world = await virtual();
  const pod = await world.another("pod");
  const l = pod.q.limit("l", { rate: "10/2s", algorithm: "sliding-log", onOutage });
  await l.allow("k", { cost: 10 });
  const turns: number[] = [];
  const waits = times(30, async () => {
    await l.wait("k");
    if (turns.push(world.clock.elapsedMs) === 1) pod.pause(1_950);
  });
  await world.clock.runUntil(Promise.all(waits));
  assert.ok(peakOf(turns, 1_000) <= 10, turns.join());
});

test("[LIM-23] turns do not pile up behind waiters that work more slowly than the rate", async () => {
  await using world = await virtual();
  const pod = await world.another("pod");
  const l = pod.q.limit("l", { rate: "10/s", burst: 1, onOutage });
  const turns: number[] = [];
  const waits = times(80, async () => {
    await l.wait("k");
    if (turns.push(world.clock.elapsedMs) <= 30) pod.pause(200);
  });
  await world.clock.runUntil(Promise.all(waits));
  assert.ok(peakOf(turns, 1) <= 9, turns.join());
});

test("[LIM-6] a wait returns the same fields as reserve", async () => {
  await using world = await virtual();
  const l = world.q.limit("l", { rate: "2/s", onOutage });
  assert.deepEqual(Object.keys(await l.wait("k")), Object.keys(await l.reserve("k")));
});
