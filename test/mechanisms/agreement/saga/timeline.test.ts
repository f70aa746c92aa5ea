/** Tests what `get` and `explain` tell an operator about runs. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";

const Order = define.saga("order", { retry: { attempts: 2, minMs: 4_000, maxMs: 4_000 } });
const QUIET = { onError: () => {} };
const decline = (): Promise<never> => Promise.reject(new Error("declined"));

test("[SAG-26] a run shows when each step and compensation began and ended, and each failed attempt", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const orders = q.saga(Order);
  let finish = (): void => {};
  const compensate = (): Promise<void> => new Promise((end) => (finish = end));
  const list = steps(Order)
    .step("reserve", { run: () => {}, compensate })
    .sleep("wait", { delayMs: 60_000 })
    .step("charge", { run: decline })
    .step("ship", { run: () => {} });
  orders.work(list, QUIET);
  const { id } = await orders.start(null);
  const get = async () => (await orders.get(id)) ?? assert.fail("the run is missing");

  await clock.advance(61_000);
  const retrying = await get();
  const failures = retrying.history.filter(({ error }) => error !== undefined);
  assert.deepEqual(
    failures.map(({ step, action, attempt }) => [step, action, attempt]),
    [["charge", "run", 1]],
  );
  assert.deepEqual([retrying.steps[2]?.state, retrying.steps[2]?.endedAt], ["running", undefined]);

  await clock.advance(19_000);
  const [undoing] = (await get()).steps;
  assert.deepEqual([undoing?.state, undoing?.attempt], ["compensating", 1]);
  assert.deepEqual(undoing?.attemptStartedAt, undoing?.compensationStartedAt);

  finish();
  await clock.advance(1_000);
  const run = await get();
  const second = (at?: Date): number | undefined =>
    at && Math.round((at.getTime() - run.startedAt.getTime()) / 1_000);
  const failedAt = second(run.steps[2]?.endedAt) ?? NaN;
  assert.ok(failedAt > 60 && failedAt <= 64, "the second attempt follows a backoff with jitter");
  assert.deepEqual(
    run.steps.map((each) =>
      [each.startedAt, each.endedAt, each.compensationStartedAt, each.compensationEndedAt].map(
        second,
      ),
    ),
    [
      [0, 0, failedAt, 80],
      [0, 60, undefined, undefined],
      [60, failedAt, failedAt, failedAt],
      [undefined, undefined, undefined, undefined],
    ],
  );
  assert.equal(run.cause?.step, "charge");
  assert.equal(run.history.filter(({ error }) => error !== undefined).length, 2);
});

test("[SAG-27] a saga is in trouble while a run has no worker or needs attention", async () => {
  await using world = await virtual();
  const orders = world.q.saga(Order);
  const explained = async (): Promise<unknown> => {
    await world.clock.advance(10_000);
    const { summary, trouble } = await orders.explain();
    return [summary, trouble];
  };
  assert.deepEqual(await explained(), ["no runs, no worker", undefined]);
  const { id } = await orders.start(null);
  assert.deepEqual(await explained(), ["1 running, no worker", "1 run has no worker"]);
  orders.work(
    steps(Order)
      .pivot("pay", { run: () => {} })
      .step("mail", { run: decline }),
    QUIET,
  );
  assert.deepEqual(await explained(), [
    "1 run needs attention, 1 worker",
    `run ${id}: step mail failed: Error: declined`,
  ]);
  await orders.skip(id, "mail");
  assert.deepEqual(await explained(), ["1 done, 1 worker", undefined]);
});

test("[SAG-26] a run that is cancelled between two attempts keeps the failed one", async () => {
  await using world = await virtual();
  const orders = world.q.saga(Order);
  orders.work(steps(Order).step("charge", { run: decline, retry: { attempts: 2 } }), QUIET);
  const { id } = await orders.start(null);
  await world.clock.advance(1);
  await orders.cancel(id);
  assert.equal((await orders.get(id))?.history[0]?.error, "Error: declined");
});
