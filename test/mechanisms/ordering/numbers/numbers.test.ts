/** Tests sequences and Snowflake ids with lost replies, pauses, outages and damage. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { blockSequence } from "../../../../src/mechanisms/ordering/block-sequence/block-sequence.ts";
import { leasedSnowflake } from "../../../../src/mechanisms/ordering/snowflake/snowflake.ts";
import { sequence } from "../../../../src/mechanisms/ordering/sequence/sequence.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";
import { faultyConnection } from "../../faulty-connection.ts";

function losingFirstReply(on: OnCommitment): OnCommitment {
  let calls = 0;
  const timeout = (): Error =>
    fail("TIMEOUT", { object: "test", what: "has no reply", remedy: "" });
  const losing = losingReplies(() => calls++ === 0, timeout);
  return wrapped(on, losing);
}

test("[GAPLESS-2] [BLOCK-2] [FLAKE-2] a lost reply costs a block, but neither a gap-free number nor a machine id", async () => {
  await using world = await virtual();
  const invoices = sequence(losingFirstReply(world.q), "s");
  await assert.rejects(invoices.next("lost"), { outcome: "indefinite" });
  assert.equal((await invoices.next("other")).number, 2);
  assert.deepEqual(await invoices.next("lost"), { ok: true, number: 1, duplicate: true });
  const numbers = blockSequence(losingFirstReply(world.q), "b");
  await assert.rejects(numbers.next(), { outcome: "definite" });
  assert.equal(await numbers.next(), 1_001);
  const ids = leasedSnowflake(losingFirstReply(world.q), "f", { machines: 1 });
  await assert.rejects(ids.next(), { outcome: "definite" });
  assert.equal(ids.parse(await ids.next()).machineId, 0);
});

test("[BLOCK-2] callers share one refill, and one that gives up does not fail the others", async () => {
  await using world = await virtual();
  const slow = wrapped(world.q, (inner) => ({
    run: (...call) => world.clock.sleep(1_000).then(() => inner.run(...call)),
  }));
  const numbers = blockSequence(slow, "b", { blockSize: 10 });
  const [, ...taken] = await world.clock.runUntil(
    Promise.all([
      assert.rejects(numbers.next({ timeoutMs: 10 }), { code: "TIMEOUT", outcome: "definite" }),
      numbers.next(),
      numbers.next(),
    ]),
  );
  assert.deepEqual([taken, (await numbers.explain()).reserved], [[1, 2], 10]);
});

test("[BLOCK-2] a caller outlasts the time limit of the refill that it has joined", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const [numbers, ids] = [faulty.q.blockSequence("b"), faulty.q.snowflake("f")];
  faulty.hang();
  const early = Promise.allSettled([numbers.next(), ids.next()]);
  await world.clock.advance(9_000);
  const late = Promise.allSettled([numbers.next(), ids.next()]);
  await world.clock.advance(2_000);
  faulty.heal();
  const ends = (await world.clock.runUntil(Promise.all([early, late]))).flat();
  assert.equal(ends.map(({ status }) => status).join(), "rejected,rejected,fulfilled,fulfilled");
});

test("[GAPLESS-6] an unreadable record stops only its own key, and is never overwritten", async () => {
  await using world = await virtual();
  const { q } = world;
  const invoices = q.sequence("s");
  for (const key of ["a", "b", "c"]) await invoices.next(key);
  for (const key of ["k/a", "n/0000000000000002"]) await q.kv.put(`sequence/s/${key}`, "junk");
  await assert.rejects(invoices.next("a"), { code: "LAYOUT" });
  assert.deepEqual([(await invoices.next("b")).number, (await invoices.next("d")).number], [2, 4]);
  const listed = [];
  for await (const { key } of invoices.list()) listed.push(key);
  assert.deepEqual(listed, ["a", "c", "d"]);
  assert.equal(await invoices.trim(3), 2);
  await q.kv.put("sequence/s/head", "junk");
  await assert.rejects(invoices.next("e"), { code: "LAYOUT" });
  await q.kv.put("block-sequence/b/reserved", "junk");
  await assert.rejects(q.blockSequence("b").next(), { code: "LAYOUT" });
  await q.kv.put("snowflake/f/m/0000", "junk");
  assert.equal(q.snowflake("f").parse(await q.snowflake("f").next()).machineId, 1);
  assert.equal((await q.snowflake("f").explain()).trouble, "1 unreadable");
});

test("[FLAKE-5] a paused holder whose machine id was taken leases another", async () => {
  await using world = await virtual();
  const paused = await world.another("paused");
  const [old, fresh] = [paused.q.snowflake("f"), world.q.snowflake("f")];
  const ids = [await old.next()];
  paused.pause(60_000);
  await world.clock.advance(59_999);
  ids.push(await fresh.next());
  await world.clock.advance(1);
  ids.push(await old.next());
  assert.deepEqual(
    ids.map((id) => old.parse(id).machineId),
    [0, 0, 1],
  );
});

test("[FLAKE-1] [FLAKE-3] a holder whose clocks have stopped stays inside its lease, and the wall clock does not matter", async () => {
  await using world = await virtual();
  const { commitment } = wrapped(world.q);
  const clock = { ...commitment.clock, monotonicMs: () => 0, wallMs: () => assert.fail() };
  const options = { machines: 1, ttlMs: 2 };
  const frozen = leasedSnowflake({ commitment: { ...commitment, clock } }, "f", options);
  let last = await frozen.next();
  await world.clock.advance(2);
  const successor = await world.q.snowflake("f", options).next();
  for (let count = 1; count < 2 * 4_096; count++) last = await frozen.next();
  assert.ok(last < successor);
  await assert.rejects(frozen.next(), { code: "OVERLOADED", outcome: "definite" });
});

test("[FLAKE-5] a busy generator outlasts a short outage, and leases again after a long one", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const ids = faulty.q.snowflake("f");
  const work = async (seconds: number): Promise<void> => {
    for (let left = seconds; left > 0; left--) {
      const { time } = ids.parse(await ids.next());
      assert.ok(Math.abs(Number(time) - Number(world.clock.now())) <= 1);
      await world.clock.advance(1_000);
    }
  };
  await work(49);
  faulty.refuse("UNAVAILABLE");
  await work(19);
  assert.ok(faulty.refused <= 7, `${faulty.refused} requests`);
  await world.clock.advance(30_000);
  await assert.rejects(ids.next(), { code: "UNAVAILABLE", outcome: "definite" });
  faulty.heal();
  await work(1);
});
