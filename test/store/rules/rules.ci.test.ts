/**
 * Tests rules that a plausible implementation could easily break. The tests run in simulated time.
 */
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { barrier } from "../../../src/mechanisms/selection/barrier/barrier.ts";
import { election } from "../../../src/mechanisms/selection/election/election.ts";
import { latch } from "../../../src/mechanisms/selection/latch/latch.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../src/mechanisms/selection/locks/locks.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { optimisticKeyspace } from "../../support/optimistic-keyspace.ts";
import { SimMachine } from "./sim-machine.ts";

const DAY_MS = 24 * 3_600_000;
const contenders = {
  kind: "range",
  key: utf8("lock/"),
  end: utf8("lock0"),
  countOnly: true,
} as const;

test("[SEL-19] the store releases an expired lock without any client request", async () => {
  const machine = new SimMachine();
  const { driver, keyspace } = await machine.start();
  const lease = await machine.until(
    lock(machine.client(keyspace, "ann"), "seat").lease({ ttlMs: 300_000 }),
  );
  assert.ok(lease.ok);
  const created = driver.status().revision;
  await machine.pass(299_000);
  assert.equal(driver.status().keys, 2, "the lock key and its deadline");
  await machine.pass(3_000);
  // The lock was released although no request has arrived since it was granted.
  assert.equal(driver.status().keys, 0);
  assert.equal(driver.status().revision, created + 1, "the expiry must be one transaction");
});

test("[SEL-19] deadlines that would call an unknown procedure do not delay other deadlines", async () => {
  const machine = new SimMachine();
  const { driver, keyspace } = await machine.start();
  const later = JSON.stringify({ layout: 1, procedure: "of/a/later@9", args: {}, prefix: "" });
  // These records sort before every other deadline.
  for (let at = 1; at <= 150; at++) {
    const key = utf8(`due/${String(at).padStart(16, "0")}/later/${at}`);
    await machine.until(keyspace.call({ kind: "put", key, value: utf8(later) }));
  }
  const lease = await machine.until(
    lock(machine.client(keyspace, "ann"), "seat").lease({ ttlMs: 5_000 }),
  );
  assert.ok(lease.ok);
  await machine.pass(10_000);
  assert.equal(
    driver.status().keys,
    3 * 150,
    "only the records with the unknown procedure must remain, each with its trouble and that note's expiry",
  );
});

test("[DRV-4] a lease and its keys expire even if no client is connected", async () => {
  const machine = new SimMachine();
  const { driver, keyspace } = await machine.start();
  const { id } = await machine.until(keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 60_000 }));
  await machine.until(
    keyspace.call({ kind: "put", key: utf8("held"), value: utf8("1"), lease: id }),
  );
  await machine.pass(59_000);
  assert.deepEqual([driver.status().keys, driver.status().leases], [1, 1]);
  await machine.pass(2_000);
  assert.deepEqual([driver.status().keys, driver.status().leases], [0, 0]);
});

for (const [name, jumpMs] of [
  ["a day ahead", DAY_MS],
  ["a year ahead", 365 * DAY_MS],
  ["two days back", -2 * DAY_MS],
] as const) {
  test(`[DRV-11] no session or deadline expires early when the wall clock jumps ${name}`, async () => {
    const machine = new SimMachine();
    const { driver, keyspace } = await machine.start();
    const client = machine.client(keyspace, "ann");
    const held = await machine.until(lock(client, "session-held").acquire());
    const seat = await machine.until(lock(client, "deadline-held").lease({ ttlMs: 600_000 }));
    assert.ok(seat.ok);
    machine.clock.jump(jumpMs);
    await machine.pass(120_000);
    assert.equal(held.signal.aborted, false);
    const { count } = await machine.until(keyspace.call(contenders));
    assert.equal(count, 2, "both are still held");
    // The store's clock runs at most 10% slow while it adjusts to the wall clock. After 720 s in
    // total, it has advanced at least 648 s, which is past the deadline.
    await machine.pass(600_000);
    assert.equal(
      (await machine.until(keyspace.call(contenders))).count,
      1,
      "the deadline has passed",
    );
    assert.equal(held.signal.aborted, false);
    assert.ok(driver.status().alarms.includes("CLOCK"));
    await machine.until(held.release());
  });
}

for (const [timeoutMs, succeeds] of [
  [60_000, true],
  [10_000, false],
] as const)
  test(`[SEL-32] a waiting call honours a timeoutMs of ${timeoutMs} when the backend takes 12 s to reply`, async () => {
    const machine = new SimMachine();
    const { keyspace } = await machine.start();
    const { clock } = machine;
    let delayMs = 0;
    const slow = optimisticKeyspace(keyspace, { clock, entropy: prng(1), delayMs: () => delayMs });
    const ann = machine.client(keyspace, "ann");
    const held = await machine.until(locks(ann, ["one", "two"]).acquire());
    const patient = machine.client(slow, "bob", 300_000);
    const beganAt = clock.monotonicMs();
    // These waiters need a request after the release. A plain lock's waiter needs none.
    const waits = [locks(patient, ["one", "four"]), locks(patient, ["two", "three"])].map((each) =>
      each.acquire({ timeoutMs }),
    );
    for (const each of waits) each.catch(() => {});
    await machine.pass(1_000);
    delayMs = 6_000;
    await machine.until(held.release());
    for (const each of waits) {
      if (succeeds) assert.ok((await machine.until(each)).token > held.token);
      else {
        await assert.rejects(machine.until(each), /^QuorateError: TIMEOUT \(definite\)/);
        assert.equal(machine.clock.monotonicMs() - beganAt, timeoutMs);
      }
    }
  });

test("[SEL-32] a call that still waits after timeoutMs fails with a definite TIMEOUT that names the holder", async () => {
  const machine = new SimMachine();
  const { keyspace } = await machine.start();
  const [ann, bob] = [machine.client(keyspace, "ann"), machine.client(keyspace, "bob")];
  await machine.until(locks(ann, ["a", "b"]).acquire());
  const given = { timeoutMs: 300 };
  const calls: readonly (readonly [says: RegExp, call: () => Promise<unknown>])[] = [
    [/lock a: was still waiting after 300 ms: held by ann/, () => lock(bob, "a").acquire(given)],
    [/locks a, b.*held by ann/, () => locks(bob, ["a", "b"]).run(() => {}, given)],
    [/held by ann/, () => lock(bob, "a").tryAcquire({ ...given, waitMs: 1_000 })],
    [/barrier all/, () => barrier(bob, "all", { parties: 2 }).arrive(given)],
    [/latch all/, () => latch(bob, "all", { count: 1 }).wait(given)],
  ];
  for (const [pattern, call] of calls) {
    const beganAt = machine.clock.monotonicMs();
    await assert.rejects(machine.until(call()), (error: unknown) => {
      assert.ok(QuorateError.is(error, "TIMEOUT"));
      assert.equal(error.outcome, "definite");
      assert.match(error.message, pattern);
      return true;
    });
    assert.ok(machine.clock.monotonicMs() - beganAt < 350);
  }
  const result = await machine.until(lock(bob, "a").tryAcquire({ waitMs: 100, timeoutMs: 300 }));
  assert.equal(result.ok || result.reason, "timeout");
});

for (const primitive of ["barrier", "latch"] as const)
  test(`[SEL-32] if a compaction ends a waiter's watch, the waiter rereads the ${primitive} with its remaining timeoutMs`, async () => {
    const machine = new SimMachine();
    const { keyspace } = await machine.start();
    const timeouts: (number | undefined)[] = [];
    const compact = async (): Promise<void> => {
      for (const value of ["1", "2"])
        await keyspace.call({ kind: "put", key: utf8("other"), value: utf8(value) });
      const { revision } = await keyspace.call({ kind: "range", key: utf8("other") });
      await keyspace.call({ kind: "compact", revision });
    };
    const compacting: Keyspace = {
      ...keyspace,
      call: async (request, given) => {
        const reply = await keyspace.call(request, given);
        if (request.kind !== "range") return reply;
        timeouts.push(given?.timeoutMs);
        if (timeouts.length === 1 && primitive === "latch") await compact();
        return reply;
      },
      run: async (procedure, args, given) => {
        const ran = await keyspace.run(procedure, args, given);
        await compact();
        return ran;
      },
    };
    const [ann, bob] = [machine.client(keyspace, "ann"), machine.client(compacting, "bob")];
    const wait = { timeoutMs: 60_000 };
    const waits =
      primitive === "barrier"
        ? barrier(bob, "all", { parties: 2 }).arrive(wait)
        : latch(bob, "all", { count: 1 }).wait(wait);
    await machine.pass(1_000);
    const reads = primitive === "barrier" ? 1 : 2;
    assert.equal(timeouts.length, reads);
    for (const each of timeouts)
      assert.ok((each ?? 0) > 58_000 && (each ?? 0) <= 60_000, `${each}`);
    if (primitive === "barrier") await machine.until(barrier(ann, "all", { parties: 2 }).arrive());
    else await machine.until(latch(ann, "all", { count: 1 }).countDown());
    assert.equal((await machine.until<{ readonly ok: boolean }>(waits)).ok, true);
  });

test("[ELE-3] lead() returns if it is aborted right after winning the election (within 60 microtasks)", async () => {
  const machine = new SimMachine();
  const { keyspace } = await machine.start();
  for (let turns = 0; turns < 60; turns++) {
    const stop = new AbortController();
    const abort = async (): Promise<void> => {
      for (let at = 0; at < turns; at++) await Promise.resolve();
      stop.abort();
    };
    const run: Keyspace["run"] = (procedure, args, given) => {
      const reply = keyspace.run(procedure, args, given);
      if (procedure.name.includes("/enter@")) void reply.then(abort);
      return reply;
    };
    const leading = election(machine.client({ ...keyspace, run }, "ann"), "led").lead(
      async ({ signal }) => {
        assert.equal(
          stop.signal.aborted,
          false,
          `the callback started despite an abort after ${turns} microtasks`,
        );
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
      },
      { signal: stop.signal },
    );
    await machine.until(leading);
  }
});

test("[ELE-2] leaving observe() after the first value leaks no watch or listener", async () => {
  const machine = new SimMachine();
  const { driver, keyspace } = await machine.start();
  const { signal } = new AbortController();
  await machine.pass(100);
  const { watchers } = driver.status();
  for (let at = 0; at < 10; at++) {
    const loop = election(machine.client(keyspace, "ann"), "led").observe({ signal });
    await machine.until(loop.next());
    await machine.until(loop.return());
  }
  assert.equal(driver.status().watchers, watchers);
  assert.equal(getEventListeners(signal, "abort").length, 0);
});
