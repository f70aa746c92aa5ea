/** Tests snapshot transfers that race with a newer snapshot or with the member's shutdown. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { prng } from "../../../src/base/prng.ts";
import { SnapshotTransfer } from "../../../src/store/driver/snapshot-transfer.ts";
import { openDirectory } from "../../../src/store/driver/data-directory.ts";
import {
  snapshotName,
  snapshotNames,
  writeSnapshot,
} from "../../../src/store/driver/snapshot-files.ts";
import { Storage } from "../../../src/store/driver/storage.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { Base } from "../../../src/store/keyspace/base.ts";
import type { Disk } from "../../../src/base/ports/disk.ts";
import type { ReplicaInput } from "../../../src/store/replica/inputs.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import { until } from "../../support/until.ts";

function baseAt(index: number): Base {
  const base = new Base();
  for (let at = 1; at <= index; at++)
    base.apply({ index: at, term: 1, time: 1, transactions: [] }, 0);
  return base;
}

test("[REP-11] a transfer restarts if its snapshot is deleted just before it is opened", async () => {
  const disk = new SimDisk({ random: prng(1) }).mount(hostClock);
  const opened = await openDirectory(disk, hostClock, prng(2), { segmentBytes: 16 * 512 });
  await writeSnapshot(disk, hostClock, baseAt(3));
  await writeSnapshot(disk, hostClock, baseAt(5));
  // Simulate a race: a cleanup decides to delete the snapshot just before the transfer marks the
  // snapshot as in use.
  const replacing: Disk = {
    ...disk,
    open: async (name, options) => {
      if (name === snapshotName(3) && (await disk.list()).includes(name)) await disk.remove(name);
      return disk.open(name, options);
    },
  };
  const input = await new Promise<ReplicaInput[]>((resolve, reject) => {
    const steps: ReplicaInput[] = [];
    const step = (given: ReplicaInput): void => {
      steps.push(given);
      if (given.kind === "chunkRead") resolve(steps);
    };
    const storage = new Storage(disk, hostClock, opened);
    const base = (): Base => opened.base;
    const reader = new SnapshotTransfer({ disk: replacing, storage, base, step, failed: reject });
    reader.read({ to: 2, index: 3, offset: 0 });
  });
  assert.deepEqual(input, [
    { kind: "snapshotTaken", index: 5 },
    { kind: "chunkRead", to: 2, index: 3, offset: 0, last: false },
  ]);
});

/**
 * Closes a member that is receiving a snapshot. `during` selects the moment: while the last chunk
 * is written, or while the file is read back. Returns the reported events and errors. The list
 * includes "renamed" if a file was renamed after the close.
 */
async function closeDuring(during: "write" | "read"): Promise<readonly string[]> {
  const [from, to] = [1, 2].map((seed) => new SimDisk({ random: prng(seed) }).mount(hostClock));
  assert.ok(from !== undefined && to !== undefined);
  await writeSnapshot(from, hostClock, baseAt(5));
  const file = await from.open(snapshotName(5), { mode: "read" });
  const data = await file.read(0, 1 << 20);
  const opened = await openDirectory(to, hostClock, prng(3), { segmentBytes: 16 * 512 });
  const events: string[] = [];
  let resume = (): void => {};
  const resumed = new Promise<void>((resolve) => (resume = resolve));
  let isUnderWay = false;
  const block = (): Promise<void> => {
    isUnderWay = true;
    return resumed;
  };
  let isClosed = false;
  const slow: Disk = {
    ...to,
    open: async (name, options) => {
      if (during === "read" && options.mode === "read") await block();
      const under = await to.open(name, options);
      const write = async (offset: number, bytes: Uint8Array): Promise<void> => {
        await under.write(offset, bytes);
        if (during === "write") await block();
      };
      return { ...under, write };
    },
    rename: async (name, other) => {
      if (isClosed) events.push("renamed");
      await to.rename(name, other);
    },
  };
  const transfer = new SnapshotTransfer({
    disk: slow,
    storage: new Storage(to, hostClock, opened),
    base: () => opened.base,
    step: ({ kind }) => events.push(kind),
    failed: (error) => events.push(String(error)),
  });
  const config = { voters: [1, 2], learners: [] };
  const snapshot = { index: 5, term: 1, source: 1, config };
  transfer.write({ snapshot, offset: 0, data, last: true });
  await until(
    () => isUnderWay,
    () => events.join(),
  );
  const closed = transfer.close().then(() => (isClosed = true));
  // `close()` must wait for the blocked disk operation. Give it time to return early, so that the
  // test would catch that bug.
  for (let turn = 0; turn < 20; turn++) await new Promise((done) => setImmediate(done));
  resume();
  await closed;
  await until(
    () => events.length > 0,
    () => "the transfer reported no event",
  );
  return events;
}

test("[DRV-8] close() waits while a received snapshot is read back, and does not install it", async () => {
  assert.deepEqual(await closeDuring("read"), ["chunkWritten"]);
});

test("[DRV-8] closing while the last chunk of a snapshot is written reports no disk error", async () => {
  assert.deepEqual(await closeDuring("write"), ["chunkWritten"]);
});

test("[DRV-9] a local and a received snapshot that finish together remove an old file once", async () => {
  const disk = new SimDisk({ random: prng(1) }).mount(hostClock);
  const opened = await openDirectory(disk, hostClock, prng(2), { segmentBytes: 16 * 512 });
  await writeSnapshot(disk, hostClock, baseAt(3));
  const record = { hardState: { term: 1, vote: 0 }, commit: 9, entries: [], end: 9 };
  let installing: Promise<void> | undefined;
  const remove = async (name: string): Promise<void> => {
    if (installing === undefined) {
      await writeSnapshot(disk, hostClock, baseAt(9));
      installing = storage.write({ ...record, install: { index: 9, term: 1 } });
      // Delay this removal by more disk operations than the installation needs.
      for (let turn = 0; turn < 50; turn++) await disk.list();
    }
    await disk.remove(name);
  };
  const storage = new Storage({ ...disk, remove }, hostClock, opened);
  await storage.snapshot(baseAt(5));
  await installing;
  assert.deepEqual(snapshotNames(await disk.list()), [snapshotName(9)]);
});
