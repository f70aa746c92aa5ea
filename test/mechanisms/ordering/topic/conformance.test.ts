/** Conformance tests for the log of a topic: publishing, replay and retention. */
import assert from "node:assert/strict";
import { must } from "../../../../src/base/assert.ts";
import { topic, type TopicHandle } from "../../../../src/mechanisms/ordering/topic/topic.ts";
import { define } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { losingReplies, wrapped } from "../../../support/wrapped.ts";
import { eventsOf, inTrace, payloadsOf, traceparentOf } from "./topics.ts";
import { until } from "../../../support/until.ts";
import { isFull } from "../../../support/effort.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant, type Test } from "../../fixture.ts";

const LATEST = { retention: { latestPerKey: true } } as const;

// The long tier uses more partitions and longer gaps.
for (const variant of variants) {
  const suite = (test: Test): void =>
    [publishing, reading, bursts, retention].forEach((add) => add(test));
  onVariant("topic", variant, suite, 16);
}

function bursts(test: Test): void {
  test("[TOP-7] a waiting reader gets each event once and in order, through bursts and pauses", async ({
    a,
    b,
  }) => {
    const log = a.topic<string>("bursts");
    const reader = b.topic<string>("bursts").read();
    let position = 0;
    for (const [count, bytes] of [
      [2, 1],
      [8, 50_000],
      [2, 1],
      [80, 1],
      [2, 200_000],
    ] as const) {
      const first = reader.next();
      for (const _ of upTo(count)) await log.publish("x".repeat(bytes));
      for (const at of upTo(count))
        assert.equal((await (at === 0 ? first : reader.next())).value?.position, position++);
    }
    await reader.return();
  });
}

function publishing(test: Test): void {
  for (const count of [20, 5_000])
    for (const losesReplies of [false, true])
      test(`[TOP-1] [TOP-2] ${count} concurrent calls with equal payloads get positions in their order${losesReplies ? ", although each first reply is lost" : ""}`, async ({
        a,
        b,
      }) => {
        let replies = 0;
        const name = ["equal", count, String(losesReplies)];
        const lossy = wrapped(
          a,
          losingReplies(() => losesReplies && replies++ % 2 === 0),
        );
        const [orders, payload] = [topic(lossy, name), "x".repeat(100)];
        const publishing = upTo(count).map(() => orders.publish(payload, { timeoutMs: 200_000 }));
        const positions = (await Promise.all(publishing)).map(({ position }) => position);
        assert.deepEqual(positions, upTo(count));
        const stored = await eventsOf(b.topic(name));
        assert.deepEqual(
          stored.map(({ position }) => position),
          upTo(count),
        );
      });

  test("[TOP-2] equal requests of two connections are not duplicates of each other", async ({
    a,
    b,
  }) => {
    for (const _ of upTo(2)) await Promise.all([a, b].map((q) => q.topic("twins").publish("same")));
    assert.equal((await eventsOf(a.topic("twins"))).length, 4);
  });

  test("[TOP-3] each key stays in one partition, in order, also across more partitions than a commit can write", async ({
    a,
    b,
  }) => {
    const partitions = isFull ? 1_024 : 64;
    const Clicks = define.topic<number>("keyed", { partitions, key: (n) => `é\t${n % 100}` });
    const results = await a.topic(Clicks).publishMany(
      upTo(200).map((payload) => ({ payload })),
      { timeoutMs: 200_000 },
    );
    // This handle states no partitions, and its key is not computed from the payload.
    const last = await b.topic("keyed").publish(207, { key: "é\t7" });
    assert.equal(last.partition, results[7]?.partition);
    assert.ok(new Set(results.map(({ partition }) => partition)).size > 40);
    const events = await eventsOf(b.topic(Clicks));
    for (const [n, { partition, position }] of results.entries()) {
      const event = events.find(({ payload }) => payload === n);
      assert.deepEqual([event?.partition, event?.position], [partition, position]);
    }
    const ofKey = events.filter(({ key }) => key === "é\t7").map(({ payload }) => payload);
    assert.deepEqual(ofKey, [7, 107, 207]);
  });

  test("[TOP-4] a wrong partition or number of partitions fails only its own call", async ({
    a,
  }) => {
    const orders = a.topic("wrong", { partitions: 2 });
    // The last call waits for five requests before its own, while the other tests run beside it.
    const timeoutMs = 120_000;
    const calls = [0, 2, 0].map((partition) => orders.publish(partition, { partition, timeoutMs }));
    calls.push(a.topic("wrong", { partitions: 3 }).publish(9, { timeoutMs }));
    const refused = { code: "INVALID", outcome: "definite" };
    await Promise.all([
      assert.rejects(must(calls[1], "a call"), {
        ...refused,
        message: /topic wrong: has no partition 2/,
      }),
      assert.rejects(must(calls[3], "a call"), { ...refused, message: /was created with 2/ }),
    ]);
    assert.deepEqual(await payloadsOf(orders), [0, 0]);
  });

  test("[TOP-5] a new producer fences the earlier one of its name, and no other", async ({
    a,
    b,
  }) => {
    const [old, other] = [
      await a.topic("fenced").producer("p"),
      await a.topic("fenced").producer("q"),
    ];
    await old.publish(1);
    const fresh = await b.topic("fenced").producer("p");
    assert.ok(fresh.epoch > old.epoch);
    await assert.rejects(old.publish(2), { code: "STALE_TOKEN", outcome: "definite" });
    await fresh.publishMany([{ payload: 3 }]);
    await other.publish(4);
    assert.deepEqual(await payloadsOf(a.topic("fenced")), [1, 3, 4]);
  });

  test("[TOP-6] events of the largest size are stored, and a larger one is refused", async ({
    a,
    b,
  }) => {
    const payloads = ['"'.repeat(131_000), "€".repeat(87_000), "\n\t@1 2\n", undefined, null];
    const large = a.topic("large");
    await large.publishMany(
      payloads.map((payload) => ({ payload })),
      { timeoutMs: 200_000 },
    );
    await assert.rejects(large.publish("€".repeat(88_000)), {
      code: "TOO_LARGE",
      outcome: "definite",
    });
    assert.deepEqual(await payloadsOf(b.topic("large")), payloads);
  });
}

function reading(test: Test): void {
  test("[TOP-7] [TOP-11] a waiting reader gets each event once and in order, while segments are merged", async ({
    a,
    b,
  }) => {
    const live = a.topic<number>("live", { partitions: 2 });
    const segments = async (): Promise<number> =>
      (await b.kv.range({ prefix: "t/live/s/0000/" })).entries.length;
    const reading = (async (): Promise<number[]> => {
      const seen: number[] = [];
      for await (const { payload } of b.topic<number>("live").read())
        if (seen.push(payload) === 42) break;
      return seen;
    })();
    for (const n of upTo(40)) await live.publish(n, { partition: 0 });
    await until(
      async () => (await segments()) < 10,
      () => "the segments are not merged",
    );
    await live.publish(40, { partition: 0 });
    await live.publish(41, { partition: 1 });
    assert.deepEqual(
      (await reading).filter((n) => n !== 41),
      upTo(41),
    );
    assert.deepEqual(await payloadsOf(live, { partition: 0, from: 17 }), upTo(41).slice(17));
  });

  test("[TOP-13] deleting a topic ends its readers, and leaves no key", async ({ a, b }) => {
    const doomed = a.topic("doomed", { partitions: 2 });
    await doomed.publish(1);
    const reader = b.topic("doomed").read();
    assert.equal((await reader.next()).value?.payload, 1);
    const ended = assert.rejects(reader.next(), { code: "CANCELLED", message: /was deleted/ });
    assert.deepEqual(await doomed.delete(), { ok: true });
    await ended;
    assert.deepEqual((await a.kv.range({ prefix: "t/doomed/" })).entries, []);
    assert.equal((await doomed.delete()).ok, false);
    assert.equal((await b.topic("doomed", { partitions: 1 }).publish(2)).position, 0);
  });
}

async function untilStored(log: TopicHandle, bytesMax: number): Promise<void> {
  await until(
    async () => (await log.explain()).bytes <= bytesMax,
    () => "nothing was removed",
  );
}

function retention(test: Test): void {
  test("[MON-12] events that share a request keep their own trace contexts through a compaction", async ({
    a,
    b,
  }) => {
    const contexts = [traceparentOf(0), traceparentOf(1), undefined, traceparentOf(3)];
    const payloads = ["old", "é", `\t${traceparentOf(2)}`, undefined];
    await Promise.all(
      ["a", "a", "b", "c"].map((key, at) =>
        inTrace(a, contexts[at]).topic("traced", LATEST).publish(payloads[at], { key }),
      ),
    );
    await until(
      async () => (await eventsOf(b.topic("traced"))).length === 3,
      () => "nothing was removed",
    );
    assert.deepEqual(
      (await eventsOf(b.topic("traced"))).map(({ payload, traceparent }) => [payload, traceparent]),
      [1, 2, 3].map((at) => [payloads[at], contexts[at]]),
    );
  });

  for (const gap of [3, isFull ? 100_000 : 3_000])
    test(`[TOP-8] [TOP-10] a reader that stopped before ${gap} replaced events continues with the next event that exists`, async ({
      a,
      b,
    }) => {
      const prices = a.topic(["latest", gap], LATEST);
      const keys = ["a", "b", "c", ...upTo(gap + 1).map(() => "x")];
      await prices.publishMany(
        keys.map((key, payload) => ({ key, payload })),
        { timeoutMs: 200_000 },
      );
      await untilStored(prices, 120);
      await until(
        async () => (await eventsOf(prices)).length === 4,
        () => "nothing was removed",
      );
      const events = await eventsOf(b.topic(["latest", gap]), { from: 3 });
      assert.deepEqual(
        events.map(({ position, missed }) => [position, missed]),
        [[3 + gap, gap]],
      );
      assert.equal(
        (await prices.explain()).partitions[0]?.next,
        4 + gap,
        "the reader is at the end",
      );
      assert.deepEqual(await payloadsOf(prices), [0, 1, 2, 3 + gap]);
    });

  test("[TOP-8] [TOP-9] a reader that the size limit has overtaken learns how many events it missed", async ({
    a,
    b,
  }) => {
    const logs = a.topic("sized", { retention: { sizeBytes: 1_100 } });
    await logs.publishMany(upTo(1_000).map(() => ({ payload: "x".repeat(96) })));
    await untilStored(logs, 1_100);
    const events = await eventsOf(b.topic("sized"), { from: 5 });
    assert.deepEqual(
      events.map(({ missed }) => missed),
      [985, ...upTo(9).fill(0)],
    );
    assert.equal((await eventsOf(b.topic("sized")))[0]?.missed, 0);
  });

  test("[TOP-8] [TOP-12] a shorter retention also empties an idle partition, whose positions go on", async ({
    a,
    b,
  }) => {
    await a.topic("aged", { partitions: 2 }).publish("old", { partition: 1 });
    assert.deepEqual(await b.topic("aged").setPolicy({ retention: { ageMs: 1 } }), { ok: true });
    await untilStored(a.topic("aged"), 0);
    const next = a.topic("aged").read({ partition: 1, from: 0 });
    const first = next.next();
    await a.topic("aged", { retention: { ageMs: Infinity } }).publish("later", { partition: 1 });
    const { position, missed } = (await first).value ?? {};
    assert.deepEqual([position, missed], [1, 1]);
    await next.return();
  });
}
