/** Tests on every backend that `close()` waits for the writes that were made before it. */
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as z from "zod";
import type { Quorate } from "../../../src/sdk/index.ts";
import { variants } from "../../conformance/variants.ts";
import { onVariant } from "../fixture.ts";

const COUNT = 500;
const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const slowSchema = z.number().refine(() => nextTurn(true));

function times<T>(count: number, create: (at: number) => T): T[] {
  return Array.from({ length: count }, (_, at) => create(at));
}

async function countOf(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for await (const _ of items) count++;
  return count;
}

async function readyJobs(q: Quorate, name: string): Promise<number> {
  return (await q.queue(name).explain()).ready;
}

interface Burst {
  /** Makes `COUNT` writes, and awaits none of them. */
  readonly write: (q: Quorate, name: string) => readonly Promise<unknown>[];
  readonly countStored: (q: Quorate, name: string) => Promise<number>;
}

const BURSTS: Readonly<Record<string, Burst>> = {
  add: {
    write: (q, name) => times(COUNT, (at) => q.queue(name).add(at)),
    countStored: readyJobs,
  },
  "add with an asynchronous schema": {
    write: (q, name) => times(COUNT, (at) => q.queue(name, { payload: slowSchema }).add(at)),
    countStored: readyJobs,
  },
  "addMany with several pages": {
    write: (q, name) => [q.queue(name).addMany(times(COUNT, (payload) => ({ payload })))],
    countStored: readyJobs,
  },
  put: {
    write: (q, name) => times(COUNT, (at) => q.kv.put(`${name}/${at}`, "value")),
    countStored: async (q, name) =>
      (await q.kv.range({ prefix: `${name}/` }, { limit: COUNT })).entries.length,
  },
  "start of a saga": {
    write: (q, name) => times(COUNT, (at) => q.saga(name).start(at, { id: `${at}` })),
    countStored: (q, name) => countOf(q.saga(name).list()),
  },
  "publish of a topic": {
    write: (q, name) => times(COUNT, (at) => q.topic(name, { partitions: 1 }).publish(at)),
    countStored: (q, name) => countOf(q.topic(name).events()),
  },
  "add of a counter, in a namespace": {
    write: (q, name) => times(COUNT, () => q.namespace("shop").counter(name).add(1)),
    countStored: (q, name) => q.namespace("shop").counter(name).get(),
  },
};

/** Each prepares a write that takes several requests, or belongs to an object that a call returns. */
const WRITES: Readonly<Record<string, (q: Quorate) => Promise<() => Promise<unknown>>>> = {
  "transact, which reads first": async (q) => () =>
    q.transact(async (tx) => tx.put("copy", (await tx.get("original"))?.value ?? "none")),
  "cancelAll, which lists first": async (q) => {
    await q.queue("cancelled").addMany([{ payload: 1 }, { payload: 2 }]);
    return () => q.queue("cancelled").cancelAll("ready");
  },
  "resolve of once, which reads first": async (q) => {
    const begun = await q.once("pay", ONCE).begin("key");
    assert.ok("claimId" in begun);
    await q.once("pay", ONCE).fail(begun.claimId, "no reply");
    return () => q.once("pay", ONCE).resolve("key", "rerun");
  },
  "addTo of a schedule": async (q) => () =>
    q.schedule("hourly", { cron: "0 * * * *" }).addTo("reports", 1),
  "allow of a limit": async (q) => () =>
    q.limit("logins", { rate: "5/min", onOutage: "closed" }).allow("ann"),
  "publish of a named producer": async (q) => {
    const producer = await q.topic("named", { partitions: 1, payload: slowSchema }).producer("p");
    return () => producer.publish(1);
  },
};

for (const variant of variants)
  onVariant("close", variant, (test) => {
    for (const [at, [title, { write, countStored }]] of Object.entries(BURSTS).entries())
      test(`[API-30] close waits for ${COUNT} writes by ${title}`, async ({ open, a }) => {
        const q = await open.client("closing");
        await Promise.all([...write(q, `burst-${at}`), q.close()]);
        assert.equal(await countStored(a, `burst-${at}`), COUNT);
      });

    for (const [title, prepare] of Object.entries(WRITES))
      test(`[API-30] close waits for ${title}`, async ({ open }) => {
        const q = await open.client("closing");
        const write = await prepare(q);
        const events: string[] = [];
        await Promise.all([
          write().then((result) => events.push(Object(result).ok === false ? "refused" : "done")),
          q.close().then(() => events.push("closed")),
        ]);
        assert.deepEqual(events, ["done", "closed"]);
      });
  });
