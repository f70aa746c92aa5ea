/** Conformance tests for `q.doubleBarrier`. It uses the procedures of the barrier, whose suite runs them. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import type { BarrierEntry, BarrierRefused, Quorate } from "../../../../src/sdk/index.ts";
import { waitForAbort } from "../../../support/shorthands.ts";
import { REVOKED_TTL_MS, revokeSession, type Test } from "../../fixture.ts";
import { untilArrived } from "../barrier/until-arrived.ts";

function expectEntered(result: BarrierEntry | BarrierRefused): BarrierEntry {
  assert.equal(result.ok, true, result.ok ? "" : result.why);
  return result as BarrierEntry;
}

export function doubleBarrierCases(test: Test): void {
  test("[DBL-1] [DBL-2] enter() waits until all parties have entered, and leave() waits until all have left", async ({
    a,
    b,
  }) => {
    let begun = 0;
    let ended = 0;
    const party = async (q: Quorate): Promise<void> => {
      begun++;
      const membership = expectEntered(await q.doubleBarrier("work", { parties: 3 }).enter());
      assert.equal(begun, 3);
      assert.equal(membership.generation, 1);
      await setImmediate();
      ended++;
      assert.deepEqual(await membership.leave(), { ok: true });
      assert.equal(ended, 3);
    };
    await Promise.all([party(a), party(b), party(b)]);
    const explained = await a.doubleBarrier("work", { parties: 3 }).explain();
    assert.deepEqual([explained.holders.length, explained.waiters.length], [0, 0]);
  });

  test("[DBL-2] after waitMs, leave returns `timeout`, but the party has still left", async ({
    a,
    b,
  }) => {
    const entering = a.doubleBarrier("slow", { parties: 2 }).enter();
    const two = expectEntered(await b.doubleBarrier("slow", { parties: 2 }).enter());
    const one = expectEntered(await entering);
    assert.deepEqual(await one.leave({ waitMs: 20 }), {
      ok: false,
      reason: "timeout",
      why: "1 still inside",
      inside: 1,
    });
    assert.deepEqual(await two.leave(), { ok: true });
  });

  test("[DBL-2] parties in one session can leave concurrently without a deadlock", async ({
    b,
  }) => {
    const six = { parties: 6 };
    const entering = Array.from({ length: 6 }, () => b.doubleBarrier("one", six).enter());
    const all = (await Promise.all(entering)).map(expectEntered);
    for (const left of await Promise.all(all.map((each) => each.leave())))
      assert.deepEqual(left, { ok: true });
  });

  test("[DBL-3] a party whose session has ended counts as having left, and its signal aborts", async ({
    a,
    open,
  }) => {
    const c = await open.client("cat", REVOKED_TTL_MS);
    const entering = a.doubleBarrier("dies", { parties: 2 }).enter();
    const dying = expectEntered(await c.doubleBarrier("dies", { parties: 2 }).enter());
    const one = expectEntered(await entering);
    assert.equal(dying.signal.aborted, false);
    const leaving = one.leave();
    await revokeSession(c);
    assert.deepEqual(await leaving, { ok: true });
    await waitForAbort(dying.signal);
  });

  test("[DBL-4] a party that arrives while others are inside the double barrier joins the next round", async ({
    a,
    b,
  }) => {
    const entering = a.doubleBarrier("next", { parties: 2 }).enter();
    const two = expectEntered(await b.doubleBarrier("next", { parties: 2 }).enter());
    const one = expectEntered(await entering);
    const later = a.doubleBarrier("next", { parties: 2 }).enter();
    await untilArrived(b.doubleBarrier("next", { parties: 2 }), 1);
    const { holders: within } = await b.doubleBarrier("next", { parties: 2 }).explain();
    assert.equal(within.length, 2);
    const last = expectEntered(await b.doubleBarrier("next", { parties: 2 }).enter());
    assert.equal(last.generation, 2);
    const third = expectEntered(await later);
    await Promise.all([one.leave(), two.leave()]);
    await using _ = third;
    await last[Symbol.asyncDispose]();
  });
}
