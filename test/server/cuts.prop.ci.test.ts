/**
 * Cuts the connections of remote backends at random points. Each command and watch event must still
 * happen exactly once.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8, type Bytes } from "../../src/base/bytes.ts";
import { prng } from "../../src/base/prng.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { seeds } from "../support/effort.ts";
import { hostClock } from "../../src/host/clock.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import { cutNetwork, memoryDriver, openClient } from "./cut-network.ts";

const CLIENTS = 2;
const WRITERS = 3;
const PUTS = 20;

/** A clock that shortens backoff delays. The timeouts, of 5 s or more, are unchanged. */
const fastClock: Clock = {
  ...hostClock,
  after: (delayMs, fire, options) =>
    hostClock.after(delayMs >= 5_000 ? delayMs : delayMs / 50, fire, options),
};

/** Returns the number of connections that were cut. */
async function run(seed: number): Promise<number> {
  const random = prng(seed);
  const driver = await memoryDriver();
  let dials = 0;
  // The byte limit is usually enough for the handshake, but rarely for the whole workload.
  const network = cutNetwork(driver, () => {
    dials++;
    return dials > 200 ? Infinity : 20 + random.below(random.below(4) === 0 ? 150 : 2_500);
  });
  const open = async (): Promise<Keyspace> => {
    for (;;) {
      try {
        return await openClient(network, fastClock);
      } catch {
        // The connection was cut during the handshake. Retry.
      }
    }
  };
  const keyspaces = await Promise.all(Array.from({ length: CLIENTS }, open));
  const total = CLIENTS * WRITERS * PUTS;
  const watching = collectEvents(keyspaces[0] as Keyspace, 2 * total);
  const writers = keyspaces.flatMap((keyspace, client) =>
    Array.from({ length: WRITERS }, (_, writer) => write(keyspace, `${client}-${writer}`)),
  );
  await Promise.all(writers);
  const seen = await watching;
  const reader = await openClient(cutNetwork(driver, () => Infinity));
  for (let client = 0; client < CLIENTS; client++) {
    for (let writer = 0; writer < WRITERS; writer++) {
      const key = `w/${client}-${writer}`;
      const { kvs } = await reader.call({ kind: "range", key: utf8(key) });
      assert.equal(kvs[0]?.version, PUTS, `seed ${seed}: ${key} must be written once per call`);
      for (const each of [key, `${key}/twin`]) {
        const values = seen.filter(([name]) => name === each).map(([, value]) => value);
        const expected = Array.from({ length: PUTS }, (_, at) => String(at));
        assert.deepEqual(values, expected, `seed ${seed}: the watch on ${each}`);
      }
    }
  }
  for (const keyspace of [...keyspaces, reader]) await keyspace.close();
  await driver.close();
  return dials - CLIENTS;
}

/**
 * Writes two keys per revision, so that the connection can be cut between two watch events of the
 * same revision.
 */
async function write(keyspace: Keyspace, name: string): Promise<void> {
  for (let at = 0; at < PUTS; at++) {
    const put = (key: string) =>
      ({ kind: "put", key: utf8(key), value: utf8(String(at)) }) as const;
    const success = [put(`w/${name}`), put(`w/${name}/twin`)];
    const request = { kind: "txn" as const, compare: [], success, failure: [] };
    await keyspace.call(request, { timeoutMs: 60_000 });
  }
}

async function collectEvents(
  keyspace: Keyspace,
  count: number,
): Promise<readonly (readonly [string, string])[]> {
  const seen: [string, string][] = [];
  const range = { key: utf8("w/"), end: "w0" as Bytes };
  for await (const batch of keyspace.watch({ ...range, startRevision: 1, fragment: true })) {
    for (const { kv } of batch.events) seen.push([kv.key, kv.value]);
    if (seen.length >= count) break;
  }
  return seen;
}

test(
  "[REM-1] [REM-2] each command and watch event happens exactly once when connections are cut at random",
  { timeout: 480_000 },
  async (t) => {
    let [cuts, runs] = [0, 0];
    // A reconnecting watch does not keep the process alive.
    const alive = setInterval(() => {}, 1_000);
    t.after(() => clearInterval(alive));
    for (const seed of seeds({ count: 100, ms: 4_000 })) {
      runs++;
      try {
        cuts += await run(seed);
      } catch (error) {
        throw new Error(`QUORATE_SEED=${seed}`, { cause: error });
      }
    }
    assert.ok(cuts >= runs, `${cuts} cuts in ${runs} runs are too few to mean anything`);
  },
);
