/** Tests the bound on the entry of a key with many waiters, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { encodeEntry, parseEntry } from "../../../../src/mechanisms/aggregation/limit/entry.ts";
import { virtual } from "../../../../src/testing/index.ts";

const FULL = { code: "TOO_LARGE", outcome: "definite", message: /too many waiting calls/ };

/** Extends the only call of the key to 1,999 turns. */
async function fill(world: Awaited<ReturnType<typeof virtual>>, algorithm: string): Promise<void> {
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
}

for (const algorithm of ["sliding-log", "sliding-counter", "fixed-window"] as const)
  test(`[LIM-21] a full queue refuses reservations until a turn is cancelled or has passed: ${algorithm}`, async () => {
    await using world = await virtual();
    const l = world.q.limit("l", { rate: "1/s", algorithm, blockMs: 1e9, onOutage: "open" });
    const reserve = () => l.reserve("k", { waitMs: Infinity });
    await reserve();
    await fill(world, algorithm);

    const last = await reserve();
    await assert.rejects(reserve(), FULL);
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

async function fullLimit(world: Awaited<ReturnType<typeof virtual>>) {
  const algorithm = "sliding-log";
  const l = world.q.limit("l", { rate: "1/s", algorithm, blockMs: 6e5, onOutage: "closed" });
  await l.allow("k");
  await fill(world, algorithm);
  await l.reserve("k", { waitMs: Infinity });
  return l;
}

test("[LIM-21] waits behind a full queue run at the full rate", async () => {
  await using world = await virtual();
  const l = await fullLimit(world);
  let admitted = 0;
  for (let i = 0; i < 70; i++) void l.wait("k").then(({ ok }) => ok && admitted++);
  await world.clock.advance(2_009_500);
  assert.equal(admitted, 10);
  await world.clock.advance(60_000);
  assert.equal(admitted, 70);
});

test("[LIM-21] a wait behind a full queue obeys its signal and waitMs, and a reset admits new waits", async () => {
  await using world = await virtual();
  const l = await fullLimit(world);
  const aborting = new AbortController();
  const aborted = Array.from({ length: 3 }, () =>
    assert.rejects(l.wait("k", { signal: aborting.signal }), { code: "ABORTED" }),
  );
  const timed = [1, 2].map(() => l.wait("k", { waitMs: 2_000_500 }));
  await world.clock.advance(100);
  aborting.abort();
  await Promise.all(aborted);
  await world.clock.advance(2_000_400);
  assert.deepEqual(
    (await Promise.all(timed)).map(({ ok }) => ok),
    [true, false],
  );

  await l.reset("k");
  await fullLimit(world);
  const closed = assert.rejects(l.wait("k"), { code: "CLOSED" });
  await world.clock.advance(100);
  await l.reset("k");
  assert.ok((await l.wait("k")).ok);
  await world.q.close();
  await closed;
});
