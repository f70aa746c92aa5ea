/**
 * Conformance tests for read/write locks, semaphores and elections. Rules shared with the lock are
 * tested in lock.ts.
 */
import assert from "node:assert/strict";
import { keysOf, waitForAbort } from "../../../support/shorthands.ts";
import type { Test } from "../../fixture.ts";
import {
  expectHeld,
  expectRefused,
  REVOKED_TTL_MS,
  revokeSession,
  untilWaiting,
} from "../../fixture.ts";

export function rwlockSemaphoreElectionCases(test: Test): void {
  test("[RWL-1] [RWL-2] readers share the lock, a writer is exclusive, and both acquire in arrival order", async ({
    a,
    b,
  }) => {
    const one = a.rwlock("doc");
    const two = b.rwlock("doc");
    const r1 = expectHeld(await one.tryAcquire({ mode: "read" }));
    const r2 = expectHeld(await two.tryAcquire({ mode: "read" }));
    expectRefused(await one.tryAcquire());
    const order: string[] = [];
    const writer = two
      .tryAcquire({ waitMs: 30_000 })
      .then((held) => (order.push("w"), expectHeld(held)));
    await untilWaiting(one, 1);
    expectRefused(await one.tryAcquire({ mode: "read" }));
    const late = [one, two].map((each) =>
      each.acquire({ mode: "read" }).then((held) => (order.push("r"), held)),
    );
    await untilWaiting(one, 3);
    await r1.release();
    assert.deepEqual(order, []);
    await r2.release();
    const w = await writer;
    assert.deepEqual(order, ["w"]);
    await w.release();
    for (const reader of await Promise.all(late)) await reader.release();
  });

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

  test("[ELE-1] [ELE-2] observers see successive leaders with increasing tokens, and proclaim sets the value", async ({
    a,
    b,
  }) => {
    const stop = new AbortController();
    const seen: [string | undefined, string | undefined, number | undefined][] = [];
    const first = await a.election("chief").campaign({ value: "1" });
    const observing = (async (): Promise<void> => {
      for await (const leader of b.election("chief").observe({ signal: stop.signal })) {
        seen.push([leader?.service, leader?.value, leader?.token]);
        if (leader?.service === "bob") stop.abort();
      }
    })();
    while (seen.length === 0) await new Promise((resolve) => setImmediate(resolve));
    await first.proclaim("2");
    const second = b.election("chief").campaign({ value: "3" });
    await untilWaiting(a.election("chief"), 1);
    assert.equal((await b.election("chief").leader())?.value, "2");
    await first.resign();
    const led = await second;
    await observing;
    assert.deepEqual(seen.at(0), ["ann", "1", first.token]);
    assert.deepEqual(seen.at(-1), ["bob", "3", led.token]);
    assert.ok(led.token > first.token);
    await assert.rejects(first.proclaim("4"), { code: "CANCELLED" });
    await led.resign();
    assert.equal(await a.election("chief").leader(), undefined);
  });

  test("[ELE-3] lead() campaigns again after losing leadership, and returns when aborted", async ({
    a,
    open,
  }) => {
    const c = await open.client("cat", REVOKED_TTL_MS);
    const stop = new AbortController();
    const epochs: number[] = [];
    const leading = c.election("led").lead(
      async ({ token, signal }) => {
        epochs.push(token);
        if (epochs.length === 2) stop.abort();
        else await revokeSession(c);
        await waitForAbort(signal);
      },
      { signal: stop.signal },
    );
    await leading;
    assert.equal(epochs.length, 2);
    assert.ok((epochs[1] as number) > (epochs[0] as number));
    assert.equal(await a.election("led").leader(), undefined);
  });

  test("[ELE-2] observe yields nothing if its signal is already aborted", async ({ a }) => {
    for await (const _ of a.election("none").observe({ signal: AbortSignal.abort() }))
      assert.fail("observe yielded a value");
  });
}
