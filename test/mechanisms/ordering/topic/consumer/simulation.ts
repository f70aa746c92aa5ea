/**
 * Simulates a producer and two groups of a topic, while processes and servers are killed, paused and
 * partitioned, requests are delayed and replies are lost.
 *
 * The group `billing` applies each event with `transact`. Its members use `work`, `workBatches` and
 * `read`, and the reader goes on for a while after it has lost a partition. The group `mail` only
 * records what its handler sees.
 */
import assert from "node:assert/strict";
import { QuorateError } from "../../../../../src/base/errors.ts";
import { upTo } from "../../../../support/shorthands.ts";
import type { OnCommitment } from "../../../../../src/contract/layer.ts";
import { group } from "../../../../../src/mechanisms/assignment/group/group.ts";
import { overrunMs } from "../../../../../src/mechanisms/kit/worker/attempt.ts";
import type { GroupEvent } from "../../../../../src/mechanisms/ordering/topic/consumer/api.ts";
import type { TopicEvent } from "../../../../../src/mechanisms/ordering/topic/events.ts";
import { topic } from "../../../../../src/mechanisms/ordering/topic/topic.ts";
import { define } from "../../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../../src/testing/index.ts";
import { disturb } from "../../../disturb.ts";
import { type Wrap, wrapped } from "../../../../support/wrapped.ts";
import { lossy } from "../simulation.ts";
import { eventsOf } from "../topics.ts";

const KEYS = ["a", "b", "c", "d", "e"];
const TIMEOUT_MS = 400;
const retry = { attempts: 1_000, minMs: 10, maxMs: 100 };
const Orders = define.topic<number>("orders", { partitions: 3, retry, timeoutMs: TIMEOUT_MS });
type Receipt = { readonly n: number; readonly partition: number; readonly token: number };
const Receipts = define.topic<Receipt>("receipts");
const MEMBERS = ["worker", "batches", "reader", "mail 1", "mail 2"];

interface Audit {
  readonly orders: readonly TopicEvent<number>[];
  readonly receipts: readonly Receipt[];
  readonly applied: ReadonlyMap<string, string | undefined>;
}

const chance = (share: number): boolean => Math.random() < share;

function ignore(error: unknown): undefined {
  if (!QuorateError.is(error)) throw error;
}

/** Runs one seed, and returns its number of events. Throws `SimulationError` for a violation. */
export async function simulateConsumers(seed: number, bug?: Wrap): Promise<number> {
  let audit: Audit | undefined;
  await simulate({ seed, faultsMs: 5_000, smallerRuns: 0 }, (world) => {
    // A run that fails is repeated, to record its trace.
    audit = undefined;
    const mailed: GroupEvent<number>[] = [];
    const finished = new AbortController();
    let count = 0;
    world.process("producer", async ({ q, calm }) => {
      for (; !calm.aborted; await world.sleep(Math.random() * 500)) {
        const burst = upTo(1 + Math.floor(Math.random() * 8)).map(() => count++);
        const events = burst.map((payload) => ({ payload, key: KEYS[payload % KEYS.length] }));
        await q.topic(Orders).publishMany(events).catch(ignore);
      }
    });
    for (const name of MEMBERS)
      world.process(
        name,
        async ({ q }) => {
          const on = wrapped(wrapped(q, lossy(world)), bug);
          const stop = new AbortController();
          const { done } = join(world, on, name, mailed, stop.signal);
          while (!finished.signal.aborted) await world.sleep(500);
          stop.abort();
          await done;
        },
        { sessionTtlMs: 1_000 },
      );
    disturb(world, MEMBERS);
    world.process("auditor", async ({ q, calm }) => {
      while (!calm.aborted) await world.sleep(1_000);
      const read = async (): Promise<Audit | undefined> => {
        const orders = await eventsOf(q.topic(Orders));
        const { groups } = await q.topic(Orders).explain();
        if (groups.length < 2 || groups.some(({ lag }) => lag > 0)) return undefined;
        const receipts = (await eventsOf(q.topic(Receipts))).map(({ payload }) => payload);
        const applied = new Map<string, string | undefined>();
        for (const key of KEYS) applied.set(key, (await q.kv.get(key))?.value);
        const isStable = (await q.topic(Orders).explain()).published === orders.length;
        return isStable ? { orders, receipts, applied } : undefined;
      };
      for (let left = 120; audit === undefined && left > 0; left--) {
        await world.sleep(1_000);
        audit = await read().catch(ignore);
      }
      finished.abort();
    });
    world.check("each event has its effect once, in order, under the latest token", () =>
      check(audit ?? assert.fail("a group has not caught up"), mailed),
    );
  });
  return audit?.orders.length ?? 0;
}

function join(
  world: World,
  on: OnCommitment,
  name: string,
  mailed: GroupEvent<number>[],
  signal: AbortSignal,
): { readonly done: Promise<void> } {
  const orders = topic(on, Orders);
  const options = { group: "billing", concurrency: 2, signal, drainMs: 500, onError: () => {} };
  if (name === "worker") return orders.work((event) => apply(world, [event]), options);
  if (name === "batches")
    return orders.workBatches((events) => apply(world, events), { ...options, size: 4 });
  if (name !== "reader")
    return orders.work((event) => mailed.push(event), { ...options, group: "mail" });
  const read = async (partition: number, token: number, until: AbortSignal): Promise<void> => {
    for await (const event of orders.read({ group: "billing", partition, token, signal: until }))
      for (let isDone = false; !isDone && !until.aborted;)
        isDone = await apply(world, [event]).then(
          () => true,
          () => false,
        );
  };
  return group(on, "billing", { topic: Orders }).work(
    async ({ partition, token, signal: owned }) => {
      const late = new AbortController();
      await new Promise((resolve) => {
        owned.addEventListener("abort", resolve);
        read(partition, token, late.signal).then(resolve, resolve);
      });
      world.sleep(1_000).then(
        () => late.abort(),
        () => {},
      );
    },
    { signal },
  );
}

/** Appends each event to the list of its key, and publishes a receipt. It fails now and then. */
async function apply(world: World, events: readonly GroupEvent<number>[]): Promise<void> {
  if (chance(0.3)) await world.sleep(Math.random() * 50);
  // A handler that outlasts the wait after its timeout goes on beside the next attempt.
  if (chance(0.05 * events.length)) {
    const lateMs = events.length > 1 || chance(0.2) ? overrunMs(TIMEOUT_MS) : 0;
    await world.sleep(TIMEOUT_MS + lateMs + Math.random() * 100);
  }
  if (chance(0.03)) throw new Error("before the commit");
  await events.at(-1)?.transact(
    async (tx) => {
      for (const { key = "", payload: n, partition, token } of events) {
        tx.put(key, `${(await tx.get(key))?.value ?? ""}${n} `);
        tx.publish(Receipts, { n, partition, token });
      }
    },
    { includeEarlier: true },
  );
  if (chance(0.03)) throw new Error("after the commit");
}

function check({ orders, receipts, applied }: Audit, mailed: readonly GroupEvent<number>[]): void {
  for (const key of KEYS) {
    const expected = orders.flatMap((each) => (each.key === key ? `${each.payload} ` : []));
    assert.equal(applied.get(key) ?? "", expected.join(""), `the effects on key ${key} differ`);
  }
  for (const partition of [0, 1, 2]) {
    const within = <T extends { readonly partition: number }>(all: readonly T[]): T[] =>
      all.filter((each) => each.partition === partition);
    const [events, own] = [within(orders), within(receipts)];
    assert.deepEqual(
      own.map(({ n }) => n),
      events.map(({ payload }) => payload),
      "the receipts differ from the events",
    );
    for (const [at, { token }] of own.entries())
      assert.ok(token >= (own[at - 1]?.token ?? 0), "a former owner has committed");
    const latest = new Map<number, number>();
    let next = 0;
    for (const { token, position } of within(mailed)) {
      assert.ok(position <= next, "a handler has skipped an event");
      assert.equal(position, (latest.get(token) ?? position - 1) + 1, "an owner is out of order");
      latest.set(token, position);
      next = Math.max(next, position + 1);
    }
    assert.equal(next, events.length, "a handler has not seen every event");
  }
}
