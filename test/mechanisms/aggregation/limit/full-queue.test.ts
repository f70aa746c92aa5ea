/** Tests the bound on the entry of a key with many waiters, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { encodeEntry, parseEntry } from "../../../../src/mechanisms/aggregation/limit/entry.ts";
import { virtual } from "../../../../src/testing/index.ts";

const FULL = { code: "TOO_LARGE", outcome: "definite", message: /too many waiting calls/ };

for (const algorithm of ["sliding-log", "sliding-counter", "fixed-window"] as const)
  test(`[LIM-21] a full queue refuses waiters until a turn is cancelled or has passed: ${algorithm}`, async () => {
    await using world = await virtual();
    const l = world.q.limit("l", { rate: "1/s", algorithm, blockMs: 1e9, onOutage: "open" });
    const reserve = () => l.reserve("k", { waitMs: Infinity });
    await reserve();
    // Booking these turns one by one would take seconds.
    const { keyspace } = world.q.commitment;
    const key = utf8(`l/l/${algorithm.at(-1)}1/k`);
    const [stored] = (await keyspace.call({ kind: "range", key })).kvs;
    const entry = stored && parseEntry(stored.value);
    assert.ok(entry !== undefined);
    const [end = 0, now = 0] = entry.state;
    const stepMs = algorithm === "sliding-counter" ? 1_062.5 : 1_000;
    const pairs = Array.from({ length: 1_999 }, (_, i) => [end + i * stepMs, 1]).flat();
    const state = [pairs.at(-2) ?? 0, now, ...pairs];
    await keyspace.call({ kind: "put", key, value: encodeEntry({ ...entry, state }, entry, now) });

    const last = await reserve();
    await assert.rejects(reserve(), FULL);
    await assert.rejects(l.wait("k"), FULL);
    assert.ok(last.ok && (await last.cancel()).ok);
    const again = await reserve();
    assert.equal(again.ok && again.delayMs, last.delayMs);
    await world.clock.advance(1_100);
    assert.ok((await reserve()).ok);
    for (const waitMs of [5, Infinity]) {
      const blocked = await l.wait("k", { waitMs });
      assert.equal(blocked.ok || blocked.reason, "limited");
    }
  });
