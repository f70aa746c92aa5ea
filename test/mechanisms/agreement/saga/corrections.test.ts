/** Tests of runs that are corrected on their way: by a second signal, an operator or a deployment. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { define, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const Order = define.saga("order", { retry: { attempts: 1 } });
const Typed = define.saga("order", { signals: { go: z.number() } });
const nothing = { run: (): void => {} };
const quiet = { onError: (): void => {} };
const accepted = { ok: true, duplicate: false };

for (const [isLast, hasFailed] of [
  [true, false],
  [true, true],
  [false, true],
])
  test(`[SAG-14] a refused signal ${isLast ? "at the end" : "before a step"} can be replaced ${hasFailed ? "when the run needs attention" : "at once"}`, async () => {
    await using world = await virtual();
    const [{ q, clock }, unchecked] = [world, world.q.saga("order")];
    const list = steps(Typed).pivot("pay", nothing).signal("go");
    const process = await world.another("worker");
    process.q.saga(Typed).work(isLast ? list : list.step("use", nothing), quiet);
    const run = await unchecked.start(null);
    await unchecked.signal(run.id, "go", "one");
    await clock.advance(100);
    if (hasFailed) {
      // The pause saves an hour of refusals.
      process.pause(3_600_000);
      await clock.advance(3_660_000);
    }
    assert.equal((await unchecked.get(run.id))?.state, hasFailed ? "needs-attention" : "running");
    assert.deepEqual(await unchecked.signal(run.id, "go", 1), accepted);
    if (hasFailed) await unchecked.retry(run.id);
    assert.deepEqual(await clock.runUntil(q.saga(Typed).result(run.id)), {
      ok: true,
      results: { go: 1 },
    });
    assert.equal((await unchecked.signal(run.id, "go", 2)).ok, false);
  });

test("[SAG-14] a sender replaces an early signal only if its schema refuses that one", async () => {
  await using world = await virtual();
  const orders = world.q.saga(Typed);
  const run = await orders.start(null);
  await world.q.saga("order").signal(run.id, "go", "one");
  assert.deepEqual(await orders.signal(run.id, "go", 1), accepted);
  assert.equal((await orders.signal(run.id, "go", 2)).ok, false);
  orders.work(steps(Typed).signal("go"));
  assert.deepEqual(await world.clock.runUntil(run.result()), { ok: true, results: { go: 1 } });
});

test("[SAG-9] a step that was done by hand is compensated, although no worker has run it", async () => {
  await using world = await virtual();
  const [{ clock }, orders] = [world, world.q.saga(Order)];
  const undone: unknown[] = [];
  const list = steps(Order)
    .pivot("pay", nothing)
    .step("book", {
      ...nothing,
      when: () => assert.fail("bug"),
      compensate: ({ result }) => undone.push(result),
    })
    .step("mail", { run: (): void => assert.fail("down") });
  orders.work(list, quiet);
  const run = await orders.start(null);
  await clock.runUntil(run.result());
  await orders.skip(run.id, "book", { result: "by hand" });
  await clock.runUntil(run.result());
  await orders.compensate(run.id);
  await clock.runUntil(run.result());
  assert.deepEqual(undone, ["by hand"]);
});

test("[SAG-8] an open run cannot turn back after a step that a newer worker has run as its pivot", async () => {
  await using world = await virtual();
  const [{ clock }, orders, stop] = [world, world.q.saga(Order), new AbortController()];
  const first = steps(Order).signal("paid");
  const old = orders.work(first.step("ship", nothing).signal("arrived"), { signal: stop.signal });
  const { id } = await orders.start(null);
  await clock.advance(100);
  stop.abort();
  await clock.runUntil(old.done);
  orders.work(first.pivot("ship", nothing).signal("arrived"));
  await orders.signal(id, "paid", true);
  await clock.advance(100);
  const cancelled = await orders.cancel(id);
  assert.equal(cancelled.ok || cancelled.reason, "pivot");
});
