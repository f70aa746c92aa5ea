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

test("[SAG-9] a result of skip cannot stand in for a signal, whose schema it would bypass", async () => {
  await using world = await virtual();
  const orders = world.q.saga(Order);
  orders.work(
    steps(Order)
      .pivot("pay", { run: () => {} })
      .signal("receipt", { timeoutMs: 100 }),
  );
  const run = await orders.start(null);
  await world.clock.runUntil(run.result());
  await assert.rejects(orders.skip(run.id, { result: 1 }), /send it before you retry/);
  await orders.signal(run.id, "receipt", 2);
  await orders.retry(run.id);
  assert.deepEqual(await world.clock.runUntil(run.result()), { ok: true, results: { receipt: 2 } });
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
  await unchecked.signal(run.id, "go", "one");
  await clock.advance(100);
  assert.deepEqual(await unchecked.signal(run.id, "go", 1), { ok: true, duplicate: false });
  assert.deepEqual(await clock.runUntil(run.result()), { ok: true, results: { go: 1, use: 2 } });
  assert.equal((await unchecked.signal(run.id, "go", 5)).ok, false);
});
