/** Conformance tests for the groups of a topic: positions, transactions, workers and failures. */
import assert from "node:assert/strict";
import { must } from "../../../../../src/base/assert.ts";
import type { TopicHandle } from "../../../../../src/mechanisms/ordering/topic/topic.ts";
import { define } from "../../../../../src/sdk/index.ts";
import { lagOf, publishNumbers, totalsOf } from "../consumers.ts";
import { take, upTo } from "../../../../support/shorthands.ts";
import { payloadsOf } from "../topics.ts";
import { until } from "../../../../support/until.ts";
import { variants } from "../../../../conformance/variants.ts";
import { onVariant, type Test } from "../../../fixture.ts";

const group = "billing";
const onError = (): void => {};
const owner = (token: number, partition = 0) => ({ group, partition, token });
const reasonOf = (result?: { readonly ok: boolean; readonly reason?: string }): unknown =>
  result?.reason ?? result?.ok;

for (const variant of variants) {
  const suite = (test: Test): void =>
    [positions, transactions, workers].forEach((add) => add(test));
  onVariant("consumer", variant, suite, 16);
}

function untilGroup(
  topic: Pick<TopicHandle, "explain">,
  holds: (found: Awaited<ReturnType<typeof lagOf>>) => boolean,
): Promise<unknown> {
  const check = async (): Promise<boolean> => (await topic.explain()).groups.some(holds);
  return until(check, () => `the group: ${String(holds)}`);
}

function positions(test: Test): void {
  test("[HIS-23] [HIS-30] [HIS-32] another process sees a group's slowness and counts, until the group is deleted", async ({
    a,
    b,
  }) => {
    const [mine, theirs] = [
      a.topic<number>("counts", { partitions: 2, slowMs: 1 }),
      b.topic("counts"),
    ];
    for (const partition of [0, 1]) {
      await publishNumbers(mine, 5, { partition });
      const events = await take(mine.read(owner(1, partition)), 3);
      for (const at of [1, 1, 0]) await events[at]?.ack();
      await events[2]?.transact(() => {});
    }
    const { added, done } = await totalsOf(theirs);
    assert.deepEqual([added, done], [10, 6]);
    const isSlow = async () =>
      (await theirs.explain()).trouble?.includes("behind (4 events)") === true;
    await until(isSlow, () => "a slow group");
    await theirs.deleteGroup(group);
    assert.deepEqual(await theirs.stats({ group }), []);
    await theirs.reset(group, "end", { create: true });
    assert.equal((await totalsOf(theirs)).done, 0);
    await theirs.delete();
    assert.deepEqual(await theirs.stats(), []);
  });

  test("[CON-2] a partition that moves away and back continues at the stored position, and a late ack changes nothing", async ({
    a,
    b,
  }) => {
    const [mine, theirs] = [a.topic<number>("back"), b.topic<number>("back")];
    await publishNumbers(mine, 300);
    const first = await take(mine.read(owner(1)), 251);
    assert.deepEqual(await first[100]?.ack(), { ok: true, duplicate: false });
    const second = await take(theirs.read(owner(2)), 100);
    assert.equal(second[0]?.position, 101);
    await second.at(-1)?.ack();
    assert.deepEqual(await second[0]?.ack(), { ok: true, duplicate: true });
    assert.equal((await take(mine.read(owner(3)), 1))[0]?.position, 201);
    for (const late of [first[150], first[250]]) {
      assert.equal(reasonOf(await late?.ack()), "stale-token");
      assert.equal(reasonOf(await late?.transact((tx) => tx.put("late", ""))), "stale-token");
    }
    assert.equal((await lagOf(mine)).partitions[0]?.position, 201);
    assert.equal(await a.kv.get("late"), undefined);
    await assert.rejects(take(theirs.read(owner(2)), 1), { code: "STALE_TOKEN" });
  });

  test("[CON-1] a group that starts at the end gets later events of a partition that nobody has opened", async ({
    a,
    b,
  }) => {
    const orders = a.topic<number>("unopened", { partitions: 3 });
    for (const partition of [0, 1]) await publishNumbers(orders, 2, { partition });
    const started = await orders.consume(group, { partition: 0, token: 1, from: "end", waitMs: 0 });
    assert.deepEqual(started.ok && started.events, []);
    for (const partition of [1, 2]) await publishNumbers(orders, 10, { partition, first: 100 });
    for (const partition of [1, 2]) {
      const events = await take(
        b.topic("unopened").read({ ...owner(2, partition), from: "end" }),
        10,
      );
      assert.deepEqual(
        events.map(({ payload }) => payload),
        upTo(10).map((n) => 100 + n),
      );
    }
  });

  test("[CON-5] a group that stopped before a compacted gap gets the next event, and then has no lag", async ({
    a,
  }) => {
    const prices = a.topic<string>("compacted", { retention: { latestPerKey: true } });
    await prices.publishMany("a b c x x x x".split(" ").map((key) => ({ key, payload: key })));
    await (await take(prices.read(owner(1)), 3)).at(-1)?.ack();
    await until(
      async () => (await payloadsOf(prices)).length === 4,
      () => "compaction",
    );
    const [next] = await take(prices.read(owner(2)), 1);
    assert.deepEqual([next?.position, next?.missed], [6, 3]);
    await next?.ack();
    const { lag, missed } = await lagOf(prices);
    assert.deepEqual({ lag, missed }, { lag: 0, missed: 0 });
  });

  test("[CON-4] a reset refuses earlier events' acks, and a running reader starts again", async ({
    a,
    b,
  }) => {
    const orders = a.topic<number>("rewound");
    await publishNumbers(orders, 3);
    const reading = orders.read(owner(1));
    const next = async () => must((await reading.next()).value ?? undefined, "an event");
    const [, , last] = [await next(), await next(), await next()];
    assert.deepEqual(await b.topic("rewound").reset(group, 1), { ok: true });
    assert.equal(reasonOf(await last.ack()), "reset");
    const again = await next();
    assert.deepEqual([again.position, reasonOf(await again.ack())], [1, true]);
    await reading.return();
    assert.deepEqual(await orders.deleteGroup(group), { ok: true });
    assert.equal(reasonOf(await again.ack()), "reset");
    assert.deepEqual((await orders.explain()).groups, []);
  });

  test("[CON-7] consume waits for an event, and returns it until it is acknowledged", async ({
    a,
    b,
  }) => {
    const orders = a.topic<number>("pages", { partitions: 1 });
    const at = { partition: 0, token: 1 };
    const waiting = orders.consume(group, { ...at, limit: 1 });
    await publishNumbers(b.topic<number>("pages"), 2);
    const page = await waiting;
    assert.ok(page.ok);
    assert.deepEqual(await orders.consume(group, { ...at, limit: 1 }), page);
    const ack = (position: number) =>
      orders.ack(group, { ...at, generation: page.generation, position });
    assert.deepEqual([reasonOf(await ack(2)), reasonOf(await ack(0))], ["not-found", true]);
    const rest = await orders.consume(group, at);
    assert.deepEqual(rest.ok && rest.events.map(({ payload }) => payload), [1]);
  });
}

function transactions(test: Test): void {
  test("[CON-3] keys, events and the position commit together, and once", async ({ a }) => {
    const q = a.namespace("together");
    const [orders, Totals] = [q.topic<number>("orders"), define.topic<string>("totals")];
    await orders.publish(7);
    const event = must((await take(orders.read(owner(1)), 1))[0], "an event");
    const add = (fails: boolean) =>
      event.transact(async (tx) => {
        const total = String(Number((await tx.get("total"))?.value ?? 0) + event.payload);
        tx.put("total", total);
        tx.publish(Totals, total);
        if (fails) throw new Error("no");
        return total;
      });
    const state = async () => [
      (await q.kv.get("total"))?.value,
      await payloadsOf(q.topic(Totals)),
      (await lagOf(orders)).lag,
    ];
    await assert.rejects(add(true), /no/);
    assert.deepEqual(await state(), [undefined, [], 1]);
    assert.deepEqual(await add(false), { ok: true, duplicate: false, value: "7" });
    assert.deepEqual(await add(false), { ok: true, duplicate: true });
    assert.deepEqual(await state(), ["7", ["7"], 0]);
  });

  for (const [what, prefix, change] of [
    ["changes", "k/", (key: string) => ({ key, value: "2" })],
    ["adds", "k/", () => ({ key: "k/new", value: "" })],
    ["adds to all keys", "", () => ({ key: "z", value: "" })],
    ["deletes", "k/", (key: string) => ({ key, value: undefined })],
  ] as const)
    test(`[CON-3] a transaction runs again if another client ${what} in a range that it read`, async ({
      a,
      b,
    }) => {
      const [mine, theirs] = [a.namespace(["range", what]), b.namespace(["range", what])];
      await Promise.all([mine.kv.put("k/old", "1"), mine.topic("orders").publish(0)]);
      const [event] = await take(mine.topic("orders").read(owner(1)), 1);
      let runs = 0;
      const result = await event?.transact(async (tx) => {
        await tx.range({ prefix });
        const { key, value } = change("k/old");
        if (++runs === 1)
          await (value === undefined ? theirs.kv.delete(key) : theirs.kv.put(key, value));
      });
      assert.ok(result?.ok === true && runs >= 2, `${runs} runs`);
    });

  test("[CON-3] workers of several partitions lose no update of a shared key", async ({ a, b }) => {
    const Orders = define.topic<number>("shared", { partitions: 4 });
    for (const partition of upTo(4)) await publishNumbers(a.topic(Orders), 3, { partition });
    const stop = new AbortController();
    const workers = [a, b].map((q) =>
      q.topic(Orders).work(
        ({ transact }) =>
          transact(async (tx) => tx.put("shared", `${(await tx.get("shared"))?.value ?? ""}x`), {
            timeoutMs: 100_000,
          }),
        { group, concurrency: 4, signal: stop.signal },
      ),
    );
    await untilGroup(a.topic(Orders), ({ lag }) => lag === 0);
    stop.abort();
    await Promise.all(workers.map(({ done }) => done));
    assert.equal((await a.kv.get("shared"))?.value.length, 12);
  });
}

function workers(test: Test): void {
  test("[CON-2] a group's callback reads its partition without naming the group", async ({ a }) => {
    const Orders = define.topic<number>("sharded", { partitions: 2 });
    for (const partition of [0, 1]) await publishNumbers(a.topic(Orders), 2, { partition });
    const [stop, seen] = [new AbortController(), [] as string[]];
    const { done } = a.group(define.group(group, { topic: Orders })).work(
      async ({ partition, token, signal }) => {
        for await (const event of a.topic(Orders).read({ partition, token, signal })) {
          seen.push(`${partition}/${event.payload}`);
          await event.ack();
        }
      },
      { weight: 2, signal: stop.signal },
    );
    await untilGroup(a.topic(Orders), ({ lag }) => lag === 0);
    assert.match((await lagOf(a.topic(Orders))).partitions[1]?.owner ?? "", /^ann@/);
    assert.equal(reasonOf(await a.topic(Orders).deleteGroup(group)), "in-use");
    stop.abort();
    await done;
    assert.deepEqual(seen.toSorted(), ["0/0", "0/1", "1/0", "1/1"]);
  });

  test("[CON-10] [CON-11] a failing event stops its partition until it is retried or skipped", async ({
    a,
    b,
  }) => {
    const retry = { attempts: 2, minMs: 1 };
    const orders = a.topic<number>("stopping", { retry });
    await publishNumbers(orders, 3);
    const [stop, seen] = [new AbortController(), [] as number[]];
    const handler = ({ payload }: { readonly payload: number }): void => {
      if (seen.push(payload) > 0 && payload === 1) throw new Error("no such account");
    };
    const { done } = orders.work(handler, { group, onError, signal: stop.signal });
    await untilGroup(orders, ({ stopped }) => stopped === 1);
    const operator = b.topic("stopping");
    assert.equal(
      (await operator.explain()).trouble,
      "group billing has stopped at event 1 of partition 0",
    );
    const event = { partition: 0, position: 1 };
    assert.equal(reasonOf(await operator.skip(group, { ...event, position: 2 })), "not-failing");
    await operator.retry(group, event);
    await untilGroup(orders, ({ stopped }) => stopped === 1 && seen.length === 5);
    assert.deepEqual(await operator.skip(group, event), { ok: true, duplicate: false });
    assert.deepEqual(await operator.skip(group, event), { ok: true, duplicate: true });
    await untilGroup(orders, ({ lag }) => lag === 0);
    stop.abort();
    await done;
    assert.deepEqual(seen, [0, 1, 1, 1, 1, 2]);
  });

  test("[CON-10] [CON-12] dead letters are listed, redriven and discarded", async ({ a, b }) => {
    const policy = { retry: { attempts: 1 }, onFailure: "dead-letter" } as const;
    const [orders, operator] = [a.topic<number>("letters", policy), b.topic("letters")];
    await publishNumbers(orders, 4);
    const [stop, broken, handled] = [new AbortController(), new Set([0, 2]), [] as number[]];
    const handler = ({ payload }: { readonly payload: number }): void => {
      if (broken.has(payload)) throw new Error(`no account ${payload}`);
      handled.push(payload);
    };
    const { done } = orders.work(handler, { group, onError, signal: stop.signal });
    const letters = async () =>
      (await take(operator.deadLetters())).map((each) => [each.payload, each.history.length]);
    await untilGroup(orders, ({ lag }) => lag === 0);
    assert.equal((await take(operator.deadLetters({ group })))[1]?.error, "Error: no account 2");
    broken.delete(0);
    assert.deepEqual(await operator.redrive(group), { ok: true, count: 2 });
    await until(
      async () => String(await letters()) === "2,2",
      () => "one letter with two attempts",
    );
    assert.deepEqual(await operator.discard(group, { partition: 0, position: 2 }), {
      ok: true,
      count: 1,
    });
    stop.abort();
    await done;
    assert.deepEqual([handled, await letters()], [[1, 3, 0], []]);
  });
}
