/** Tests the barrier under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { barrier } from "../../../../src/mechanisms/selection/barrier/barrier.ts";
import { doubleBarrier } from "../../../../src/mechanisms/selection/double-barrier/double-barrier.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { lostReply, wrapped } from "../../../support/wrapped.ts";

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

test("[BAR-2] a party that was counted passes, even if its session and its wait end before it knows", async () => {
  await using world = await virtual();
  const other = await world.another("paused");
  const arriving = other.q.barrier("b", TWO).arrive({ waitMs: 5_000 });
  await world.clock.advance(100);
  other.pause(60_000);
  await world.clock.advance(6_000);
  await world.q.barrier("b", TWO).arrive();
  assert.deepEqual(await world.clock.runUntil(arriving), { ok: true, generation: 1 });
});

test("[BAR-2] a party that cannot withdraw its arrival gets an indefinite error", async () => {
  await using world = await virtual();
  const given = { object: "network", what: "is down", remedy: "Try again." };
  const refusal = fail("UNAVAILABLE", { ...given, outcome: "definite" });
  let requests = 0;
  const cutOff = wrapped(world.q, (inner) => ({
    run: (...all) => (requests++ === 0 ? inner.run(...all) : Promise.reject(refusal)),
  }));
  const arriving = barrier(cutOff, "b", TWO).arrive({ waitMs: 100 });
  await assert.rejects(world.clock.runUntil(arriving), { outcome: "indefinite" });
});

test("[DBL-4] an entry whose reply is lost is undone, even two generations later", async () => {
  await using world = await virtual();
  const enter = () => world.q.doubleBarrier("b", TWO).enter();
  let requests = 0;
  const losing = wrapped(world.q, (inner) => ({
    run: async (...all) => {
      const reply = await inner.run(...all);
      if (requests++ > 0) return reply;
      await Promise.all([enter(), enter()]);
      throw lostReply();
    },
  }));
  const entering = enter();
  await world.clock.advance(1);
  await assert.rejects(doubleBarrier(losing, "b", TWO).enter(), { outcome: "indefinite" });
  const entry = await entering;
  assert.ok(entry.ok);
  assert.deepEqual(await world.clock.runUntil(entry.leave({ waitMs: 30_000 })), { ok: true });
});

test("[DBL-4] explain lists the parties that are inside, of every generation", async () => {
  await using world = await virtual();
  const phases = world.q.doubleBarrier("b", { parties: 1 });
  for (const _ of [1, 2, 3]) await phases.enter();
  assert.equal((await phases.explain()).summary, "0 of 1 have arrived; 3 inside");
});

for (const fault of ["lost reply", "late request", "failed withdrawal"])
  test(`[BAR-1] a party that arrives again does not meet itself after a ${fault}`, async () => {
    await using world = await virtual();
    const { clock } = world;
    let arrivals = 0;
    const faulty = wrapped(world.q, (inner) => ({
      run: async (...all) => {
        // No withdrawal gets through.
        if (!all[0].name.includes("arrive")) throw lostReply();
        if (arrivals++ > 0 || fault === "failed withdrawal") return await inner.run(...all);
        if (fault === "lost reply") await inner.run(...all);
        else void clock.sleep(50).then(() => inner.run(...all));
        throw lostReply();
      },
    }));
    const arrive = (waitMs?: number) => barrier(faulty, "b", TWO).arrive({ waitMs });
    await assert.rejects(clock.runUntil(arrive(10)), { outcome: "indefinite" });
    const again = arrive();
    await clock.advance(100);
    assert.equal((await world.q.barrier("b", TWO).explain()).summary, "1 of 2 have arrived");
    for (const result of await clock.runUntil(Promise.all([again, arrive()])))
      assert.deepEqual(result, { ok: true, generation: 1 });
  });
