/** Tests when a waiter may conclude from watch events that it holds the lock, and what that costs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { AHEAD_MAX } from "../../../../src/mechanisms/selection/contention/line.ts";
import { election } from "../../../../src/mechanisms/selection/election/election.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { rwlock } from "../../../../src/mechanisms/selection/rwlock/rwlock.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { observed } from "../../../support/observed.ts";

/** The lock `x` with a holder. Waiters that join through `view` are observed. */
async function heldLock() {
  const world = await virtual();
  const { q, clock } = world;
  const view = observed((await world.another("waiter")).q);
  const holder = await q.lock("x").acquire();
  const settle = (): Promise<void> => clock.advance(10);
  return {
    world,
    q,
    view,
    holder,
    settle,
    /** Starts a call, and returns when it has joined the queue. */
    async join<T>(call: Promise<T>) {
      const waiter: { held?: T; error?: { code?: string } } = {};
      call.then(
        (held) => (waiter.held = held),
        (error: { code?: string }) => (waiter.error = error),
      );
      await settle();
      return waiter;
    },
    /** Holds back the observed watches until the returned function is called. */
    delayEvents(): () => Promise<void> {
      let resume = (): void => {};
      view.delay = new Promise((resolve) => (resume = resolve));
      return () => {
        resume();
        return settle();
      };
    },
    /** The number of requests that read the queue. */
    checks: () => view.requests.filter((each) => each === "check" || each === "range").length,
    [Symbol.asyncDispose]: () => world.close(),
  };
}

test("[SEL-37] a free lock takes one request to acquire and one to release", async () => {
  await using world = await virtual();
  const view = observed(world.q);
  await lock(view, "x").run(() => {});
  assert.deepEqual(view.requests, ["enter", "leave"]);
});

test("[SEL-37] the next waiter of a lock, an election or a write lock sends no request to take over", async () => {
  await using x = await heldLock();
  const leader = await x.q.election("x").campaign();
  const reader = await x.q.rwlock("x").acquire({ mode: "read" });
  const waiters = [
    await x.join(lock(x.view, "x").acquire()),
    await x.join(election(x.view, "x").campaign()),
    await x.join(rwlock(x.view, "x").acquire({ mode: "write" })),
  ];
  await Promise.all([x.holder.release(), leader.resign(), reader.release()]);
  await x.settle();
  for (const { held } of waiters) assert.ok((held?.token ?? 0) > reader.token);
  assert.equal(x.view.requests.join(" "), "enter watch enter watch enter watch");
});

test("[SEL-21] in a long queue, a release wakes two waiters, and the new holder does not check", async () => {
  await using x = await heldLock();
  const waiters = [];
  for (let at = 0; at < AHEAD_MAX + 4; at++) {
    const view = observed(x.view);
    waiters.push({ view, call: await x.join(lock(view, "x").acquire()) });
  }
  let { holder } = x;
  for (const next of waiters) {
    for (const { view } of waiters) view.woken = 0;
    const sent = next.view.requests.length;
    await holder.release();
    await x.settle();
    holder = next.call.held ?? assert.fail("the next waiter does not hold the lock");
    assert.equal(next.view.requests.length, sent);
    assert.ok(waiters.filter(({ view }) => view.woken > 0).length <= 2);
  }
  assert.equal(x.checks(), 4, "only the waiters that joined far from the front check");
});

test("[SEL-21] a waiter does not keep watching the whole queue after a contender ahead gives up", async () => {
  await using x = await heldLock();
  const stop = new AbortController();
  await x.join(x.q.lock("x").acquire());
  await x.join(x.q.lock("x").acquire({ signal: stop.signal }));
  await x.join(x.q.lock("x").acquire());
  await x.join(lock(x.view, "x").acquire());
  stop.abort();
  await x.settle();
  assert.equal(x.view.requests.join(" "), "enter watch watch watch");
  x.view.woken = 0;
  await x.holder.release();
  await x.settle();
  assert.equal(x.view.woken, 0);
});

test("[SEL-37] a waiter keeps waiting if its predecessor only gave up", async () => {
  await using x = await heldLock();
  const stop = new AbortController();
  await x.join(x.q.lock("x").acquire({ signal: stop.signal }));
  const waiter = await x.join(lock(x.view, "x").acquire());
  stop.abort();
  await x.settle();
  assert.deepEqual({ ...waiter }, {});
  await x.holder.release();
  await x.settle();
  assert.ok(waiter.held);
  assert.equal(x.checks(), 0);
});

test("[SEL-37] a waiter keeps waiting if the holder left, but its predecessor has not", async () => {
  await using x = await heldLock();
  await x.join(x.q.lock("x").acquire());
  const waiter = await x.join(lock(x.view, "x").acquire());
  await x.holder.release();
  await x.settle();
  assert.deepEqual(waiter, {});
});

for (const how of ["key", "lease", "queue"])
  test(`[SEL-37] a waiter does not take the lock with its old key after its ${how} was deleted`, async () => {
    await using x = await heldLock();
    const resume = x.delayEvents();
    const waiter = await x.join(lock(x.view, "x").acquire());
    const { keyspace } = x.q.commitment;
    const queue = { key: utf8("lock/x/"), end: utf8("lock/x0") };
    const { kvs } = await keyspace.call({ kind: "range", ...queue });
    const own = kvs.find(({ key }) => key !== x.holder.key) ?? assert.fail("no waiter");
    if (how === "lease") await keyspace.call({ kind: "leaseRevoke", id: own.lease });
    else
      await keyspace.call({ kind: "deleteRange", ...(how === "key" ? { key: own.key } : queue) });
    await x.holder.release();
    await resume();
    if (how !== "lease") return assert.equal(waiter.error?.code, "LOST");
    // The call outlasts its session (SEL-35), so it has joined again with a new key.
    await x.settle();
    assert.notEqual(waiter.held?.key ?? own.key, own.key);
  });

test("[SEL-37] a waiter does not take the lock if its own key is deleted after the holder's, in one revision", async () => {
  await using x = await heldLock();
  await x.holder.release();
  const { keyspace } = x.q.commitment;
  await keyspace.call({ kind: "put", key: utf8("lock/x/!"), value: utf8(""), lease: 0n });
  const waiter = await x.join(lock(x.view, "x").acquire());
  await keyspace.call({ kind: "deleteRange", key: utf8("lock/x/"), end: utf8("lock/x0") });
  await x.settle();
  assert.equal(waiter.error?.code, "LOST");
});

test("[SEL-37] a waiter that was paused past its lease does not act on old events", async () => {
  await using x = await heldLock();
  const paused = await x.world.another("paused");
  const waiter = await x.join(paused.q.lock("x").acquire());
  const third = await x.join(x.q.lock("x").acquire());
  paused.pause(15_000);
  await x.holder.release();
  await x.world.clock.advance(16_000);
  assert.ok(third.held);
  assert.deepEqual(waiter, {});
});

test("[SEL-37] a waiter sees a revocation that came before it learned that it holds the lock", async () => {
  await using x = await heldLock();
  const resume = x.delayEvents();
  const waiter = await x.join(lock(x.view, "x").acquire({ revocable: true }));
  await x.holder.release();
  await x.q.lock("x").revoke({ reason: "deploy" });
  await resume();
  assert.equal(waiter.held?.signal.reason?.code, "REVOKED");
});

test("[SEL-37] a foreign contender blocks the waiter until its key is deleted, even if it returns", async () => {
  await using x = await heldLock();
  const { keyspace } = x.q.commitment;
  const key = utf8("shared/694d");
  const put = { kind: "put", key, value: utf8(""), lease: 0n } as const;
  await keyspace.call(put);
  const waiter = await x.join(lock(x.view, "shared", { etcdName: true }).acquire());
  await keyspace.call(put);
  await x.settle();
  assert.deepEqual({ ...waiter }, {});
  await keyspace.call({ kind: "deleteRange", key });
  await keyspace.call(put);
  await x.settle();
  assert.ok(waiter.held);
});

test("[SEL-37] a waiter checks its position if its events were compacted", async () => {
  await using x = await heldLock();
  const resume = x.delayEvents();
  const waiter = await x.join(lock(x.view, "x").acquire());
  await x.holder.release();
  const { keyspace } = x.q.commitment;
  const put = { kind: "put", key: utf8("other"), value: utf8(""), lease: 0n } as const;
  await keyspace.call({ kind: "compact", revision: (await keyspace.call(put)).revision });
  await resume();
  assert.ok(waiter.held);
  assert.equal(x.checks(), 1);
});
