/** Tests that the requests of locks keep their order, and that each keeps its own outcome. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Queues } from "../../../../src/mechanisms/selection/contention/lock-object.ts";
import { Ticket } from "../../../../src/mechanisms/selection/contention/ticket.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../../src/mechanisms/selection/locks/locks.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { observed } from "../../../support/observed.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";

const NAMES = ["a", "b", "c"];
const endOf = (call: Promise<{ readonly ok: boolean }>): Promise<unknown> =>
  call.then(
    ({ ok }) => ok,
    ({ code, outcome, object }) => `${object} ${code} ${outcome}`,
  );

test("[SEL-46] a later call of a lock does not overtake an earlier one", async () => {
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

test("[SEL-47] a join whose reply is lost is undone, and not sent again", async () => {
  await using world = await virtual();
  let losses = NAMES.length;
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
    NAMES.map(() => "enter"),
  );
  await world.clock.advance(1);
  for (const name of NAMES) assert.ok((await world.q.lock(name).tryAcquire()).ok);
});

test("[SEL-47] a release does not wait for a join that has no reply", async () => {
  await using world = await virtual();
  const view = wrapped(world.q, (inner) => ({
    run: (...all) =>
      JSON.stringify(all[1]).includes("lock/stuck/") ? new Promise(() => {}) : inner.run(...all),
  }));
  const held = await lock(view, "a").acquire();
  void lock(view, "stuck").acquire();
  await world.clock.advance(1);
  await held.release();
  assert.ok((await world.q.lock("a").tryAcquire()).ok);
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
