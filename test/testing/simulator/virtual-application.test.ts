/** Tests what an application's tests need from `virtual()`: real I/O, a start time and `{ tx }`. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as realTurn } from "node:timers/promises";
import { utf8 } from "../../../src/base/bytes.ts";
import type { SqlTransaction } from "../../../src/contract/sql.ts";
import { define, steps } from "../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../src/testing/index.ts";

const OPTIONS = { timeoutMs: 30_000, keepResultMs: 60_000, retry: { attempts: 1 } };

async function realIo(): Promise<void> {
  for (let turns = 0; turns < 1_000; turns++) await realTurn();
}

function rollBack(world: Virtual, work: (tx: SqlTransaction) => Promise<unknown>): Promise<void> {
  const failing = async (tx: SqlTransaction): Promise<never> => {
    await work(tx);
    throw new Error("declined");
  };
  return assert.rejects(world.transaction(failing), /declined/);
}

test("[VIR-12] time stops for real I/O in waitFor, which may call Quorate", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue("jobs", OPTIONS);
  jobs.work(async () => {
    await clock.waitFor(realIo().then(() => q.counter("c").add(1)));
    await clock.sleep(1_000);
    await clock.waitFor(realIo());
  });
  await jobs.add(1, { id: "a" });
  assert.equal((await clock.runUntil(jobs.result("a"))).ok, true);
  assert.equal(clock.elapsedMs, 1_000);
});

test("[VIR-12] the timeouts that real I/O causes name the remedy", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", OPTIONS);
  jobs.work(() => new Promise(() => {}), { onError: () => {} });
  await jobs.add(1, { id: "a" });
  const result = await world.clock.runUntil(jobs.result("a"));
  assert.match(JSON.stringify(result), /took longer than 30000 ms.*real I\/O.*clock\.waitFor/);
  const never = world.clock.runUntil(new Promise(() => {}), { withinMs: 1 });
  await assert.rejects(never, /clock\.waitFor/);
});

test("[VIR-13] a job for a minute after startAt runs a minute later", async () => {
  const startAt = new Date("2031-05-06T07:08:09Z");
  await using world = await virtual({ startAt });
  const jobs = (await world.another("other")).q.queue("jobs", OPTIONS);
  jobs.work(() => {});
  await jobs.add(1, { id: "a", at: new Date(startAt.getTime() + 60_000) });
  await world.clock.runUntil(jobs.result("a"));
  assert.equal(world.clock.now().toISOString().slice(0, 19), "2031-05-06T07:09:09");
  await assert.rejects(virtual({ startAt: new Date(NaN) }), { code: "INVALID" });
});

test("[VIR-14] jobs, messages, events and runs appear 50 ms after a commit, and never after a rollback", async () => {
  await using world = await virtual();
  const q = (await world.another("other")).q.namespace("shop");
  const Order = define.saga<string>("orders");
  const seen: unknown[] = [];
  const see = ({ payload }: { readonly payload: unknown }): void => void seen.push(payload);
  q.queue("jobs").work(see);
  q.outbox("hooks").relay(see);
  q.topic("events").work(see, { group: "billing" });
  q.saga(Order).work(steps(Order).step("pay", { run: ({ input }) => void seen.push(input) }));
  const write = (text: string) => async (tx: SqlTransaction) => {
    await q.queue("jobs").add(text, { tx });
    await q.outbox("hooks").publish(text, { tx });
    await q.topic("events").publish(text, { tx });
    await q.saga(Order).start(text, { id: text, tx });
  };
  await rollBack(world, write("no"));
  await world.clock.advance(1_000);
  await world.transaction(write("yes"));
  await world.clock.advance(49);
  assert.deepEqual(seen, []);
  await world.clock.advance(1_000);
  assert.deepEqual(seen, ["yes", "yes", "yes", "yes"]);
});

test("[VIR-14] a read waits for a committed job, and only an open transaction is accepted", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  const ended = await world.transaction((tx) => jobs.add(1, { id: "a", tx }).then(() => tx));
  assert.equal((await jobs.get("a"))?.payload, 1);
  await assert.rejects(jobs.add(2, { tx: ended }), { code: "INVALID" });
  await assert.rejects(jobs.add(2, { tx: {} as never }), { code: "TX_ELSEWHERE" });
});

test("[VIR-14] an idempotency key commits with its transaction, and delays a duplicate until then", async () => {
  await using world = await virtual();
  const once = world.q.once("hooks", { keepMs: 60_000, onUnknown: "rerun" });
  let runs = 0;
  const run = (tx: SqlTransaction) =>
    once.run("a", () => world.clock.sleep(100).then(() => ++runs), { tx });
  const all = [rollBack(world, run), world.transaction(run), world.transaction(run)];
  assert.deepEqual((await world.clock.runUntil(Promise.all(all))).slice(1), [
    { ok: true, value: 2, duplicate: false },
    { ok: true, value: 2, duplicate: true },
  ]);
  await world.clock.advance(60_000);
  await world.clock.runUntil(world.transaction(run));
  assert.equal(runs, 3);
});

test("[VIR-14] a guard keeps only committed tokens, and a stale token fails the transaction", async () => {
  await using world = await virtual();
  const guard = world.q.guard("files");
  const old = await world.q.lock("a").acquire();
  await old.release();
  const held = await world.q.lock("a").acquire();
  await rollBack(world, (tx) => guard.admit(held, { tx }));
  assert.equal(await guard.last(), undefined);
  await world.transaction((tx) => guard.admit(held, { tx }));
  assert.equal((await guard.last())?.token, held.token);
  const ignoring = world.transaction((tx) => guard.admit(old, { tx }).catch(() => {}));
  await assert.rejects(ignoring, /can only roll back/);
});

test("[VIR-14] a hold is sold only if the transaction that confirms it commits", async () => {
  await using world = await virtual();
  const seats = world.q.inventory("seats", { holdMs: 60_000 });
  await seats.stock(2);
  const hold = await seats.hold(1, { for: "ann" });
  assert.ok(hold.ok);
  const confirm = (tx: SqlTransaction) => seats.confirm(hold.id, { key: "payment", tx });
  const sold = async (): Promise<number> => {
    await world.clock.advance(50);
    return (await seats.explain()).sold;
  };
  await rollBack(world, confirm);
  assert.equal(await sold(), 0);
  assert.equal((await world.transaction(confirm)).ok, true);
  assert.equal(await sold(), 1);
});

test("[VIR-14] an inbox remembers only the messages whose transaction has committed", async () => {
  await using world = await virtual();
  const receive = (tx: SqlTransaction) => world.q.inbox("orders").receive("a", () => {}, { tx });
  await rollBack(world, receive);
  assert.deepEqual(await Promise.all([world.transaction(receive), world.transaction(receive)]), [
    { ok: true, duplicate: false },
    { ok: true, duplicate: true },
  ]);
});

test("[VIR-14] concurrent calls with one key in one transaction run the work once", async () => {
  await using world = await virtual();
  const once = world.q.once("hooks", { keepMs: 60_000, onUnknown: "rerun" });
  let runs = 0;
  const run = (tx: SqlTransaction) => once.run("a", () => ++runs, { tx });
  await world.clock.runUntil(world.transaction((tx) => Promise.all([run(tx), run(tx)])));
  assert.equal(runs, 1);
});

test("[VIR-15] killing a process rolls back its transaction, and frees its idempotency key", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const doomed = await world.another("doomed");
  const pay = (by: Virtual["q"], name: string) =>
    world.transaction((tx) => {
      const work = () =>
        by
          .queue("jobs")
          .add(1, { id: name, tx })
          .then(() => clock.sleep(5_000));
      return by.once("pay", { keepMs: 60_000, onUnknown: "rerun" }).run("a", work, { tx });
    });
  const first = assert.rejects(pay(doomed.q, "first"), /was killed/);
  await clock.advance(1_000);
  doomed.kill();
  await clock.runUntil(Promise.all([first, pay(q, "second")]));
  assert.equal(clock.elapsedMs, 6_000);
  await assert.rejects(pay(doomed.q, "late"), /was killed/);
  assert.equal((await q.queue("jobs").explain()).ready, 1);
  assert.equal((await q.queue("jobs").get("second"))?.state, "ready");
});

test("[VIR-15] the sleep of a process lasts through its pause, and never ends after its kill", async () => {
  await using world = await virtual();
  const [paused, killed] = [await world.another("paused"), await world.another("killed")];
  const wokeAt: number[] = [];
  for (const each of [paused, killed])
    void each.sleep(1_000).then(() => wokeAt.push(world.clock.elapsedMs));
  paused.pause(3_000);
  killed.kill();
  await world.clock.advance(5_000);
  assert.deepEqual(wokeAt, [3_000]);
});

test("[VIR-6] an argument of the wrong kind is refused", async () => {
  await using world = await virtual();
  const { clock } = world;
  for (const call of [
    () => clock.waitFor(realIo as never),
    () => clock.runUntil(realIo as never),
    () => clock.runUntil(realIo(), 5 as never),
    () => clock.sleep("1s" as never),
    async () => clock.jump(NaN),
    () => virtual({ now: 1 } as never),
  ])
    await assert.rejects(call, { code: "INVALID" }, String(call));
});

test("[VIR-14] admit without tx waits for a transaction that the guard has admitted", async () => {
  await using world = await virtual();
  const other = await world.another("other");
  for (const [name, q] of Object.entries({ own: world.q, other: other.q })) {
    const seen: string[] = [];
    const old = world.transaction(async (tx) => {
      await world.q.guard(name).admit({ token: 1, holder: "a" }, { tx });
      await world.clock.sleep(1_000);
      seen.push("a writes");
    });
    await world.clock.advance(10);
    const next = q.guard(name).admit({ token: 2, holder: "b" });
    await world.clock.runUntil(Promise.all([old, next.then(() => seen.push("b is admitted"))]));
    assert.deepEqual(seen, ["a writes", "b is admitted"], name);
  }
});

test("[VIR-14] the guard table ignores the other fields of an HTTP call, such as its key", async () => {
  await using world = await virtual();
  const table = (await world.q.commitment.keyspace.sql?.())?.guardTable;
  const [key, state] = [utf8("tenant/g"), { token: 1, holder: "a" }];
  const call = { do: "raise", key: utf8("g"), ...state };
  assert.deepEqual(await table?.raise(key, call), state);
  assert.deepEqual(await table?.last(key), state);
});
