/** Tests `work` and `workBatches` of a topic under virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { take, upTo } from "../../../support/shorthands.ts";
import { topic } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { define, JobError, QuorateError, type RunningEvent } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { isLong } from "../../../support/effort.ts";
import { lagOf, publishNumbers } from "./consumers.ts";
import { observed } from "../../handlers/observed.ts";

const group = "billing";
const HOUR_MS = 3_600_000;
const onError = (): void => {};
const never = new Promise<never>(() => {});
type Event = { readonly payload: number; readonly partition: number; readonly attempt: number };

test("[CON-9] 5,000 events take a few commits, and a crash repeats at most 1,000", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await publishNumbers(q.topic<number>("orders"), 5_000);
  const [first, seen] = [await world.another("first"), [] as number[]];
  const { on, state } = observed(first.q);
  let commits = 0;
  state.around = (args, call) => ((commits += Number(args.includes('"commit"'))), call());
  topic<number>(on, "orders").work(
    ({ payload }) => {
      seen.push(payload);
      return payload === 4_321 ? (first.kill(), never) : undefined;
    },
    { group },
  );
  await clock.advance(1_000);
  assert.deepEqual(seen, upTo(4_322));
  assert.ok(commits <= 10, `${commits} commits`);
  q.topic<number>("orders").work(({ payload }) => seen.push(payload), { group });
  await clock.advance(15_000);
  assert.ok(seen.at(-1) === 4_999 && seen.length <= 6_000, `${seen.length} calls`);
  assert.equal(new Set(seen).size, 5_000);
});

test("[CON-8] [CON-9] members that join and stop under load handle each event once, in order", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Orders = define.topic<number>("orders", { partitions: 4 });
  for (const partition of upTo(4)) await publishNumbers(q.topic(Orders), 150, { partition });
  const seen = upTo(4).map((): number[] => []);
  const stops: AbortController[] = [];
  let runningMax = 0;
  for (const name of upTo(5)) {
    const [member, stop] = [await world.another(`member ${name}`), new AbortController()];
    let running = 0;
    const handler = async ({ partition, payload }: Event): Promise<void> => {
      runningMax = Math.max(runningMax, ++running);
      await clock.sleep(7);
      seen[partition]?.push(payload);
      running--;
    };
    member.q.topic(Orders).work(handler, { group, concurrency: 2, signal: stop.signal });
    await clock.advance(200);
    if (name === 0)
      assert.ok(
        seen.every(({ length }) => length > 10),
        "a partition starves",
      );
    if (stops.push(stop) > 2) stops.shift()?.abort();
  }
  await clock.advance(2_000);
  assert.deepEqual(seen, Array(4).fill(upTo(150)));
  assert.equal(runningMax, 2);
});

test("[CON-1] a group that starts at the end misses nothing after its only member is killed", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Orders = define.topic<number>("orders", { partitions: 3 });
  for (const partition of [0, 1]) await publishNumbers(q.topic(Orders), 5, { partition });
  const [first, seen] = [await world.another("first"), [] as number[]];
  const handler = ({ payload }: Event): unknown => seen.push(payload);
  first.q.topic(Orders).work(handler, { group, from: "end" });
  await clock.advance(100);
  first.kill();
  await publishNumbers(q.topic(Orders), 10, { partition: 2 });
  q.topic(Orders).work(handler, { group, from: "end" });
  await clock.advance(15_000);
  assert.deepEqual(seen, upTo(10));
});

test("[CON-2] a worker that gets its partition back continues after the events of the owner in between", async () => {
  await using world = await virtual({ sessionTtlMs: 1_000 });
  const { q, clock } = world;
  const [orders, first, stop] = [
    q.topic<number>("orders"),
    await world.another("a"),
    new AbortController(),
  ];
  const seen: string[] = [];
  await publishNumbers(orders, 4);
  const handler = async ({ position }: RunningEvent<unknown>): Promise<void> => {
    seen.push(`a${position}`);
    if (position !== 1) return;
    await clock.sleep(100);
    first.pause(5_000);
  };
  first.q.topic("orders").work(handler, { group });
  await clock.advance(200);
  orders.work(({ position }) => seen.push(`b${position}`), { group, signal: stop.signal });
  await clock.advance(3_000);
  stop.abort();
  await clock.advance(100);
  await orders.publish(4);
  await clock.advance(5_000);
  assert.deepEqual([seen.join(" "), (await lagOf(orders)).lag], ["a0 a1 b1 b2 b3 a4", 0]);
});

test("[CON-1] a worker that states no partitions waits for the topic, and gets its first events", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const seen: unknown[] = [];
  q.topic("orders").work(({ payload }) => seen.push(payload), { group, from: "end" });
  await clock.advance(1_000);
  await q.topic("orders", { partitions: 4 }).publish("first", { partition: 3 });
  await clock.advance(1_000);
  assert.deepEqual(seen, ["first"]);
});

test("[CON-1] [CON-4] a group starts at a time, and running members follow each reset", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const orders = q.topic<number>("orders", { partitions: 2 });
  for (const n of upTo(6)) {
    await orders.publish(n, { partition: n % 2 });
    await clock.advance(1_000);
  }
  const times = (await take(orders.read({ partition: 1 }), 3)).map((each) => each.publishedAt);
  const seen: number[] = [];
  const handled = async (): Promise<number[]> => {
    await clock.advance(1_000);
    return seen.splice(0).toSorted((x, y) => x - y);
  };
  orders.work(({ payload }) => seen.push(payload), { group, from: times[1] });
  assert.deepEqual(await handled(), [3, 4, 5]);
  await orders.reset(group, "beginning");
  assert.deepEqual(await handled(), upTo(6));
  await orders.reset(group, 1, { partition: 0 });
  assert.deepEqual(await handled(), [2, 4]);
  await orders.reset(group, times[2] ?? "end");
  assert.deepEqual([await handled(), (await lagOf(orders)).lag], [[5], 0]);
});

test("[CON-4] an event that finishes after a reset does not move the position", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [orders, seen] = [q.topic<number>("orders"), [] as number[]];
  await publishNumbers(orders, 3);
  orders.work(({ payload }) => (seen.push(payload), clock.sleep(1_000)), { group });
  await clock.advance(1_500);
  await orders.reset(group, "beginning");
  await clock.advance(5_000);
  assert.deepEqual(seen, [0, 1, 0, 1, 2]);
});

test("[CON-5] a group that retention has overtaken learns how many events it missed", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Orders = define.topic<number>("orders", { retention: { ageMs: 60_000 } });
  const orders = q.topic(Orders);
  await publishNumbers(orders, 10);
  await (await take(orders.read({ group, partition: 0, token: 1 }), 3)).at(-1)?.ack();
  await clock.advance(300_000);
  await publishNumbers(orders, 2, { first: 10 });
  const counts = async (): Promise<number[]> => {
    const { lag, missed } = await lagOf(orders);
    return [lag, missed];
  };
  assert.deepEqual(await counts(), [2, 7]);
  // This reader sees the gap first, and acknowledges nothing.
  await take(topic(observed(q).on, Orders).read({ group, partition: 0, token: 2 }), 1);
  const [{ on, state }, seen] = [observed(q), [] as number[][]];
  topic(on, Orders).work(({ payload, missed }) => seen.push([payload, missed]), { group });
  await clock.advance(1_000);
  assert.deepEqual(seen, [
    [10, 7],
    [11, 0],
  ]);
  assert.deepEqual(await counts(), [0, 7]);
  assert.match(state.lines.join(), /group billing has missed 7 events of partition 0/);
});

test("[CON-10] [WRK-9] a new owner continues the attempts and the pause that a JobError has set", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Orders = define.topic<number>("orders", { partitions: 2, timeoutMs: 500 });
  await publishNumbers(q.topic(Orders), 2);
  const [stop, calls, errors] = [new AbortController(), [] as string[], [] as unknown[]];
  const handler = async ({ partition, attempt }: Event): Promise<void> => {
    calls.push(`${partition}:${attempt}`);
    if (partition === 1) return;
    if (attempt === 1) await never;
    throw new JobError("busy", { retry: attempt === 2 && { delayMs: 60_000 } });
  };
  const record = (error: unknown, _: unknown, { isFinal }: { isFinal: boolean }): unknown =>
    errors.push([QuorateError.is(error) ? error.code : String(error), isFinal]);
  q.topic(Orders).work(handler, { group, onError: record, signal: stop.signal });
  await clock.advance(10_000);
  stop.abort();
  (await world.another("second")).q.topic(Orders).work(handler, { group, onError: record });
  await q.topic(Orders).publish(0, { partition: 1 });
  await clock.advance(50_000);
  assert.deepEqual(calls, ["0:1", "0:2", "1:1"]);
  await clock.advance(60_000);
  assert.deepEqual(errors, [
    ["TIMEOUT", false],
    ["JobError: busy", false],
    ["JobError: busy", true],
  ]);
  const { state, history = [] } = (await lagOf(q.topic(Orders))).partitions[0]?.failing ?? {};
  assert.deepEqual(
    [state, ...history.map(({ by }) => by)],
    ["stopped", "test@virtual", "test@virtual", "second@virtual"],
  );
  assert.match(history[1]?.stack ?? "", /workers\.ci\.test/);
});

for (const how of ["throws", "returns an Error"])
  test(`[CON-13] if a batch ${how}, only the event at fault becomes a dead letter`, async () => {
    await using world = await virtual();
    const { q, clock } = world;
    const orders = q.topic<number>("orders", { retry: { attempts: 1 }, onFailure: "dead-letter" });
    await publishNumbers(orders, 6);
    const calls: string[] = [];
    const handler = (events: readonly Event[]): unknown[] => {
      calls.push(events.map(({ payload }) => payload).join(""));
      const results = events.map(({ payload }) => payload === 1 && new Error("no"));
      if (how === "throws" && results.some(Boolean)) throw new Error("no");
      return results;
    };
    orders.workBatches(handler, { group, size: 4, onError });
    await clock.advance(1_000);
    assert.equal(calls.join(" "), how === "throws" ? "0123 0 1 2 3 45" : "0123 1 2345");
    assert.deepEqual(
      (await take(orders.deadLetters())).map(({ payload }) => payload),
      [1],
    );
  });

test("[CON-3] a batch that has timed out commits nothing once one of its events was repeated", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const orders = q.topic<number>("orders", { timeoutMs: 1_000 });
  await publishNumbers(orders, 5);
  const append = (events: readonly RunningEvent<number>[]) =>
    events.at(-1)?.transact(
      async (tx) => {
        const before = (await tx.get("applied"))?.value ?? "";
        tx.put("applied", before + events.map(({ payload }) => payload).join(""));
      },
      { includeEarlier: true },
    );
  const handler = async (events: readonly RunningEvent<number>[]): Promise<void> => {
    await clock.sleep(events.length === 3 ? 1_500 : 400);
    if (events.length === 3) await append(events);
    else for (const event of events) await append([event]);
  };
  orders.workBatches(handler, { group, size: 3, onError });
  await clock.advance(10_000);
  assert.equal((await q.kv.get("applied"))?.value, "01234");
});

test("[CON-5] a worker passes a large compacted gap, and then has no lag", async () => {
  const last = 3 + (isLong ? 100_000 : 2_000);
  await using world = await virtual();
  const { q, clock } = world;
  const prices = q.topic<number>("prices", { retention: { latestPerKey: true } });
  await prices.publishMany(upTo(last + 1).map((n) => ({ payload: n, key: `${Math.min(n, 3)}` })));
  await prices.reset(group, 3, { create: true });
  await clock.advance(120_000);
  const seen: number[] = [];
  prices.work(({ position }) => seen.push(position), { group });
  await clock.advance(1_000);
  assert.deepEqual([seen, (await lagOf(prices)).lag], [[last], 0]);
});

for (const onFailure of ["stop", "dead-letter"] as const)
  test(`[CON-14] [WRK-5] an event that kills its process fails alone, with ${onFailure}`, async () => {
    await using world = await virtual({ sessionTtlMs: 1_000 });
    const { q, clock } = world;
    const Images = define.topic<number>("images", { partitions: 3, onFailure });
    for (const partition of upTo(3)) await publishNumbers(q.topic(Images), 20, { partition });
    const done = new Set<string>();
    let deaths = 0;
    const supervise = async (): Promise<void> => {
      const process = await world.another("worker");
      let isDead = false;
      const handler = async ({ partition, payload }: Event): Promise<void> => {
        // The other partitions' events take long, so each death hits one of them too.
        if (partition > 0) await clock.sleep(500);
        if (partition > 0 || payload !== 10)
          return void (isDead || done.add(`${partition}/${payload}`));
        [isDead, deaths] = [true, deaths + 1];
        process.kill();
        await supervise();
        await never;
      };
      topic(observed(process.q).on, Images).work(handler, { group, concurrency: 3 });
    };
    await supervise();
    await clock.advance(50_000);
    const { stopped, partitions } = await lagOf(q.topic(Images));
    const failed =
      onFailure === "stop" ? [partitions[0]?.failing] : await take(q.topic(Images).deadLetters());
    assert.deepEqual(
      failed.map((each) => [each?.position, each?.error]),
      [
        [
          10,
          "the worker stopped reporting: its process died, was cut off, or blocked its event loop",
        ],
      ],
    );
    assert.deepEqual([deaths, stopped, done.size], onFailure === "stop" ? [8, 1, 50] : [8, 0, 59]);
  });

test("[CON-14] workers that die for other reasons fail no event", async () => {
  await using world = await virtual({ sessionTtlMs: 1_000 });
  const { q, clock } = world;
  const Orders = define.topic<number>("orders", { retry: { attempts: 1 } });
  await publishNumbers(q.topic(Orders), 100);
  for (const _ of upTo(8)) {
    const process = await world.another("worker");
    process.q.topic(Orders).work(() => clock.sleep(300), { group });
    await clock.advance(2_500);
    process.kill();
  }
  const { stopped, lag } = await lagOf(q.topic(Orders));
  assert.ok(stopped === 0 && lag < 80, `${stopped} stopped, lag ${lag}`);
});

test("[CON-12] a redriven letter that kills its process stays a dead letter", async () => {
  await using world = await virtual({ sessionTtlMs: 1_000 });
  const { q, clock } = world;
  const retention = { ageMs: 1_000 };
  const Orders = define.topic<number>("orders", { retention, onFailure: "dead-letter" });
  await q.topic(Orders).publish(7);
  const first = await world.another("first");
  const kill = ({ attempt }: Event): Promise<never> => {
    if (attempt === 1) throw new JobError("no", { retry: false });
    first.kill();
    return never;
  };
  first.q.topic(Orders).work(kill, { group, onError });
  await clock.advance(120_000);
  await q.topic(Orders).redrive(group);
  await clock.advance(100);
  q.topic(Orders).work(({ payload, transact }) => transact((tx) => tx.put("seen", `${payload}`)), {
    group,
  });
  await clock.advance(5_000);
  const state = async () => [
    (await take(q.topic(Orders).deadLetters())).map((each) => each.state),
    (await q.kv.get("seen"))?.value,
  ];
  assert.deepEqual(await state(), [["dead"], undefined]);
  await q.topic(Orders).redrive(group, { partition: 0, position: 0 });
  await clock.advance(100);
  assert.deepEqual(await state(), [[], "7"]);
});

test("[CON-15] [WRK-8] a payload that old workers refuse waits for a new worker, and fails after an hour", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  await q.topic("orders").publishMany([1, "two", 3].map((payload) => ({ payload })));
  const [old, stop, seen] = [
    q.topic("orders", { payload: z.number() }),
    new AbortController(),
    [] as unknown[],
  ];
  const handler = (events: readonly { payload: unknown; attempt: number }[]): unknown =>
    seen.push(events.map(({ payload, attempt }) => `${String(payload)}:${attempt}`).join());
  old.workBatches(handler, { group, size: 3, signal: stop.signal });
  old.work(() => {}, { group: "forgotten" });
  await clock.advance(60_000);
  assert.match((await old.explain()).trouble ?? "", /billing refuses the payload of event 1 of/);
  stop.abort();
  q.topic("orders").workBatches(handler, { group, size: 3 });
  await clock.advance(HOUR_MS);
  assert.deepEqual(seen, ["1:1", "two:1", "3:1"]);
  assert.equal(
    (await old.explain()).trouble,
    "group forgotten has stopped at event 1 of partition 0, is 61 min behind (2 events)",
  );
});

test("[WRK-1] an event that was finished in an outage is not repeated, although the partition was lost", async () => {
  await using world = await virtual({ sessionTtlMs: 1_000 });
  const { q, clock } = world;
  const [worker, seen] = [await world.another("worker"), [] as number[]];
  await publishNumbers(q.topic<number>("orders"), 1);
  const { on, state } = observed(worker.q);
  const handler = ({ payload }: Event): void => {
    state.isAway ||= seen.push(payload) === 1;
  };
  topic<number>(on, "orders").work(handler, { group, drainMs: 100 });
  await clock.advance(100);
  worker.pause(5_000);
  await clock.advance(30_000);
  state.isAway = false;
  await q.topic("orders").publish(1);
  await clock.advance(10_000);
  assert.deepEqual(seen, [0, 1]);
});

test("[WRK-7] a revoked partition's handler may finish until drainMs, and then loses no attempt", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Orders = define.topic<number>("orders", { partitions: 2, retry: { attempts: 1 } });
  for (const partition of [0, 1]) await publishNumbers(q.topic(Orders), 1, { partition });
  const log: string[] = [];
  const hang = ({ signal }: { readonly signal: AbortSignal }): Promise<void> =>
    new Promise((_, reject) =>
      signal.addEventListener("abort", () => {
        log.push((signal.reason as QuorateError).code);
        reject(signal.reason as Error);
      }),
    );
  topic(observed(q).on, Orders).work(hang, { group, concurrency: 2, drainMs: 5_000 });
  await clock.advance(100);
  const second = await world.another("second");
  second.q.topic(Orders).work(({ attempt }) => log.push(`attempt ${attempt}`), { group });
  await clock.advance(4_000);
  assert.deepEqual([...log], []);
  await clock.advance(2_000);
  assert.deepEqual(log, ["REVOKED", "attempt 1"]);
});

test("[CON-5] explain shows the age of the event at which a handler hangs", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const orders = q.topic<number>("orders", { partitions: 2 });
  let release = (): void => {};
  const hang = new Promise<void>((resolve) => (release = resolve));
  orders.work(({ payload }) => (payload === 7 ? hang : undefined), { group });
  await publishNumbers(orders, 2, { partition: 1 });
  await clock.advance(60_000);
  const publishedAt = clock.now();
  await orders.publish(7, { partition: 1 });
  await clock.advance(300_000);
  await publishNumbers(orders, 1);
  await clock.advance(300_000);
  assert.deepEqual((await lagOf(orders)).oldestAt, publishedAt);
  assert.match((await orders.explain()).summary, /the oldest event of billing waits 10 min$/);
  release();
  await clock.advance(5_000);
  assert.equal((await lagOf(orders)).oldestAt, undefined);
  assert.doesNotMatch((await orders.explain()).summary, /oldest/);
});
