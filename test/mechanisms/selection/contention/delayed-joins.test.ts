/** Tests which joins a connection holds back, and when it sends them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DELAY_MS } from "../../../../src/mechanisms/selection/contention/delayed-joins.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../../src/mechanisms/selection/locks/locks.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { observed } from "../../../support/observed.ts";

const nothing = (): void => {};

/** The lock `x`, which a waiter of `view` has just got. Three more wait behind it. */
async function hotLock() {
  const world = await virtual();
  const { q } = await world.another("waiters");
  const view = observed(q);
  const settle = (): Promise<void> => world.clock.advance(1);
  const calls = Array.from({ length: 5 }, () => lock(view, "x").acquire());
  for (const call of calls) call.catch(nothing);
  const release = async (): Promise<void> => {
    await (await calls.shift())?.release();
    await settle();
  };
  await settle();
  await release();
  view.requests.length = 0;
  return {
    world,
    q,
    view,
    release,
    start(call: Promise<unknown> = lock(view, "x").acquire()): Promise<void> {
      call.catch(nothing);
      return settle();
    },
    joins: () => view.requests.filter((each) => each === "enter").length,
    [Symbol.asyncDispose]: () => world.close(),
  };
}
type Hot = Awaited<ReturnType<typeof hotLock>>;

test("[SEL-43] a join is held back for at most 20 ms, and only while the lock changes hands", async () => {
  await using x = await hotLock();
  await x.start();
  assert.equal(x.joins(), 0);
  await x.world.clock.advance(DELAY_MS - 1);
  assert.equal(x.joins(), 1);
  await x.start();
  assert.equal(x.joins(), 2);
});

test("[SEL-43] joins are sent before the connection runs out of waiters", async () => {
  await using x = await hotLock();
  await x.start();
  await x.release();
  await x.start();
  assert.equal(x.joins(), 0);
  await x.release();
  assert.equal(x.joins(), 2);
});

test("[SEL-43] after half of its delay, a join is sent when a waiter gets the lock", async () => {
  await using x = await hotLock();
  await x.start();
  await x.world.clock.advance(DELAY_MS / 2);
  await x.release();
  assert.equal(x.joins(), 1);
});

const LATER = { label: "later" };
const URGENT: Record<string, (x: Hot) => Promise<unknown>> = {
  "a short wait": ({ view }) => lock(view, "x", LATER).tryAcquire({ waitMs: 500 }),
  "a short timeout": ({ view }) => lock(view, "x", LATER).acquire({ timeoutMs: 500 }),
  "several locks": ({ view }) => locks(view, ["x", "y"], LATER).acquire(),
  within: async ({ view }) =>
    lock(view, "x", LATER).acquire({ within: await lock(view, "y").acquire() }),
};

for (const [name, call] of Object.entries(URGENT))
  test(`[SEL-43] a call with ${name} joins at once, behind the joins that were held back`, async () => {
    await using x = await hotLock();
    await x.start(lock(x.view, "x", { label: "earlier" }).acquire());
    await x.start(call(x));
    const { waiters } = await x.world.q.lock("x").explain();
    assert.deepEqual(
      waiters.slice(3).map(({ label }) => label),
      ["earlier", "later"],
    );
  });

test("[SEL-43] an abort ends a join that is held back at once, with a definite error", async () => {
  await using x = await hotLock();
  const stop = new AbortController();
  const call = lock(x.view, "x").acquire({ signal: stop.signal });
  await x.start(call);
  stop.abort();
  const ended = x.world.clock.runUntil(call, { withinMs: 1 });
  await assert.rejects(ended, { code: "ABORTED", outcome: "definite" });
  await x.world.clock.advance(DELAY_MS);
  assert.equal((await x.world.q.lock("x").explain()).waiting, 3);
});

test("[SEL-43] a join that is held back leaves no key when its connection closes", async () => {
  await using x = await hotLock();
  const call = lock(x.view, "x").acquire();
  await x.start(call);
  await x.world.clock.runUntil(x.q.close());
  await assert.rejects(call, { code: /ABORTED|CLOSED|SHUTDOWN/, outcome: "definite" });
  assert.equal((await x.world.q.lock("x").tryAcquire()).ok, true);
});
