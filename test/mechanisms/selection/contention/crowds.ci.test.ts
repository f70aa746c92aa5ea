/** Counts the work that many waiters cause, and tests the waiters that share a line. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { OnCommitment } from "../../../../src/contract/layer.ts";
import { CROWD } from "../../../../src/mechanisms/selection/contention/line.ts";
import { lock } from "../../../../src/mechanisms/selection/lock/lock.ts";
import { locks } from "../../../../src/mechanisms/selection/locks/locks.ts";
import { rwlock } from "../../../../src/mechanisms/selection/rwlock/rwlock.ts";
import { semaphore } from "../../../../src/mechanisms/selection/semaphore/semaphore.ts";
import type { Held } from "../../../../src/sdk/index.ts";
import { HeadReads } from "../../../../src/store/keyspace/run-procedure.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";

const gate = (on: OnCommitment) => semaphore(on, "x", { permits: 4 });
const nothing = (): void => {};

type World = Awaited<ReturnType<typeof virtual>>;

interface Crowd {
  /** Joining reads 65 keys, and so does a check. A few more are for the events and the release. */
  readonly keysMax?: number;
  readonly hold: (on: OnCommitment) => Promise<{ release(): Promise<void> }>;
  readonly wait: (on: OnCommitment, at: number) => Promise<unknown>;
}

const CROWDS: Record<string, Crowd> = {
  "a lock": { hold: (on) => lock(on, "x").acquire(), wait: (on) => lock(on, "x").run(nothing) },
  "a semaphore": {
    hold: (on) => gate(on).acquire({ weight: 4 }),
    wait: (on) => gate(on).run(nothing),
  },
  "a read/write lock": {
    hold: (on) => rwlock(on, "x").acquire(),
    wait: (on, at) => rwlock(on, "x").run(nothing, { mode: at % 5 === 0 ? "write" : "read" }),
  },
  "two locks": {
    keysMax: 150,
    hold: (on) => lock(on, "y").acquire(),
    wait: (on) => locks(on, ["x", "y"]).run(nothing),
  },
  "a lease": {
    hold: (on) => gate(on).acquire({ weight: 4 }),
    wait: async (on) => {
      await using _ = await gate(on).lease({ ttlMs: 60_000, waitMs: Infinity });
    },
  },
  "a limited time": {
    hold: (on) => gate(on).acquire({ weight: 4 }),
    wait: async (on, at) => {
      const refused = await gate(on).tryAcquire({ waitMs: 1 + at });
      assert.match(refused.ok ? "" : `${refused.reason}: ${refused.why}`, /^timeout: held by /);
    },
  },
};

/** Enough waiters that the queue is long. Each further one should cost the same. */
const FEW = 70;
const MORE = 20;

for (const [name, { hold, wait, keysMax = 80 }] of Object.entries(CROWDS))
  test(`[SEL-41] a waiter for ${name} costs no more in a longer queue`, async (t) => {
    // Counts the keys that the store scans for procedures, and those that it sends to the client.
    let work = 0;
    const range = Reflect.get(HeadReads.prototype, "range");
    t.mock.method(HeadReads.prototype, "range", function (this: HeadReads, ...given: never[]) {
      const kvs = range.apply(this, given as never);
      return ((work += kvs.length), kvs);
    });
    const workOf = async (count: number): Promise<number> => {
      await using world = await virtual();
      const on = wrapped(world.q, (inner) => ({
        call: async (request, options) => {
          const reply = await inner.call(request, options);
          return ((work += "kvs" in reply ? reply.kvs.length : 0), reply);
        },
        watch: (request, options) => ({
          ready: Promise.resolve(0),
          async *[Symbol.asyncIterator]() {
            for await (const batch of inner.watch(request, options))
              yield ((work += batch.events.length), batch);
          },
        }),
      }));
      const held = await hold(world.q);
      work = 0;
      const all = Promise.all(Array.from({ length: count }, (_, at) => wait(on, at)));
      await world.clock.advance(1_000);
      await held.release();
      await world.clock.runUntil(all);
      return work;
    };
    const [few, more] = [await workOf(FEW), await workOf(FEW + MORE)];
    assert.ok(
      (more - few) / MORE <= keysMax,
      `each further waiter cost ${(more - few) / MORE} keys`,
    );
  });

test("[SEL-42] only the first waiter of a connection is sent the keys of the queue", async () => {
  await using world = await virtual();
  for (let i = 0; i < 30; i++) world.q.lock("x").acquire().catch(nothing);
  const sizes: number[] = [];
  const on = wrapped(world.q, (inner) => ({
    run: async (procedure, args, options) => {
      const reply = await inner.run(procedure, args, options);
      return (sizes.push(JSON.stringify(reply).length), reply);
    },
  }));
  lock(on, "x").acquire().catch(nothing);
  await world.clock.advance(10);
  const second = world.clock.runUntil(lock(on, "x").acquire({ timeoutMs: 10 }));
  await assert.rejects(second, { outcome: "definite", message: /held by .* 31 waiting/ });
  assert.deepEqual(
    sizes.slice(0, 2).map((size) => size > 1_000),
    [true, false],
  );
});

test("[SEL-42] a join that does not read the queue gets a lock that has become free meanwhile", async () => {
  await using world = await virtual();
  const held = await world.clock.runUntil(world.q.lock("x").acquire());
  const states: unknown[] = [];
  const on = wrapped(world.q, (inner) => ({
    run: async (procedure, args, options) => {
      if (!procedure.name.includes("/enter@")) return await inner.run(procedure, args, options);
      if (states.length === 1) await Promise.all([held.release(), first]);
      const reply = await inner.run(procedure, args, options);
      return (states.push((reply.result as { state: string }).state), reply);
    },
  }));
  const first: Promise<number> = lock(on, "x").run(({ token }) => token);
  await world.clock.advance(10);
  const second = await world.clock.runUntil(lock(on, "x").acquire());
  assert.deepEqual(states, ["waits", "waits"]);
  assert.ok(second.token > (await first));
});

test("[SEL-26] a call that waits briefly gets a free permit behind many holders", async () => {
  await using world = await virtual();
  const pool = world.q.semaphore("x", { permits: 100 });
  await Promise.all(Array.from({ length: 70 }, () => pool.acquire()));
  const slow = wrapped(world.q, (inner) => ({
    run: (procedure, args, options) =>
      world.clock.sleep(5).then(() => inner.run(procedure, args, options)),
  }));
  const asked = semaphore(slow, "x", { permits: 100 }).tryAcquire({ waitMs: 2 });
  assert.equal((await world.clock.runUntil(asked)).ok, true);
});

for (const crowded of ["a", "b"])
  test(`[DLK-4] a deadlock is found although 257 writers wait for ${crowded}`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    // Only the waiting writers block the second reader.
    const ask = (name: string, within?: Held) =>
      q.rwlock(name).acquire({ mode: name === crowded ? "read" : "write", within });
    const [a, b] = [await ask("a"), await ask("b")];
    for (let i = 0; i < 257; i++) q.rwlock(crowded).acquire().catch(nothing);
    ask("b", a).catch(nothing);
    await clock.advance(10);
    await assert.rejects(clock.runUntil(ask("a", b), { withinMs: 1_000 }), { code: "DEADLOCK" });
  });

/** Each function makes lock `a`, which `held` holds, lead to many locks that are in no deadlock. */
const BYSTANDERS: Record<string, (world: World, held: Held) => Promise<void>> = {
  "calls for several locks wait beside it": async ({ q }) => {
    for (let i = 0; i < 30; i++)
      q.locks(["a", `user${i}`])
        .acquire()
        .catch(nothing);
  },
  "a holder has acquired many free locks": async ({ q }, within) => {
    for (let i = 0; i < 70; i++) await q.lock(`item${i}`).acquire({ within });
  },
};

for (const [what, addBystanders] of Object.entries(BYSTANDERS))
  for (const names of ["ab", "abcd"])
    test(`[DLK-4] a deadlock of ${names.length} locks is found although ${what}`, async () => {
      await using world = await virtual();
      const { q, clock } = world;
      const holds = await Promise.all(names.split("").map((name) => q.lock(name).acquire()));
      for (const [at, name] of names.slice(1).split("").entries())
        q.lock(name).acquire({ within: holds[at] }).catch(nothing);
      await clock.advance(10);
      await addBystanders(world, holds[0] as Held);
      await clock.advance(10);
      const last = q.lock("a").acquire({ within: holds.at(-1) });
      await assert.rejects(clock.runUntil(last, { withinMs: 1_000 }), { code: "DEADLOCK" });
    });

test("[DLK-4] a deadlock is found although a holder has waited for many locks before", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [a, b, c] = await Promise.all(["a", "b", "c"].map((name) => q.lock(name).acquire()));
  for (let i = 0; i < 49; i++) {
    const busy = await q.lock(`item${i}`).acquire();
    await Promise.all([
      q.lock(`item${i}`).acquire({ within: a }),
      clock.advance(1).then(() => busy.release()),
    ]);
  }
  q.lock("b").acquire({ within: a }).catch(nothing);
  q.lock("c").acquire({ within: b }).catch(nothing);
  await clock.advance(10);
  const last = q.lock("a").acquire({ within: c });
  await assert.rejects(clock.runUntil(last, { withinMs: 1_000 }), { code: "DEADLOCK" });
});

test("[MUL-7] a cycle through one of many waiters for several locks ends without an error", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [a, b] = [await q.lock("a").acquire(), await q.lock("b").acquire()];
  for (let i = 0; i < 61; i++)
    q.locks(["a", i === 30 ? "b" : `user${i}`])
      .run(nothing)
      .catch(nothing);
  await clock.advance(10);
  const last = q.lock("a").acquire({ within: b });
  await clock.runUntil(Promise.all([last, a.release()]), { withinMs: 3_000 });
});

test("[DLK-2] if a lower number of permits closes a cycle, the semaphore's waiter gets DEADLOCK", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const pool = q.semaphore("x", { permits: 2 });
  const [permit, , held] = [
    await pool.acquire(),
    await pool.acquire(),
    await q.lock("x").acquire(),
  ];
  const refused = assert.rejects(pool.acquire({ within: held }), { code: "DEADLOCK" });
  await clock.advance(10);
  const younger = q.lock("x").acquire({ within: permit });
  await clock.advance(10);
  await q.semaphore("x", { permits: 1 }).tryAcquire();
  await clock.runUntil(refused, { withinMs: 1_000 });
  await held.release();
  await younger;
});

test("[SEL-41] waiters whose time is up do not each read the queue while their watch lags", async () => {
  await using world = await virtual();
  await world.q.lock("x").acquire();
  let checks = 0;
  const lagging = wrapped(world.q, (inner) => ({
    run: (procedure, args, options) => {
      if (procedure.name.includes("/check@")) checks++;
      return inner.run(procedure, args, options);
    },
    watch: (request, options) => ({
      ready: Promise.resolve(0),
      async *[Symbol.asyncIterator]() {
        await world.clock.sleep(3_000);
        yield* inner.watch(request, options);
      },
    }),
  }));
  const calls = Array.from({ length: FEW }, () => lock(lagging, "x").tryAcquire({ waitMs: 10 }));
  await world.clock.runUntil(Promise.all(calls));
  assert.ok(checks <= CROWD, `${checks} waiters read the queue`);
});

test("[DLK-4] a nested call waits if its queue is too large for the deadlock search", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [outer, other] = [await gate(q).acquire(), await gate(q).acquire({ weight: 3 })];
  const large = q.semaphore("x", { permits: 4, label: "x".repeat(50_000) });
  for (let i = 0; i < 340; i++) large.run(nothing).catch(nothing);
  await clock.advance(10);
  const nested = gate(q).run(nothing, { within: outer });
  await clock.runUntil(Promise.all([nested, clock.sleep(10).then(() => other.release())]));
});
