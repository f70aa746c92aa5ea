/** Tests the tenants of sagas, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { readQueue } from "../../assignment/queue/invariants.ts";

const QUIET = { onError: () => {} };
const OPTIONS = { tenant: (input: string) => input, retry: { attempts: 1 }, keepMs: 1_000 };
const broken = (): never => assert.fail("broken");

test("[SAG-40] only start is refused for maxWaiting, and all steps obey the tenant's cap", async () => {
  await using world = await virtual();
  const Saga = define.saga<string>("s", {
    ...OPTIONS,
    perTenant: { concurrency: 1, maxWaiting: 1 },
  });
  const saga = world.q.saga(Saga);
  await saga.start("a", { id: "first" });
  await assert.rejects(saga.start("a"), { code: "OVERLOADED", outcome: "definite" });
  await assert.rejects(world.q.saga("s").start("b"), /the policy of s needs a tenant/);
  assert.equal((await saga.start("a", { id: "first" })).duplicate, true);
  await world.transaction((tx) => saga.start("a", { tx }));
  assert.deepEqual((await saga.explain()).tenants, [{ tenant: "a", waiting: 2, running: 0 }]);
  const [beside, running] = [[] as number[], new Set<object>()];
  const run = async (context: object): Promise<void> => {
    beside.push(running.size);
    running.add(context);
    await world.clock.sleep(10);
    running.delete(context);
  };
  const step = { run, compensate: run };
  saga.work(steps(Saga).parallel({ x: step, y: step }).step("z", { run: broken }), QUIET);
  await world.clock.advance(500);
  assert.deepEqual(
    beside,
    upTo(8).map(() => 0),
  );
  assert.equal((await take(saga.list({ tenant: "a", state: "compensated" }))).length, 2);
  await world.clock.advance(3_000);
  const left = await readQueue(world.q, "s", "saga");
  assert.deepEqual(
    left.filter(({ key }) => /^saga\/s\/[gTU]/.test(key)),
    [],
  );
});

test("[SAG-40] list and retryAll select the runs of one tenant", async () => {
  await using world = await virtual();
  const Saga = define.saga<string>("s", OPTIONS);
  const saga = world.q.saga(Saga);
  saga.work(
    steps(Saga)
      .pivot("x", { run: () => 1 })
      .step("y", { run: broken }),
    QUIET,
  );
  for (const tenant of ["é", "é/b"]) await saga.start("other", { tenant, id: `run/${tenant}` });
  await world.clock.advance(500);
  for (const tenant of ["é", "é/b"]) {
    const listed = (await take(saga.list({ tenant }))).map((run) => [run.id, run.tenant]);
    assert.deepEqual(listed, [[`run/${tenant}`, tenant]]);
    assert.equal(await saga.retryAll({ tenant }), 1);
  }
});

test("[SAG-41] an older worker continues a run behind the new runs of other tenants", async () => {
  await using world = await virtual();
  const Saga = define.saga<string>("s", OPTIONS);
  const [saga, slow] = [world.q.saga(Saga), (ms: number) => ({ run: () => world.clock.sleep(ms) })];
  saga.work(steps(Saga).step("x", slow(300)).step("y", slow(1)));
  const { id } = await saga.start("z");
  await world.clock.advance(50);
  saga.work(steps(Saga).step("new", slow(900)), { concurrency: 1 });
  await world.clock.advance(50);
  for (const tenant of "abc") await saga.start(tenant);
  await world.clock.advance(400);
  assert.equal((await saga.get(id))?.state, "done");
});

test("[SAG-40] a step gets the tenant of its run", async () => {
  await using world = await virtual();
  const [Saga, seen] = [define.saga("s"), [] as unknown[]];
  await world.q.saga(Saga).start(1, { tenant: "é/1" });
  world.q.saga(Saga).work(steps(Saga).step("a", { run: ({ tenant }) => seen.push(tenant) }));
  await world.clock.advance(100);
  assert.deepEqual(seen, ["é/1"]);
});
