/** Conformance tests for `q.semaphore`. It uses the procedures of the lock, whose suite runs them. */
import assert from "node:assert/strict";
import { keysOf } from "../../../support/shorthands.ts";
import { expectHeld, expectRefused, type Test, untilWaiting } from "../../fixture.ts";

export function semaphoreCases(test: Test): void {
  test("[SEM-1] [SEM-2] holders never exceed the permits, and smaller requests do not overtake a larger waiting request", async ({
    a,
    b,
  }) => {
    const one = a.semaphore("pool", { permits: 3 });
    const two = b.semaphore("pool", { permits: 3 });
    const x = expectHeld(await one.tryAcquire({ weight: 2 }));
    const order: string[] = [];
    const heavy = two
      .tryAcquire({ weight: 3, waitMs: 30_000 })
      .then((held) => (order.push("heavy"), expectHeld(held)));
    await untilWaiting(one, 1);
    expectRefused(await one.tryAcquire());
    const light = one
      .tryAcquire({ waitMs: 30_000 })
      .then((held) => (order.push("light"), expectHeld(held)));
    await untilWaiting(one, 2);
    await x.release();
    await (await heavy).release();
    await (await light).release();
    assert.deepEqual(order, ["heavy", "light"]);
  });

  test("[SEL-12] a refusal does not count the other holders as waiters", async ({ a }) => {
    const pool = a.semaphore("counted", { permits: 2 });
    await using _first = await pool.acquire();
    await using _second = await pool.acquire();
    assert.doesNotMatch(expectRefused(await pool.tryAcquire()).why, /waiting/);
    assert.match(expectRefused(await pool.tryAcquire({ waitMs: 20 })).why, /, 1 waiting$/);
  });

  test("[SEL-26] [SEM-4] behind 125 holders, a call takes a permit at once and changes their number", async ({
    a,
  }) => {
    const [pool, longTimeout] = [a.semaphore("many", { permits: 127 }), { timeoutMs: 150_000 }];
    const held = await Promise.all(Array.from({ length: 125 }, () => pool.acquire(longTimeout)));
    held.push(expectHeld(await pool.tryAcquire(longTimeout)));
    await using lease = await pool.lease({ ttlMs: 150_000, ...longTimeout });
    assert.ok(lease.ok);
    expectRefused(await pool.tryAcquire(longTimeout));
    expectRefused(await a.semaphore("many", { permits: 2 }).tryAcquire(longTimeout));
    const { holding, waiting, permits } = await pool.explain(longTimeout);
    assert.deepEqual([holding, waiting, permits], [127, 0, 2]);
    await Promise.all(held.map((each) => each.release()));
  });

  test("[SEM-3] the latest call sets the number of permits, and an idle semaphore stores no key", async ({
    a,
    b,
  }) => {
    const atOnce = async (permits: number): Promise<number> => {
      const all = [a, b, a, b, a].map((q) => q.semaphore("latest", { permits }).tryAcquire());
      const got = (await Promise.all(all)).filter((each) => each.ok);
      for (const each of got) await each.release();
      return got.length;
    };
    const kept = expectHeld(await a.semaphore("latest", { permits: 3 }).tryAcquire());
    assert.deepEqual([await atOnce(2), await atOnce(5), await atOnce(1)], [1, 4, 0]);
    assert.equal((await b.semaphore("latest", { permits: 9 }).explain()).permits, 1);
    await kept.release();
    assert.deepEqual([await atOnce(2), await atOnce(5), await atOnce(1)], [2, 5, 1]);
    assert.deepEqual(await keysOf(a, "semaphore/latest/"), []);
  });

  test("[SEM-4] raising the number of permits wakes a waiter, and lowering it evicts no holder", async ({
    a,
    b,
  }) => {
    const one = a.semaphore("grow", { permits: 2 });
    const two = b.semaphore("grow", { permits: 2 });
    const held = [expectHeld(await one.tryAcquire()), expectHeld(await two.tryAcquire())];
    const third = one.tryAcquire({ waitMs: 30_000 });
    await untilWaiting(two, 1);
    expectRefused(await b.semaphore("grow", { permits: 3 }).tryAcquire());
    held.push(expectHeld(await third));
    const last = a.semaphore("grow", { permits: 1 });
    expectRefused(await last.tryAcquire());
    const { holders, permits } = await two.explain();
    assert.deepEqual([holders.length, permits], [3, 1]);
    for (const each of held) each.assertHeld();
    const fourth = last.tryAcquire({ waitMs: 30_000 });
    await untilWaiting(one, 1);
    await held[0]?.release();
    await held[2]?.release();
    assert.equal(
      (await one.explain()).waiters.length,
      1,
      "the last holder still uses the only permit",
    );
    await held[1]?.release();
    await expectHeld(await fourth).release();
  });

  test("[SEM-4] a waiter gets INVALID when the semaphore shrinks to fewer permits than the waiter requested", async ({
    a,
    b,
  }) => {
    const one = a.semaphore("heavy", { permits: 3 });
    const held = expectHeld(await one.tryAcquire());
    const heavy = b.semaphore("heavy", { permits: 3 }).tryAcquire({ weight: 3, waitMs: 30_000 });
    await untilWaiting(one, 1);
    // The waiter can fail and leave before the call that lowers the permits has tried to acquire.
    // That call therefore asks for more than the one permit that would then be free.
    await Promise.all([
      a.semaphore("heavy", { permits: 2 }).tryAcquire({ weight: 2 }).then(expectRefused),
      assert.rejects(heavy, { code: "INVALID" }),
    ]);
    await untilWaiting(one, 0);
    await held.release();
  });
}
