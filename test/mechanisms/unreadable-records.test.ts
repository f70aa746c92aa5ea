/** Tests that a damaged record, or one of a later layout, stops nothing but its own item. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { must } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { take } from "../support/shorthands.ts";
import { define, type Quorate, steps } from "../../src/sdk/index.ts";
import { virtual } from "../../src/testing/index.ts";

const later = (value: string): string => value.replace('"layout":1', '"layout":2');
const repaired = (value: string): string => value.replace('"layout":2', '"layout":1');
const junk = (): string => "junk";

async function valueOf(q: Quorate, key: string): Promise<string | undefined> {
  return (await q.kv.get(key))?.value;
}

async function rewrite(
  q: Quorate,
  key: string,
  change: (value: string) => string,
): Promise<string> {
  const value = change(must(await valueOf(q, key), key));
  await q.kv.put(key, value);
  return value;
}

test("[INPUT-3] [INPUT-7] a schedule with a negative interval hangs nothing and can be deleted", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const schedule = q.schedule("s", { everyMs: 1_000 });
  await schedule.addTo("z", 1);
  await rewrite(q, "schedule/s/state", (value) => value.replace('"everyMs":', '"everyMs":-'));
  await clock.advance(3_000);
  await assert.rejects(schedule.explain(), { code: "LAYOUT", message: /plan\.times\.everyMs/ });
  await schedule.delete();
  assert.equal(await valueOf(q, "schedule/s/state"), undefined);
});

for (const damage of [later, junk]) {
  test(`[INPUT-6] a run with a ${damage.name} record stops no other run, and delete frees its lock`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const definition = define.saga<string>("s");
    const runs = q.saga(definition);
    runs.work(
      steps(definition)
        .lock("lock", { names: ({ input }) => [input] })
        .signal("go")
        .step("a", { run: () => {} }),
    );
    await runs.start("x", { id: "damaged" });
    await clock.advance(1_000);
    const value = await rewrite(q, "saga/s/Rdamaged", damage);
    for (const id of ["x", "y"]) {
      await runs.start(id, { id });
      await runs.signal(id, "go", true);
    }
    await clock.advance(1_000);
    const states = async (): Promise<string[]> =>
      (await take(runs.list())).map(({ state }) => state);
    assert.deepEqual(await states(), ["waiting", "done"]);
    await assert.rejects(runs.cancel("damaged"), { code: "LAYOUT" });
    assert.equal(await valueOf(q, "saga/s/Rdamaged"), value);
    assert.ok((await runs.delete("damaged")).ok);
    await clock.advance(1_000);
    assert.deepEqual([await states(), (await runs.explain()).waiting], [["done", "done"], 0]);
  });

  test(`[INPUT-6] a worker passes over a job with a ${damage.name} record, and cancelAll deletes it`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const jobs = q.queue<number>("g", { keepFailedMs: 0 });
    for (let i = 1; i <= 10; i++) await jobs.add(i, { id: `id${i}` });
    const value = await rewrite(q, "q/g/ja4", damage);
    const ran: number[] = [];
    jobs.work(({ payload }) => void ran.push(payload), { concurrency: 8 });
    await clock.advance(5_000);
    assert.deepEqual(ran, [1, 2, 3, 5, 6, 7, 8, 9, 10]);
    const { running, failed, unreadable, workers } = await jobs.explain();
    assert.deepEqual([running, failed, unreadable, workers], [0, 1, 1, 1]);
    assert.match((await take(jobs.list({ state: "failed" })))[0]?.error ?? "", /q\/g\/ja4/);
    assert.equal(await jobs.retryAll(), 0);
    await assert.rejects(jobs.add(4, { id: "id4", replace: true }), { code: "LAYOUT" });
    assert.equal(await valueOf(q, "q/g/ja4"), value);
    assert.equal(await jobs.cancelAll("failed"), 1);
    assert.equal(await valueOf(q, "q/g/ja4"), undefined);
    assert.equal((await jobs.add(4, { id: "id4" })).duplicate, false);
  });

  test(`[INPUT-4] sweeps keep a ${damage.name} record and delete its expired neighbours`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const once = q.once("oo", { keepMs: 500, claimMs: 500, onUnknown: "rerun" });
    for (const key of ["0", "1"]) await once.run(key, () => 1);
    const value = await rewrite(q, "o/oo/0", damage);
    await q.limit("l", { rate: "1/s", onOutage: "open" }).allow("k");
    assert.ok(await valueOf(q, "l/l/"));
    await q.kv.put("l/l/0", value);
    await clock.advance(5_000);
    assert.deepEqual(await take(once.list()), []);
    assert.equal(await valueOf(q, "o/oo/0"), value);
    assert.equal(await valueOf(q, "l/l/0"), value);
  });
}

test("[INPUT-6] a job that is set aside frees its ordering key, and runs after a repair", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue<number>("g", { key: () => "k" });
  for (const payload of [1, 2, 3]) await jobs.add(payload, { delayMs: 100 });
  for (const key of ["q/g/ja1", "q/g/ja3"]) await rewrite(q, key, later);
  assert.ok((await jobs.cancel("#3")).ok);
  const ran: number[] = [];
  jobs.work(({ payload }) => void ran.push(payload));
  await clock.advance(1_000);
  await rewrite(q, "q/g/ja1", repaired);
  assert.ok((await jobs.retry("#1")).ok);
  await clock.advance(1_000);
  assert.deepEqual(ran, [2, 1]);
  assert.equal((await jobs.explain()).failed, 0);
});

test("[INPUT-6] neither a worker's report nor the end of retention destroys a later layout", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const jobs = q.queue<number>("g", { keepResultMs: 2_000 });
  for (const payload of [1, 2]) await jobs.add(payload);
  const values: string[] = [];
  jobs.work(
    async ({ payload }) => payload === 1 && values.push(await rewrite(q, "q/g/ja1", later)),
  );
  await clock.advance(1_000);
  values.push(await rewrite(q, "q/g/ja2", later));
  await clock.advance(5_000);
  assert.deepEqual([await valueOf(q, "q/g/ja1"), await valueOf(q, "q/g/ja2")], values);
  assert.equal(await jobs.cancelAll("failed"), 2);
});

test("[INPUT-7] an unreadable hold keeps its stock and is named, while the others expire", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const stock = q.inventory("i", { holdMs: 1_000 });
  await stock.stock(5);
  const hold = await stock.hold(1, { for: "a" });
  assert.ok(hold.ok);
  await stock.hold(2, { for: "b" });
  await rewrite(q, `inv/i/h${hold.id}`, later);
  await clock.advance(2_000);
  const { held, unreadable } = await stock.explain();
  assert.deepEqual([held, unreadable], [1, [hold.id]]);
  await rewrite(q, `inv/i/h${hold.id}`, repaired);
  await stock.void(hold.id);
  const after = await stock.explain();
  assert.deepEqual([after.held, after.unreadable], [0, undefined]);
});

test("[INPUT-7] the line of a waiting room moves past an unreadable place", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const room = q.waitingRoom("r", { admit: "10/s", inside: 1 });
  for (const visitor of ["a", "b", "c"]) await room.enter(visitor);
  const value = await rewrite(q, "waiting-room/r/w/0000000001", later);
  await room.leave("a");
  await clock.advance(1_000);
  assert.ok((await room.enter("c")).ok);
  assert.ok(!(await room.enter("b")).ok);
  const { waiting, admitted, unreadable } = await room.explain();
  assert.deepEqual([waiting, admitted, unreadable], [1, 1, 1]);
  assert.equal(await valueOf(q, "waiting-room/r/x/w/0000000001"), value);
});

test("[INPUT-7] a dispatch skips an unreadable taker, and cancels an unreadable job", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const rides = q.dispatch("d");
  await q.kv.put("dispatch/d/t/a", "junk");
  assert.ok(!(await rides.offer("1", { to: ["a"], respondMs: 1_000 })).ok);
  const offer = rides.offer("2", { to: ["a", "b"], respondMs: 1_000 });
  await clock.advance(100);
  await rides.accept("2", "b");
  await offer;
  await rewrite(q, "dispatch/d/j/2", later);
  assert.ok((await rides.cancel("2")).ok);
  assert.equal((await rides.explain()).taken, 0);
});

for (const damage of [later, junk])
  test(`[CFG-9] a config passes over a ${damage.name} past version, and keeps a ${damage.name} current one until delete`, async () => {
    await using world = await virtual();
    const { q } = world;
    const flags = q.config("c");
    for (const value of [1, 2, 3]) await flags.set(value);
    const [, second = 0] = (await take(flags.history())).map(({ revision }) => revision);
    await rewrite(q, `config/c/past/${second}`, damage);
    assert.deepEqual(
      (await take(flags.history())).map(({ value }) => value),
      [3, 1],
    );
    await assert.rejects(flags.rollback(second), { code: "LAYOUT" });
    const value = await rewrite(q, "config/c/current", damage);
    await assert.rejects(flags.get(), { code: "LAYOUT" });
    await assert.rejects(flags.set(4), { code: "LAYOUT", outcome: "definite" });
    assert.equal(await valueOf(q, "config/c/current"), value);
    assert.ok((await flags.delete()).ok);
    assert.deepEqual((await q.kv.range({ prefix: "config/" })).entries, []);
  });

test("[INPUT-8] the key of a session's hold cannot be released or extended as a lease", async () => {
  await using world = await virtual();
  const { q } = world;
  const lock = q.lock("l");
  await lock.acquire();
  const range = { kind: "range", key: utf8("lock/l/"), end: utf8("lock/l0") } as const;
  const { key } = must((await q.commitment.keyspace.call(range)).kvs[0], "the holder");
  const id = key.slice("lock/l/".length);
  assert.ok(!(await lock.extendLease(id, 1_000)).ok);
  assert.ok(!(await lock.releaseLease(id)).ok);
  assert.ok(await valueOf(q, key));
});
