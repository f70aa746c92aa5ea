/** Checks that every watch and every call that waits outlasts the faults of its backend. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../src/testing/index.ts";
import { leaveWaiting } from "../support/shorthands.ts";
import { faultyConnection } from "./faulty-connection.ts";
import { callsOf, streams } from "./registered.ts";

for (const { name, row } of streams)
  for (const code of ["COMPACTED", "LEADER_CHANGED"] as const)
    test(`[OUT-1] ${name} continues after ${code} and an outage, and shows the change that it missed`, async () => {
      const [prepare, open, change] = row ?? [];
      assert.ok(prepare && open && change, "add this stream to the primitive's profile.ts");
      await using world = await virtual();
      await using faulty = faultyConnection(world.q);
      await prepare(world.q, "a");
      const stream = open(faulty.q);
      const first = await world.clock.runUntil(stream.next());
      const next = stream.next();
      leaveWaiting(next);
      await world.clock.settle();
      faulty.refuse("UNAVAILABLE");
      faulty.endWatches(code);
      await change(world.q, "a");
      await world.clock.advance(20_000);
      assert.ok(faulty.refused >= 2 && faulty.refused <= 25, `${faulty.refused} requests in 20 s`);
      faulty.heal();
      const second = await world.clock.runUntil(next, { withinMs: 10_000 });
      assert.equal(second.done, false);
      assert.notDeepEqual(second.value, first.value);
      await stream.return();
    });

for (const [name, [block, wait]] of [...callsOf("waits"), ...callsOf("loops")])
  for (const [code, forMs] of [
    ["UNAVAILABLE", 3_000],
    ["UNAVAILABLE", 20_000],
    ["QUOTA", 20_000],
  ] as const)
    for (const when of ["before", "during"])
      test(`[OUT-2] ${name} succeeds after ${forMs} ms of ${code} that begin ${when} the call`, async () => {
        await using world = await virtual();
        await using faulty = faultyConnection(world.q);
        const unblock = await block(world.q);
        if (when === "before") faulty.refuse(code);
        const waiting = wait(faulty.q, {});
        leaveWaiting(waiting);
        await world.clock.settle();
        faulty.refuse(code);
        faulty.endWatches("UNAVAILABLE");
        await world.clock.advance(forMs);
        assert.ok(faulty.refused <= 60, `${faulty.refused} requests`);
        faulty.heal();
        await world.clock.advance(5_000);
        const [result] = await world.clock.runUntil(Promise.all([waiting, unblock()]), {
          withinMs: 30_000,
        });
        assert.notEqual((result as { ok?: boolean }).ok, false);
      });

for (const [name, [block, wait]] of callsOf("waits"))
  test(`[OUT-2] timeoutMs and signal end ${name} on time while the store is full`, async () => {
    await using world = await virtual();
    await using faulty = faultyConnection(world.q);
    await block(world.q);
    faulty.refuse("QUOTA");
    const stop = new AbortController();
    const aborted = assert.rejects(wait(faulty.q, { signal: stop.signal }), { code: "ABORTED" });
    const beganAt = world.clock.elapsedMs;
    await assert.rejects(world.clock.runUntil(wait(faulty.q, { timeoutMs: 7_000 })), {
      code: "TIMEOUT",
    });
    assert.equal(world.clock.elapsedMs - beganAt, 7_000);
    stop.abort();
    await world.clock.runUntil(aborted, { withinMs: 0 });
  });

test("[OUT-2] a waiter keeps its place in the queue during an outage that its session survives", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  const held = await world.q.lock("a").acquire();
  const order: string[] = [];
  const first = faulty.q.lock("a").run(() => order.push("first"));
  await world.clock.settle();
  const second = world.q.lock("a").run(() => order.push("second"));
  faulty.refuse("UNAVAILABLE");
  faulty.endWatches("UNAVAILABLE");
  await world.clock.advance(2_000);
  faulty.heal();
  await world.clock.advance(3_000);
  await held.release();
  await world.clock.runUntil(Promise.all([first, second]));
  assert.deepEqual(order, ["first", "second"]);
});

test("[OUT-2] a call that does not wait throws the first error", async () => {
  await using world = await virtual();
  await using faulty = faultyConnection(world.q);
  faulty.refuse("QUOTA");
  await assert.rejects(faulty.q.lock("a").tryAcquire(), { code: "QUOTA" });
  assert.equal(faulty.refused, 1);
});
