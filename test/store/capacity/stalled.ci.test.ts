/** Work that a full store has stopped: what `explain` and the log say, and that the remedy works. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, type Quorate, steps } from "../../../src/sdk/index.ts";
import { idOf } from "./fillers.ts";
import { fill, forEach, type SmallStore, withSmallStore } from "./small-store.ts";

const QUOTA = 512 << 10;
const NO_ROOM = /the store has no room for .* \(delete kept records, or raise the quota\)/;
const [RESULT, KEEP_MS] = ["r".repeat(5_000), 86_400_000];
const upTo = (length: number): number[] => Array.from({ length }, (_, at) => at);

type Explainable = { explain(): Promise<{ readonly trouble?: string | undefined }> };
const troubleOf = async (object: Explainable): Promise<string> =>
  (await object.explain()).trouble ?? "";

/** Fills the share of new data. Deleting the key `large` makes room again. */
async function fillData(q: Quorate): Promise<void> {
  await q.kv.put("large", "x".repeat(QUOTA / 2));
  await fill((item) => q.kv.put(idOf(item), "x".repeat(500)));
}

/** Fills the reserves too, so that no worker can register. */
async function fillReserves(q: Quorate, clock: SmallStore["clock"]): Promise<void> {
  await fillData(q);
  // The store soon drops the counts of its objects, which makes a little room again.
  for (const round of ["a", "b"]) {
    await fill((item) => q.lock(round + idOf(item)).lease({ ttlMs: 3_600_000 }), 1);
    await clock.sleep(2_000);
  }
}

/** Runs `body` with a connection whose log it can read, and a signal that stops its workers. */
function withLog(
  body: (
    store: SmallStore,
    q: Quorate,
    log: string[],
    stop: { signal: AbortSignal },
  ) => Promise<void>,
): Promise<void> {
  return withSmallStore(QUOTA, async (store) => {
    const [{ q }, log, stop] = [await store.connect(), [] as string[], new AbortController()];
    Object.assign(q.commitment, { standardError: { warn: (line: string) => log.push(line) } });
    await body(store, q, log, { signal: stop.signal }).finally(() => stop.abort());
  });
}

test("[FULL-11] a queue whose kept results fill the store says so, and resumes when they are deleted", () =>
  withLog(async ({ clock, driver }, q, log, stop) => {
    const jobs = q.queue("jobs", { keepResultMs: KEEP_MS });
    await forEach(upTo(150), (item) => jobs.add(item));
    let runs = 0;
    jobs.work(() => (runs++, RESULT), { concurrency: 4, ...stop });
    await clock.sleep(40_000);
    for (let left = 20; left > 0; left--) {
      const { revision } = driver.status();
      assert.match(await troubleOf(jobs), NO_ROOM);
      assert.equal(driver.status().revision, revision);
      await clock.sleep(1_100);
    }
    assert.equal(log.length, 1, log.join("\n"));
    assert.match(log.join(), /queue jobs: a worker is waiting .*no room.*--quota-bytes/s);
    assert.ok((await jobs.cancelAll("done")) > 0);
    await clock.sleep(40_000);
    const { summary, trouble } = await jobs.explain();
    assert.deepEqual([summary, trouble, runs], ["empty, 1 worker", undefined, 150]);
  }));

test("[FULL-11] a worker that releases failed jobs for lack of room says so every 10 minutes", () =>
  withLog(async ({ clock }, q, log, stop) => {
    const jobs = q.queue("jobs", { retry: { attempts: 1_000 } });
    await fill(() => jobs.add("x".repeat(500)));
    jobs.work(() => Promise.reject(new Error("down")), { concurrency: 8, ...stop });
    await clock.sleep(60_000);
    for (let left = 10; left > 0; left--) {
      assert.match(await troubleOf(jobs), NO_ROOM);
      await clock.sleep(330);
    }
    assert.equal(log.length, 1, log.join("\n"));
    await clock.sleep(600_000);
    assert.equal(log.length, 2, log.join("\n"));
  }));

test("[FULL-11] a store that refuses only new data is not blamed for a slow, paused or missing worker", () =>
  withLog(async ({ clock }, q, log, stop) => {
    const [slow, paused, alone] = [q.queue("slow"), q.queue("paused"), q.queue("alone")];
    for (const jobs of [slow, paused, alone]) await forEach(upTo(20), (item) => jobs.add(item));
    await paused.pause();
    const [events, own] = [q.topic("events"), q.schedule("own", { everyMs: 1_000 })];
    await events.publishMany(upTo(20).map((payload) => ({ payload })));
    events.work(() => clock.sleep(20_000), { group: "slow", from: "beginning", ...stop });
    const worker = new AbortController();
    own.work(() => {}, { signal: worker.signal });
    await clock.sleep(2_000);
    worker.abort();
    await fillData(q);
    slow.work(() => clock.sleep(20_000), stop);
    await clock.sleep(100_000);
    for (const each of [slow, paused, alone, events, own])
      assert.doesNotMatch(await troubleOf(each), /room/);
    assert.deepEqual(log, []);
  }));

test("[FULL-11] a queue, an outbox and a saga say that their workers have no room to register", () =>
  withLog(async ({ clock }, q, log, stop) => {
    const orders = define.saga("orders");
    const [jobs, hooks, saga] = [q.queue("jobs"), q.outbox("hooks"), q.saga(orders)];
    await Promise.all([jobs.add(0), hooks.publish(0), saga.start(0, { id: "a" })]);
    await fillReserves(q, clock);
    let runs = 0;
    const run = (): void => void runs++;
    jobs.work(run, stop);
    hooks.relay(run, stop);
    saga.work(steps(orders).step("only", { run }), stop);
    await clock.sleep(20_000);
    assert.equal(runs, 0);
    for (const each of [jobs, hooks, saga]) assert.match(await troubleOf(each), NO_ROOM);
    assert.equal(log.length, 3, log.join("\n"));
    await q.kv.delete("large");
    await clock.sleep(20_000);
    assert.equal(runs, 3);
    for (const each of [jobs, hooks, saga]) assert.equal(await troubleOf(each), "");
  }));

test("[FULL-11] a saga whose results fill the store says so, and resumes when its runs are deleted", () =>
  withLog(async ({ clock }, q, _log, stop) => {
    const orders = define.saga("orders", { keepMs: KEEP_MS });
    const saga = q.saga(orders);
    await forEach(upTo(110), (item) => saga.start(item, { id: idOf(item) }));
    saga.work(steps(orders).step("only", { run: () => RESULT }), stop);
    await clock.sleep(40_000);
    assert.match(await troubleOf(saga), NO_ROOM);
    assert.ok((await saga.deleteAll()) > 0);
    await clock.sleep(40_000);
    const { running, trouble } = await saga.explain();
    assert.deepEqual([running, trouble], [0, undefined]);
  }));

test("[FULL-11] an overdue schedule says that its job or its run has no room", () =>
  withLog(async ({ clock }, q, _log, stop) => {
    const [adds, own] = [
      q.schedule("adds", { everyMs: 30_000 }),
      q.schedule("own", { everyMs: 30_000 }),
    ];
    await adds.addTo("reports", 0);
    own.work(() => {}, stop);
    await fillReserves(q, clock);
    await clock.sleep(100_000);
    for (const each of [adds, own]) assert.match(await troubleOf(each), NO_ROOM);
    await q.kv.delete("large");
    await clock.sleep(100_000);
    for (const each of [adds, own]) assert.equal(await troubleOf(each), "");
  }));

test("[FULL-11] a topic names the groups whose dead letter or transaction has no room", () =>
  withLog(async ({ clock }, q, _log, stop) => {
    const options = { partitions: 1, timeoutMs: 3_600_000, retry: { attempts: 1 } };
    const events = q.topic("events", { ...options, onFailure: "dead-letter" });
    await events.publish(RESULT);
    const isFull = Promise.withResolvers<void>();
    const worker = { from: "beginning", onError: () => {}, ...stop } as const;
    events.work(() => isFull.promise.then(() => assert.fail("down")), {
      group: "fails",
      ...worker,
    });
    events.work(
      async (event) => {
        await isFull.promise;
        await event.transact((tx) => tx.put("copy", RESULT));
      },
      { group: "copies", ...worker },
    );
    await clock.sleep(2_000);
    await fillData(q);
    isFull.resolve();
    // After 10 minutes, the owner also stores that its handler is slow.
    for (const ms of [5_000, 660_000]) {
      await clock.sleep(ms);
      const trouble = await troubleOf(events);
      for (const group of ["fails", "copies"])
        assert.match(trouble, RegExp(`group ${group} [^;]*${NO_ROOM.source}`));
    }
    await q.kv.delete("large");
    await clock.sleep(60_000);
    assert.equal(await troubleOf(events), "group fails has 1 dead letter");
  }));

test("[FULL-11] a topic says that its groups have no room to take over a partition", () =>
  withLog(async ({ clock }, q, _log, stop) => {
    const events = q.topic("events");
    await events.publish(0);
    await events.reset("mail", "beginning", { create: true });
    await fillReserves(q, clock);
    events.work(() => {}, { group: "mail", from: "beginning", ...stop });
    await clock.sleep(20_000);
    assert.match(await troubleOf(events), NO_ROOM);
    await q.kv.delete("large");
    await clock.sleep(60_000);
    const { lag, trouble } = await events.explain();
    assert.deepEqual([lag ?? 0, trouble], [0, undefined]);
  }));

test("[QUE-129] deleted queues do not fill the store", () =>
  withSmallStore(QUOTA / 4, async (store) => {
    const { q } = await store.connect();
    for (const name of upTo(600)) {
      await q.queue(`export-${name}`).add(0);
      await q.queue(`export-${name}`).delete();
    }
  }));
