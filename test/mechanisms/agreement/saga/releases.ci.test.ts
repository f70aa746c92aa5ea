/** Tests which workers continue a run while two releases exist. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { fail } from "../../../../src/base/errors.ts";
import { saga as sagaOn } from "../../../../src/mechanisms/agreement/saga/saga.ts";
import { define, type StepContext, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { observed } from "../../handlers/observed.ts";
import { rejects } from "./fixture.ts";
import { virtualSagas } from "./virtual-sagas.ts";

const Order = define.saga("order", { claimMs: 3_000 });
const CHANGES = {
  "a condition": [{ when: () => false }],
  "a retired step": [{ retired: true }],
} as const;

for (const [what, changes] of Object.entries(CHANGES))
  for (const end of ["stopped", "killed"])
    test(`[SAG-67] after a release with ${what}, old workers leave new runs alone, also once the new workers are ${end}`, async () => {
      await using world = await virtual();
      const [orders, stop, calls] = [world.q.saga(Order), new AbortController(), new Set<string>()];
      const deploy = async (name: string, [a]: readonly object[], signal?: AbortSignal) => {
        const process = await world.another(name);
        const run = ({ input }: { readonly input: unknown }) => (
          calls.add(`${name} worker, ${String(input)} run`),
          process.sleep(10)
        );
        const list = steps(Order)
          .signal("go")
          .step("a", { run, ...a })
          .each("b", { items: () => upTo(4), run });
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
      calls.clear();
      await orders.signal("left0", "go", 1);
      await world.clock.advance(6_000);
      assert.deepEqual([[...calls], (await orders.get("left0"))?.state], [[], "running"]);
      assert.match((await orders.explain()).trouble ?? "", /run left0: .* in the run, step a /);
      await deploy("new", changes);
      assert.deepEqual(await finish("left", 10_000), ["new worker, left run"]);
    });

test("[SAG-67] an old worker does not run a step without its condition after a new one has refused it", async () => {
  await using world = await virtualSagas();
  const [old, next] = [world.make("s"), world.make("s", { input: z.number() })];
  old.work(old.steps.step("pay", world.logged));
  await world.clock.advance(10);
  next.work(next.steps.step("pay", { ...world.logged, when: () => false }));
  await world.clock.advance(10);
  await old.start("1", "book");
  await world.clock.advance(60_000);
  assert.deepEqual([await old.state(), world.log], ["running", []]);
});

test("[SAG-67] a release that moves work to a new step does that work once, while old workers run", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  const listOf = (run: typeof world.note) =>
    saga.steps
      .signal("go")
      .step("pay", { run })
      .each("pack", { items: () => upTo(4), run });
  saga.work(listOf(world.note));
  await world.clock.advance(10);
  saga.work(listOf(() => {}).step("mail", world.logged), 1);
  await world.clock.advance(10);
  for (const id of "123") await saga.start(id);
  for (const id of "123") await saga.runs.signal(id, "go", 1);
  assert.deepEqual([await saga.state("3"), world.log], ["done", ["mail", "mail", "mail"]]);
});

test("[SAG-67] after a rollback, a conflict names a remedy that does not need the reverted release", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  const deploy = (a: object) =>
    saga.work(
      saga.steps
        .step("a", { ...world.logged, ...a })
        .signal("go")
        .step("b", world.logged),
    );
  deploy({});
  await world.clock.advance(10);
  const stop = deploy({ retired: true });
  await world.clock.advance(10);
  await saga.start();
  await stop();
  await saga.runs.signal("1", "go", 1);
  assert.match((await saga.get()).why, /or deploy a with a "when"/);
  deploy({ when: () => true });
  await world.clock.advance(60_000);
  assert.deepEqual([await saga.state(), world.log], ["done", ["b"]]);
});

for (const [what, name] of [
  ["a conflict", "a"],
  ["an unknown step", "b"],
] as const)
  test(`[SAG-14] after a rollback, runs with ${what} do not starve a new run`, async () => {
    await using world = await virtualSagas();
    const [saga, { on, state }] = [world.make("s"), observed(world.q)];
    const [first, ids] = [saga.steps.signal("go"), upTo(12).map(String)];
    // The worker needs 6 s to refuse all runs once.
    state.around = (_args, call) => world.clock.sleep(500).then(call);
    sagaOn(on, "s").work(first.step("a", world.logged), { concurrency: 1 });
    await world.clock.advance(2_000);
    const newer = first.step(name, { ...world.logged, when: () => true });
    const stop = saga.work(newer);
    for (const id of ids) await saga.start(id);
    await stop();
    await saga.runs.start(null, { id: "new" });
    for (const id of [...ids, "new"]) await saga.runs.signal(id, "go", 1);
    await world.clock.advance(60_000);
    assert.deepEqual([await saga.state("new"), world.log], ["done", ["a"]]);
    await world.clock.advance(300_000);
    state.around = (_args, call) => call();
    saga.work(newer);
    await world.clock.advance(61_000);
    assert.equal(world.log.length, ids.length + 1);
  });

test("[SAG-67] idle old workers continue only older runs, also behind many tenants", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s", { tenant: String });
  const list = saga.steps.signal("go").step("pay", world.logged);
  saga.work(list);
  await saga.start("old", "y");
  saga.work(list.step("slow", { run: () => world.clock.sleep(20_000) }), 1);
  await world.clock.advance(10);
  for (const id of ["new", "busy"]) await saga.start(id, "z");
  await saga.runs.signal("busy", "go", 1);
  await world.clock.advance(100);
  for (const tenant of upTo(20)) await saga.runs.start(tenant);
  for (const id of ["old", "new"]) await saga.runs.signal(id, "go", 1);
  await world.clock.advance(5_000);
  const seen = [await saga.state("old"), world.log.length, (await saga.runs.explain()).trouble];
  await world.clock.advance(40_000);
  assert.deepEqual(seen, ["done", 2, undefined]);
});

for (const [before, after, form] of [
  ["fail-step", "collect", [{ ok: true, result: 7 }]],
  ["collect", "fail-step", [7]],
] as const)
  test(`[SAG-69] after a change to ${after}, steps get the results of open runs in the new form`, async () => {
    await using world = await virtualSagas();
    const [saga, seen] = [world.make("s"), new Array<unknown>()];
    const run = ({ id }: StepContext<unknown, object>) => (id === "1" ? 7 : rejects());
    const listOf = (onFailure: string) =>
      saga.steps
        .each("a", { items: () => [1], run, ...({ onFailure } as object) })
        .signal("go")
        .step("b", { run: ({ results }) => seen.push(results.a) });
    const stop = saga.work(listOf(before));
    for (const id of "12") await saga.start(id);
    await stop();
    saga.work(listOf(after));
    for (const id of "12") await saga.runs.signal(id, "go", 1);
    assert.deepEqual([await saga.state(), seen], ["done", [form]]);
    if (before === "collect") assert.match((await saga.get("2")).why, /a has another onFailure/);
  });

test("[SAG-69] the results of a child wait for a worker whose step has that saga", async () => {
  await using world = await virtualSagas();
  const [saga, first, second] = [world.make("s"), world.make("first"), world.make("second")];
  const listOf = ({ asChild }: typeof saga) =>
    saga.steps.child("c", asChild).signal("go").step("b", world.logged);
  first.work(first.steps.sleep("nap", { delayMs: 700 }));
  const stop = saga.work(listOf(first));
  for (const id of "12") await saga.start(id);
  await stop();
  saga.work(listOf(second));
  for (const id of "12") await saga.runs.signal(id, "go", 1);
  await world.clock.advance(1_000);
  assert.deepEqual([world.log, (await saga.runs.explain()).refused?.steps], [[], 2]);
  saga.work(listOf(first));
  await world.clock.advance(120_000);
  assert.deepEqual([await saga.state("1"), await saga.state("2")], ["done", "done"]);
});

test("[SAG-18] a narrower schema leaves the results of items to another worker", async () => {
  await using world = await virtualSagas();
  const releaseOf = (most: number) => {
    const saga = world.make("s", { results: { a: z.array(z.number().max(most)) } });
    const run = () => world.clock.sleep(1_000).then(() => most);
    return { ...saga, stop: saga.work(saga.steps.each("a", { items: () => [1], run })) };
  };
  const next = releaseOf(2);
  await next.start();
  await next.stop();
  assert.match((await releaseOf(1).get()).why, /waits for another worker: results.a/);
  releaseOf(2);
  await world.clock.advance(60_000);
  assert.equal(await next.state(), "done");
});

for (const concurrency of [1, 16])
  test(`[SAG-68] a run whose parallel first steps were refused gets the new list, with concurrency ${concurrency}`, async () => {
    await using world = await virtualSagas();
    const [old, next] = [world.make("s", { input: z.literal("book") }), world.make("s")];
    const both = { a: world.logged, b: world.logged };
    const stop = old.work(old.steps.parallel(both));
    await next.start("1", "gift");
    await stop();
    await world.clock.advance(10_000);
    next.work(next.steps.step("review", world.logged).parallel(both), concurrency);
    assert.deepEqual([await next.state(), world.log], ["done", ["review", "a", "b"]]);
    assert.deepEqual([(await next.runs.explain()).trouble, world.errors], [undefined, []]);
  });

for (const input of ["gift", "book"])
  test(`[SAG-68] a new worker waits while an old one ${input === "gift" ? "refuses" : "accepts"} the input of a parallel step`, async () => {
    await using world = await virtualSagas();
    const slow = z.string().refine((each) => world.clock.sleep(2_000).then(() => each === "book"));
    const old = world.make("s", { input: slow, claimMs: 10_000 });
    const next = world.make("s", { claimMs: 10_000 });
    const both = { a: { run: () => world.clock.sleep(26_000) }, b: world.logged };
    old.work(old.steps.parallel(both), 1);
    await next.start("1", input);
    next.work(next.steps.step("review", world.logged).parallel(both));
    await world.clock.advance(25_000);
    const log = [...world.log];
    await world.clock.advance(120_000);
    assert.deepEqual(
      [await next.state(), log],
      ["done", input === "gift" ? ["review", "b"] : ["b"]],
    );
  });

test("[SAG-68] a new worker begins parallel steps at once if an old one has accepted the input", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s", { claimMs: 300_000, runTimeoutMs: 28_000 });
  const slow = { run: () => world.clock.sleep(25_000) };
  const list = saga.steps.parallel({ a: slow, b: slow, c: slow });
  saga.work(list, 1);
  await saga.start();
  saga.work(list.step("z", world.logged));
  await world.clock.advance(100_000);
  assert.deepEqual([await saga.state(), world.log], ["done", []]);
});

test("[SAG-68] a new worker waits for a refusal that takes longer than claimMs", async () => {
  await using world = await virtualSagas();
  const input = z.string().refine(() => world.clock.sleep(20_000).then(() => false));
  const old = world.make("s", { input, claimMs: 5_000 });
  const next = world.make("s", { claimMs: 5_000 });
  const both = { a: world.logged, b: world.logged };
  old.work(old.steps.parallel(both), 1);
  await next.start("1", "gift");
  next.work(next.steps.step("review", world.logged).parallel(both));
  await world.clock.advance(300_000);
  assert.deepEqual([await next.state(), world.log], ["done", ["review", "a", "b"]]);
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

for (const kind of ["step", "parallel step", "item"])
  for (const [decision, end] of [
    ["skip", "done"],
    ["cancel", "compensated"],
    ["compensate", "compensated"],
    ["retry", kind === "item" ? "done" : "compensated"],
  ] as const)
    test(`[SAG-18] a run needs attention if a worker refuses the result of a skipped ${kind}, and is ${end} after ${decision}`, async () => {
      await using world = await virtualSagas();
      const [runs, failing] = [world.q.saga("s"), { run: rejects }];
      const releaseOf = (most: number) => {
        const schema = z.number().max(most);
        const saga = world.make("s", { results: { b: kind === "item" ? schema.array() : schema } });
        return { ...saga, first: saga.steps.step("a", world.logged) };
      };
      const listOf = ({ first }: typeof old) => {
        const items = () => world.clock.sleep(1_000).then(() => [1]);
        if (kind === "item") return first.each("b", { items, ...failing });
        const waiting = first.signal("go");
        if (kind === "step") return waiting.step("b", failing);
        return waiting.parallel({ b: failing, c: { run: () => {} } });
      };
      const [old, next] = [releaseOf(1), releaseOf(3)];
      // The first worker stops before b runs. The second has another kind of b, and refuses it.
      const stopFirst = old.work(listOf(old));
      await old.start();
      await stopFirst();
      const stop = old.work(old.first.repeat("b", { ...failing, until: () => true }));
      if (kind !== "item") await runs.signal("1", "go", 1);
      await old.get();
      const skip = (result: number) =>
        runs.skip("1", "b", { result, ...(kind === "item" && { item: 0 }) });
      assert.equal((await skip(2)).ok, true);
      await old.get();
      await stop();
      next.work(listOf(next));
      await world.clock.advance(7_200_000);
      assert.deepEqual([await next.state(), world.log], ["needs-attention", ["a"]]);
      await (decision === "skip" ? skip(3) : runs[decision]("1"));
      assert.equal(await next.state(), end);
    });

test("[SAG-68] a slow condition in an old worker does not hold back a parallel first step", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s", { claimMs: 3_000 });
  const when = () => world.clock.sleep(25_000).then(() => false);
  const list = saga.steps.parallel({ a: { ...world.logged, when }, b: world.logged });
  saga.work(list, 1);
  await saga.start();
  saga.work(list.step("z", world.logged));
  await world.clock.advance(15_000);
  const log = [...world.log];
  await world.clock.advance(60_000);
  assert.deepEqual([await saga.state(), log], ["done", ["b"]]);
});

test("[SAG-68] a new worker waits while an old one refuses the input of a parallel condition", async () => {
  await using world = await virtualSagas();
  const input = z.string().refine(() => world.clock.sleep(2_000).then(() => false));
  const [old, next] = [world.make("s", { input }), world.make("s")];
  const both = { a: { ...world.logged, when: () => false }, b: world.logged };
  old.work(old.steps.parallel(both), 1);
  await next.start("1", "gift");
  next.work(next.steps.step("review", world.logged).parallel(both));
  await world.clock.advance(60_000);
  assert.deepEqual([await next.state(), world.log], ["done", ["review", "b"]]);
});

test("[SAG-25] a parallel first step ends although its wake-ups exceed a transaction", async () => {
  await using world = await virtualSagas();
  const [saga, { on, state }] = [world.make("s"), observed(world.q)];
  state.around = async (args, call) => {
    await world.clock.sleep(10);
    if (!args.includes('"is":"done"') || args.includes('"defers":true')) return await call();
    throw fail("TOO_MANY_OPERATIONS", { object: "test", what: "is too large", remedy: "" });
  };
  await saga.start();
  sagaOn(on, "s").work(saga.steps.parallel({ a: world.logged, b: world.logged }));
  await world.clock.advance(60_000);
  assert.deepEqual([await saga.state(), world.log], ["done", ["a", "b"]]);
});
