/** How each primitive fills a store, and how its data goes away again. */
import assert from "node:assert/strict";
import { fail } from "../../../src/base/errors.ts";
import { define, type Quorate, steps } from "../../../src/sdk/index.ts";
import type { VirtualClock } from "../../../src/testing/virtual-time.ts";
import { failing, MemoryParticipant } from "../../mechanisms/agreement/two-phase/participant.ts";
import { createJob } from "../../mechanisms/aggregation/windows/job.ts";
import { fill, forEach } from "./small-store.ts";

/** Every retention time below is at most this long. */
export const KEEP_MS = 20_000;
const HOUR_MS = 3_600_000;

export interface Filler {
  /** Stores one item, or throws QUOTA. */
  add(q: Quorate, id: string, clock: VirtualClock): Promise<unknown>;
  /** Set if the items use the reserve for locks. They end with their process. */
  readonly isLock?: true;
  /** For an object whose settings outlive a killed process: uses it once, which deletes them. */
  readonly reuse?: (q: Quorate, id: string) => Promise<unknown>;
  /** Finishes the work that the items stand for. The store is full when it is called. */
  finish?(q: Quorate, items: readonly number[]): Promise<void>;
  /** For items without an expiry: deletes one, and reports whether it was still there. */
  readonly remove?: (q: Quorate, id: string) => Promise<boolean>;
}

/** Returns an id with the length of a UUID. */
export function idOf(item: number): string {
  return String(item).padStart(36, "0");
}

/**
 * Resolves once a call that waits for others has stored `key`. Such a call waits for room instead of
 * throwing QUOTA, so this function stops it and throws.
 */
async function started(
  q: Quorate,
  clock: VirtualClock,
  key: string,
  call: (options: { readonly signal: AbortSignal }) => Promise<unknown>,
): Promise<void> {
  const stop = new AbortController();
  await Promise.race([
    call({ signal: stop.signal }),
    clock.sleep(1).then(() => q.kv.delete("none")),
  ]);
  if ((await q.kv.get(key)) !== undefined) return;
  stop.abort();
  throw fail("QUOTA", { object: key, what: "was not stored", remedy: "" });
}

/** Runs a worker until it has handled `count` different jobs. */
export async function workOff(
  count: number,
  start: (
    handler: (job: { readonly id: string }) => void,
    options: { readonly concurrency: number; readonly signal: AbortSignal },
  ) => { readonly done: Promise<void> },
): Promise<void> {
  const [stop, seen] = [new AbortController(), new Set<string>()];
  const handler = ({ id }: { readonly id: string }): void => {
    if (seen.add(id).size === count) stop.abort();
  };
  await start(handler, { concurrency: 16, signal: stop.signal }).done;
  assert.equal(seen.size, count);
}

const ONCE = { keepMs: KEEP_MS, onUnknown: "rerun" } as const;
const SEATS = { holdMs: KEEP_MS, keepMs: KEEP_MS };
const ROOM = { admit: "1/s", inside: 1, stayMs: KEEP_MS, awayMs: KEEP_MS } as const;
const ORDERS = define.saga("orders", { keepMs: KEEP_MS });
const HOURLY = { everyMs: HOUR_MS };

export const FILLERS: Readonly<Record<string, Filler>> = {
  lock: { isLock: true, add: (q, id) => q.lock(id).tryAcquire() },
  locks: { isLock: true, add: (q, id) => q.locks([`${id}a`, `${id}b`]).tryAcquire() },
  rwlock: { isLock: true, add: (q, id) => q.rwlock(id).tryAcquire({ mode: "read" }) },
  semaphore: {
    isLock: true,
    add: (q, id) => q.semaphore(id, { permits: 2 }).tryAcquire(),
    reuse: (q, id) => q.semaphore(id, { permits: 2 }).run(() => {}),
  },
  election: {
    isLock: true,
    // A campaign waits for room. Its TIMEOUT has the refusal as its cause.
    add: (q, id) =>
      q
        .election(id)
        .campaign({ timeoutMs: 1_000 })
        .catch(({ cause }: Error) => Promise.reject(cause as Error)),
  },
  group: {
    isLock: true,
    add: (q, id) => q.group(id, { partitions: 1 }).lease({ ttlMs: KEEP_MS }),
  },
  barrier: {
    add: (q, id, clock) =>
      started(q, clock, `barrier/${id}/state`, (options) =>
        q.barrier(id, { parties: 2 }).arrive(options),
      ),
    finish: async (q) => assert.ok((await q.barrier(idOf(0), { parties: 2 }).arrive()).ok),
    remove: async (q, id) => (await q.kv.delete(`barrier/${id}/state`)).ok,
  },
  "double-barrier": {
    add: (q, id, clock) =>
      started(q, clock, `double-barrier/${id}/state`, (options) =>
        q.doubleBarrier(id, { parties: 2 }).enter(options),
      ),
    remove: async (q, id) => (await q.kv.delete(`double-barrier/${id}/state`)).ok,
  },
  guard: {
    add: (q, id) => q.guard(id).admit({ token: 1, holder: "a" }),
    remove: async (q, id) => (await q.guard(id).delete()).ok,
  },
  latch: {
    add: (q, id) => q.latch(id, { count: 2 }).countDown(),
    remove: async (q, id) => (await q.latch(id, { count: 2 }).delete()).ok,
  },
  counter: {
    add: (q, id) => q.counter(id).add(9),
    finish: async (q) => assert.equal((await q.counter(idOf(0)).add(1_000)).ok, true),
    remove: async (q, id) => (await q.counter(id).reset()) >= 9,
  },
  windows: {
    add: createJob,
    remove: async (q, id) => (await q.windows(id).delete()).ok,
  },
  document: {
    add: (q, id) => q.document("notes").append(Buffer.from(id)),
    finish: async (q, { length }) => {
      // The snapshot is larger than the room that is left for new data.
      const compacted = await q.document("notes").compact(() => new Uint8Array(length));
      assert.deepEqual(compacted, { ok: true, position: length, duplicate: false });
      await fill((item) => q.document("notes").append(Buffer.from(idOf(item))));
      assert.ok((await q.document("notes").delete()).ok);
    },
  },
  config: {
    add: (q, id) => q.config(id).set(0),
    finish: async (q) => assert.ok((await q.config(idOf(0)).set("x".repeat(1_000))).ok),
    remove: async (q, id) => (await q.config(id).delete()).ok,
  },
  registry: {
    isLock: true,
    add: (q, id) => q.registry("search").lease({ address: id, ttlMs: KEEP_MS }),
  },
  sequence: {
    add: (q, id) => q.sequence("invoices").next(id),
    finish: async (q, { length }) => {
      assert.equal((await q.sequence("invoices").next(idOf(0))).duplicate, true);
      assert.equal(await q.sequence("invoices").trim(length), length);
    },
  },
  "block-sequence": {
    add: (q, id) => q.blockSequence(id).next(),
    finish: async (q) => assert.ok((await q.blockSequence(idOf(0)).reserve(1_000_000)).ok),
    remove: async (q, id) => (await q.blockSequence(id).delete()).ok,
  },
  snowflake: {
    add: (q, id) => q.snowflake(id, { ttlMs: KEEP_MS }).next(),
    finish: async (q) => assert.ok((await q.snowflake(idOf(0)).lease()).ok),
    remove: async (q, id) => (await q.snowflake(id).delete()).ok,
  },
  inventory: {
    add: async (q, id) => {
      const seats = q.inventory("seats", SEATS);
      if (id === idOf(0)) await seats.stock(1_000_000);
      else assert.ok((await seats.hold(1, { for: id, waitMs: 1_000 })).ok);
    },
    finish: async (q) => {
      const seats = q.inventory("seats", SEATS);
      const holds = [];
      for await (const { id } of seats.list({ state: "held", limit: 2 })) holds.push(id);
      const [sold = "", released = ""] = holds;
      assert.ok((await seats.confirm(sold, { key: "payment" })).ok);
      assert.ok((await seats.void(released)).ok);
    },
  },
  "waiting-room": {
    add: (q, id) => q.waitingRoom("sale", ROOM).enter(id),
    finish: async (q) => {
      await q.waitingRoom("sale", ROOM).enter(idOf(2));
      assert.ok((await q.waitingRoom("sale", ROOM).leave(idOf(1))).ok);
    },
  },
  dispatch: {
    add: (q, id) =>
      q
        .dispatch("rides", { keepMs: KEEP_MS })
        .offer(id, { to: [id], respondMs: HOUR_MS, waitMs: 0 }),
    finish: (q, items) =>
      forEach(items, async (item) => {
        const [rides, id] = [q.dispatch("rides", { keepMs: KEEP_MS }), idOf(item)];
        assert.ok((await rides.accept(id, id)).ok);
        assert.ok((await rides.complete(id, id)).ok);
      }),
  },
  "two-phase": {
    add: (q) => {
      const db = Object.assign(new MemoryParticipant(), { before: failing("commit") });
      return q.twoPhase("bank", { participants: { db } }).run({ db: "" });
    },
    finish: async (q, { length }) => {
      const bank = q.twoPhase("bank", { participants: { db: new MemoryParticipant() } });
      assert.deepEqual(await bank.recover(), { committed: length, aborted: 0 });
    },
  },
  queue: {
    add: (q) => q.queue("emails").add(0),
    finish: (q, { length }) => workOff(length, (...all) => q.queue("emails").work(...all)),
  },
  outbox: {
    add: (q) => q.outbox("hooks").publish(0),
    finish: (q, { length }) => workOff(length, (...all) => q.outbox("hooks").relay(...all)),
  },
  saga: {
    add: (q, id) => q.saga(ORDERS).start(0, { id }),
    finish: (q, { length }) =>
      workOff(length, (run, options) =>
        q.saga(ORDERS).work(
          steps(ORDERS)
            .step("first", { run: () => 1 })
            .step("last", { run }),
          options,
        ),
      ),
  },
  schedule: {
    add: (q, id) => q.schedule(id, HOURLY).addTo("reports", 0),
    finish: async (q) => assert.ok((await q.schedule(idOf(0)).pause()).ok),
    remove: async (q, id) => (await q.schedule(id).delete()).ok,
  },
  shards: {
    add: (q, id) => q.shards(id, { by: "hash" }).create(),
    finish: async (q) => assert.ok((await q.shards(idOf(0)).split(1)).ok),
    remove: async (q, id) => (await q.shards(id).delete()).ok,
  },
  topic: {
    // Events stay for days, unless the retention can be shortened while the store is full.
    add: (q) => q.topic("orders").publish("x".repeat(198)),
    finish: async (q) => assert.ok((await q.topic("orders").setRetention({ ageMs: KEEP_MS })).ok),
  },
  limit: {
    add: async (q, id) => {
      const result = await q.limit("api", { rate: "3/min", onOutage: "closed" }).allow(id);
      // A limit reports a full store as an outage.
      if (!result.ok && result.reason === "outage")
        throw fail("QUOTA", { object: "limit", what: result.why, remedy: "" });
      assert.ok(result.ok, JSON.stringify(result));
    },
  },
  once: { add: (q, id) => q.once("payments", ONCE).run(id, () => 0) },
  kv: {
    add: (q, id) => q.kv.put(id, "0"),
    remove: async (q, id) => (await q.kv.delete(id)).ok,
  },
};
