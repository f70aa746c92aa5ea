/**
 * Tests the driver's group commit, expiry, history compaction and shutdown, and its handling of
 * corrupt or incompatible directories.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import { prng } from "../../../src/base/prng.ts";
import type { Clock } from "../../../src/base/ports/clock.ts";
import type { Disk } from "../../../src/base/ports/disk.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import { openDriverWith } from "../../../src/store/driver/driver.ts";
import { FACTORIES, type Factories } from "../../../src/store/driver/factories.ts";
import { Log, segmentName, segmentNumbers } from "../../../src/store/driver/log.ts";
import { snapshotNames } from "../../../src/store/driver/snapshot-files.ts";
import { VERSION_OVERHEAD_BYTES } from "../../../src/store/keyspace/versions.ts";
import { silentMeter, type Meter } from "../../../src/base/ports/meter.ts";
import { Machine, put, SEGMENT_BYTES } from "./machine.ts";

const DAY_MS = 24 * 3_600_000;
test("[DRV-1] commands that arrive during an append are batched into the next append", async () => {
  const machine = new Machine();
  let entries = 0;
  const counter = { add: (by = 1) => void (entries += by) };
  const meter: Meter = { ...silentMeter, counter: () => counter };
  const driver = await machine.open({ meter });
  entries = 0;
  let answered = 0;
  const first = machine.send(driver, put("first"));
  await machine.until(first);
  assert.equal(entries, 1);
  for (let at = 0; at < 50; at++) driver.submit(put(`early-${at}`), undefined, () => answered++);
  while (entries < 2) assert.ok(machine.clock.step());
  for (let at = 0; at < 50; at++) driver.submit(put(`late-${at}`), undefined, () => answered++);
  assert.equal(answered, 0);
  await machine.pass(50);
  assert.deepEqual({ answered, entries }, { answered: 100, entries: 3 });
});

test("[REP-5] a standalone replica gets no Raft tick, sends nothing, and flushes once per command", async () => {
  const machine = new Machine();
  const { clock } = machine;
  const counts = { ticks: 0, messages: 0, flushes: 0 };
  const replica: Factories["replica"] = (parts) => {
    const made = FACTORIES.replica(parts);
    const step = made.step.bind(made);
    made.step = (input, now) => {
      if (input.kind === "tick") counts.ticks += input.count;
      const outputs = step(input, now);
      counts.messages += outputs.filter(({ kind }) => kind === "send").length;
      return outputs;
    };
    return made;
  };
  const mounted = machine.disk.mount(clock);
  const open: Disk["open"] = async (...given) => {
    const file = await mounted.open(...given);
    const counted = (flush: Promise<void>): Promise<void> =>
      flush.then(() => void counts.flushes++);
    return {
      ...file,
      write: (...args) => counted(file.write(...args)),
      sync: () => counted(file.sync()),
    };
  };
  const options = { clock, entropy: prng(4), procedures: procedureSet([]), label: "node" };
  const driver = await machine.until(
    openDriverWith(
      { ...FACTORIES, replica },
      { ...options, disk: { ...mounted, open }, segmentBytes: SEGMENT_BYTES },
    ),
  );
  await machine.pass(1_000);
  counts.flushes = 0;
  for (let at = 0; at < 3; at++) {
    await machine.send(driver, put("key"));
    await machine.pass(1_000);
  }
  assert.deepEqual(counts, { ticks: 0, messages: 0, flushes: 3 });
});

test("[DRV-3] a long read lets a write and a compaction pass, and still returns its own revision", async () => {
  const machine = new Machine();
  // Work takes time: during the read, each look at the clock costs 1 ms.
  let [workedMs, costMs] = [0, 0];
  const clock: Clock = {
    monotonicMs: () => machine.clock.monotonicMs() + (workedMs += costMs),
    wallMs: () => machine.clock.wallMs() + workedMs,
    after: (delayMs, fire) => machine.clock.after(delayMs, fire),
    soon: (fire) => machine.clock.soon(fire),
  };
  const driver = await machine.open({ clock, disk: undefined });
  for (let at = 0; at < 50_000; at++) {
    driver.submit(put(`key-${at}`), undefined, () => {});
    if (at % 1_000 === 0) await machine.pass(1);
  }
  const old = await machine.send(driver, put("last", "old"));
  // With little left to remove, the next compaction would overtake the read.
  await machine.send(driver, { kind: "compact", revision: old.revision, physical: true });
  costMs = 1;
  let reply: Reply | undefined;
  const all = {
    kind: "range",
    key: utf8("a"),
    end: utf8("z"),
    consistency: "serializable",
  } as const;
  driver.submit(all, undefined, (received) => (reply = received));
  const { revision } = await machine.send(driver, put("last", "new"));
  await machine.send(driver, { kind: "compact", revision });
  const wasRunning = reply === undefined;
  await machine.pass(1);
  assert.ok(wasRunning, "the read must let other requests pass");
  assert.ok(reply?.ok === true && "kvs" in reply.response);
  assert.deepEqual([reply.response.kvs.length, reply.response.kvs.at(-1)?.value], [50_001, "old"]);
});

test("[LOG-7] data recovered after a kill survives a later power cut (80 seeds)", async () => {
  let read = 0;
  for (let seed = 1; seed <= 80; seed++) {
    const machine = new Machine(seed);
    const driver = await machine.open();
    // Vary the number of writes, so that some kills interrupt the creation of a segment or
    // snapshot.
    for (let at = 0; at < seed % 8; at++)
      await machine.send(driver, put(`key-${at}`, "v".repeat(900)));
    driver.submit(put("last", "v".repeat(1_500)), undefined, () => {});
    await machine.pass(seed % 5);
    machine.kill();
    const second = await machine.open();
    const { revision, count } = await machine.send(second, { kind: "range", key: utf8("last") });
    const { revision: next } = await machine.send(second, put("next"));
    read += count;
    machine.crash();
    const third = await machine.open();
    const found = await machine.send(third, { kind: "range", key: utf8("last") });
    assert.equal(found.count, count, `seed ${seed}: a recovered write was lost`);
    assert.equal(found.revision, next);
    assert.equal(next, revision + 1);
  }
  assert.ok(read > 10, `the last write survived the kill in only ${read} of 80 runs`);
});

test("[DRV-4] a lease expires by elapsed time, not by jumps of the wall clock", async () => {
  const machine = new Machine();
  const driver = await machine.open();
  const { id } = await machine.send(driver, { kind: "leaseGrant", id: 0n, ttlMs: 60_000 });
  await machine.send(driver, { ...put("held"), lease: id });
  for (const jumpMs of [DAY_MS, -2 * DAY_MS]) {
    machine.clock.jump(jumpMs);
    await machine.pass(20_000);
    const left = await machine.send(driver, { kind: "leaseTimeToLive", id, keys: true });
    assert.equal(left.keys.length, 1);
    assert.ok(left.ttlMs > 15_000, `${left.ttlMs} ms are left after 20 s and a jump by ${jumpMs}`);
  }
  assert.deepEqual(driver.status().alarms, ["CLOCK"]);
  await machine.pass(25_000);
  assert.equal((await machine.send(driver, { kind: "leaseTimeToLive", id })).ttlMs, -1);
  assert.equal((await machine.send(driver, { kind: "range", key: utf8("held") })).count, 0);
});

test("[DRV-4] a lease has its full TTL after a restart, however long the machine was off", async () => {
  const machine = new Machine();
  const first = await machine.open();
  const { id } = await machine.send(first, { kind: "leaseGrant", id: 0n, ttlMs: 60_000 });
  machine.crash(DAY_MS / 2);
  const second = await machine.open();
  const left = await machine.send(second, { kind: "leaseTimeToLive", id });
  assert.ok(left.ttlMs > 59_000, `${left.ttlMs} ms are left`);
  await machine.pass(61_000);
  assert.equal((await machine.send(second, { kind: "leaseTimeToLive", id })).ttlMs, -1);
});

test("[DRV-5] a node that restarts more than a day later adopts the wall clock and raises the CLOCK alarm", async () => {
  const machine = new Machine();
  await machine.send(await machine.open(), put("kept"));
  machine.crash(7 * DAY_MS);
  const driver = await machine.open();
  assert.equal((await machine.send(driver, { kind: "range", key: utf8("kept") })).count, 1);
  assert.equal(driver.status().time, machine.clock.wallMs());
  await machine.pass(1_000);
  assert.deepEqual(driver.status().alarms, ["CLOCK"]);
});

test("[DRV-6] a client's caller id expires only after callerIdleMs without requests", async () => {
  const machine = new Machine();
  const driver = await machine.open({ callerIdleMs: 10_000 });
  await machine.send(driver, { kind: "callerOpen", id: 1n });
  await machine.send(driver, { kind: "callerOpen", id: 2n });
  for (let sequence = 1; sequence <= 8; sequence++) {
    await machine.pass(3_000);
    await machine.send(driver, put("used", String(sequence)), {
      id: 2n,
      sequence,
      firstUnacked: sequence,
    });
  }
  const idle = await machine.reply(driver, put("idle"), { id: 1n, sequence: 1, firstUnacked: 1 });
  assert.ok(!idle.ok);
  assert.deepEqual([idle.failure.code, idle.failure.outcome], ["CALLER_UNKNOWN", "indefinite"]);
  assert.equal((await machine.send(driver, { kind: "range", key: utf8("idle") })).count, 0);
});

test("[DRV-7] history older than historyMs is compacted, and current values are kept", async () => {
  const machine = new Machine();
  const driver = await machine.open({ historyMs: 60_000 });
  const { revision } = await machine.send(driver, put("key", "old"));
  await machine.pass(30_000);
  const newer = await machine.send(driver, put("key", "new"));
  const read = (at: number): Promise<Reply> =>
    machine.reply(driver, { kind: "range", key: utf8("key"), revision: at });
  const kept = await read(revision);
  assert.ok(kept.ok && "kvs" in kept.response && kept.response.kvs[0]?.value === "old");
  // A version is compacted only when the version that replaced it is older than `historyMs`.
  for (let minute = 0; minute < 3; minute++) {
    await machine.send(driver, put("other"));
    await machine.pass(61_000);
  }
  const gone = await read(revision);
  assert.ok(!gone.ok && gone.failure.code === "COMPACTED");
  const present = await read(newer.revision);
  assert.ok(present.ok && "kvs" in present.response && present.response.kvs[0]?.value === "new");
});

test("[DRV-7] history is compacted when it exceeds historyRevisions by a tenth", async () => {
  const machine = new Machine();
  const driver = await machine.open({ historyMs: Infinity, historyRevisions: 100 });
  for (let at = 0; at < 100; at++) await machine.send(driver, put("key", String(at)));
  await machine.pass(1_000);
  assert.equal(driver.status().compactRevision, 0);
  for (let at = 0; at < 11; at++) await machine.send(driver, put("key", String(at)));
  await machine.pass(1_000);
  const { revision, compactRevision } = driver.status();
  assert.equal(revision - compactRevision, 100);
});

test("[DRV-7] history is halved when it exceeds historyBytes, regardless of its age", async () => {
  const machine = new Machine();
  const driver = await machine.open({ historyBytes: 20_000 });
  for (let at = 0; at < 100; at++) await machine.send(driver, put("key", "x".repeat(1_000)));
  await machine.pass(1_000);
  const { revision, compactRevision } = driver.status();
  assert.ok(compactRevision > revision / 3, `compacted to ${compactRevision} of ${revision}`);
});

test("[DRV-7] a restart does not reset the age of history", async () => {
  for (const clean of [true, false]) {
    const machine = new Machine();
    const first = await machine.open({ historyMs: 60_000 });
    const { revision } = await machine.send(first, put("key", "oldest"));
    await machine.pass(30_000);
    await machine.send(first, put("key", "older"));
    await machine.pass(20_000);
    await machine.send(first, put("key", "new"));
    if (clean) await machine.until(first.close());
    machine.crash();
    const again = await machine.open({ historyMs: 60_000 });
    const read: Request = { kind: "range", key: utf8("key"), revision };
    assert.ok((await machine.reply(again, read)).ok);
    // After this wait, the second version and its successor are both more than a minute old.
    await machine.pass(65_000);
    await machine.send(again, put("other"));
    await machine.pass(1_000);
    const gone = await machine.reply(again, read);
    assert.ok(
      !gone.ok && gone.failure.code === "COMPACTED",
      clean ? "from a snapshot" : "from the log",
    );
  }
});

test("[DRV-8] close() completes pending requests, rejects new requests and writes a snapshot", async () => {
  const machine = new Machine();
  const driver = await machine.open();
  let acknowledged = 0;
  for (let at = 0; at < 20; at++)
    driver.submit(put(`key-${at}`), undefined, (reply) => void (acknowledged += reply.ok ? 1 : 0));
  const closing = driver.close();
  const late = await machine.reply(driver, put("late"));
  assert.ok(!late.ok);
  assert.deepEqual([late.failure.code, late.failure.outcome], ["SHUTDOWN", "definite"]);
  await machine.until(closing);
  assert.equal(driver.close(), closing);
  assert.equal(acknowledged, 20);
  machine.crash();
  assert.equal(
    snapshotNames(await machine.until(machine.disk.mount(machine.clock).list())).length,
    1,
  );
  const again = await machine.open();
  assert.equal(
    (await machine.send(again, { kind: "range", key: utf8("key-"), end: utf8("key.") })).count,
    20,
  );
});

/** The stored size of one version with a 3-byte key and a 4-byte value. */
const ONE_VERSION_BYTES = 3 + 4 + VERSION_OVERHEAD_BYTES;

test("[DRV-12] a physical compaction does not reply until old versions are freed, even if it must wait for a snapshot", async () => {
  const machine = new Machine();
  const driver = await machine.open({ snapshotLogBytes: 2 * SEGMENT_BYTES });
  let heldBack = 0;
  for (let at = 0; at < 100; at++) {
    const before = await machine.send(driver, put("key", "once"));
    const { revision } = await machine.send(driver, put("key", "more"));
    // Without `physical`, a compaction replies at once. If an old version remains, a snapshot in
    // progress still needs it.
    await machine.send(driver, { kind: "compact", revision: before.revision });
    if (driver.status().bytes > 2 * ONE_VERSION_BYTES) heldBack++;
    await machine.send(driver, { kind: "compact", revision, physical: true });
    assert.equal(driver.status().bytes, ONE_VERSION_BYTES);
  }
  assert.ok(heldBack > 0, "no snapshot was being written at any compaction");
});

test("[DRV-12] close() lets a pending physical compaction finish", async () => {
  const machine = new Machine();
  const driver = await machine.open();
  const { revision } = await machine.send(driver, put("key"));
  const compacting = machine.send(driver, { kind: "compact", revision, physical: true });
  const closing = driver.close();
  await machine.until(compacting);
  await machine.until(closing);
});

test("[STEP-11] log replay yields to the event loop after every 64 KiB", async () => {
  const machine = new Machine();
  const disk = machine.disk.mount(machine.clock);
  const shape = { disk, logId: 7, segmentBytes: 1 << 20 };
  const entry = new Uint8Array(3_000).fill(1);
  const giveWay = (): Promise<void> => new Promise((resolve) => machine.clock.soon(resolve));
  const log = await machine.until(Log.open({ ...shape, giveWay }, () => 0));
  const entries = 200;
  for (let at = 1; at <= entries; at++) await machine.until(log.append(entry, at));
  await machine.until(log.close());
  let between = 0;
  let most = 0;
  let yields = 0;
  const counting = (): Promise<void> => {
    between = 0;
    yields++;
    return giveWay();
  };
  let index = 0;
  const read = (bytes: Uint8Array): number => {
    between += bytes.length;
    most = Math.max(most, between);
    return ++index;
  };
  const again = await machine.until(Log.open({ ...shape, giveWay: counting }, read));
  await machine.until(again.close());
  assert.equal(index, entries);
  assert.ok(most <= (64 << 10) + entry.length, `${most} bytes were replayed without yielding`);
  assert.ok(yields >= (entries * entry.length) >> 16, `replay yielded ${yields} times`);
});

test("[LOG-5] an entry too large for the short first segment is written to the next segment and recovered", async () => {
  const segmentBytes = 4 << 20;
  for (const before of [0, 3]) {
    const machine = new Machine();
    const first = await machine.open({ segmentBytes });
    const file = await machine.until(
      machine.disk.mount(machine.clock).open(segmentName(1), { mode: "read" }),
    );
    assert.equal(await machine.until(file.size()), 1 << 20);
    for (let at = 0; at < before; at++) await machine.send(first, put(`key-${at}`));
    const value = utf8("v".repeat(5 << 18));
    await machine.send(first, { kind: "put", key: utf8("long"), value });
    machine.crash();
    const again = await machine.open({ segmentBytes });
    const { kvs } = await machine.send(again, { kind: "range", key: utf8("long") });
    assert.equal(kvs[0]?.value, value);
    await machine.send(again, put("after"));
    await machine.until(again.close());
  }
});

test("[LOG-6] a power cut while old log segments are deleted never leaves the log empty", async () => {
  const shape = { logId: 7, segmentBytes: 4 * 512, giveWay: () => Promise.resolve() };
  let emptied = 0;
  for (let round = 0; round < 200; round++) {
    const machine = new Machine(round);
    const log = await machine.until(
      Log.open({ ...shape, disk: machine.disk.mount(machine.clock) }, () => 0),
    );
    for (let at = 1; at <= 4; at++) await machine.until(log.append(new Uint8Array(9), at));
    // The fifth entry does not fit in the first segment.
    log.append(new Uint8Array(9), 5).catch(assert.fail);
    await machine.pass(round % 8);
    log.trim(9).catch(assert.fail);
    await machine.pass(round % 5);
    machine.crash();
    const disk = machine.disk.mount(machine.clock);
    let batches = 0;
    await machine.until(Log.open({ ...shape, disk }, () => ++batches));
    if (batches === 0) emptied++;
  }
  assert.equal(emptied, 0);
});

/** Returns a stopped machine whose directory has a snapshot and later log entries. */
async function populatedMachine(): Promise<Machine> {
  const machine = new Machine();
  const driver = await machine.open({ snapshotLogBytes: 2 * SEGMENT_BYTES });
  for (let at = 0; at < 60; at++) await machine.send(driver, put(`key-${at}`));
  await machine.pass(1_000);
  for (let at = 0; at < 8; at++) await machine.send(driver, put(`late-${at}`));
  // Let the background work finish.
  await machine.pass(1_000);
  machine.crash();
  return machine;
}

async function openError(machine: Machine): Promise<QuorateError> {
  try {
    await machine.open();
  } catch (error) {
    if (QuorateError.is(error)) return error as QuorateError;
    throw error;
  }
  throw new Error("expected opening to fail");
}

test("[LOG-2] opening fails if the snapshot is corrupt, or if the snapshot, a segment or the identity file is missing", async () => {
  const remove =
    (...gone: readonly string[]) =>
    async (machine: Machine): Promise<void> => {
      const disk = machine.disk.mount(machine.clock);
      for (const name of gone) await machine.until(disk.remove(name));
      await machine.until(disk.syncDirectory());
    };
  const machine = await populatedMachine();
  const names = await machine.until(machine.disk.mount(machine.clock).list());
  const snapshot = snapshotNames(names)[0] ?? "";
  const numbers = segmentNumbers(names);
  const middle = segmentName(numbers[1] ?? 0);
  const flipBit =
    (offset: number) =>
    (each: Machine): void => {
      each.disk.damage(snapshot, (bytes) => {
        bytes[offset] = (bytes[offset] ?? 0) ^ 0x10;
      });
    };
  const cases: readonly (readonly [string, (each: Machine) => void | Promise<void>, RegExp])[] = [
    ["a flipped bit in the snapshot", flipBit(60), /snapshot/],
    ["a flipped bit in the snapshot's first length field", flipBit(1), /snapshot/],
    ["no snapshot", remove(...snapshotNames(names)), /log/],
    ["a missing segment", remove(middle), /log/],
    ["no identity file", remove("identity.json"), /directory/],
  ];
  for (const [what, corrupt, object] of cases) {
    const corrupted = await populatedMachine();
    await corrupt(corrupted);
    const error = await openError(corrupted);
    assert.equal(error.code, "DAMAGED", what);
    assert.match(error.object, object, what);
    assert.notEqual(error.failure.remedy, "");
  }
});

test("[FMT-1] an unsupported format fails with LAYOUT, and the error names the found and supported formats", async () => {
  for (const format of ["6", "3"]) {
    const machine = await populatedMachine();
    machine.disk.damage("identity.json", (bytes) => {
      const at = Buffer.from(bytes).indexOf('"format": 5') + '"format": '.length;
      bytes[at] = format.charCodeAt(0);
    });
    const error = await openError(machine);
    assert.equal(error.code, "LAYOUT");
    assert.match(error.failure.what, new RegExp(`format ${format}.*formats 4 to 5`));
  }
});
