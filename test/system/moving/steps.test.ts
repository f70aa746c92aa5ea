/** Interrupts, repeats and races the steps of a move between stores in this process. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { type Bytes, utf8 } from "../../../src/base/bytes.ts";
import { cancel, inspect, locate, type Move, run } from "../../../src/cli/move/move.ts";
import { findingsOf } from "../../../src/cli/move/findings.ts";
import { Survey } from "../../../src/cli/move/survey.ts";
import { fail } from "../../../src/base/errors.ts";
import { deadlineKey, deadlineValue } from "../../../src/contract/deadline.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { KeyValue, Request } from "../../../src/contract/requests.ts";
import { hostClock } from "../../../src/host/clock.ts";
import {
  diesAt,
  fill,
  filled,
  hooked,
  isChange,
  memory,
  moveOf,
  serves,
  shiftedClock,
  storeOf,
} from "./in-process.ts";

/** Close, begin, two pages, the check of the phase, finish and open: before and after each. */
const POINTS = Array.from({ length: 14 }, (_, at) => at);

async function stores(t: TestContext, keys = 5) {
  const [a, b] = [await memory("a"), await memory("b")];
  t.after(() => Promise.all([a.close(), b.close()]));
  await fill(a, keys);
  const data = await filled(a);
  /** Checks at each step that the source does not serve beside a target that has its data. */
  const move = (hook: (request: Request) => unknown = () => {}, target = b): Move => {
    const checked = async (request: Request): Promise<void> => {
      if (isChange(request) && (await filled(target).catch(() => [])).length > 0)
        assert.equal(await serves(a), false, "two live stores");
      await hook(request);
    };
    return moveOf(storeOf(hooked(a, checked)), storeOf(hooked(target, checked)));
  };
  const assertMoved = async (): Promise<void> => {
    assert.deepEqual(await filled(b), data);
    await assert.rejects(filled(a), { code: "MOVED", message: /has moved to b/ });
  };
  return { a, b, data, move, assertMoved };
}

const isStep = (request: Request, kind: string): boolean =>
  request.kind === "move" && request.step.kind === kind;

test("[MIG-1] [MIG-2] a move that dies at any step is finished by the next command", async (t) => {
  for (const at of POINTS) {
    const { move, assertMoved } = await stores(t);
    await assert.rejects(run(move(diesAt(at))), { outcome: "indefinite" });
    let pages = 0;
    await run(move((it) => isStep(it, "load") && pages++));
    await assertMoved();
    if (at >= 5) assert.ok(pages <= 4, `the first page was loaded again after point ${at}`);
    assert.equal((await locate(move())).stage, "done");
  }
});

test("[MIG-3] a move can be cancelled until its source has moved, and never later", async (t) => {
  for (const at of POINTS) {
    const { a, b, move } = await stores(t);
    await assert.rejects(run(move(diesAt(at))));
    // The cancel may die too, and leave its copy behind.
    const isCancelled = await cancel(move(diesAt(at % 2 === 0 ? 1 : 9))).catch(() => true);
    assert.equal(isCancelled, at < 11, `at point ${at}`);
    assert.equal(await serves(a), isCancelled);
    if (isCancelled) await a.call({ kind: "deleteRange", key: utf8("bulk/0") });
    await run(move());
    assert.equal((await filled(b)).length, isCancelled ? 4 : 5);
  }
});

/** Returns a hook that runs `other` to its end at one point of the move. */
function pausedAt(at: number, other: () => Promise<unknown>): (request: Request) => unknown {
  let seen = 0;
  return (request) => isChange(request) && seen++ === at && other();
}

test("[MIG-4] a command that is overtaken by another at any step does no harm", async (t) => {
  for (const at of POINTS) {
    const { b, move } = await stores(t);
    const other = async (): Promise<void> => {
      await run(move());
      await b.call({ kind: "deleteRange", key: utf8("bulk/"), end: utf8("bulk0") });
    };
    await run(move(pausedAt(at, other)));
    assert.deepEqual(await filled(b), [], `deleted keys came back after point ${at}`);
  }
  const { move, assertMoved } = await stores(t);
  await Promise.all([run(move()), run(move()), run(move())]);
  await assertMoved();
});

test("[MIG-3] [MIG-4] of a move and a cancel, exactly one wins", async (t) => {
  for (const at of POINTS.slice(1)) {
    const { a, b, data, move } = await stores(t);
    let isCancelled = false;
    const paused = pausedAt(at, async () => (isCancelled = await cancel(move())));
    const hasMoved = await run(move(paused)).then(
      () => true,
      () => false,
    );
    assert.notEqual(hasMoved, isCancelled, `at point ${at}`);
    assert.deepEqual([await filled(hasMoved ? b : a), await serves(a)], [data, isCancelled]);
    if (isCancelled) assert.deepEqual(await filled(b), []);
  }
});

test("[MIG-4] another store with the same label cannot continue a move", async (t) => {
  for (const at of [1, 5, 11, 13]) {
    const { move } = await stores(t);
    const twin = await memory("b");
    await assert.rejects(run(move(diesAt(at))));
    await assert.rejects(run(move(undefined, twin)), {
      code: "CONFIG",
      message: /not this target/,
    });
    assert.deepEqual(await filled(twin), []);
    await twin.close();
  }
});

test("[MIG-5] a store cannot move to itself under another name", async (t) => {
  const { a } = await stores(t, 0);
  const move = moveOf(storeOf(a), storeOf({ ...a, label: "alias" }));
  await assert.rejects(run(move), { code: "CONFIG", message: /is the same store as a/ });
  assert.ok(await serves(a));
});

test("[MIG-5] [MIG-6] a target that gains data after the plan keeps it, and the source opens again", async (t) => {
  const { a, b, data, move } = await stores(t, 2);
  await fill(b, 1, 7);
  const own = await filled(b);
  const plain = moveOf(storeOf(a), storeOf(b));
  assert.match((await inspect(move(), "")).findings[0]?.what ?? "", /already has data/);
  await assert.rejects(run(plain), { code: "CONFIG", outcome: "definite" });
  assert.deepEqual([await filled(a), await filled(b)], [data, own]);
});

test("[MIG-6] a copy that differs in one key, value or revision never opens", async (t) => {
  for (const change of [
    { key: "bulk/00" },
    { value: "w" },
    { createRevision: 1 },
    { version: 2 },
  ]) {
    const { a, b, data } = await stores(t, 3);
    const call = (request: Request): unknown => {
      if (request.kind !== "move" || request.step.kind !== "load") return b.call(request);
      const kvs = request.step.kvs.map((kv, at) => (at === 0 ? { ...kv, ...change } : kv));
      return b.call({ ...request, step: { ...request.step, kvs } } as Request);
    };
    const move = moveOf(storeOf(a), storeOf({ ...b, call } as Keyspace));
    await assert.rejects(run(move), { code: "DAMAGED", outcome: "definite" });
    assert.deepEqual([await filled(a), await filled(b)], [data, []]);
  }
});

/** Returns a target that acknowledges its second page, and lacks it once `hasCrashed` is true. */
function forgetful(b: Keyspace, hasCrashed: () => boolean): Move["target"] {
  const unflushed: KeyValue[] = [];
  let pages = 0;
  const call = async (request: Request): Promise<unknown> => {
    if (request.kind !== "move" || hasCrashed()) return await b.call(request);
    const { step } = request;
    if (step.kind === "load" && pages++ === 1) return unflushed.push(...step.kvs);
    const reply = await b.call(request);
    if (step.kind !== "read" || reply.kvs.length > 0) return reply;
    return { ...reply, kvs: unflushed.filter(({ key }) => key > step.after) };
  };
  return storeOf({ ...b, call } as Keyspace);
}

test("[MIG-6] a target that loses a page during the wait for the sessions never opens", async (t) => {
  const { a, b, data, move } = await stores(t);
  const { id } = await a.call({ kind: "leaseGrant", id: 0n, ttlMs: 30_000 });
  await a.call({ kind: "put", key: utf8("held"), value: utf8(""), lease: id });
  let hasWaited = false;
  const after = (_: number, fire: () => void) => ((hasWaited = true), hostClock.after(0, fire));
  const target = forgetful(b, () => hasWaited);
  const moving = run({ ...move(), target, clock: { ...hostClock, after } });
  await assert.rejects(moving, { code: "DAMAGED", outcome: "definite" });
  assert.deepEqual([await filled(a), await filled(b)], [data, []]);
});

test("[MIG-6] a target that loses a page after its source has moved gets it again", async (t) => {
  const { b, move, assertMoved } = await stores(t);
  const target = forgetful(b, () => false);
  target.end = () => Promise.reject(new Error("the target has crashed"));
  await assert.rejects(run({ ...move(), target }), { outcome: "indefinite" });
  await run(move());
  await assertMoved();
});

test("[MOVE-11] a target that loses a page just before it opens gets it again", async (t) => {
  const { a, b, move, assertMoved } = await stores(t);
  let hasMoved = false;
  const source = storeOf(hooked(a, (request) => (hasMoved ||= isStep(request, "finish"))));
  await run({ ...move(), source, target: forgetful(b, () => hasMoved) });
  await assertMoved();
});

test("[MIG-6] a target that refuses the move for good does not leave the source closed", async (t) => {
  for (const code of ["LAYOUT", "GUARANTEE", "PERMISSION_DENIED"] as const) {
    const { a, move } = await stores(t, 1);
    const refusing = move((request) => {
      if (isStep(request, "begin")) throw fail(code, { object: "b", what: "refuses", remedy: "" });
    });
    await assert.rejects(run(refusing), { code, outcome: "definite" });
    assert.ok(await serves(a));
  }
});

test("[MIG-2] a store moves whatever its label is", async (t) => {
  const { a, b, data } = await stores(t, 1);
  const label = `file:./\u200d${"long/".repeat(120)}`;
  await run(moveOf(storeOf({ ...a, label }), storeOf({ ...b, label })));
  assert.deepEqual(await filled(b), data);
});

test("[MIG-3] a cancel with the two stores swapped is refused", async (t) => {
  const { a, b, move } = await stores(t, 1);
  await assert.rejects(run(move(diesAt(4))));
  await assert.rejects(cancel(moveOf(storeOf(b), storeOf(a))), /is the target of a move from a/);
});

test("[MIG-5] the plan of an export names what an import would refuse", () => {
  const data = Object.assign(new Survey("export", 0), { scopedDeadlines: 1 });
  data.rows.staged = 1;
  data.longestKey = utf8("k".repeat(3_000));
  data.largest = { key: utf8("huge"), bytes: 4_000_000 };
  const facts = { quotaBytes: 0, usersAndRoles: 0 };
  const refusals = findingsOf(data, facts, facts, "export").map(({ refuses }) => refuses);
  assert.deepEqual(refusals, [true, false, false, false]);
});

test("[MIG-7] the move waits for sessions and leaves their keys behind, but takes a long lease along", async (t) => {
  const { a, b, move } = await stores(t, 0);
  for (const ttlMs of [5_000, 30_000, 3_600_000]) {
    const { id } = await a.call({ kind: "leaseGrant", id: 0n, ttlMs });
    await a.call({ kind: "put", key: utf8(`bulk/${ttlMs}`), value: utf8(""), lease: id });
  }
  let nowMs = 0;
  const after = (ms: number, fire: () => void) => hostClock.after(0, () => ((nowMs += ms), fire()));
  const early = (it: Request): void => assert.ok(!isStep(it, "finish") || nowMs > 30_000);
  await run({ ...move(early), clock: { ...hostClock, monotonicMs: () => nowMs, after } });
  assert.ok(nowMs < 60_000);
  assert.match((await filled(b)).join(" "), /^bulk\/3600000\S+$/);
  assert.equal((await b.call({ kind: "leases" })).ids.length, 1);
});

test("[MIG-5] the plan finds what a target cannot hold, and what changes", async (t) => {
  const { a, b } = await stores(t, 0);
  const deadline = deadlineValue({ name: "x" } as never, 0, "" as Bytes, { read: [], write: [] });
  await a.call({ kind: "put", key: deadlineKey(Date.now() + 1e9, "x"), value: deadline });
  await a.call({ kind: "put", key: utf8("k".repeat(3_000)), value: utf8("") });
  await a.call({ kind: "auth", order: { kind: "addRole", name: "reader" } });
  const found = async (target: Move["target"], source = storeOf(a)): Promise<string> =>
    (await inspect(moveOf(source, target), "")).findings
      .map(({ refuses, what }) => `${refuses ? "refused" : "warning"}: ${what}`)
      .join("\n");
  assert.equal(await found(storeOf(b)), "warning: 1 user or role does not come along");
  assert.match(await found(storeOf(b, hostClock, "postgres")), /refused: the key kkk.* 3000 bytes/);
  assert.match(await found(storeOf(b, hostClock, "redis")), /refused: 1 deadline was/);
  assert.match(await found(storeOf(b, shiftedClock(-60_000))), /refused: .*clock .* ahead/);
  assert.match(await found(storeOf(b, shiftedClock(60_000))), /warning: .*clock .* behind/);
  const onDisk = storeOf({ ...a, guarantee: { ...a.guarantee, durability: "disk" } });
  assert.match(await found(storeOf(b), onDisk), /warning: the target's durability is "process"/);
  assert.ok(await serves(a));
});

test("[MIG-5] the plan compares the size of the data with the target's limits", () => {
  const data = Object.assign(new Survey("quorate", 0), { keys: 1_000, bytes: 754_000 });
  const found = (quotaBytes: number): readonly string[] =>
    findingsOf(
      data,
      { quotaBytes: 0, usersAndRoles: 0 },
      { quotaBytes, usersAndRoles: 0 },
      "quorate",
    )
      .filter(({ refuses }) => refuses)
      .map(({ what }) => what);
  assert.deepEqual(found(1_000_000), []);
  assert.match(found(999_999).join(), /needs a quota of 1000000 bytes/);
  data.largest = { key: utf8("huge"), bytes: 4_000_000 };
  assert.match(found(0).join(), /the key huge has 4000000 bytes/);
});
