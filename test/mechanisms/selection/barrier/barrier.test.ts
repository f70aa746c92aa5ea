/** Tests the barrier under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";

const TWO = { parties: 2 };

test("[BAR-3] a party that loses its session and misses two generations does not pass", async () => {
  await using world = await virtual();
  const other = await world.another("paused");
  const arriving = other.q.barrier("b", TWO).arrive();
  await world.clock.advance(100);
  other.pause(60_000);
  await world.clock.advance(30_000);
  const arrive = () => world.q.barrier("b", TWO).arrive();
  for (const _ of [1, 2]) await world.clock.runUntil(Promise.all([arrive(), arrive()]));
  await assert.rejects(world.clock.runUntil(arriving), { code: "LOST", outcome: "indefinite" });
});

test("[BAR-2] a party that was counted passes, even if it stops waiting two generations later", async () => {
  await using world = await virtual();
  const other = await world.another("paused");
  const stop = new AbortController();
  const arriving = other.q.barrier("b", TWO).arrive({ signal: stop.signal });
  await world.clock.advance(100);
  other.pause(1_000);
  const arrive = () => world.q.barrier("b", TWO).arrive();
  await world.clock.runUntil(Promise.all([arrive(), arrive(), arrive()]));
  stop.abort();
  assert.deepEqual(await world.clock.runUntil(arriving), { ok: true, generation: 1 });
});
