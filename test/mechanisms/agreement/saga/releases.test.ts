/** Tests which workers continue a run while two releases exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { define, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { virtualSagas } from "./virtual-sagas.ts";

const Order = define.saga("order", { claimMs: 3_000 });
const CHANGES = {
  "a condition": [{ when: () => true }, {}],
  "a retired step": [{ retired: true }, {}],
  "collected failures": [{}, { onFailure: "collect" }],
} as const;

for (const [what, changes] of Object.entries(CHANGES))
  for (const end of ["stopped", "killed"])
    test(`[SAG-67] after a release with ${what}, old workers continue new runs only once the new workers are ${end}`, async () => {
      await using world = await virtual();
      const [orders, stop, calls] = [world.q.saga(Order), new AbortController(), new Set<string>()];
      const deploy = async (name: string, [a, b]: readonly object[], signal?: AbortSignal) => {
        const process = await world.another(name);
        const run = ({ input }: { readonly input: unknown }) => (
          calls.add(`${name} worker, ${String(input)} run`),
          process.sleep(10)
        );
        const list = steps(Order)
          .signal("go")
          .step("a", { run, ...a })
          .each("b", { items: () => upTo(4), run, ...b });
        process.q.saga(Order).work(list, { signal, concurrency: 2 });
        await world.clock.advance(10);
        return process;
      };
      const start = async (input: string) => {
        for (const at of upTo(4)) await orders.start(input, { id: input + at });
        await world.clock.advance(100);
      };
      const finish = async (input: string, withinMs: number) => {
        calls.clear();
        for (const at of upTo(4)) await orders.signal(input + at, "go", 1);
        await world.clock.advance(withinMs);
        for (const at of upTo(4)) assert.equal((await orders.get(input + at))?.state, "done");
        return [...calls].toSorted();
      };
      await deploy("old", []);
      await start("old");
      const newer = await deploy("new", changes, stop.signal);
      await start("new");
      await start("left");
      assert.deepEqual(await finish("new", 500), ["new worker, new run"]);
      assert.deepEqual(await finish("old", 500), ["new worker, old run", "old worker, old run"]);
      if (end === "killed") newer.kill();
      else stop.abort();
      await world.clock.advance(10);
      assert.deepEqual(await finish("left", end === "killed" ? 5_000 : 500), [
        "old worker, left run",
      ]);
    });

test("[SAG-68] a run whose input an old worker has refused gets the steps of the new release", async () => {
  await using world = await virtualSagas();
  const [old, next] = [world.make("s", { input: z.literal("book") }), world.make("s")];
  old.work(old.steps.step("pay", world.logged));
  assert.match((await next.start("1", "gift")).why, /waits for another worker/);
  next.work(next.steps.step("review", world.logged).step("pay", world.logged));
  await world.clock.advance(60_000);
  assert.deepEqual([await next.state(), world.log], ["done", ["review", "pay"]]);
});

test("[SAG-67] old workers continue a new run whose input the new workers refuse", async () => {
  await using world = await virtualSagas();
  const [old, next] = [world.make("s"), world.make("s", { input: z.number() })];
  old.work(old.steps.step("pay", { run: world.note }).step("ship", world.logged));
  await world.clock.advance(10);
  next.work(next.steps.step("pay", world.logged).step("ship", world.logged));
  await world.clock.advance(10);
  await old.start("1", "book");
  await world.clock.advance(60_000);
  assert.deepEqual([await old.state(), world.log], ["done", ["pay", "ship"]]);
});

test("[SAG-67] the loops of older runs do not starve a newer run that has begun", async () => {
  await using world = await virtualSagas();
  const [saga, loops] = [world.make("s"), ["a", "b", "c"]];
  const list = saga.steps.signal("go").repeat("poll", {
    run: () => world.clock.sleep(500),
    until: ({ id, round }) => id === "1" || round === 10,
  });
  saga.work(list, 1);
  for (const id of loops) await saga.start(id);
  saga.work(list.step("mail", world.logged), 1);
  await world.clock.advance(10);
  await saga.start();
  for (const id of [...loops, "1"]) await saga.runs.signal(id, "go", 1);
  await world.clock.advance(3_000);
  const state = await saga.state();
  await world.clock.advance(10_000);
  assert.equal(state, "done");
});
