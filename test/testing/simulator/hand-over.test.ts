/** Tests that a lock never has two valid holders when a handover gets no reply. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { simulate } from "../../../src/testing/index.ts";

test("[SEL-39] a handover that gets no reply is definite, and the waiter keeps waiting", async () => {
  await simulate({ seed: 1, servers: 1, faults: [], faultsMs: 60_000 }, async (world) => {
    const resource = world.resource("r", { guard: true });
    const first = world.process("first", async ({ q }) => {
      const held = await q.lock("x").acquire();
      await resource.write(held, "first");
      await world.sleep(2_000);
      world.fault.partition("first", { forMs: 4_000, way: "from-server" });
      await assert.rejects(held.handover({ timeoutMs: 1_000 }), {
        code: "TIMEOUT",
        outcome: "definite",
      });
      await world.sleep(20_000);
      assert.ok(held.remainingMs() > 0);
      await resource.write(held, "still first");
      assert.ok((await held.handover()).ok);
      assert.equal(held.remainingMs(), 0);
      assert.equal(held.signal.aborted, true);
      assert.throws(() => held.assertHeld(), { code: "CANCELLED" });
    });
    const second = world.process("second", async ({ q }) => {
      await world.sleep(500);
      const held = await q.lock("x").acquire();
      await resource.write(held, "second");
      await held.release();
    });
    await Promise.all([first.done, second.done]);
    assert.deepEqual(
      resource.effects.map(({ value }) => value),
      ["first", "still first", "second"],
    );
  });
});

test("[SEL-39] a handover without a successor leaves the lock held", async () => {
  await simulate({ seed: 1, servers: 1, faults: [], faultsMs: 30_000 }, async (world) => {
    const only = world.process("only", async ({ q }) => {
      const held = await q.lock("x").acquire();
      const nobody = await held.handover();
      assert.equal(nobody.ok, false);
      assert.ok(held.remainingMs() > 0);
      held.assertHeld();
      await held.release();
    });
    await only.done;
  });
});
