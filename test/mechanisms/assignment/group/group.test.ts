/** Tests a group's members in virtual time: their callbacks, their sessions and what they show. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../../../src/base/assert.ts";
import { fail } from "../../../../src/base/errors.ts";
import { keysOf } from "../../../support/shorthands.ts";
import type { Keyspace } from "../../../../src/contract/keyspace.ts";
import { group } from "../../../../src/mechanisms/assignment/group/group.ts";
import {
  connect,
  define,
  type Quorate,
  type QuorateError,
  type OwnedPartition,
} from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";
import { Ledger, untilAborted } from "./ledger.ts";
import { faultyConnection } from "../../faulty-connection.ts";

const Four = define.group("g", { partitions: 4 });

const codeOf = ({ signal }: OwnedPartition): string | undefined =>
  (signal.reason as QuorateError | undefined)?.code;

/** Returns `q` with a count of the procedures that it has called. */
function counting(q: Quorate): { readonly on: ReturnType<typeof wrapped>; steps: number } {
  const on = wrapped(q, (inner) => ({ run: (...all) => (counted.steps++, inner.run(...all)) }));
  const counted = { on, steps: 0 };
  return counted;
}

test("[GRP-4] [GRP-13] [GRP-16] 1,000 partitions: a new member interrupts only its share, in a few steps, and then all are silent", async () => {
  await using world = await virtual();
  const [ledger, counted] = [new Ledger(), counting(world.q)];
  const shared = group(counted.on, "g", { partitions: 1_000 });
  shared.work(ledger.callback("a"));
  await world.clock.settle();
  shared.work(ledger.callback("b"), { weight: 3 });
  await world.clock.settle();
  assert.deepEqual([ledger.counts("a", "b"), ledger.calls.length], [[250, 750], 1_750]);
  assert.ok(counted.steps <= 8, `${counted.steps} steps`);
  counted.steps = 0;
  await world.clock.advance(60_000);
  assert.deepEqual([counted.steps, ledger.violations], [0, []]);
});

test("[GRP-3] with fewer partitions than members, a death leaves one partition in each zone", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [ledger, doomed] = [new Ledger(), await world.another("x1")];
  for (const who of ["x1", "x2", "x3", "y1", "y2", "y3", "y4"]) {
    const shared = (who === "x1" ? doomed.q : q).group("g", { partitions: 2 });
    shared.work(ledger.callback(who), { zone: who.charAt(0), weight: who < "y" ? 2 : 1 });
    await clock.settle();
  }
  doomed.kill();
  ledger.bury("x1");
  await clock.advance(11_000);
  const zones = ledger.calls.flatMap(({ who, hasEnded }) => (hasEnded ? [] : who.charAt(0)));
  assert.deepEqual(zones.toSorted(), ["x", "y"]);
});

test("[GRP-2] a partition that moves away and back has a new token and a new call, and the first call is over", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [ledger, stop] = [new Ledger(), new AbortController()];
  q.group(Four).work(ledger.callback("a"));
  await clock.settle();
  q.group(Four).work(ledger.callback("b"), { signal: stop.signal });
  await clock.settle();
  stop.abort();
  await clock.settle();
  const calls = ledger.calls.filter(({ owned }) => owned.partition === 3);
  assert.deepEqual(
    calls.map(({ who, owned }) => [who, codeOf(owned)]),
    [
      ["a", "REVOKED"],
      ["b", "SHUTDOWN"],
      ["a", undefined],
    ],
  );
  const [first, , third] = calls.map(({ owned }) => owned);
  assert.throws(() => first?.assertHeld(), { code: "CANCELLED" });
  third?.assertHeld();
  await q.guard("row").admit({ token: must(third, "third").token, holder: "a" });
  const late = q.guard("row").admit({ token: must(first, "first").token, holder: "a" });
  await assert.rejects(late, { code: "STALE_TOKEN" });
  assert.deepEqual(ledger.violations, []);
});

test("[GRP-7] [GRP-12] a callback that ignores its revocation keeps only its own partition, and is named", async () => {
  await using world = await virtual();
  const warnings: string[] = [];
  await using own = faultyConnection(world.q, { warn: (line) => warnings.push(line) });
  const [ledger, obey] = [new Ledger(), new AbortController()];
  const stubborn = ledger.callback("a", ({ partition, signal }) =>
    untilAborted(partition === 3 ? obey.signal : signal),
  );
  own.q.group(Four).work(stubborn, { drainMs: 5_000 });
  await world.clock.settle();
  const shared = world.q.group(Four);
  shared.work(ledger.callback("b"));
  await world.clock.advance(4_000);
  const early = await shared.explain();
  const [a, b] = early.members.map(({ id }) => id);
  const { token } = must(ledger.calls[3], "call").owned;
  assert.deepEqual(early.assignment[3], {
    partition: 3,
    state: "moving",
    owner: a,
    token,
    next: b,
  });
  assert.deepEqual(
    [early.summary, early.trouble],
    ["4 partitions on 2 members, 1 moving", undefined],
  );
  await world.clock.advance(56_000);
  assert.deepEqual([ledger.of("a"), ledger.of("b")], [[0, 1, 3], [2]]);
  ledger.calls[3]?.owned.assertHeld();
  const { trouble, holders } = await shared.explain();
  assert.deepEqual(
    holders.map(({ ranges }) => ranges),
    ["0-1, 3", "2"],
  );
  assert.equal(
    trouble,
    "partition 3: revoked 60 s ago, and not released by faulty@virtual (pid 0)",
  );
  assert.match(warnings.join(), /^group g: partition 3 is still running 5000 ms after its signal/);
  obey.abort();
  await world.clock.settle();
  assert.deepEqual([ledger.of("b"), (await shared.explain()).trouble], [[2, 3], undefined]);
});

test("[GRP-7] done does not wait for a callback that ignores a shutdown, and its partition moves when it ends", async () => {
  await using world = await virtual();
  await using own = faultyConnection(world.q, { warn: () => {} });
  const [ledger, obey, stop] = [new Ledger(), new AbortController(), new AbortController()];
  const stubborn = ledger.callback("a", ({ partition, signal }) =>
    untilAborted(partition === 0 ? obey.signal : signal),
  );
  const { done } = own.q.group(Four).work(stubborn, { drainMs: 1_000, signal: stop.signal });
  await world.clock.settle();
  world.q.group(Four).work(ledger.callback("b"));
  stop.abort();
  await world.clock.runUntil(done, { withinMs: 3_000 });
  assert.deepEqual(ledger.of("b"), [1, 2, 3]);
  obey.abort();
  await world.clock.settle();
  assert.deepEqual([ledger.counts("b"), (await keysOf(world.q, "group/")).length], [[4], 1]);
});

for (const [what, end, shown] of [
  ["throws", () => assert.fail("broken"), /ended early \d+ times \(AssertionError.*broken\)$/],
  ["throws a non-error", () => Promise.reject(Object.create(null) as Error), /ended early/],
  ["returns at once", () => {}, /ended early \d+ times \(it returned\)$/],
] as const)
  test(`[GRP-8] [GRP-12] a callback that ${what} is called again after growing pauses, at the cost of one`, async () => {
    await using world = await virtual();
    const [ledger, counted] = [new Ledger(), counting(world.q)];
    let [isBroken, errors] = [true, 0];
    const callback = ledger.callback("a", ({ partition, signal }) =>
      isBroken && partition > 0 ? end() : untilAborted(signal),
    );
    const onError = (): never => (errors++, assert.fail("onError throws too"));
    group(counted.on, "g", { partitions: 21 }).work(callback, { onError });
    await world.clock.advance(60_000);
    assert.ok(counted.steps >= 10 && counted.steps <= 20, `${counted.steps} steps in a minute`);
    assert.equal(errors, what === "returns at once" ? 0 : ledger.calls.length - 1);
    const { trouble = "" } = await world.q.group("g").explain();
    assert.match(trouble, /^partitions 1, 2, 3 and 17 more: the callback of test@virtual/);
    assert.match(trouble, shown);
    isBroken = false;
    await world.clock.advance(41_000);
    assert.equal((await world.q.group("g").explain()).trouble, undefined);
    assert.equal(ledger.calls.filter(({ owned }) => owned.partition === 0).length, 1);
    assert.deepEqual([ledger.counts("a"), ledger.violations], [[21], []]);
  });

test("[GRP-8] a partition whose callback waits to be called again is handed over at once", async () => {
  await using world = await virtual();
  const ledger = new Ledger();
  world.q.group(Four).work(() => {});
  await world.clock.advance(60_000);
  world.q.group(Four).work(ledger.callback("b"));
  await world.clock.settle();
  assert.deepEqual(ledger.counts("b"), [2]);
});

test("[GRP-9] a paused owner sees the loss at its first look, and joins again", async () => {
  await using world = await virtual();
  const [ledger, paused] = [new Ledger(), await world.another("a")];
  paused.q.group(Four).work(ledger.callback("a"));
  await world.clock.settle();
  world.q.group(Four).work(ledger.callback("b"));
  await world.clock.settle();
  paused.pause(20_000);
  await world.clock.advance(15_000);
  assert.deepEqual(ledger.counts("b"), [4]);
  const { owned } = must(ledger.calls[0], "call");
  assert.equal(codeOf(owned), "LOST");
  assert.throws(owned.assertHeld, { code: "LOST", message: /partition 0 of group g/ });
  await world.clock.advance(6_000);
  assert.deepEqual([ledger.counts("a", "b"), ledger.violations], [[2, 2], []]);
});

for (const forMs of [3_000, 100_000])
  test(`[GRP-9] a member waits out an outage of ${forMs} ms with few requests, and misses no change`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    const ledger = new Ledger();
    faulty.q.group(Four).work(ledger.callback("a"));
    await world.clock.settle();
    faulty.refuse("UNAVAILABLE");
    faulty.endWatches("UNAVAILABLE");
    world.q.group(Four).work(ledger.callback("b"));
    await world.clock.advance(forMs);
    assert.ok(faulty.refused <= 20 + forMs / 500, `${faulty.refused} requests`);
    faulty.heal();
    await world.clock.advance(5_000);
    assert.deepEqual([ledger.counts("a", "b"), ledger.violations], [[2, 2], []]);
    assert.equal(ledger.calls[0]?.hasEnded, forMs > 10_000);
  });

test("[GRP-9] a member whose record is deleted stops its callbacks, and starts new ones after they have ended", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const ledger = new Ledger();
  const slow = async ({ signal }: OwnedPartition): Promise<void> => {
    await untilAborted(signal);
    await clock.sleep(1_000);
  };
  q.group(Four).work(ledger.callback("a", slow));
  await clock.settle();
  await q.kv.delete((await keysOf(q, "group/")).join());
  await clock.advance(900);
  assert.deepEqual(
    ledger.calls.map(({ owned }) => codeOf(owned)),
    ["LOST", "LOST", "LOST", "LOST"],
  );
  await clock.advance(200);
  assert.deepEqual([ledger.calls.length, ledger.counts("a"), ledger.violations], [8, [4], []]);
});

test("[GRP-9] done rejects if the backend refuses the member from the start", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  faulty.refuse("PERMISSION_DENIED");
  const { done } = faulty.q.group(Four).work(() => {});
  await assert.rejects(world.clock.runUntil(done), { code: "PERMISSION_DENIED" });
});

test("[GRP-15] a join that arrives after its member has stopped is undone", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let isFirst = true;
  const delaying = (inner: Keyspace): Pick<Keyspace, "run"> => ({
    run: (...all) => {
      if (!isFirst) return inner.run(...all);
      isFirst = false;
      void clock.sleep(5_000).then(() => inner.run(...all));
      return Promise.reject(fail("TIMEOUT", { object: "", what: "is on its way", remedy: "" }));
    },
  });
  const stop = new AbortController();
  const { done } = group(wrapped(q, delaying), Four).work(new Ledger().callback("a"), {
    signal: stop.signal,
  });
  await clock.advance(1_000);
  stop.abort();
  await clock.runUntil(done);
  await clock.advance(5_000);
  assert.equal((await keysOf(q, "group/")).length, 1);
  await clock.advance(6_000);
  assert.deepEqual(await keysOf(q, "group/"), []);
});

test("[GRP-10] the newest member's number of partitions applies, once all partitions of the other number are released", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [ledger, rollBack] = [new Ledger(), new AbortController()];
  const slow = async ({ partition, signal }: OwnedPartition): Promise<void> => {
    await untilAborted(signal);
    await clock.sleep(partition === 0 ? 1_000 : 0);
  };
  q.group(Four).work(ledger.callback("old", slow));
  await clock.settle();
  q.group("g", { partitions: 6 }).work(ledger.callback("new"), { signal: rollBack.signal });
  await clock.advance(900);
  assert.deepEqual(ledger.counts("old", "new"), [1, 0]);
  await clock.advance(200);
  assert.deepEqual(
    [ledger.counts("old", "new"), ledger.calls.at(-1)?.owned.partitions],
    [[0, 6], 6],
  );
  const { summary } = await q.group("g").explain();
  assert.equal(
    summary,
    "6 partitions on 2 members, 1 member idle with another number of partitions",
  );
  rollBack.abort();
  await clock.settle();
  assert.deepEqual([ledger.counts("old", "new"), ledger.violations], [[4, 0], []]);
});

test("[GRP-11] [GRP-12] [GRP-13] partitions that a member with a deadline does not claim are trouble, and nothing remains when all members have died", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [ledger, doomed] = [new Ledger(), await world.another("a")];
  doomed.q.group(Four).work(ledger.callback("a"));
  await clock.settle();
  const shared = q.group(Four);
  const lease = await shared.lease({ ttlMs: 30_000 });
  await clock.advance(6_000);
  const { trouble, assignment } = await shared.explain();
  assert.deepEqual([trouble, assignment[2]?.next], ["partitions 2, 3: no owner", lease.id]);
  const [{ id: withSession } = assert.fail()] = (await shared.explain()).members;
  assert.ok(!(await shared.releaseLease(withSession)).ok);
  assert.ok((await shared.extendLease(lease.id, 10_000)).ok);
  await clock.advance(10_000);
  assert.deepEqual(ledger.counts("a"), [4]);
  doomed.kill();
  await clock.advance(11_000);
  assert.deepEqual(await keysOf(q, "group/"), []);
  const everything = { kind: "range", key: "\0", end: "\0", countOnly: true };
  assert.equal(
    ((await q.commitment.keyspace.call(everything as never)) as { count: number }).count,
    0,
  );
});

test("[GRP-14] an unreadable record is named and passed over, unless a live process has written it", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [ledger, newer] = [new Ledger(), await world.another("newer")];
  await q.kv.put("group/g/members/bad", "junk");
  q.group(Four).work(ledger.callback("a"));
  await clock.settle();
  assert.deepEqual(
    [ledger.counts("a"), (await q.group(Four).explain()).unreadable],
    [[4], ["bad"]],
  );
  const { lease } = await newer.q.commitment.session();
  const put = { kind: "put", key: "group/g/members/bad", value: '{"layout":2}', lease };
  await q.commitment.keyspace.call(put as never);
  q.group(Four).work(ledger.callback("b"));
  await clock.settle();
  assert.deepEqual(ledger.counts("a", "b"), [4, 0]);
  const { trouble } = await q.group(Four).explain();
  assert.equal(trouble, "1 member cannot be read; no partition can be claimed");
  await newer.q.close();
  await clock.settle();
  assert.deepEqual(ledger.counts("a", "b"), [2, 2]);
});

test("[GRP-19] invalid options are refused before anything happens", async () => {
  await using world = await virtual();
  const { q } = world;
  const idle = (): void => {};
  for (const call of [
    () => define.group("g", { partitions: 0 }),
    () => define.group("g", { partitions: 4_097 }),
    () => define.group("g", { partitions: 1, topic: "t" }),
    () => q.group(Four, { partitions: 1 }),
    () => q.group("g").work(idle),
    () => q.group(Four).work("idle" as never),
    () => q.group(Four).work(idle, { weight: 0.5 }),
    () => q.group(Four).work(idle, { zone: "" }),
    () => q.group(Four).work(idle, { concurrency: 2 } as never),
  ])
    assert.throws(call, { code: "INVALID" });
  await assert.rejects(q.group(Four).lease({} as never), { code: "INVALID" });
  const released = [1] as never;
  await assert.rejects(q.group(Four).extendLease("a", 1, { released }), { code: "INVALID" });
  assert.deepEqual(await keysOf(q, "group/"), []);
});

test("[GRP-10] a member of the old release that joins again does not bring its number back", async () => {
  await using world = await virtual();
  const [ledger, old] = [new Ledger(), await world.another("old")];
  old.q.group(Four).work(ledger.callback("old"));
  await world.clock.settle();
  world.q.group("g", { partitions: 6 }).work(ledger.callback("new"));
  await world.clock.settle();
  for (let pauses = 0; pauses < 2; pauses++) {
    old.pause(20_000);
    await world.clock.advance(25_000);
    assert.equal((await world.q.group("g").explain()).members.length, 2);
    assert.deepEqual([ledger.counts("old", "new"), ledger.calls.length], [[0, 6], 10]);
  }
});

for (const [before, after] of [
  [2, 4],
  [4, 2],
] as const)
  test(`[GRP-20] members follow a topic that is created again with ${after} partitions, not ${before}`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const [ledger, seen] = [new Ledger(), new Set<unknown>()];
    await q.topic("t", { partitions: before }).publish("old");
    q.group("own", { topic: "t" }).work(ledger.callback("a"));
    q.topic("t").work(({ payload }) => void seen.add(payload), { group: "consumers" });
    await clock.advance(1_000);
    await q.topic("t").delete();
    for (let partition = 0; partition < after; partition++)
      await q.topic("t", { partitions: after }).publish(partition, { partition });
    await clock.advance(15_000);
    const { partitions, trouble } = await q.group("consumers", { topic: "t" }).explain();
    assert.deepEqual([partitions, trouble], [after, undefined]);
    assert.deepEqual([ledger.counts("a"), seen.size], [[after], after + 1]);
  });

test("[GRP-21] the event loop turns while many callbacks start, and while they are revoked", async () => {
  await using q = await connect("memory:");
  const shared = q.group("g", { partitions: 24 });
  let [count, inTurn, most] = [0, 0, 0];
  const block = (): void => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
    count++;
    most = Math.max(most, ++inTurn);
  };
  const turnUntil = async (wanted: number): Promise<void> => {
    for (; count < wanted; inTurn = 0) await new Promise((resolve) => setImmediate(resolve));
  };
  shared.work(async ({ signal }) => {
    block();
    await untilAborted(signal);
    block();
  });
  await turnUntil(24);
  assert.ok(most <= 12, `${most} callbacks began in one turn`);
  shared.work(({ signal }) => untilAborted(signal), { weight: 23 });
  await turnUntil(24 + 23);
  assert.ok(most <= 12, `${most} callbacks ended in one turn`);
});
