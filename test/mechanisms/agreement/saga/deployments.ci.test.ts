/** Tests which workers begin runs while several releases exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, type RunInfo, steps, type Steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";

type World = Awaited<ReturnType<typeof virtual>>;

const CLAIM_MS = 3_000;
const Order = define.saga("order", { claimMs: CLAIM_MS });
const step = { run: () => true };

async function deploy(
  world: World,
  list: Steps<unknown>,
  signal?: AbortSignal,
): ReturnType<World["another"]> {
  const process = await world.another("worker");
  process.q.saga(Order).work(list, { signal });
  await world.clock.advance(10);
  return process;
}

async function finish({ q, clock }: World): Promise<RunInfo> {
  const run = await q.saga(Order).start(null);
  await clock.runUntil(run.result());
  return (await q.saga(Order).get(run.id)) ?? assert.fail("the run is gone");
}

const first = steps(Order).step("a", step);
const CHANGES: Record<string, readonly [Steps<unknown>, (run: RunInfo) => unknown]> = {
  "the pivot": [first.pivot("b", step), (run) => run.steps[1]?.kind === "pivot"],
  parallel: [steps(Order).parallel({ a: step, b: step }), (run) => run.steps[1]?.isParallel],
  conditional: [
    first.step("b", { ...step, when: () => true }),
    (run) => run.history.some(({ action }) => action === "prepare"),
  ],
};

for (const [what, [list, isNew]] of Object.entries(CHANGES))
  test(`[SAG-13] a release that only makes a step ${what} begins all new runs`, async () => {
    await using world = await virtual();
    await deploy(world, first.step("b", step));
    await deploy(world, list);
    for (const _ of upTo(3)) {
      const run = await finish(world);
      assert.ok(isNew(run) && Number(run.endedAt) - Number(run.startedAt) < 100);
    }
  });

test("[SAG-13] older workers take over after claimMs, but only if all newer ones are dead", async () => {
  await using world = await virtual();
  await deploy(world, first);
  const newer = [await deploy(world, first.step("b", step))];
  newer.push(await deploy(world, first.step("b", step)));
  newer[0]?.kill();
  assert.equal((await finish(world)).steps.length, 2);
  newer[1]?.kill();
  for (const withinMs of [CLAIM_MS + 1_100, 1_100]) {
    const { steps: all, startedAt, endedAt } = await finish(world);
    assert.deepEqual([all.length, Number(endedAt) - Number(startedAt) < withinMs], [1, true]);
  }
  await deploy(world, first.step("b", step));
  assert.equal((await finish(world)).steps.length, 2);
});

test("[SAG-13] a worker that has outlived eight releases does not become the newest", async () => {
  await using world = await virtual();
  await deploy(world, first);
  for (const at of upTo(8)) {
    const stop = new AbortController();
    await deploy(world, first.step(`b${at}`, step), stop.signal);
    if (at < 7) stop.abort();
  }
  for (const _ of upTo(3)) assert.equal((await finish(world)).steps[1]?.name, "b7");
});

test("[SAG-14] after a rollback, each of two parallel steps that no worker has can be skipped", async () => {
  await using world = await virtual();
  const [orders, stop] = [world.q.saga(Order), new AbortController()];
  const before = first.signal("go");
  await deploy(world, before);
  await deploy(world, before.parallel({ x: step, y: step }), stop.signal);
  const run = await orders.start(null);
  await world.clock.advance(10);
  stop.abort();
  await world.clock.advance(10);
  await orders.signal(run.id, "go", 1);
  await world.clock.advance(10);
  for (const name of ["x", "y"])
    assert.deepEqual(await orders.skip(run.id, name), { ok: true, duplicate: false });
  assert.equal((await world.clock.runUntil(run.result())).ok, true);
});

test("[SAG-67] a conflict does not fail a step after an hour, and the step can be skipped", async () => {
  await using world = await virtual();
  const [orders, stop, before] = [world.q.saga(Order), new AbortController(), first.signal("go")];
  await deploy(world, before.step("b", step).step("c", step));
  await deploy(
    world,
    before.step("b", { ...step, when: () => false }).step("c", step),
    stop.signal,
  );
  const run = await orders.start(null);
  await world.clock.advance(10);
  stop.abort();
  await orders.signal(run.id, "go", 1);
  await world.clock.advance(3_700_000);
  assert.match((await orders.get(run.id))?.why ?? "", /waits for another worker: .*a condition/);
  assert.equal((await orders.skip(run.id, "b")).ok, true);
  assert.equal((await world.clock.runUntil(run.result())).ok, true);
});
