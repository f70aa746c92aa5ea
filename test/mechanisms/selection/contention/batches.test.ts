/** Tests which requests of locks share a batch, and that each keeps its own outcome. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../../src/base/errors.ts";
import { sleep } from "../../../../src/base/ports/clock.ts";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import type { Queues } from "../../../../src/mechanisms/selection/contention/lock-object.ts";
import { Ticket } from "../../../../src/mechanisms/selection/contention/ticket.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../../src/mechanisms/selection/locks/locks.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { observed } from "../../../support/observed.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";

const NAMES = ["a", "b", "c"];
const acquireAll = (on: OnCommitment, names = NAMES) =>
  Promise.all(names.map((name) => lock(on, name).acquire()));
const endOf = (call: Promise<{ readonly ok: boolean }>): Promise<unknown> =>
  call.then(
    ({ ok }) => ok,
    ({ code, outcome, object }) => `${object} ${code} ${outcome}`,
  );

test("[SEL-46] the first lock joins and leaves alone, and the next 64 in one batch", async () => {
  await using world = await virtual();
  const view = observed(world.q);
  const holds = await acquireAll(
    view,
    Array.from({ length: 65 }, (_, at) => `${at}`),
  );
  await Promise.all(holds.map((held) => held.release()));
  assert.deepEqual(view.requests, ["enter", "enter-many", "leave", "leave-many"]);
  assert.equal(new Set(holds.map(({ token }) => token)).size, 2);
});

test("[SEL-46] a later call of a lock does not overtake a batch", async () => {
  await using world = await virtual();
  const { q } = world;
  const calls = [
    q.lock("first"),
    q.lock("a"),
    q.lock("b"),
    q.lock("a"),
    q.lock("c"),
    locks(q, ["c", "d"]),
  ];
  const ends = await Promise.all(calls.map((each) => endOf(each.tryAcquire())));
  assert.deepEqual(ends, [true, true, true, false, true, false]);
});

test("[SEL-46] calls with `within` and calls of different namespaces share no revision", async () => {
  await using world = await virtual();
  const { q } = world;
  const within = await q.lock("outer").acquire();
  const nested = await Promise.all(NAMES.map((name) => q.lock(name).acquire({ within })));
  const apart = await Promise.all(NAMES.map((name) => q.namespace(name).lock(name).acquire()));
  assert.equal(new Set([...nested, ...apart].map(({ token }) => token)).size, 6);
});

test("[SEL-46] semaphores and locks with etcd names are not batched", async () => {
  await using world = await virtual();
  const { q } = world;
  const holds = await Promise.all([
    ...NAMES.map((name) => q.lock(name, { etcdName: true }).acquire()),
    ...NAMES.map((name) => q.semaphore(name, { permits: 1 }).acquire()),
  ]);
  assert.equal(new Set(holds.map(({ token }) => token)).size, 6);
});

for (const code of ["PERMISSION_DENIED", "QUOTA", "INVALID", "TOO_MANY_OPERATIONS"] as const)
  test(`[SEL-47] if one lock causes ${code} for its batch, only that lock fails`, async () => {
    await using world = await virtual();
    const error = fail(code, { object: "", what: "is refused", remedy: "", outcome: "definite" });
    const view = wrapped(world.q, (inner) => ({
      run: (...all) =>
        JSON.stringify(all[1]).includes("lock/b/") ? Promise.reject(error) : inner.run(...all),
    }));
    const ends = await Promise.all(NAMES.map((name) => endOf(lock(view, name).tryAcquire())));
    assert.deepEqual(ends, [true, `lock b ${code} definite`, true]);
  });

test("[SEL-47] a batch whose reply is lost is undone, and not sent again", async () => {
  await using world = await virtual();
  let losses = 2;
  const view = observed(
    wrapped(
      world.q,
      losingReplies(() => losses-- > 0),
    ),
  );
  const ends = await Promise.all(NAMES.map((name) => endOf(lock(view, name).tryAcquire())));
  assert.deepEqual(
    ends,
    NAMES.map((name) => `lock ${name} UNAVAILABLE indefinite`),
  );
  assert.deepEqual(
    view.requests.filter((verb) => verb.startsWith("enter")),
    ["enter", "enter-many"],
  );
  await world.clock.advance(1);
  for (const name of NAMES) assert.ok((await world.q.lock(name).tryAcquire()).ok);
});

test("[SEL-47] each call of a slow batch keeps its signal and timeout, and later calls do not wait", async () => {
  await using world = await virtual();
  const view = wrapped(world.q, (inner) => ({
    run: async (...all) => {
      if (all[0].name.includes("enter-many")) await sleep(world.q.commitment.clock, 500);
      return await inner.run(...all);
    },
  }));
  await lock(view, "other").run(() => {});
  void lock(view, "first").run(() => {});
  const stop = new AbortController();
  const ends: unknown[] = [];
  for (const [at, options] of [{ signal: stop.signal }, { timeoutMs: 100 }, {}].entries())
    void endOf(lock(view, `${at}`).tryAcquire(options)).then((end) => ends.push(end));
  await world.clock.advance(10);
  stop.abort();
  await lock(view, "other").run(() => {});
  await world.clock.advance(100);
  assert.deepEqual(ends.splice(0), ["lock 0 ABORTED indefinite", "lock 1 TIMEOUT indefinite"]);
  // The first undos have overtaken the batch. The locks must still be free as soon as it ends.
  await world.clock.advance(400);
  assert.deepEqual(ends, [true]);
  for (const name of ["0", "1"]) assert.ok((await world.q.lock(name).tryAcquire()).ok);
});

test("[SEL-47] a join of a lost session fails neither a join of another session nor a release", async () => {
  await using world = await virtual();
  const layer = world.q.commitment;
  const held = await world.q.lock("held").acquire();
  const live = `${(await layer.session()).lease}`;
  const joins = [live, "7", live, "7", live].map((lease, at) => {
    const on = { layer, object: "lock", prefix: `lock/${at}/`, rule: { kind: "first" } } as Queues;
    return new Ticket(on, "1")
      .join({}, { lease, queue: true }, () => ({}))
      .then(
        ({ state }) => state,
        ({ outcome }) => outcome,
      );
  });
  await held.release();
  assert.deepEqual(await Promise.all(joins), ["owns", "definite", "owns", "definite", "owns"]);
  assert.ok((await world.q.lock("held").tryAcquire()).ok);
});
