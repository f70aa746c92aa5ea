/** Tests how much a client of PostgreSQL or Redis asks for in one message. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Entry, Lane, type LaneOptions } from "../../src/backends/commands/lane.ts";
import type { Read } from "../../src/backends/executor/evaluation.ts";
import { scansFor, sequentialScans } from "../../src/backends/executor/read-ahead.ts";
import { after, utf8 } from "../../src/base/bytes.ts";
import { sleep } from "../../src/base/ports/clock.ts";
import { Scene } from "./executor/scenes.ts";

/** Reads 20 pages on one lane at each speed. Returns the number of pages in each message. */
async function batchSizes(...msPerPage: readonly number[]): Promise<number[]> {
  const scene = new Scene();
  const { clock, random: entropy } = scene.machine;
  const sizes: number[] = [];
  let pageMs = 0;
  const message = (entries: readonly Entry[]) => async () => {
    sizes.push(entries.length);
    await sleep(clock, 20 + entries.length * pageMs);
    return entries;
  };
  const connection = { open: () => {}, release: () => {} };
  const options = { clock, entropy, connection, message, faults: {}, onHealth: () => {} };
  const lane = new Lane(options as unknown as LaneOptions);
  const page = { command: {}, bytes: 0, pageBytes: 32 << 10, isWanted: true, deadline: Infinity };
  for (pageMs of msPerPage) {
    for (let at = 0; at < 20; at++)
      lane.add({ ...page, state: {}, onResult: () => {} } as unknown as Entry);
    await scene.finish(lane.drained());
  }
  return sizes;
}

test("[PROC-BULK] many pages share a message on a fast link", async () => {
  assert.deepEqual(await batchSizes(1), [2, 16, 2]);
});

test("[PROC-BULK] few pages share a message on a slow link, even if it was fast before", async () => {
  assert.deepEqual((await batchSizes(1, 200)).slice(-10), Array(10).fill(2));
});

test("[PROC-BULK] a key's read-ahead fetches several keys only within its last prefix", () => {
  const from = utf8("t/orders/g/1");
  const read = { scan: { from, to: after(from), reverse: false } } as Read;
  assert.deepEqual(scansFor([read], 1), [
    { from, to: "t0", limit: 1, reverse: false, readsAhead: "next" },
  ]);
  assert.deepEqual(scansFor([read], 2), [
    { from, to: "t/orders/g0", limit: 16, reverse: false, readsAhead: "next" },
  ]);
});

test("[PG-34] the executor's long scans stop before a large value", () => {
  const misses = Array.from("abcdefghijklmnop", (letter) => {
    const from = utf8(`q/jobs/j000${letter}`);
    return { scan: { from, to: after(from), reverse: false } } as Read;
  });
  const scans = sequentialScans(misses);
  assert.deepEqual(
    scans.map(({ readsAhead }) => readsAhead),
    ["next"],
  );
});
