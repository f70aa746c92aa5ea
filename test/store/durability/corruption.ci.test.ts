/**
 * Tests recovery from a corrupt log. A torn last batch is truncated. Any other corruption fails
 * with an error that names its location. Corrupt data is never served.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { QuorateError } from "../../../src/base/errors.ts";
import { prng } from "../../../src/base/prng.ts";
import { procedureSet } from "../../../src/contract/procedure.ts";
import type { Reply, Request } from "../../../src/contract/requests.ts";
import { openDriver } from "../../../src/store/driver/driver.ts";
import type { Driver } from "../../../src/store/driver/api.ts";
import { segmentName } from "../../../src/store/driver/log.ts";
import { rounds } from "../../support/effort.ts";
import type { Disk } from "../../../src/base/ports/disk.ts";
import { SECTOR_BYTES } from "../../../src/store/replica/log-format.ts";
import { SimClock } from "../../support/sim-clock.ts";
import { SimDisk } from "../../../src/testing/simulator/sim-disk.ts";
import { until } from "./machine.ts";

const SECTORS = 24;
const SEGMENT = segmentName(1);
const WRITES = 6;

function open(disk: SimDisk, clock: SimClock): Promise<Driver> {
  const entropy = prng(9);
  return until(
    clock,
    openDriver({
      disk: disk.mount(clock),
      clock,
      entropy,
      procedures: procedureSet([]),
      label: "node",
      segmentBytes: SECTORS * SECTOR_BYTES,
    }),
  );
}

function send(driver: Driver, clock: SimClock, request: Request): Promise<Reply> {
  return until(clock, new Promise((resolve) => driver.submit(request, undefined, resolve)));
}

/**
 * Writes a few batches and cuts the power right after the last acknowledgement. The last batch
 * spans several sectors.
 */
async function writeLog(): Promise<{ readonly disk: SimDisk; readonly used: number }> {
  const clock = new SimClock();
  const disk = new SimDisk({ random: prng(1) });
  const driver = await open(disk, clock);
  for (let at = 0; at < WRITES; at++) {
    const value = utf8("x".repeat(at === WRITES - 1 ? 1_200 : 20));
    const reply = await send(driver, clock, { kind: "put", key: utf8(`key-${at}`), value });
    assert.ok(reply.ok);
  }
  disk.crash();
  let used = 0;
  const bytes = disk.stable(SEGMENT);
  for (let at = 0; at < bytes.length; at++)
    if (bytes[at] !== 0) used = Math.floor(at / SECTOR_BYTES) + 1;
  return { disk, used };
}

/**
 * Opens the store. Returns how many acknowledged writes survived, or the error code if opening
 * fails.
 */
async function tryReopen(disk: SimDisk): Promise<number | string> {
  const clock = new SimClock(0, 1_700_000_060_000);
  try {
    const driver = await open(disk, clock);
    let found = 0;
    for (let at = 0; at < WRITES; at++) {
      const reply = await send(driver, clock, { kind: "range", key: utf8(`key-${at}`) });
      assert.ok(reply.ok && "kvs" in reply.response);
      const kv = reply.response.kvs[0];
      if (kv !== undefined) assert.match(kv.value, /^x+$/, "read a value that was never written");
      if (kv !== undefined && found === at) found++;
    }
    return found;
  } catch (error) {
    if (!QuorateError.is(error)) throw error;
    assert.match(error.object, /log/);
    return error.code;
  }
}

test("[LOG-2] opening fails with DAMAGED if any byte of the log is corrupt", async () => {
  const { disk, used } = await writeLog();
  const length = used * SECTOR_BYTES;
  for (const round of rounds({ count: length, ms: 4_000 })) {
    // Step by a prime, so that even a few rounds touch all sectors. Enough rounds reach every byte.
    const at = (round * 521) % length;
    for (const mask of [0x01, 0x80, 0xff]) {
      const copy = disk.clone(prng(1));
      copy.damage(SEGMENT, (bytes) => {
        bytes[at] = (bytes[at] ?? 0) ^ mask;
      });
      assert.equal(await tryReopen(copy), "DAMAGED", `byte ${at} ^ ${mask}`);
    }
  }
});

test("[LOG-1] recovery truncates a last batch with zeroed sectors and keeps all earlier batches", async () => {
  const { disk, used } = await writeLog();
  const last = 3;
  for (let subset = 1; subset < 1 << last; subset++) {
    const copy = disk.clone(prng(1));
    copy.damage(SEGMENT, (bytes) => {
      for (let sector = 0; sector < last; sector++) {
        const at = (used - last + sector) * SECTOR_BYTES;
        if ((subset & (1 << sector)) !== 0) bytes.fill(0, at, at + SECTOR_BYTES);
      }
    });
    assert.equal(
      await tryReopen(copy),
      WRITES - 1,
      `zeroed sectors ${subset.toString(2)} of the last batch`,
    );
  }
  assert.equal(await tryReopen(disk.clone(prng(1))), WRITES, "an intact log must have every write");
});

test("[LOG-2] opening fails with DAMAGED if a file has the wrong length or a sector before the last batch is zeroed", async () => {
  const { disk, used } = await writeLog();
  for (let sector = 0; sector < used - 3; sector++) {
    const copy = disk.clone(prng(1));
    copy.damage(SEGMENT, (bytes) =>
      bytes.fill(0, sector * SECTOR_BYTES, (sector + 1) * SECTOR_BYTES),
    );
    assert.equal(await tryReopen(copy), "DAMAGED", `sector ${sector}`);
  }
  for (const by of [-1, -SECTOR_BYTES, SECTOR_BYTES]) {
    const copy = disk.clone(prng(1));
    copy.resize(SEGMENT, by);
    assert.equal(await tryReopen(copy), "DAMAGED", `length ${by}`);
  }
});

test("[LOG-3] a failed write or flush stops the node, and is neither acknowledged nor retried", async () => {
  for (let failAfter = 0; failAfter < 6; failAfter++) {
    for (const failWith of ["EIO: i/o error, write", "ENOSPC: no space left on device, write"]) {
      const clock = new SimClock();
      const disk = new SimDisk({ random: prng(failAfter + 1) });
      const driver = await open(disk, clock);
      let stopped = "";
      driver.onStopped((reason) => {
        stopped = reason.code;
      });
      disk.failAfter = failAfter;
      disk.failWith = failWith;
      let acknowledged = 0;
      for (let at = 0; stopped === "" && at < 3 * SECTORS; at++) {
        const reply = await send(driver, clock, {
          kind: "put",
          key: utf8(`key-${at}`),
          value: utf8("x"),
        });
        if (reply.ok) acknowledged++;
        else
          assert.deepEqual([reply.failure.code, reply.failure.outcome], ["SHUTDOWN", "indefinite"]);
      }
      assert.equal(stopped, "DISK");
      const later = await send(driver, clock, {
        kind: "put",
        key: utf8("later"),
        value: utf8("x"),
      });
      assert.ok(!later.ok && later.failure.outcome === "definite");
      disk.crash();
      const found = await countRecovered(disk, acknowledged);
      assert.ok(
        found >= acknowledged,
        `${found} of ${acknowledged} acknowledged writes (${failWith} at ${failAfter})`,
      );
    }
  }
});

async function countRecovered(disk: SimDisk, most: number): Promise<number> {
  const clock = new SimClock(0, 1_700_000_060_000);
  const driver = await open(disk, clock);
  let found = 0;
  for (let at = 0; at < most; at++) {
    const reply = await send(driver, clock, { kind: "range", key: utf8(`key-${at}`) });
    if (reply.ok && "kvs" in reply.response && reply.response.kvs.length === 1) found++;
  }
  return found;
}

test("[DRV-14] a store that fails to open leaves no file open", async () => {
  const { disk } = await writeLog();
  disk.damage(SEGMENT, (bytes) => {
    bytes[600] = (bytes[600] ?? 0) ^ 0x40;
  });
  const clock = new SimClock();
  const mounted = disk.mount(clock);
  let openFiles = 0;
  const counting: Disk = {
    ...mounted,
    open: async (name, options) => {
      const file = await mounted.open(name, options);
      openFiles++;
      return {
        ...file,
        close: () => {
          openFiles--;
          return file.close();
        },
      };
    },
  };
  const opening = until(
    clock,
    openDriver({
      disk: counting,
      clock,
      entropy: prng(9),
      procedures: procedureSet([]),
      label: "node",
      segmentBytes: SECTORS * SECTOR_BYTES,
    }),
  );
  await assert.rejects(opening, (error: unknown) => QuorateError.is(error, "DAMAGED"));
  assert.equal(openFiles, 0);
});
