/** Tests admission control in virtual time, with a server that executes one request at a time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../src/base/bytes.ts";
import type { QuorateError } from "../../src/base/errors.ts";
import { Admission } from "../../src/contract/admission.ts";
import { procedureSet } from "../../src/contract/procedure.ts";
import { CALLER_WINDOW_MAX } from "../../src/contract/requests.ts";
import { SendWindow, type WindowCall } from "../../src/contract/send-window.ts";
import type { Driver } from "../../src/store/driver/api.ts";
import { openDriver } from "../../src/store/driver/driver.ts";
import { VirtualServers } from "../server/virtual-servers.ts";

const REQUEST_MS = 5;
const TIMEOUT_MS = 2_000;
const PUT = { kind: "put", key: "k" as Bytes, value: "v" as Bytes } as const;

async function setUp() {
  const world = new VirtualServers(1);
  const { clock, random: entropy } = world.machine;
  const options = { clock, entropy, procedures: procedureSet([]), label: "slow" };
  const driver = await world.clock.runUntil(openDriver(options));
  const counts = { made: 0, received: 0, succeeded: 0, refused: 0, unsent: 0 };
  let freeAtMs = 0;
  const occupy = (ms: number): number => {
    freeAtMs = Math.max(freeAtMs, clock.monotonicMs()) + ms;
    return freeAtMs - clock.monotonicMs();
  };
  const submit = driver.submit.bind(driver);
  driver.submit = (...args: Parameters<Driver["submit"]>) => {
    if (args[0].kind === "put") counts.received++;
    clock.after(occupy(REQUEST_MS), () => submit(...args));
  };
  world.serve(driver);
  const keyspace = await world.connect();
  const put = async (timeoutMs = TIMEOUT_MS): Promise<void> => {
    counts.made++;
    try {
      await keyspace.call(PUT, { timeoutMs });
      counts.succeeded++;
    } catch (error) {
      const { code, outcome } = error as QuorateError;
      if (code === "OVERLOADED" && outcome === "definite") counts.refused++;
      if (outcome === "definite") counts.unsent++;
    }
  };
  /** Makes calls at `load` times the capacity. */
  const offer = async (load: number, forMs: number): Promise<void> => {
    for (let atMs = 0; atMs < forMs; atMs += REQUEST_MS / load) clock.after(atMs, () => void put());
    await world.clock.advance(forMs);
  };
  return { world, keyspace, counts, occupy, put, offer };
}

for (const load of [2, 5])
  test(`[PROC-ADMIT] a server keeps its rate at ${load} times its capacity, and gets no call whose error is definite`, async () => {
    const { world, counts, offer } = await setUp();
    await offer(load, 5 * TIMEOUT_MS);
    const before = counts.succeeded;
    await offer(load, 1_000 * REQUEST_MS);
    assert.ok(counts.succeeded - before > 900, `${counts.succeeded - before} of 1,000 succeeded`);
    await world.clock.advance(TIMEOUT_MS);
    assert.equal(counts.received, counts.made - counts.unsent);
  });

test("[PROC-ADMIT] a flood of one kind of request lets the other kinds through in time", async () => {
  const { world, keyspace, offer } = await setUp();
  await offer(2, 3 * TIMEOUT_MS);
  await world.clock.runUntil(keyspace.call({ kind: "status" }, { timeoutMs: TIMEOUT_MS / 3 }));
});

test("[PROC-ADMIT] one stall refuses no call", async () => {
  const { counts, occupy, offer } = await setUp();
  await offer(0.7, TIMEOUT_MS);
  occupy(0.8 * TIMEOUT_MS);
  await offer(0.7, 3 * TIMEOUT_MS);
  assert.equal(counts.refused, 0);
});

test("[PROC-ADMIT] a backlog that ends in time refuses no call, even after an earlier overload", async () => {
  const { world, counts, offer } = await setUp();
  await offer(2, 3 * TIMEOUT_MS);
  await world.clock.advance(2 * TIMEOUT_MS);
  counts.made = counts.succeeded = 0;
  await offer(0.85 * TIMEOUT_MS, 1);
  await offer(1, 2 * TIMEOUT_MS);
  await world.clock.advance(TIMEOUT_MS);
  assert.equal(counts.succeeded, counts.made);
});

test("[PROC-ADMIT] an outage refuses no call", async () => {
  const { counts, occupy, offer } = await setUp();
  await offer(0.7, TIMEOUT_MS);
  occupy(10 * TIMEOUT_MS);
  await offer(3, 2 * TIMEOUT_MS);
  assert.equal(counts.refused, 0);
});

test("[PROC-ADMIT] an outage that follows an overload refuses no call after one timeout of silence", async () => {
  const { counts, occupy, offer } = await setUp();
  await offer(2, 3 * TIMEOUT_MS);
  occupy(10 * TIMEOUT_MS);
  await offer(2, 1.5 * TIMEOUT_MS);
  const before = counts.refused;
  await offer(2, TIMEOUT_MS);
  assert.ok(before > 0);
  assert.equal(counts.refused, before);
});

test("[PROC-ADMIT] a caller that retries OVERLOADED at once does not block the event loop", async () => {
  const { world, counts, put, offer } = await setUp();
  await offer(2, 3 * TIMEOUT_MS);
  // These calls take the last places in the backlog.
  for (let at = 0; at < 10; at++) void put();
  await world.clock.advance(0);
  counts.refused = 0;
  const retry = async (): Promise<void> => {
    let turns = 0;
    for (let attempt = 1; attempt <= 3; attempt++) {
      world.machine.clock.soon(() => turns++);
      await put();
      assert.deepEqual([counts.refused, turns], [attempt, attempt]);
    }
  };
  await world.clock.runUntil(retry());
});

test("[REM-8] a write that the server's window would refuse is not sent", async () => {
  const { world, counts, occupy, put } = await setUp();
  occupy(TIMEOUT_MS);
  // A write that has timed out keeps its stamp until its reply arrives.
  for (let at = 1; at <= CALLER_WINDOW_MAX + 100; at++) {
    void put(5);
    if (at % 4 === 0) await world.clock.advance(0.25);
  }
  assert.deepEqual([counts.received, counts.refused], [CALLER_WINDOW_MAX, 100]);
});

test("[PROC-WINDOW] a heartbeat passes a burst that takes ten seconds, and the burst succeeds", async () => {
  const { world, keyspace, counts, put } = await setUp();
  const { id } = await world.clock.runUntil(
    keyspace.call({ kind: "leaseGrant", id: 1n, ttlMs: 60_000 }),
  );
  for (let at = 0; at < 10_000 / REQUEST_MS; at++) void put(11_000);
  while (world.clock.elapsedMs < 10_000)
    await world.clock.runUntil(keyspace.call({ kind: "leaseKeepAlive", id }, { timeoutMs: 3_000 }));
  await world.clock.advance(1_000);
  assert.equal(counts.succeeded, counts.made);
});

for (const [replyMs, factor] of [
  [100, 5],
  [2_000, 2],
] as const)
  test(`[PROC-WINDOW] the window grows ${factor}-fold if replies take ${replyMs} ms at any load, and keeps the order`, async () => {
    const { clock: time, machine } = new VirtualServers(0);
    const window = new SendWindow(machine.clock, Infinity);
    const sent: number[] = [];
    for (let at = 0; at < 100; at++) {
      const send = (): void => {
        sent.push(at);
        machine.clock.after(replyMs, () => window.remove(call, true));
      };
      const call: WindowCall = {
        bytes: 64 << 10,
        isWanted: () => true,
        send,
      };
      window.add(call, machine.clock.monotonicMs());
    }
    await time.advance(2.5 * replyMs);
    assert.deepEqual(sent, [...Array(1 + factor + factor ** 2).keys()]);
  });

test("[PROC-ADMIT] an impatient call does not fail a burst of patient ones", async () => {
  const { world, counts, put } = await setUp();
  for (let at = 0; at < 1_800; at++) void put(10_000);
  await world.clock.advance(2_000);
  void put(1_000);
  await world.clock.advance(8_000);
  assert.deepEqual([counts.succeeded, counts.refused], [1_800, 1]);
});

test("[PROC-WINDOW] close sends the writes that wait for the window", async () => {
  const { world, keyspace, counts, put } = await setUp();
  for (let at = 0; at < 300; at++) void put();
  await keyspace.close();
  await world.clock.advance(100);
  assert.equal(counts.received, 300);
});

test("[PROC-WINDOW] the procedures of one primitive keep their order, and hold up no other primitive", () => {
  const admission = new Admission(new VirtualServers(0).machine.clock, "x");
  const sent: string[] = [];
  for (const procedure of ["a/lock/many@1", "a/lock/many@1", "a/lock/one@1", "a/queue/add@1"]) {
    const request = { kind: "run", procedure, args: "x".repeat(64 << 10) as Bytes } as const;
    void admission.call(
      request,
      {},
      () => void sent.push(procedure),
      () => undefined,
    );
  }
  assert.deepEqual(sent, ["a/lock/many@1", "a/queue/add@1"]);
});

test("[PROC-URGENT] a flood of urgent calls holds up no other primitive, and no call passes it", () => {
  const admission = new Admission(new VirtualServers(0).machine.clock, "x");
  const sent: string[] = [];
  const call = (procedure: string, isUrgent: boolean): void => {
    const request = { kind: "run", procedure, args: "x".repeat(1 << 10) as Bytes } as const;
    const send = (): void => void sent.push(procedure);
    void admission.call(request, { isUrgent }, send, () => undefined);
  };
  for (let at = 0; at < 5_000; at++) call("a/lock/extend@1", true);
  call("a/lock/leave@1", true);
  call("a/lock/join@1", false);
  call("a/queue/turns@1", true);
  assert.deepEqual(sent.slice(1_023), ["a/lock/extend@1", "a/queue/turns@1"]);
  admission.flush();
  assert.deepEqual(sent.slice(5_001), ["a/lock/leave@1", "a/lock/join@1"]);
});

test("[PROC-WINDOW] a later burst does not rely on the speed of an earlier one", async () => {
  const { clock: time, machine } = new VirtualServers(0);
  const window = new SendWindow(machine.clock, Infinity);
  for (let burst = 0; burst < 2; burst++) {
    let sent = 0;
    for (let at = 0; at < 20; at++) {
      const send = (): void => {
        sent++;
        machine.clock.after(10, () => window.remove(call, true));
      };
      const call: WindowCall = { bytes: 64 << 10, isWanted: () => true, send };
      window.add(call, machine.clock.monotonicMs());
    }
    assert.equal(sent, 1);
    await time.advance(5_000);
  }
});
