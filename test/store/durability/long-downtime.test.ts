/**
 * Tests a data directory that was unused for a week. It opens without manual confirmation, and
 * overdue deadlines have fired.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { hostClock } from "../../../src/host/clock.ts";
import { hostDisk } from "../../../src/host/disk.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { openReplica } from "../../../src/sdk/embedded.ts";
import { connect, Quorate } from "../../../src/sdk/index.ts";

const WEEK_MS = 7 * 24 * 3_600_000;

/** Connects to `path` with the wall clock set back by one week. */
async function connectAWeekAgo(path: string): Promise<Quorate> {
  const clock = { ...hostClock, wallMs: () => hostClock.wallMs() - WEEK_MS };
  const own = { label: path, program: "test", strict: false, clock };
  const { keyspace } = await openReplica(hostDisk(path), own);
  const identity = { service: "test", host: "test", pid: 1 };
  return new Quorate(keyspace, { identity, sessionTtlMs: 10_000, clock, entropy: hostEntropy });
}

test("[DRV-5] after a week offline, a one-hour lease has expired and a five-week lease is still held (file:)", async () => {
  const path = mkdtempSync(join(tmpdir(), "quorate-rested-"));
  const before = await connectAWeekAgo(path);
  // Take more leases than the store expires in one batch.
  for (let at = 0; at < 80; at++)
    assert.ok((await before.lock(`nightly/${at}`).lease({ ttlMs: 3_600_000 })).ok);
  assert.ok((await before.lock("monthly").lease({ ttlMs: 5 * WEEK_MS })).ok);
  await before.close();
  const q = await connect(`file:${path}`);
  assert.ok((await q.lock("nightly/79").tryAcquire()).ok);
  assert.equal((await q.lock("monthly").tryAcquire()).ok, false);
  await q.close();
  rmSync(path, { recursive: true });
});
