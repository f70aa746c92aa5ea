/** Tests how runs depend on which workers exist, and on what those return. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, define, JobError, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const Order = define.saga("order");

test("[SAG-13] the newest of three versions begins runs, in whatever order their workers return", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const start = async (name: string): Promise<AbortController> => {
    const stop = new AbortController();
    q.saga(Order).work(steps(Order).step(name, { run: () => true }), { signal: stop.signal });
    await clock.advance(100);
    return stop;
  };
  for (const stop of [await start("v1"), await start("v2"), await start("v3")]) stop.abort();
  await clock.advance(100);
  for (const name of ["v1", "v3", "v2"]) await start(name);
  for (let count = 0; count < 3; count++) {
    const run = await q.saga(Order).start(null);
    assert.deepEqual(await clock.runUntil(run.result()), { ok: true, results: { v3: true } });
  }
});

test("[SAG-3] a claim that a busy worker returns unstarted does not put the pivot in doubt", async () => {
  await using q = await connect("memory:");
  const runs = await Promise.all([1, 2, 3].map((input) => q.saga(Order).start(input)));
  const run = ({ input }: { readonly input: unknown }): never => {
    if (input === 1) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 260);
    throw new JobError("declined", { retry: false });
  };
  q.saga(Order).work(steps(Order).pivot("pay", { run }), { onError: () => {} });
  for (const each of runs)
    assert.equal(await each.result().then((end) => end.ok || end.reason), "compensated");
});

test("[SAG-9] a skip that is repeated does not skip the next step that fails", async () => {
  await using world = await virtual();
  const orders = world.q.saga(Order);
  const failing = { run: () => assert.fail("declined"), retry: { attempts: 1 } };
  orders.work(steps(Order).pivot("ship", failing).step("bill", failing), { onError() {} });
  const run = await orders.start(null);
  for (const duplicate of [false, true]) {
    await world.clock.runUntil(run.result());
    assert.deepEqual(await orders.skip(run.id, "ship", { result: 1 }), { ok: true, duplicate });
  }
  assert.match((await orders.get(run.id))?.why ?? "", /^step bill failed/);
});

test("[SAG-18] a worker refuses a skip whose result its schema refuses, also for a signal", async () => {
  await using world = await virtual();
  const Typed = define.saga("typed", { results: { pay: z.string() }, signals: { ok: z.number() } });
  const failing = { run: (): string => assert.fail("declined"), retry: { attempts: 1 } };
  const list = steps(Typed).pivot("pay", failing).signal("ok", { timeoutMs: 100 });
  world.q.saga(Typed).work(list, { onError() {} });
  const unchecked = world.q.saga("typed");
  const run = await unchecked.start(null);
  await world.clock.runUntil(run.result());
  for (const [step, result] of Object.entries({ pay: "paid", ok: 2 })) {
    for (const wrong of [undefined, true]) {
      await unchecked.skip(run.id, step, { result: wrong });
      const end = await world.clock.runUntil(run.result());
      assert.match(end.ok ? "" : end.why, new RegExp(`step ${step} failed.*match the schema`));
    }
    await unchecked.skip(run.id, step, { result });
    await world.clock.runUntil(run.result());
  }
  assert.deepEqual(await run.result(), { ok: true, results: { pay: "paid", ok: 2 } });
});

test("[SAG-14] a signal that the workers' schema refuses can be replaced, and a valid one cannot", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Typed = define.saga("typed", { signals: { go: z.number() } });
  q.saga(Typed).work(
    steps(Typed)
      .signal("go")
      .step("use", { run: ({ results }) => results.go + 1 }),
  );
  const unchecked = q.saga("typed");
  const run = await unchecked.start(null);
  await unchecked.signal(run.id, "go", "one".padEnd(200_000));
  await clock.advance(100);
  // The value that is replaced no longer counts against the run's size.
  await unchecked.signal(run.id, "go", "two".padEnd(200_000));
  await clock.advance(100);
  assert.deepEqual(await unchecked.signal(run.id, "go", 1), { ok: true, duplicate: false });
  assert.deepEqual(await clock.runUntil(run.result()), { ok: true, results: { go: 1, use: 2 } });
  assert.equal((await unchecked.signal(run.id, "go", 5)).ok, false);
});

test("[SAG-17] result leaves out a step that never ran, unless its schema has a default", async () => {
  await using world = await virtual();
  const list = steps(Order).step("skipped", { when: () => false, run: () => "" });
  world.q.saga(Order).work(list);
  const results = { skipped: z.string(), newer: z.string(), tip: z.number().default(0) };
  const run = await world.q.saga("order", { results }).start(null);
  assert.deepEqual(await world.clock.runUntil(run.result()), { ok: true, results: { tip: 0 } });
});

test("[SAG-4] an id starts a new run as soon as keepMs has passed", async () => {
  await using world = await virtual();
  const daily = world.q.saga("order", { keepMs: 86_400_000 });
  await daily.start(1, { id: "report" });
  await daily.cancel("report");
  await world.clock.advance(86_400_000);
  assert.equal((await daily.start(1, { id: "report" })).duplicate, false);
  await world.clock.advance(86_400_000);
  assert.equal((await daily.explain()).summary, "1 running, no worker");
});

test("[SAG-11] [WRK-14] a wait that times out reaches onError once", async () => {
  await using world = await virtual({ strict: true });
  const told: unknown[] = [];
  world.q.saga(Order).work(steps(Order).signal("approval", { timeoutMs: 5_000 }), {
    onError: (error, { id, step, input }, { isFinal }) =>
      told.push([String(error), id, step, input, isFinal]),
  });
  await world.q.saga(Order).start(7, { id: "A" });
  const error = "Error: timed out while waiting for the signal approval";
  for (const ms of [5_100, 200_000]) {
    await world.clock.advance(ms);
    assert.deepEqual(told, [[error, "A", "approval", 7, true]]);
  }
});

test("[WRK-14] a failure reaches onError of a worker that has no code for its step", async () => {
  await using world = await virtual();
  const [orders, stop, told] = [world.q.saga(Order), new AbortController(), [] as string[]];
  orders.work(steps(Order).signal("approval", { timeoutMs: 5_000 }), { signal: stop.signal });
  await orders.start(null);
  await world.clock.advance(1_000);
  stop.abort();
  orders.work(steps(Order).step("other", { run() {} }), {
    onError: (_, { step }) => told.push(step),
  });
  await world.clock.advance(5_000);
  assert.deepEqual(told, ["approval"]);
});

test("[SAG-4] a start that was refused after its commit does not report the other run's result", async () => {
  await using world = await virtual();
  const [{ clock }, orders, id] = [world, world.q.saga(Order), "Zoë"];
  orders.work(steps(Order).step("charge", { run: ({ input }) => input }));
  await orders.start(500, { id });
  const resultOf = async (cents: number): Promise<unknown> =>
    await (await world.transaction((tx) => orders.start(cents, { id, tx }))).result();
  assert.deepEqual(await clock.runUntil(resultOf(500)), { ok: true, results: { charge: 500 } });
  const refusal = { code: "INVALID", message: /run Zoë exists with another input/ };
  await assert.rejects(clock.runUntil(resultOf(900)), refusal);
  await assert.rejects(orders.start(900, { id }), refusal);
});
