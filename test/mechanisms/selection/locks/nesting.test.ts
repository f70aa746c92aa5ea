/** Tests `q.locks` beside code that nests the same locks, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Held } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { keysOf, upTo } from "../../../support/shorthands.ts";

/** `use` runs work under locks. It checks that they exclude, and that their tokens grow. */
async function setUp() {
  const world = await virtual();
  const [tokens, used] = [new Map<string, number>(), new Set<string>()];
  const use = (names: string, work: (held: Held) => unknown, within?: Held): Promise<void> => {
    const all = names.split("");
    const checked = async (held: Held): Promise<void> => {
      for (const name of all) {
        assert.ok(!used.has(name) && held.token > (tokens.get(name) ?? 0));
        used.add(name);
        tokens.set(name, held.token);
      }
      await work(held);
      for (const name of all) used.delete(name);
    };
    return (all.length > 1 ? world.q.locks(all) : world.q.lock(names)).run(checked, { within });
  };
  return {
    q: world.q,
    clock: world.clock,
    use,
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

for (const [outer, inner] of [
  ["a", "b"],
  ["b", "a"],
  ["a", "bc"],
] as const)
  for (const isDeclared of [false, true])
    test(`[MUL-7] q.locks gets its turn among loops that nest ${inner} in ${outer}, within: ${isDeclared}`, async () => {
      await using world = await setUp();
      const { q, clock, use } = world;
      const stop = new AbortController();
      const pause = () => clock.sleep(50);
      const loops = upTo(3).map(async () => {
        while (!stop.signal.aborted)
          await use(outer, (held) => use(inner, pause, isDeclared ? held : undefined));
      });
      await clock.advance(10);
      const calls = Promise.all(upTo(5).map(() => use("ab", pause))).then(() => stop.abort());
      await clock.runUntil(Promise.all([calls, ...loops]), { withinMs: 3_000 });
      assert.deepEqual([await keysOf(q, "lock/"), await keysOf(q, "selection/waits/")], [[], []]);
    });

test("[MUL-9] q.locks does not starve while long holds of its locks overlap", async () => {
  await using world = await setUp();
  const { clock, use } = world;
  const stop = new AbortController();
  const loops = ["a", "a", "b", "b"].map(async (name) => {
    while (!stop.signal.aborted) await use(name, () => clock.sleep(name === "a" ? 7_000 : 11_000));
  });
  await clock.advance(10);
  await clock.runUntil(Promise.all([use("ab", () => stop.abort()), ...loops]), {
    withinMs: 200_000,
  });
});

test("[MUL-9] a call that has yielded keeps its turn at the lock for which it waits", async () => {
  await using world = await setUp();
  const { q, clock, use } = world;
  const held = await q.lock("a").acquire();
  const served: number[] = [];
  for (const [at, names] of ["a", "ab", "a", "ac", "a", "b"].entries()) {
    void use(names, () => served.push(at));
    await clock.advance(10);
  }
  await clock.advance(3_000);
  await held.release();
  await clock.advance(100);
  assert.deepEqual(served, [5, 0, 1, 2, 3, 4]);
});

for (const end of ["grant", "timeout", "abort"])
  test(`[MUL-4] [MUL-7] a lease that has yielded leaves no key after its ${end}`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const [outer, stop] = [await q.lock("b").acquire(), new AbortController()];
    const both = q.locks(["a", "b"]);
    const outcome = both.lease({ ttlMs: 60_000, waitMs: 5_000, signal: stop.signal }).then(
      async (lease) =>
        lease.ok ? (await both.releaseLease(lease.id)).ok && "grant" : lease.reason,
      () => "abort",
    );
    await clock.advance(10);
    await clock.runUntil(
      q.lock("a").run(() => {}),
      { withinMs: 2_000 },
    );
    if (end === "abort") stop.abort();
    if (end === "grant") await outer.release();
    assert.equal(await clock.runUntil(outcome), end);
    await outer.release();
    assert.deepEqual(await keysOf(q, "lock/"), []);
  });

test("[MUL-9] [SEL-45] a call that joins again keeps the length of its wait", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const held = await q.lock("a").acquire();
  for (const each of [q.locks(["a", "b"]), q.lock("a")]) each.acquire().catch(() => {});
  await Promise.all([q.lock("b").run(() => {}), clock.advance(5_000)]);
  await held.release();
  await clock.advance(200);
  const { holders, waiters } = await q.lock("a").explain();
  assert.deepEqual([holders[0]?.sinceMs, waiters[0]?.sinceMs], [200, 5_200]);
});

test("[MUL-9] calls that have yielded together join again only once", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const held = await q.lock("a").acquire();
  const calls = upTo(30).map(() => q.locks(["a", "b"]).run(() => {}));
  await clock.advance(10);
  await clock.runUntil(q.lock("b").run(() => {}));
  await clock.runUntil(Promise.all([held.release(), ...calls]));
  const writes = (await q.lock("a").acquire()).token - held.token;
  assert.ok(writes < 6 * calls.length, `${writes} writes`);
});

test("[MUL-7] [DLK-1] a deadlock is found although one of its calls has yielded", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const hold = (name: string) => q.lock(name).acquire();
  const [a, slow, c] = [await hold("a"), await hold("slow"), await hold("c")];
  const bystander = q.locks(["slow", "a"]).run(() => {});
  const yielding = q.locks(["slow", "a", "d"]).acquire({ within: c });
  await clock.advance(10);
  await clock.runUntil(hold("d"));
  const nested = q.lock("c").run(() => {}, { within: a });
  await slow.release();
  await assert.rejects(clock.runUntil(yielding, { withinMs: 5_000 }), { code: "DEADLOCK" });
  await clock.runUntil(Promise.all([c.release(), nested.then(() => a.release()), bystander]));
});
