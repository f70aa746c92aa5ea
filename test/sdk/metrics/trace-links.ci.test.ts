/** Tests which trace a handler joins, with the real OpenTelemetry SDK in virtual time. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider, type ReadableSpan } from "@opentelemetry/sdk-trace-node";
import * as z from "zod";
import { define, JobError, steps } from "../../../src/sdk/index.ts";
import { openTelemetry } from "../../../src/sdk/otel.ts";
import { Primitives } from "../../../src/sdk/quorate.ts";
import { virtual } from "../../../src/testing/index.ts";
import { take } from "../../support/shorthands.ts";

const spans: ReadableSpan[] = [];
const [ignore, done] = [(): void => {}, (): Promise<void> => Promise.resolve()];
const onStart = (span: ReadableSpan): void => void spans.push(span);
const collector = { onStart, onEnd: ignore, forceFlush: done, shutdown: done };
new NodeTracerProvider({ spanProcessors: [collector] }).register();
const consumer = { group: "billing", onError: ignore };

async function start(t: TestContext) {
  const world = await virtual();
  t.after(() => world.close());
  spans.length = 0;
  const q = new Primitives({ ...world.q.commitment, tracer: openTelemetry() });
  return { q, world, clock: world.clock };
}

const named = (name: string): ReadableSpan[] => spans.filter((span) => span.name === name);
const idOf = (span: ReadableSpan): string => span.spanContext().spanId;
const parentOf = (span: ReadableSpan): string | undefined => span.parentSpanContext?.spanId;

/** Describes the parent and the links of each span with this name. */
function origins(name: string): string[] {
  const nameOf = (id?: string): string => spans.find((span) => idOf(span) === id)?.name ?? "root";
  return named(name).map(
    (span) =>
      `${nameOf(parentOf(span))} [${span.links.map(({ context }) => nameOf(context.spanId)).join(", ")}]`,
  );
}

for (const payload of [z.number(), undefined])
  test(`[MON-12] each event continues the trace of its own call, ${payload ? "with" : "without"} a schema`, async (t) => {
    const { q, world, clock } = await start(t);
    const orders = payload ? q.topic("orders", { payload }) : q.topic<number>("orders");
    await Promise.all([orders.publish(0), orders.publish(1), orders.publishMany([{ payload: 2 }])]);
    await (await orders.producer("importer")).publish(3);
    await world.transaction((tx) =>
      Promise.all([orders.publish(4, { tx }), orders.publishMany([{ payload: 5 }], { tx })]),
    );
    const producers = [...spans];
    await world.q.topic("orders").publish(6);
    orders.work((event) => event.transact((tx) => tx.publish("invoices", 1)), consumer);
    q.topic("invoices").work(ignore, consumer);
    await clock.advance(5_000);
    const handlers = named("process orders");
    assert.deepEqual(handlers.map(parentOf), [...producers.map(idOf), undefined]);
    assert.deepEqual(named("process invoices").map(parentOf), handlers.map(idOf));
    for (const span of [producers[1], handlers[1]])
      assert.equal(span?.attributes["messaging.message.id"], "0/1");
    assert.equal(handlers[1]?.attributes["messaging.consumer.group.name"], "billing");
  });

test("[MON-12] a context takes 56 bytes, and never makes an event too large", async (t) => {
  const { q, world } = await start(t);
  for (const [length, extraBytes] of [
    [262_084, 56],
    [262_085, 0],
    [262_140, 0],
  ] as const) {
    const [traced, plain] = [q.topic(["traced", length]), world.q.topic(["plain", length])];
    for (const topic of [traced, plain]) await topic.publish("x".repeat(length));
    assert.equal((await traced.explain()).bytes - (await plain.explain()).bytes, extraBytes);
  }
});

test("[MON-12] [MON-13] a dead letter that has outlived its event links to the publisher", async (t) => {
  const { q, clock } = await start(t);
  const policy = { retry: { attempts: 2 }, retention: { ageMs: 30_000 } };
  const orders = q.topic("orders", { ...policy, onFailure: "dead-letter" });
  await orders.publish(1);
  orders.work(() => Promise.reject(new Error("declined")), consumer);
  await clock.advance(61_000);
  assert.deepEqual(await take(orders.events()), []);
  const [letter] = await take(orders.deadLetters());
  assert.deepEqual([letter?.traceparent?.split("-")[2]], named("publish orders").map(idOf));
  await orders.redrive("billing");
  await clock.advance(1_000);
  const child = "publish orders [publish orders]";
  assert.deepEqual(origins("process orders"), [child, child, "root [publish orders]"]);
});

test("[MON-13] after a minute, a delayed job, a retry and an old event get their own traces", async (t) => {
  const { q, clock } = await start(t);
  for (const delayMs of [59_000, 61_000]) await q.queue("delayed").add(1, { delayMs });
  await q.outbox("hooks").publish(1);
  await q.topic("old").publish(1);
  q.queue("delayed").work(ignore);
  const busy = new JobError("busy", { retry: { delayMs: 61_000 } });
  q.outbox("hooks").relay(() => Promise.reject(busy), { onError: ignore });
  await clock.advance(62_000);
  q.topic("old").work(ignore, consumer);
  await clock.advance(5_000);
  assert.deepEqual(origins("process delayed"), ["add delayed [add delayed]", "root [add delayed]"]);
  assert.deepEqual(origins("process hooks"), [
    "publish hooks [publish hooks]",
    "root [publish hooks]",
  ]);
  assert.deepEqual(origins("process old"), ["root [publish old]"]);
});

for (const [delayMs, parent] of [
  [1_000, "start trip"],
  [61_000, "root"],
] as const)
  test(`[MON-13] after a sleep of ${delayMs} ms, the steps, items and children of a run are below ${parent}`, async (t) => {
    const { q, clock } = await start(t);
    const [Trip, Bill] = [define.saga("trip"), define.saga("bill")];
    q.saga(Bill).work(steps(Bill).step("pay", { run: ignore }));
    q.saga(Trip).work(
      steps(Trip)
        .step("book", { run: ignore })
        .sleep("wait", { delayMs })
        .step("confirm", { run: ignore })
        .each("invite", { items: () => [1, 2], run: ignore })
        .child("bill", { saga: Bill, input: () => 1 }),
    );
    await q.saga(Trip).start(1);
    await clock.advance(delayMs + 5_000);
    assert.deepEqual(origins("process trip book"), ["start trip [start trip]"]);
    for (const name of ["trip confirm", "trip invite", "bill pay"])
      assert.deepEqual([...new Set(origins(`process ${name}`))], [`${parent} [start trip]`], name);
  });

test("[MON-14] the handler of a batch gets its own trace, with one link to each producer", async (t) => {
  const { q, clock } = await start(t);
  const [jobs, events, two] = [
    q.queue("jobs"),
    q.topic("events"),
    [{ payload: 2 }, { payload: 3 }],
  ];
  await Promise.all([jobs.add(1), events.publish(1)]);
  await Promise.all([jobs.addMany(two), events.publishMany(two)]);
  const insert = (): void => trace.getTracer("program").startSpan("insert").end();
  jobs.workBatches(insert, { size: 3 });
  events.workBatches(insert, { ...consumer, size: 3 });
  await clock.advance(5_000);
  assert.deepEqual(origins("process events"), ["root [publish events, publishMany events]"]);
  assert.deepEqual(origins("process jobs").toSorted(), [
    "add jobs [add jobs]",
    "addMany jobs [addMany jobs]",
    "addMany jobs [addMany jobs]",
    "root [add jobs, addMany jobs]",
  ]);
  const batches = spans.filter((span) => span.attributes["messaging.batch.message_count"] === 3);
  assert.deepEqual(named("insert").map(parentOf), batches.map(idOf));
});
