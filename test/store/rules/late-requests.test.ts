/**
 * Tests requests that the backend applies after the client has timed out. This can happen with
 * etcd. A late request can add a holder or waiter after the client has already cleaned up. The
 * client must remove that holder or waiter too.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail, type ErrorCode, type QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import type { OnCommitment } from "../../../src/contract/layer.ts";
import type { Request } from "../../../src/contract/requests.ts";
import { optimistic } from "../../support/optimistic-keyspace.ts";
import { wrapped } from "../../support/wrapped.ts";
import { undoLateRequest } from "../../../src/mechanisms/kit/holds/retry-release.ts";
import { barrier } from "../../../src/mechanisms/selection/barrier/barrier.ts";
import { doubleBarrier } from "../../../src/mechanisms/selection/double-barrier/double-barrier.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../src/mechanisms/selection/locks/locks.ts";
import { virtual } from "../../../src/testing/index.ts";
import type { HeldExclusive } from "../../../src/sdk/index.ts";
import { SimMachine } from "./sim-machine.ts";

/** The delay before the backend applies a late request. This is etcd's default maximum. */
const LATE_MS = 7_000;

function noReplyError(code: ErrorCode = "TIMEOUT"): QuorateError {
  const what = "got no reply";
  return fail(code, { object: "run", what, remedy: "", outcome: "indefinite" });
}

/** Wraps `keyspace` so that the first procedure call times out, but is applied after `lateMs`. */
function delayFirstRun(keyspace: Keyspace, machine: SimMachine, lateMs = LATE_MS): Keyspace {
  let isFirst = true;
  const run: Keyspace["run"] = (procedure, args, given) => {
    if (!isFirst) return keyspace.run(procedure, args, given);
    isFirst = false;
    machine.clock.after(lateMs, () => void keyspace.run(procedure, args, given));
    return Promise.reject(noReplyError());
  };
  return { ...keyspace, run };
}

/** For each primitive, how to join it and how to count its participants. */
const PRIMITIVES = {
  lock: {
    join: (on: OnCommitment) => lock(on, "x").tryAcquire(),
    present: async (on: OnCommitment) => (await lock(on, "x").explain()).holders.length,
  },
  locks: {
    join: (on: OnCommitment) => locks(on, ["x", "y"]).tryAcquire(),
    present: async (on: OnCommitment) => (await lock(on, "y").explain()).holders.length,
  },
  barrier: {
    join: (on: OnCommitment) => barrier(on, "x", { parties: 2 }).arrive(),
    present: async (on: OnCommitment) =>
      (await barrier(on, "x", { parties: 2 }).explain()).waiters.length,
  },
} as const;

for (const [primitive, { join, present }] of Object.entries(PRIMITIVES))
  test(`[SEL-34] ${primitive}: a request applied 7 s after its timeout is undone while the session stays open`, async () => {
    const machine = new SimMachine();
    const { keyspace } = await machine.start();
    const ann = machine.client(keyspace, "ann");
    const bob = machine.client(delayFirstRun(keyspace, machine), "bob", 600_000);
    await machine.until(assert.rejects(join(bob), { code: "TIMEOUT", outcome: "indefinite" }));
    await machine.pass(LATE_MS + 500);
    assert.equal(await machine.until(present(ann)), 1, "the late request must have been applied");
    await machine.pass(30_000);
    assert.equal(await machine.until(present(ann)), 0);
  });

for (const [primitive, { join, present }] of Object.entries(PRIMITIVES))
  test(`[SEL-34] ${primitive}: a request that a proxy delivers after 25 s is undone`, async () => {
    const machine = new SimMachine();
    const { keyspace } = await machine.start();
    const ann = machine.client(keyspace, "ann");
    const bob = machine.client(delayFirstRun(keyspace, machine, 25_000), "bob", 600_000);
    await machine.until(assert.rejects(join(bob), { code: "TIMEOUT", outcome: "indefinite" }));
    await machine.pass(25_500);
    assert.equal(await machine.until(present(ann)), 1, "the late request must have been applied");
    await machine.pass(20_000);
    assert.equal(await machine.until(present(ann)), 0);
  });

test("[SEL-34] only the latest 1,000 requests of a connection are undone more than twice", async () => {
  await using world = await virtual();
  const { clock, entropy } = world.q.commitment;
  const stop = new AbortController();
  const undos = Array.from({ length: 1_002 }, () => ({ runs: 0 }));
  const ended = undos.map((undo) =>
    undoLateRequest(world.q.commitment, { clock, entropy, signal: stop.signal }, () =>
      Promise.resolve(undo.runs++),
    ),
  );
  await world.clock.advance(25_000);
  stop.abort();
  await Promise.all(ended);
  const runs = [0, 1, 2, 1_001].map((at) => undos[at]?.runs);
  assert.deepEqual(runs, [2, 2, 3, 3]);
});

test("[SEL-34] a waiting call joins again, and its late first request neither ends nor outlasts its hold", async () => {
  const machine = new SimMachine();
  const { keyspace } = await machine.start();
  const ann = machine.client(keyspace, "ann");
  const bob = machine.client(delayFirstRun(keyspace, machine), "bob", 600_000);
  const held = await machine.until(lock(bob, "x").acquire());
  await machine.pass(30_000);
  const { holders, waiters } = await machine.until(lock(ann, "x").explain());
  assert.deepEqual([holders.length, waiters.length, held.signal.aborted], [1, 0, false]);
  await machine.until(held.release());
  assert.equal(await machine.until(PRIMITIVES.lock.present(ann)), 0);
});

test("[SEL-34] a lease granted 7 s after its request timed out is released", async () => {
  const machine = new SimMachine();
  const { keyspace } = await machine.start();
  const ann = machine.client(keyspace, "ann");
  const bob = machine.client(delayFirstRun(keyspace, machine), "bob");
  const leasing = lock(bob, "x").lease({ ttlMs: 86_400_000 });
  await machine.until(assert.rejects(leasing, { code: "TIMEOUT", outcome: "indefinite" }));
  await machine.pass(LATE_MS + 500);
  const holders = async (): Promise<number> =>
    (await machine.until(lock(ann, "x").explain())).holders.length;
  assert.equal(await holders(), 1, "the late request must have been applied");
  await machine.pass(30_000);
  assert.equal(await holders(), 0);
});

test("[SEL-34] a lease whose reply was lost is released as soon as the backend is reachable again", async () => {
  const machine = new SimMachine();
  const { keyspace } = await machine.start();
  let calls = 0;
  const run: Keyspace["run"] = async (procedure, args, given) => {
    calls++;
    if (calls === 1 || calls > 4) {
      const ran = await keyspace.run(procedure, args, given);
      if (calls > 4) return ran;
    }
    throw noReplyError("UNAVAILABLE");
  };
  const ann = machine.client(keyspace, "ann");
  const bob = machine.client({ ...keyspace, run }, "bob");
  const leasing = lock(bob, "x").lease({ ttlMs: 86_400_000 });
  await machine.until(assert.rejects(leasing, { code: "UNAVAILABLE", outcome: "indefinite" }));
  await machine.pass(5_000);
  const { holders } = await machine.until(lock(ann, "x").explain());
  assert.equal(holders.length, 0);
});

/** Keyspace wrappers in which the first release times out, but is applied after `LATE_MS`. */
const LATE_RELEASE = {
  "runs procedures": (keyspace: Keyspace, machine: SimMachine): Keyspace => {
    let isFirst = true;
    const run: Keyspace["run"] = (procedure, args, given) => {
      if (!isFirst || !procedure.name.includes("/leave@"))
        return keyspace.run(procedure, args, given);
      isFirst = false;
      machine.clock.after(LATE_MS, () => void keyspace.run(procedure, args, given));
      return Promise.reject(noReplyError());
    };
    return { ...keyspace, run };
  },
  "runs only transactions": (keyspace: Keyspace, machine: SimMachine): Keyspace => {
    const { clock } = machine;
    let isFirst = true;
    const call = ((request: Request, options) => {
      const isRelease =
        request.kind === "txn" && request.success.some((each) => each.kind === "deleteRange");
      if (!isFirst || !isRelease) return keyspace.call(request, options);
      isFirst = false;
      clock.after(LATE_MS, () => void keyspace.call(request));
      return Promise.reject(noReplyError());
    }) as Keyspace["call"];
    const backend: Keyspace = { ...keyspace, call };
    const run = optimistic(backend, { clock, entropy: prng(3), now: () => clock.wallMs() });
    return { ...backend, run };
  },
} as const;

/** Counts the holders that still consider their lock valid. */
function countHolders(holds: readonly (HeldExclusive | undefined)[]): number {
  return holds.filter((each) => each !== undefined && each.remainingMs() > 0).length;
}

for (const [what, late] of Object.entries(LATE_RELEASE))
  test(`[SEL-39] a handover whose release arrives after its timeout leaves exactly one holder (the backend ${what})`, async () => {
    const machine = new SimMachine();
    const { keyspace } = await machine.start();
    const ann = machine.client(late(keyspace, machine), "ann", 600_000);
    const bob = machine.client(keyspace, "bob", 600_000);
    const held = await machine.until(lock(ann, "x").acquire());
    let other: HeldExclusive | undefined;
    const waiting = lock(bob, "x")
      .acquire()
      .then((each) => (other = each));
    await machine.pass(100);
    assert.ok((await machine.until(held.handover())).ok);
    assert.equal(countHolders([held, other]), 0);
    await machine.pass(LATE_MS / 2);
    assert.equal(countHolders([held, other]), 1, "the client must have repeated the release");
    await machine.pass(60_000);
    assert.equal(countHolders([held, other]), 1);
    assert.ok((await machine.until(waiting)).remainingMs() > 0, "the waiter must get the lock");
  });

test("[BAR-2] a long wait ends with a refusal, although the clock advances between two reads", async () => {
  await using world = await virtual();
  const { commitment } = world.q;
  let reads = 0;
  const monotonicMs = (): number => commitment.clock.monotonicMs() + ++reads * 1e-4;
  const on = { commitment: { ...commitment, clock: { ...commitment.clock, monotonicMs } } };
  const meeting = barrier(on, "x", { parties: 2 });
  const result = await world.clock.runUntil(meeting.arrive({ waitMs: 30_000 }));
  assert.deepEqual([result.ok, (await meeting.explain()).waiters.length], [false, 0]);
});

test("[DBL-2] a party whose enter has thrown is not left inside when the others arrive", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let isCutOff = true;
  const flaky = wrapped((await world.another("ann")).q, (inner) => ({
    run: (procedure, ...rest) =>
      isCutOff && procedure.name.includes("/depart@")
        ? Promise.reject(noReplyError())
        : inner.run(procedure, ...rest),
  }));
  const entering = doubleBarrier(flaky, "x", { parties: 2 }).enter({ waitMs: 100 });
  await assert.rejects(clock.runUntil(entering), { code: "TIMEOUT" });
  const entry = await q.doubleBarrier("x", { parties: 2 }).enter();
  assert.ok(entry.ok);
  isCutOff = false;
  assert.equal((await clock.runUntil(entry.leave({ waitMs: 60_000 }))).ok, true);
});
