/** Tests overloads in virtual time, with a server that executes one request at a time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../src/base/bytes.ts";
import type { QuorateError } from "../../../src/base/errors.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { CALLER_WINDOW_MAX } from "../../../src/contract/requests.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import { VirtualServers } from "../../server/virtual-servers.ts";

const REQUEST_MS = 5;
const TIMEOUT_MS = 4_000;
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
  test(`[SEND-OVERLOAD] a server keeps its rate at ${load} times its capacity, and gets no call whose error is definite`, async () => {
    const { world, counts, offer } = await setUp();
    await offer(load, 2 * TIMEOUT_MS);
    const before = counts.succeeded;
    await offer(load, 3 * TIMEOUT_MS);
    const share = ((counts.succeeded - before) * REQUEST_MS) / (3 * TIMEOUT_MS);
    assert.ok(share > 0.9, `${share} of the capacity was used`);
    await world.clock.advance(TIMEOUT_MS);
    assert.equal(counts.received, counts.made - counts.unsent);
  });

test("[SEND-OVERLOAD] a flood of one kind of request lets the other kinds through in time", async () => {
  const { world, keyspace, offer } = await setUp();
  await offer(2, 3 * TIMEOUT_MS);
  await world.clock.runUntil(keyspace.call({ kind: "status" }, { timeoutMs: TIMEOUT_MS / 3 }));
});

test("[SEND-OVERLOAD] a stall of half the timeout refuses no call", async () => {
  const { counts, occupy, offer } = await setUp();
  await offer(0.7, TIMEOUT_MS);
  occupy(0.5 * TIMEOUT_MS);
  await offer(0.7, 3 * TIMEOUT_MS);
  assert.equal(counts.refused, 0);
});

test("[SEND-OVERLOAD] an outage refuses no call", async () => {
  const { counts, occupy, offer } = await setUp();
  await offer(0.7, TIMEOUT_MS);
  occupy(10 * TIMEOUT_MS);
  await offer(2, 2 * TIMEOUT_MS);
  assert.equal(counts.refused, 0);
});

test("[SEND-OVERLOAD] an outage that follows an overload refuses no call after one timeout of silence", async () => {
  const { counts, occupy, offer } = await setUp();
  await offer(2, 3 * TIMEOUT_MS);
  occupy(10 * TIMEOUT_MS);
  await offer(2, 1.5 * TIMEOUT_MS);
  const before = counts.refused;
  await offer(2, TIMEOUT_MS);
  assert.ok(before > 0);
  assert.equal(counts.refused, before);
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

test("[SEND-WINDOW] a heartbeat passes a burst that takes ten seconds, and the burst succeeds", async () => {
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

test("[SEND-OVERLOAD] an impatient call does not fail a burst of patient ones", async () => {
  const { world, counts, put } = await setUp();
  for (let at = 0; at < 1_800; at++) void put(10_000);
  await world.clock.advance(2_000);
  void put(1_000);
  await world.clock.advance(8_000);
  assert.deepEqual([counts.succeeded, counts.refused], [1_800, 0]);
});
