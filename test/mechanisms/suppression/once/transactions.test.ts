/** Tests `once` with `tx` in virtual time, where a test can choose the order of events. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { once, type OnceHandle } from "../../../../src/mechanisms/suppression/once/once.ts";
import type { OnceAttempt, QuorateError } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { wrapped } from "../../../support/wrapped.ts";

type Attempt = OnceAttempt<string | PromiseLike<string>>;

const OPTIONS = { keepMs: 600_000, onUnknown: "rerun", claimMs: 1_000 } as const;

type End = (pay: OnceHandle, claimId: string) => Promise<{ readonly ok: boolean }>;
const ENDS: Readonly<Record<string, End>> = {
  finish: (pay, claimId) => pay.finish(claimId, "late"),
  resolve: (pay) => pay.resolve("k", { result: "late" }),
  extend: (pay, claimId) => pay.extend(claimId).then(() => pay.finish(claimId, "late")),
};

for (const [name, end] of Object.entries(ENDS))
  test(`[UTX-11] a late ${name} and a transaction agree on one result`, async () => {
    for (const before of [1, 2])
      for (const delayMs of [100, 30_000]) {
        await using world = await virtual();
        const [{ clock }, pay] = [world, world.q.once("pay", OPTIONS)];
        const begun = await pay.begin("k");
        assert.ok(begun.ok && !begun.duplicate);
        await clock.advance(2_000);
        const work = (): Promise<string> => clock.sleep(60_000).then(() => "tx");
        let [requests, taking] = [0, Promise.resolve<unknown>(undefined)];
        const slow = wrapped(world.q, (inner) => ({
          sql: async () => await inner.sql?.(),
          run: async (...all) => {
            if (++requests === before) {
              taking = world.transaction((tx) => pay.run("k", work, { tx }));
              await clock.sleep(delayMs);
            }
            return await inner.run(...all);
          },
        }));
        const ending = end(once(slow, "pay", OPTIONS), begun.claimId);
        const { ok } = await clock.runUntil(ending.catch(() => ({ ok: false })));
        const value = ok ? "late" : "tx";
        assert.deepEqual(await clock.runUntil(taking), { ok: true, value, duplicate: ok });
        assert.equal((await pay.get("k"))?.result, value);
      }
  });

test("[ONC-9] a deleted key keeps no trace of its earlier attempts", async () => {
  await using world = await virtual();
  const pay = world.q.once("pay", OPTIONS);
  const used: string[] = [];
  const use = async ({ effectKey }: Attempt) => used.push(await effectKey);
  for (const remove of [() => pay.delete("k"), () => pay.deleteAll(), () => pay.get("k")]) {
    await pay.run("k", (attempt) => use(attempt).then(attempt.forget));
    await world.clock.runUntil(world.transaction((tx) => pay.run("k", use, { tx })));
    await remove();
  }
  const [first, second] = used;
  assert.notEqual(first, second);
  assert.deepEqual(used, [first, second, first, second, first, second]);
});

test("[UTX-7] keepMs counts from the commit", async () => {
  await using world = await virtual();
  const pay = world.q.once("pay", { ...OPTIONS, keepMs: 2_000 });
  const slow = world.transaction(async (tx) => {
    await pay.run("k", () => 1, { tx });
    await world.clock.sleep(5_000);
  });
  await world.clock.runUntil(slow);
  assert.deepEqual(await pay.run("k", () => 2), { ok: true, value: 1, duplicate: true });
  await world.clock.advance(2_001);
  assert.deepEqual(await pay.run("k", () => 3), { ok: true, value: 3, duplicate: false });
});

test("[UTX-7] two concurrent calls in one transaction run the work once", async () => {
  await using world = await virtual();
  const [pay, runs] = [world.q.once("pay", OPTIONS), [] as number[]];
  await world.transaction((tx) =>
    Promise.all([1, 2].map((n) => pay.run("k", () => runs.push(n), { tx }))),
  );
  assert.deepEqual(runs, [1]);
});

test("[ONC-20] a retry after a rollback keeps an effectKey whose counter was about to expire", async () => {
  await using world = await virtual();
  const [pay, keys] = [world.q.once("pay", OPTIONS), new Set<string>()];
  const charge = async ({ effectKey }: Attempt) => void keys.add(await effectKey);
  await pay.run("k", ({ forget }) => forget());
  await world.clock.advance(OPTIONS.keepMs - 1_000);
  const undone = world.transaction(async (tx) => {
    await pay.run("k", charge, { tx });
    throw new Error("undone");
  });
  await assert.rejects(undone, /undone/);
  await world.clock.advance(2_000);
  await pay.run("k", charge);
  assert.equal(keys.size, 1);
});

for (const fault of ["is lost", "arrives after the transaction"])
  for (const kind of ["with", "without"])
    test(`[ONC-20] forget ${kind} tx repeats no effect if the record of a use ${fault}`, async () => {
      await using world = await virtual();
      const [{ clock }, pay, keys] = [world, world.q.once("pay", OPTIONS), new Set<string>()];
      const charge = async ({ effectKey }: Attempt) => void keys.add(await effectKey);
      const giveUp = async ({ effectKey, forget }: Attempt) => (await effectKey, forget());
      const slow = wrapped((await world.another("slow")).q, (inner) => ({
        sql: async () => await inner.sql?.(),
        run: async (...all) => {
          await clock.sleep(500);
          return fault === "is lost" ? assert.fail() : await inner.run(...all);
        },
      }));
      const undone = world.transaction(async (tx) => {
        await Promise.race([once(slow, "pay", OPTIONS).run("k", charge, { tx }), clock.sleep(100)]);
        throw new Error("undone");
      });
      await assert.rejects(clock.runUntil(undone), /undone/);
      if (kind === "without") await pay.run("k", giveUp);
      else await world.transaction((tx) => pay.run("k", giveUp, { tx }));
      await clock.advance(1_000);
      await pay.run("k", charge);
      assert.equal(keys.size, 1);
    });

test("[ONC-20] with tx, an effectKey that is not awaited cannot be sent", async () => {
  await using world = await virtual();
  const pay = world.q.once("pay", OPTIONS);
  for (const send of [String, (key: unknown) => JSON.stringify({ key })]) {
    const running = world.transaction((tx) => pay.run("k", (a) => send(a.effectKey), { tx }));
    await assert.rejects(running, /INVALID.*await effectKey/s);
  }
});

test("[UTX-1] work that outlasts its fake transaction fails, as on PostgreSQL", async () => {
  await using world = await virtual();
  const [{ clock }, pay] = [world, world.q.once("pay", OPTIONS)];
  let running = Promise.resolve<unknown>(undefined);
  const early = world.transaction((tx) => {
    running = pay.run("k", () => clock.sleep(200), { tx });
    return clock.sleep(100);
  });
  await clock.runUntil(early);
  await assert.rejects(clock.runUntil(running), { code: "INVALID" });
});

test("[ONC-20] a rollback keeps the effectKey that its transaction has used after a forget", async () => {
  await using world = await virtual();
  const [pay, keys] = [world.q.once("pay", OPTIONS), new Set<string>()];
  const charge = async ({ effectKey }: Attempt) => void keys.add(await effectKey);
  const undone = world.transaction(async (tx) => {
    await pay.run("k", ({ effectKey, forget }) => (forget(), effectKey), { tx });
    await pay.run("k", charge, { tx });
    throw new Error("undone");
  });
  await assert.rejects(undone, /undone/);
  await pay.run("k", charge);
  assert.equal(keys.size, 1);
});

test("[ONC-20] a use that arrives after keepMs does not bring back an expired counter", async () => {
  await using world = await virtual();
  const slow = wrapped(world.q, (inner) => ({
    sql: async () => await inner.sql?.(),
    run: (...all) => world.clock.sleep(OPTIONS.keepMs + 1_000).then(() => inner.run(...all)),
  }));
  const [pay, keys] = [world.q.once("pay", OPTIONS), new Set<string>()];
  await pay.run("k", ({ effectKey, forget }) => (keys.add(effectKey), forget()));
  const undone = world.transaction(async (tx) => {
    await once(slow, "pay", OPTIONS).run("k", ({ effectKey }) => effectKey, { tx });
    throw new Error("undone");
  });
  await Promise.all([
    assert.rejects(undone, /undone|TIMEOUT/),
    world.clock.advance(OPTIONS.keepMs + 2_000),
  ]);
  await pay.run("k", ({ effectKey }) => void keys.add(effectKey));
  assert.equal(keys.size, 1);
});

test("[ONC-11] forget with tx keeps an unknown outcome for another keepMs", async () => {
  await using world = await virtual();
  const [pay, keys] = [world.q.once("pay", OPTIONS), new Set<string>()];
  await pay.run("k", ({ forget }) => forget());
  await assert.rejects(pay.run("k", ({ effectKey }) => (keys.add(effectKey), assert.fail())));
  const slow = ({ forget }: Attempt) => world.clock.sleep(OPTIONS.keepMs + 1).then(forget);
  const running = world.transaction((tx) => pay.run("k", slow, { tx }));
  await world.clock.runUntil(running, { withinMs: 2 * OPTIONS.keepMs });
  const next = await pay.run("k", ({ effectKey, attempt }) => (keys.add(effectKey), attempt));
  assert.deepEqual([keys.size, next.ok && next.value], [1, 3]);
});

test("[ONC-5] timeoutMs ends the wait for a transaction", async () => {
  await using world = await virtual();
  const [{ clock }, pay] = [world, world.q.once("pay", OPTIONS)];
  const first = world.transaction((tx) => pay.run("k", () => clock.sleep(5_000), { tx }));
  await clock.advance(100);
  const waiting = pay.run("k", () => 1, { timeoutMs: 1_000 });
  await assert.rejects(clock.runUntil(waiting), { code: "TIMEOUT", outcome: "definite" });
  assert.ok(clock.elapsedMs < 1_500);
  await clock.runUntil(first);
});

for (const [waiter, owner] of [
  ["tx", "plain"],
  ["tx", "tx"],
  ["plain", "tx"],
] as const)
  test(`[ONC-5] a ${waiter} call that is aborted behind a ${owner} call does not run its work`, async () => {
    await using world = await virtual();
    const [{ clock }, pay] = [world, world.q.once("pay", OPTIONS)];
    const call = (kind: string, work: (once: Attempt) => unknown, signal?: AbortSignal) =>
      kind === "tx"
        ? world.transaction((tx) => pay.run("k", work, { tx, signal }))
        : pay.run("k", work, { signal });
    const first = call(owner, ({ forget }) => clock.sleep(5_000).then(forget));
    await clock.advance(100);
    const leaving = new AbortController();
    void clock.sleep(500).then(() => leaving.abort());
    const waiting = call(waiter, () => assert.fail("the work ran"), leaving.signal);
    await assert.rejects(clock.runUntil(waiting), { code: "ABORTED", outcome: "definite" });
    // A signal cannot interrupt the statement in which one transaction waits for another.
    if (waiter !== owner) assert.ok(clock.elapsedMs < 1_000);
    await clock.runUntil(first);
  });

test("[ONC-6] with tx, a result with too many items gives an indefinite error", async () => {
  await using world = await virtual();
  const [pay, items] = [world.q.once("pay", OPTIONS), Array.from({ length: 900_000 }, () => 0)];
  const running = world.transaction((tx) => pay.run("k", () => items, { tx }));
  await assert.rejects(running, { code: "INVALID", outcome: "indefinite" });
});

for (const way of ["with tx", "without tx"])
  test(`[ONC-14] close() aborts the signal of work ${way} with SHUTDOWN`, async () => {
    await using world = await virtual();
    const pay = world.q.once("pay", OPTIONS);
    const codes: unknown[] = [];
    const work = (isLate: boolean) => async (attempt: Attempt) => {
      if (isLate) await world.clock.sleep(500);
      else await new Promise((resolve) => attempt.signal.addEventListener("abort", resolve));
      codes.push((attempt.signal.reason as QuorateError).code);
    };
    const running = [false, true].map((isLate) =>
      way === "with tx"
        ? world.transaction((tx) => pay.run(`${isLate}`, work(isLate), { tx }))
        : pay.run(`${isLate}`, work(isLate)),
    );
    await world.clock.advance(100);
    const [results] = await world.clock.runUntil(
      Promise.all([Promise.allSettled(running), world.q.close({ drainMs: 0 })]),
    );
    assert.deepEqual(codes, ["SHUTDOWN", "SHUTDOWN"]);
    assert.ok(results.every(({ status }) => status === "rejected"));
  });

for (const way of ["with tx", "without tx"]) {
  const run = (world: Awaited<ReturnType<typeof virtual>>, work: (attempt: Attempt) => unknown) => {
    const pay = world.q.once("pay", OPTIONS);
    return way === "with tx"
      ? world.transaction((tx) => pay.run("k", work, { tx }))
      : pay.run("k", work);
  };

  test(`[ONC-14] work ${way} that gives up at close() throws an indefinite error`, async () => {
    await using world = await virtual();
    const running = run(world, ({ signal }) =>
      world.clock.sleep(500).then(() => signal.throwIfAborted()),
    );
    const failing = assert.rejects(running, { code: "SHUTDOWN", outcome: "indefinite" });
    await world.clock.advance(100);
    await world.clock.runUntil(Promise.all([failing, world.q.close({ drainMs: 0 })]));
  });

  test(`[ONC-14] an enclosing lock recognises CLOSED from a nested call of work ${way}`, async () => {
    await using world = await virtual();
    const lock = world.q.lock("outer");
    const trying = lock.tryRun(() =>
      run(world, () => world.clock.sleep(500).then(() => world.q.lock("inner").acquire())),
    );
    await world.clock.advance(100);
    const stopped = assert.rejects(trying, { code: "SHUTDOWN", outcome: "indefinite" });
    await world.clock.runUntil(Promise.all([stopped, world.q.close({ drainMs: 0 })]));
  });
}

test("[ONC-14] work that gives up a lost claim throws an indefinite error", async () => {
  await using world = await virtual();
  let delayMs = 0;
  const slow = wrapped(world.q, (inner) => ({
    run: (...all) => world.clock.sleep(delayMs).then(() => inner.run(...all)),
  }));
  const running = once(slow, "pay", OPTIONS).run("k", async ({ signal }) => {
    delayMs = 5_000;
    await world.clock.sleep(2_000);
    delayMs = 0;
    signal.throwIfAborted();
  });
  await world.clock.runUntil(assert.rejects(running, { code: "LOST", outcome: "indefinite" }));
  await world.clock.advance(5_000);
});
