/** Tests the wait graph, the age of a holder, and a waiting lease whose process dies, under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/bytes.ts";
import { waitGraph } from "../../../src/mechanisms/selection/contention/wait-graph.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { observed } from "../../support/observed.ts";

async function processes() {
  const world = await virtual();
  const start = async (service: string): Promise<Quorate> => (await world.another(service)).q;
  const [ann, bob, cat] = [await start("ann"), await start("bob"), await start("cat")];
  return {
    world,
    ann,
    bob,
    cat,
    /** Returns when the call has joined its queue. */
    async wait(call: Promise<unknown>): Promise<void> {
      call.catch(() => {});
      await world.clock.advance(10);
    },
    /** Returns the edges after `ms`, as `ann>bob x`, with `!` for an edge in a deadlock. */
    async edges(ms = 1_000): Promise<readonly string[]> {
      await world.clock.advance(ms);
      const short = (who: string): string => who.slice(0, 3);
      return (await waitGraph(world.q)).edges.map(
        ({ waiter, holder, name, deadlocked }) =>
          `${short(waiter)}>${short(holder)} ${name}${deadlocked ? "!" : ""}`,
      );
    },
    [Symbol.asyncDispose]: () => world.close(),
  };
}

test("[WFG-2] processes that wait for each other for a second are a probable deadlock", async () => {
  await using all = await processes();
  const { ann, bob, cat, world } = all;
  await ann.lock("a/1", { label: "first" }).acquire();
  await bob.lock("b").acquire();
  await all.wait(cat.lock("b").acquire());
  await all.wait(ann.lock("b", { label: "second" }).acquire());
  assert.deepEqual(await all.edges(), ["cat>bob b", "ann>bob b"]);
  await all.wait(bob.lock("a/1").acquire());
  assert.deepEqual(await all.edges(0), ["cat>bob b", "ann>bob b", "bob>ann a/1"]);
  assert.deepEqual(await all.edges(), ["ann>bob b!", "bob>ann a/1!", "cat>bob b"]);
  const { nodes, deadlocks, truncated } = await waitGraph(world.q);
  assert.deepEqual(
    [nodes.map((each) => each.deadlocked), deadlocks.length, truncated],
    [[true, true, false], 1, false],
  );
  assert.match(
    deadlocks[0]?.summary ?? "",
    /^probably a deadlock: ann@.* lock b behind bob@.*; bob@.* lock a\/1 behind ann@/,
  );
  assert.deepEqual((await waitGraph(world.q.namespace("other"))).edges, []);
});

test("[WFG-3] standby candidates, and calls of one process that compete, are no deadlock", async () => {
  await using all = await processes();
  const { ann, bob } = all;
  await Promise.all([ann.election("a").campaign(), bob.election("b").campaign()]);
  await all.wait(ann.election("b").campaign());
  await all.wait(bob.election("a").campaign());
  await ann.lock("x").acquire();
  await all.wait(ann.lock("x").acquire());
  assert.deepEqual(await all.edges(), ["ann>ann x"]);
});

test("[WFG-3] a cycle through a semaphore is a deadlock only if no other holder can free a permit", async () => {
  await using all = await processes();
  const { ann, bob, cat } = all;
  const pool = (q: Quorate): Promise<unknown> => q.semaphore("pool", { permits: 2 }).acquire();
  await ann.lock("x").acquire();
  await pool(bob);
  await pool(cat);
  await all.wait(pool(ann));
  await all.wait(bob.lock("x").acquire());
  assert.deepEqual(await all.edges(), ["ann>bob pool", "ann>cat pool", "bob>ann x"]);
  await all.wait(cat.lock("x").acquire());
  assert.deepEqual(await all.edges(), [
    "ann>bob pool!",
    "ann>cat pool!",
    "bob>ann x!",
    "cat>ann x!",
  ]);
});

test("[WFG-1] a reader waits for the writer ahead of it, not for the readers that hold", async () => {
  await using all = await processes();
  const { ann, bob } = all;
  await ann.rwlock("x").acquire({ mode: "read" });
  await all.wait(bob.rwlock("x").acquire());
  await all.wait(ann.rwlock("x").acquire({ mode: "read" }));
  assert.deepEqual(await all.edges(), ["bob>ann x!", "ann>bob x!"]);
});

/** Stores contenders as another program would. */
async function put({ commitment }: Quorate, count: number, keyOf: (at: number) => string) {
  const request = (at: number) => ({ kind: "put", key: utf8(keyOf(at)), value: utf8("") }) as const;
  await Promise.all(
    Array.from({ length: count }, (_, at) => commitment.keyspace.call(request(at))),
  );
}

test("[WFG-4] uncontended locks are not read one by one, and a long queue gives a small result", async () => {
  await using world = await virtual();
  // The two keys of this lock are on different pages of the scan.
  await put(world.q, 1_999, (at) => `lock/a${at}/1`);
  await put(world.q, 2, (at) => `lock/b/${at}`);
  const view = observed(world.q);
  const small = await waitGraph(view);
  assert.deepEqual([small.edges.length, small.truncated], [1, false]);
  assert.deepEqual(
    view.requests.filter((each) => each === "list"),
    ["list"],
  );

  await put(world.q, 300, (at) => `lock/hot/${at}`);
  const large = await waitGraph(world.q);
  assert.deepEqual([large.edges.length, large.truncated], [101, true]);
  const { waiters, waiting, summary } = await world.q.lock("hot").explain();
  assert.deepEqual([waiters.length, waiting], [100, 299]);
  assert.match(summary, /; 299 waiting$/);
});

test("[LEA-3] a waiting lease whose process dies blocks others only until its session ends", async () => {
  await using world = await virtual({ sessionTtlMs: 10_000 });
  const doomed = await world.another("doomed");
  const held = await world.q.lock("x").acquire();
  const options = { ttlMs: 3_600_000, waitMs: 3_600_000 };
  doomed.q
    .lock("x")
    .lease(options)
    .catch(() => {});
  await world.clock.advance(10);
  assert.equal((await world.q.lock("x").explain()).waiting, 1);
  doomed.kill();
  await held.release();
  const next = await world.clock.runUntil(world.q.lock("x").lease(options), { withinMs: 11_000 });
  assert.ok(next.ok);
});

test("[SEL-45] the age of a holder does not include its wait", async () => {
  await using all = await processes();
  const { ann, bob, cat, world } = all;
  const before = [await ann.lock("x").acquire(), await ann.election("e").campaign()];
  await all.wait(bob.locks(["x", "y"]).acquire());
  await all.wait(bob.election("e").campaign());
  await world.clock.advance(60_000);
  for (const each of before) await each[Symbol.asyncDispose]();
  await world.clock.advance(1_000);
  for (const object of [cat.lock("x"), cat.lock("y"), cat.election("e")]) {
    const { summary, holders } = await object.explain();
    assert.match(summary, / by bob@.* for 1 s(; .* lock [xy])?$/);
    assert.equal(holders[0]?.sinceMs, 1_000);
  }
  const refused = await cat.lock("x").tryAcquire();
  assert.match(refused.ok ? "" : refused.why, / for 1 s /);
});

test("[SEL-45] only a long hold after a long wait costs a write for its age", async () => {
  await using world = await virtual();
  const view = observed(world.q);
  const countWrites = async (waitMs: number, holdMs: number): Promise<number> => {
    const held = await world.q.lock("x").acquire();
    const next = lock(view, "x").run(() => world.clock.sleep(holdMs));
    await world.clock.advance(waitMs);
    await held.release();
    await world.clock.runUntil(next);
    await world.clock.advance(1_000);
    return view.requests.splice(0).filter((each) => each === "stamp").length;
  };
  assert.equal(await countWrites(900, 5_000), 0);
  assert.equal(await countWrites(5_000, 90), 0);
  assert.equal(await countWrites(5_000, 5_000), 1);
});
