/**
 * The data of each primitive in a release's fixture. `write` stores it, and `check` uses it two
 * hours later. The writer's session is then still open, and deadlines of one hour have passed.
 *
 * `check` also runs on the data of earlier releases, so it may rely only on what they wrote.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { define, steps } from "../../../src/sdk/index.ts";
import type { Primitives } from "../../../src/sdk/quorate.ts";
import { failing, MemoryParticipant } from "../../mechanisms/agreement/two-phase/participant.ts";

export const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;

interface Sample {
  readonly write: (q: Primitives, name: string) => Promise<unknown>;
  readonly check: (q: Primitives, name: string) => Promise<unknown>;
}

const ONCE = { keepMs: DAY_MS, onUnknown: "rerun" } as const;
const LIMIT = { rate: "1/d", onOutage: "closed" } as const;
const ROOM = { admit: "100/s", inside: 1, stayMs: DAY_MS } as const;
const PARTIES = { parties: 2 };

/** Waits until `holds` returns true. The test's timeout ends the wait. */
async function eventually(holds: () => Promise<boolean>): Promise<void> {
  while (!(await holds())) await sleep(5, undefined, { ref: false });
}

const untilStored = (q: Primitives, prefix: string): Promise<void> =>
  eventually(async () => (await q.kv.range({ prefix })).entries.length > 0);

/** Leaves a call waiting. It fails when the store closes. */
const leaveWaiting = (call: Promise<unknown>): void => void call.catch(() => {});

/** Returns the payloads of the first `count` jobs that `start` passes to its handler. */
async function take(
  count: number,
  start: (
    handler: (job: { readonly payload: unknown }) => void,
    options: { readonly signal: AbortSignal },
  ) => { readonly done: Promise<void> },
): Promise<readonly unknown[]> {
  const [payloads, stop] = [[] as unknown[], new AbortController()];
  const handler = ({ payload }: { readonly payload: unknown }): void => {
    if (payloads.push(payload) === count) stop.abort();
  };
  await start(handler, { signal: stop.signal }).done;
  return payloads;
}

/** Runs a worker of a saga that locks, sleeps for an hour and waits for a signal, until `holds`. */
async function workOnSaga(
  q: Primitives,
  name: string,
  holds: () => Promise<boolean>,
): Promise<void> {
  const [definition, stop] = [define.saga(name), new AbortController()];
  const list = steps(definition)
    .lock("lock", { names: () => ["account"] })
    .step("first", { run: ({ input }) => input, compensate: () => {} })
    .sleep("sleep", { delayMs: HOUR_MS })
    .signal("go");
  const { done } = q.saga(definition).work(list, { signal: stop.signal });
  await eventually(holds);
  stop.abort();
  await done;
}

const VISITS = define.topic<number>("visits", { retention: { ageMs: Infinity } });

/** Runs a windows job on `VISITS` until `wait` resolves. A payload is the event's time. */
async function workOnWindows(
  q: Primitives,
  name: string,
  wait: () => Promise<unknown>,
): Promise<void> {
  const stop = new AbortController();
  const job = define.windows(name, {
    source: VISITS,
    window: { type: "tumbling", sizeMs: 10 },
    time: Number,
    delayMs: 0,
    aggregate: ({ sum, distinct }) => ({
      sum: sum(Number),
      users: distinct(Number, { precision: 6 }),
    }),
  });
  const { done } = q.windows(job).work({ signal: stop.signal });
  await wait();
  stop.abort();
  await done;
}

export const SAMPLES: Readonly<Record<string, Sample>> = {
  lock: {
    async write(q, name) {
      await q.lock(name).acquire();
      await q.lock("leased for an hour").lease({ ttlMs: HOUR_MS });
      await q.lock("leased for a day").lease({ ttlMs: DAY_MS });
    },
    async check(q, name) {
      assert.equal((await q.lock(name).tryAcquire()).ok, false);
      assert.equal((await q.lock("leased for an hour").tryAcquire()).ok, true);
      assert.equal((await q.lock("leased for a day").tryAcquire()).ok, false);
    },
  },
  locks: {
    write: (q) => q.locks(["left", "right"]).acquire(),
    check: async (q) => assert.equal((await q.locks(["right", "free"]).tryAcquire()).ok, false),
  },
  rwlock: {
    write: (q, name) => q.rwlock(name).acquire({ mode: "read" }),
    async check(q, name) {
      assert.equal((await q.rwlock(name).tryAcquire({ mode: "write" })).ok, false);
      assert.equal((await q.rwlock(name).tryAcquire({ mode: "read" })).ok, true);
    },
  },
  semaphore: {
    write: (q, name) => q.semaphore(name, { permits: 2 }).acquire(),
    async check(q, name) {
      assert.equal((await q.semaphore(name, { permits: 2 }).tryAcquire()).ok, true);
      assert.equal((await q.semaphore(name, { permits: 2 }).tryAcquire()).ok, false);
    },
  },
  election: {
    write: (q, name) => q.election(name).campaign(),
    check: async (q, name) => assert.equal((await q.election(name).leader())?.service, "fixture"),
  },
  guard: {
    write: (q, name) => q.guard(name).admit({ token: 7, key: "ann" }),
    async check(q, name) {
      await assert.rejects(q.guard(name).admit({ token: 6, key: "bob" }), { code: "STALE_TOKEN" });
      await q.guard(name).admit({ token: 8, key: "bob" });
    },
  },
  inventory: {
    async write(q, name) {
      const seats = q.inventory(name, { holdMs: HOUR_MS });
      await seats.stock(["sold", "held"]);
      const hold = await seats.hold(["sold"], { for: "ann" });
      assert.ok(hold.ok);
      await seats.confirm(hold.id, { key: "payment" });
      await seats.hold(["held"], { for: "bob" });
    },
    async check(q, name) {
      assert.equal((await q.inventory(name).hold(["sold"], { for: "eve" })).ok, false);
      assert.equal((await q.inventory(name).hold(["held"], { for: "eve" })).ok, true);
    },
  },
  latch: {
    write: (q, name) => q.latch(name, { count: 2 }).countDown(),
    async check(q, name) {
      await q.latch(name, { count: 2 }).countDown();
      assert.equal((await q.latch(name, { count: 2 }).wait({ waitMs: 0 })).ok, true);
    },
  },
  barrier: {
    async write(q, name) {
      leaveWaiting(q.barrier(name, PARTIES).arrive());
      await untilStored(q, `barrier/${name}/at/`);
    },
    check: async (q, name) => assert.ok((await q.barrier(name, PARTIES).arrive()).ok),
  },
  "double-barrier": {
    async write(q, name) {
      leaveWaiting(q.doubleBarrier(name, PARTIES).enter());
      await untilStored(q, `double-barrier/${name}/at/`);
    },
    check: async (q, name) => assert.ok((await q.doubleBarrier(name, PARTIES).enter()).ok),
  },
  group: {
    async write(q, name) {
      const members = q.group(name, { partitions: 4 });
      await members.lease({ ttlMs: DAY_MS, label: "for a day" });
      await members.lease({ ttlMs: HOUR_MS, label: "for an hour" });
    },
    async check(q, name) {
      const members = q.group(name, { partitions: 4 });
      await eventually(async () => (await members.explain()).members.length === 1);
      const {
        assignment,
        members: [{ id } = assert.fail()],
      } = await members.explain();
      assert.deepEqual((await members.lease({ ttlMs: HOUR_MS })).owned, []);
      const extended = await members.extendLease(id, HOUR_MS);
      assert.ok(extended.ok);
      assert.deepEqual(
        [...extended.owned, ...extended.revoked].map(({ token }) => token),
        assignment.map(({ token }) => token),
      );
      assert.equal(extended.revoked.length, 2);
    },
  },
  "waiting-room": {
    write: (q, name) => q.waitingRoom(name, ROOM).enter("ann"),
    async check(q, name) {
      const room = q.waitingRoom(name, ROOM);
      assert.equal((await room.enter("bob")).ok, false);
      assert.equal((await room.enter("ann")).ok, true);
    },
  },
  dispatch: {
    async write(q, name) {
      const rides = q.dispatch(name);
      leaveWaiting(rides.offer("ride", { to: ["ann", "bob"], respondMs: 1.5 * HOUR_MS }));
      await eventually(async () => (await rides.current("ann")) !== undefined);
    },
    async check(q, name) {
      assert.equal((await q.dispatch(name).accept("ride", "ann")).ok, false);
      assert.equal((await q.dispatch(name).accept("ride", "bob")).ok, true);
    },
  },
  windows: {
    async write(q, name) {
      await q.topic(VISITS).publishMany([1, 2, 12].map((payload) => ({ payload })));
      await workOnWindows(q, name, () =>
        eventually(async () => (await q.windows(name).explain()).results === 1),
      );
    },
    async check(q, name) {
      await q.topic(VISITS).publish(13);
      await workOnWindows(q, name, () => q.windows(name).flush());
      const values = [];
      for await (const { payload } of q.topic(`${name}/results`).read({ follow: false }))
        values.push((payload as { readonly value: unknown }).value);
      assert.deepEqual(values, [
        { sum: 3, users: 2 },
        { sum: 25, users: 2 },
      ]);
    },
  },
  "two-phase": {
    async write(q, name) {
      const db = Object.assign(new MemoryParticipant(), { before: failing("commit") });
      await q.twoPhase(name, { participants: { db } }).run({ db: "" });
    },
    async check(q, name) {
      const bank = q.twoPhase(name, { participants: { db: new MemoryParticipant() } });
      assert.deepEqual(await bank.recover(), { committed: 1, aborted: 0 });
    },
  },
  queue: {
    async write(q, name) {
      const jobs = q.queue(name, { keepResultMs: DAY_MS });
      await jobs.add("done", { id: "done" });
      await take(1, (handler, options) => jobs.work(handler, options));
      await jobs.add("ready");
      await jobs.add("delayed", { delayMs: HOUR_MS });
    },
    async check(q, name) {
      const jobs = q.queue(name);
      assert.equal((await jobs.get("done"))?.state, "done");
      const payloads = await take(2, (handler, options) => jobs.work(handler, options));
      assert.deepEqual(payloads, ["ready", "delayed"]);
    },
  },
  saga: {
    async write(q, name) {
      await q.saga(name).start("input", { id: "run" });
      await q.saga(name).signal("run", "go", true);
      await workOnSaga(
        q,
        name,
        async () => (await q.saga(name).get("run"))?.steps[2]?.state === "waiting",
      );
    },
    async check(q, name) {
      await workOnSaga(q, name, async () => (await q.saga(name).get("run"))?.state === "done");
      const results = { first: "input", go: true };
      assert.deepEqual(await q.saga(name).result("run"), { ok: true, results });
    },
  },
  schedule: {
    write: (q, name) => q.schedule(name, { cron: "30 1 * * *" }).addTo("scheduled", "report"),
    async check(q) {
      const payloads = await take(1, (handler, options) =>
        q.queue("scheduled").work(handler, options),
      );
      assert.deepEqual(payloads, ["report"]);
    },
  },
  topic: {
    async write(q, name) {
      const orders = q.topic(name, { partitions: 2, retention: { ageMs: DAY_MS } });
      await orders.publishMany([1, 2].map((payload) => ({ payload, key: "ann" })));
      await (await orders.producer("importer")).publish(3, { key: "ann" });
      const failing = q.topic(name, { retry: { attempts: 1 }, onFailure: "dead-letter" });
      const stop = new AbortController();
      const handler = ({ payload }: { readonly payload: unknown }): void => {
        if (payload === 2) throw Object.assign(new Error("no"), { stack: "" });
      };
      const { done } = failing.work(handler, {
        group: "billing",
        signal: stop.signal,
        onError: () => {},
      });
      await eventually(async () => (await orders.explain()).groups[0]?.lag === 0);
      stop.abort();
      await done;
      await q.topic("kept for an hour", { retention: { ageMs: HOUR_MS } }).publish(1);
    },
    async check(q, name) {
      assert.equal((await q.topic(name).publish(4, { key: "ann" })).position, 3);
      await (await q.topic(name).producer("importer")).publish(5, { key: "ann" });
      const payloads = [];
      for await (const { payload } of q.topic(name).read({ follow: false })) payloads.push(payload);
      assert.deepEqual(payloads, [1, 2, 3, 4, 5]);
      const [stop, handled] = [new AbortController(), [] as unknown[]];
      await q.topic(name).redrive("billing");
      await q.topic(name).work(({ payload }) => handled.push(payload) === 3 && stop.abort(), {
        group: "billing",
        signal: stop.signal,
      }).done;
      assert.deepEqual(handled, [2, 4, 5]);
      await eventually(async () => (await q.topic("kept for an hour").explain()).bytes === 0);
    },
  },
  document: {
    async write(q, name) {
      const notes = q.document(name);
      await notes.append(Uint8Array.of(9));
      await notes.delete();
      await notes.append([Uint8Array.of(1), Uint8Array.of(2)]);
      await notes.saveVersion("two", () => Uint8Array.of(1, 2));
      await notes.compact(() => Uint8Array.of(1, 2));
      await notes.append(Uint8Array.of(3));
      await notes.append(new Uint8Array(17_000).fill(4));
    },
    async check(q, name) {
      const notes = q.document(name);
      assert.ok((await notes.append(Uint8Array.of(5), { generation: 2, ifPosition: 4 })).ok);
      const { snapshot, updates } = await notes.load();
      assert.deepEqual(snapshot, { position: 2, bytes: Uint8Array.of(1, 2) });
      assert.deepEqual(
        updates.map((update) => update.at(-1)),
        [3, 4, 5],
      );
      assert.deepEqual((await notes.loadVersion("two"))?.bytes, Uint8Array.of(1, 2));
      assert.ok((await notes.compact(() => Uint8Array.of(0))).ok);
    },
  },
  limit: {
    write: (q, name) => q.limit(name, LIMIT).allow("ann"),
    async check(q, name) {
      assert.equal((await q.limit(name, LIMIT).allow("ann")).ok, false);
      assert.equal((await q.limit(name, LIMIT).allow("bob")).ok, true);
    },
  },
  counter: {
    write: (q, name) => q.counter(name).add(41),
    check: async (q, name) => assert.equal((await q.counter(name).add(1)).value, 42),
  },
  shards: {
    async write(q, name) {
      const shards = q.shards(name, { by: "hash", count: 2 });
      leaveWaiting(shards.work(({ serve }) => serve(), { address: "a" }).done);
      await eventually(async () => (await shards.explain()).serving === 2);
      await shards.move(1, { to: "a" });
      await shards.split(1);
      await eventually(async () => (await shards.explain()).serving === 3);
    },
    async check(q, name) {
      const { id, address, pinnedTo } = (await q.shards(name).locate("ann")) ?? {};
      assert.deepEqual([id, address, pinnedTo], [4, "a", "a"]);
      assert.deepEqual(await q.shards(name).merge(3, 4), { ok: true, id: 5 });
    },
  },
  config: {
    async write(q, name) {
      for (const value of ["first", "second"]) await q.config(name).set(value);
    },
    async check(q, name) {
      const revisions = [];
      for await (const { revision } of q.config(name).history()) revisions.push(revision);
      const [ifRevision = 0, first = 0] = revisions;
      assert.ok((await q.config(name).rollback(first, { ifRevision })).ok);
      assert.equal((await q.config(name).get()).value, "first");
    },
  },
  registry: {
    async write(q, name) {
      await q.registry(name).join({ address: "joined", meta: { zone: "a" } });
      await q.registry(name).lease({ address: "for an hour", ttlMs: HOUR_MS });
      await q.registry(name).lease({ address: "for a day", ttlMs: DAY_MS });
    },
    async check(q, name) {
      await eventually(async () => (await q.registry(name).view()).members.length === 2);
      const { members } = await q.registry(name).view();
      const found = members.map(({ address, meta }) => [address, meta]);
      assert.deepEqual(found, [
        ["for a day", undefined],
        ["joined", { zone: "a" }],
      ]);
    },
  },
  sequence: {
    write: (q, name) => q.sequence(name).next("first", { data: "invoice" }),
    async check(q, name) {
      assert.equal((await q.sequence(name).next("second")).number, 2);
      assert.equal((await q.sequence(name).get("first"))?.data, "invoice");
    },
  },
  "block-sequence": {
    write: (q, name) => q.blockSequence(name).next(),
    check: async (q, name) => assert.equal(await q.blockSequence(name).next(), 1_001),
  },
  snowflake: {
    write: (q, name) => q.snowflake(name, { ttlMs: DAY_MS }).next(),
    async check(q, name) {
      const ids = q.snowflake(name);
      assert.equal(ids.parse(await ids.next()).machineId, 1);
    },
  },
  once: {
    write: (q, name) => q.once(name, ONCE).run("order", () => "first"),
    async check(q, name) {
      const replay = await q.once(name, ONCE).run("order", () => "second");
      assert.equal(replay.ok && replay.value, "first");
    },
  },
  outbox: {
    write: (q, name) => q.outbox(name).publish("message"),
    async check(q, name) {
      const payloads = await take(1, (handler, options) => q.outbox(name).relay(handler, options));
      assert.deepEqual(payloads, ["message"]);
    },
  },
};
