/** Damages items, and interleaves claims with wake-ups that are still under way. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { keysOf, upTo } from "../../../support/shorthands.ts";
import { fails } from "./fixture.ts";
import { type Held, PREFIX, SagaStore } from "./store.ts";
import { virtualSagas } from "./virtual-sagas.ts";

type World = Awaited<ReturnType<typeof virtualSagas>>;

async function damage({ q }: World, end: string, value: string | undefined): Promise<void> {
  const key = (await keysOf(q, `${PREFIX}E`)).find((each) => each.endsWith(end)) ?? assert.fail();
  await (value === undefined ? q.kv.delete(key) : q.kv.put(key, value));
}

for (const value of ["{", undefined])
  for (const isRunning of [false, true])
    test(`[SAG-66] a ${value ? "damaged" : "missing"} item that ${isRunning ? "runs" : "is done"} fails alone, and retry undoes it`, async () => {
      await using world = await virtualSagas();
      const [{ log, logged, clock }, saga] = [world, world.make("s")];
      const list = saga.steps.step("a", logged).each("i", {
        items: () => ["x", "y", "z"],
        run: () => clock.sleep(isRunning ? 1_000 : 0),
        compensate: ({ item }) => log.push(item),
      });
      saga.work(list.signal("never"));
      await saga.start();
      await damage(world, "/ia1", value);
      if (isRunning) await clock.advance(1_000);
      else await saga.runs.cancel("1");
      assert.match((await saga.get()).why, /item 1: its record is missing or unreadable/);
      assert.deepEqual(log.splice(0), ["a", "z", "x"]);
      await saga.runs.retry("1");
      assert.deepEqual([await saga.state(), log], ["compensated", ["y", "undo a"]]);
    });

test("[SAG-66] an item that has lost the link to its child is never called compensated", async () => {
  await using world = await virtualSagas();
  const [saga, child] = [world.make("s"), world.make("child")];
  child.work(child.steps.step("a", world.logged));
  saga.work(saga.steps.each("i", { items: () => upTo(3), ...child.asChild }).signal("never"));
  await saga.start();
  await damage(world, "/ia1", "{");
  await saga.runs.cancel("1");
  await saga.get();
  await saga.runs.retry("1");
  assert.match((await saga.get()).why, /by hand, and skip it/);
  await saga.runs.skip("1", "i", { item: 1 });
  assert.equal((await saga.get()).steps[0]?.state, "compensation-skipped");
  assert.equal((await child.runs.explain()).compensated, 2);
});

test("[SAG-66] a damaged list fails the next item, and those before it are undone", async () => {
  await using world = await virtualSagas();
  const [{ log, note, clock }, saga] = [world, world.make("s")];
  const run = () => clock.sleep(700);
  saga.work(saga.steps.each("i", { items: () => upTo(3), concurrency: 1, run, compensate: note }));
  await saga.start();
  await damage(world, "/pa2", "{");
  assert.deepEqual([await saga.state(), log], ["compensated", ["undo i0"]]);
});

test("[SAG-18] a schema keeps the null of a skipped item from the later steps", async () => {
  await using world = await virtualSagas();
  const options = { retry: { attempts: 1 }, results: { i: z.array(z.number()) } };
  const saga = world.make("s", options);
  saga.work(
    saga.steps
      .pivot("p", { run: () => {} })
      .each("i", { items: () => upTo(2), run: ({ item }) => item || fails() })
      .step("next", { run: ({ results }) => world.log.push(results.i.join()) }),
  );
  await saga.start();
  await saga.runs.skip("1", "i");
  assert.match((await saga.get()).why, /results.i does not match/);
  await saga.runs.skip("1", "i", { result: [7, 1] });
  assert.deepEqual([await saga.state(), world.log], ["done", ["7,1"]]);
});

/** Returns a store with 40 items that wait for a worker. It leaves all wake-ups to deadlines. */
function withItems(kind: "pivot" | undefined) {
  const store = new SagaStore([
    { name: "first", kind },
    { name: "i", kind: "each" },
  ]);
  const claim = (): Held => store.claim() ?? assert.fail("no job");
  store.start("1");
  store.report(claim(), { is: "done" });
  store.report(claim(), { is: "done", value: { list: { values: upTo(40), concurrency: 40 } } });
  store.pass(1);
  store.defers = true;
  return { store, claim };
}

test("[SAG-58] a claim is cancelled although the cancellation has not reached its item yet", () => {
  const { store, claim } = withItems(undefined);
  store.request("1", { do: "cancel", reason: "no" });
  assert.equal(claim().cancelled, "cancelled: no");
});

test("[SAG-58] an item that learns of an ancestor's cancellation names the parent as the cause", () => {
  const store = new SagaStore([{ name: "c", kind: "child" }]);
  const finish = (value: unknown): void => {
    store.report(store.claim() ?? assert.fail("no job"), { is: "done", value });
    store.pass(1);
  };
  store.start("1");
  finish({ list: { values: [0], concurrency: 1, hasChildren: true } });
  finish({ prefix: "saga/child/", id: "2" });
  store.prefix = "saga/child/";
  store.plan = [{ name: "i", kind: "each" }];
  finish({ list: { values: [0], concurrency: 1 } });
  store.defers = true;
  store.prefix = PREFIX;
  store.request("1", { do: "cancel", reason: "no" });
  store.prefix = "saga/child/";
  assert.match(store.claim()?.cancelled ?? "", /^its parent, run 1 .* cancelled: no$/);
});

test("[SAG-52] no item begins after a failure, also while a retry is under way", () => {
  const { store, claim } = withItems("pivot");
  const failure = { is: "failed", error: "no", retry: [1] } as const;
  store.report(claim(), failure);
  for (let held = store.claim(); held; held = store.claim())
    store.report(held, { is: "release", isUnstarted: true });
  store.pass(1);
  store.defers = false;
  assert.equal(store.request("1", { do: "retry" }), "ok");
  store.defers = true;
  store.report(claim(), failure);
  assert.equal(claim().cancelled, "another item has failed");
});

test("[SAG-59] retry gives a new job to an item whose job is missing", () => {
  const { store, claim } = withItems("pivot");
  const { job } = claim();
  for (const key of store.keys(`${PREFIX}j${job}`)) store.kvs.delete(key);
  assert.equal(store.request("1", { do: "retry" }), "ok");
  assert.ok(upTo(40).some(() => claim().item?.index === 0));
});

test("[SAG-60] a long loop waits for the new runs once in 33 rounds", () => {
  const store = new SagaStore([{ name: "poll", kind: "repeat" }]);
  const waited: number[] = [];
  store.start("long");
  for (let held = store.claim(), round = 0; held && round < 80;) {
    const isLong = held.id === "long";
    if (isLong) store.start(String(++round));
    else if (!waited.includes(round)) waited.push(round);
    held = store.report(held, { is: "done", value: isLong ? { delayMs: 0 } : {} }, 1);
  }
  assert.deepEqual(waited, [32, 65]);
});

test("[SAG-51] a schema that hangs once fails only the attempts that wait for it", async () => {
  await using world = await virtualSagas();
  let hangs = false;
  const validate = (value: unknown) =>
    hangs ? ((hangs = false), new Promise<never>(() => {})) : { value };
  const input = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const saga = world.make("s", { input, timeoutMs: 1_000, retry: { attempts: 2 } });
  saga.work(saga.steps.each("i", { items: () => ((hangs = true), upTo(2)), ...world.logged }));
  await saga.start();
  await world.clock.advance(5_000);
  assert.deepEqual([await saga.state(), world.log.toSorted()], ["done", ["i0", "i1"]]);
});

test("[SAG-51] items get the same object that a schema returns, and it is not frozen", async () => {
  await using world = await virtualSagas();
  const region = { calls: [0], self: {} };
  region.self = region;
  const saga = world.make("s", { input: z.unknown().transform(() => region) });
  const seen: unknown[] = [];
  saga.work(saga.steps.each("i", { items: () => [0], run: ({ input }) => seen.push(input) }));
  await saga.start();
  assert.equal(seen[0], region);
  assert.ok(!Object.isFrozen(region) && !Object.isFrozen(region.calls));
});

test("[SAG-51] the data that items share is frozen", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  let frozen: boolean[] = [];
  saga.work(
    saga.steps
      .step("a", { run: () => [1] })
      .each("b", { items: () => [0], run: () => [1] })
      .each("i", {
        items: () => [0],
        run: ({ input, results }) => {
          const parts = [input, (input as { list: unknown }).list, results.a, results.b[0]];
          frozen = parts.map((each) => Object.isFrozen(each));
        },
      }),
  );
  await saga.start("1", { list: [] });
  assert.deepEqual(frozen, [true, true, true, true]);
});

test("[SAG-51] items get frozen stored data, also if a schema adds its own object to it", async () => {
  await using world = await virtualSagas();
  const region = {};
  const input = z.unknown().transform((stored) => Object.assign(stored as object, { region }));
  const saga = world.make("s", { input });
  let frozen: boolean[] = [];
  saga.work(
    saga.steps
      .step("a", { run: () => [1] })
      .each("b", { items: () => [0], run: () => [1] })
      .each("i", {
        items: () => [0],
        run: ({ input: given, results }) => {
          const parts = [
            given,
            (given as { list: unknown }).list,
            results,
            results.a,
            results.b[0],
          ];
          frozen = [...parts, region].map((each) => Object.isFrozen(each));
        },
      }),
  );
  await saga.start("1", { list: [] });
  assert.deepEqual(frozen, [true, true, true, true, true, false]);
});

test("[SAG-51] an item cannot change the output of a schema for the other items", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s", { input: z.object({ mail: z.object({ to: z.string() }) }) });
  saga.work(
    saga.steps.each("i", {
      items: () => ["ann"],
      run: ({ input, item }) => {
        (input as { mail: { to: string } }).mail.to = item;
      },
    }),
  );
  const { state, cause } = await saga.start("1", { mail: { to: "" } });
  assert.equal(state, "compensated");
  assert.match(cause?.error ?? "", /read only property/);
});

test("[SAG-51] a worker does not validate the input again for each item", async () => {
  await using world = await virtualSagas();
  let checks = 0;
  const saga = world.make("s", { input: z.unknown().refine(() => ++checks > 0) });
  saga.work(saga.steps.each("i", { items: () => upTo(30), run: () => {} }));
  assert.equal((await saga.start()).state, "done");
  assert.ok(checks < 10, `${checks} validations`);
});

test("[SAG-59] collect keeps the result with which an operator skips an item", async () => {
  await using world = await virtualSagas();
  const [saga, child] = [world.make("s"), world.make("child")];
  child.work(child.steps.step("x", { run: () => "text" }));
  const strict = world.make("child", { results: { x: z.number() } }).asChild;
  saga.work(saga.steps.each("i", { items: () => [0], ...strict, onFailure: "collect" }));
  await saga.start();
  await saga.runs.skip("1", "i", { item: 0, result: { x: 2 } });
  const results = { i: [{ ok: true, result: { x: 2 } }] };
  assert.deepEqual(await world.clock.runUntil(saga.runs.result("1")), { ok: true, results });
});

test("[SAG-52] a collected outcome stays the same while its item is compensated", async () => {
  await using world = await virtualSagas();
  const [saga, seen] = [world.make("s"), new Array<unknown>()];
  const list = saga.steps
    .each("i", { items: () => [1], onFailure: "collect", run: () => 1, compensate: () => {} })
    .signal("go", { timeoutMs: 5_000 });
  const stop = saga.work(list);
  await saga.start();
  await stop();
  saga.runs.work(list, { onError: (_, { results }) => seen.push(results) });
  await world.clock.advance(6_000);
  assert.deepEqual(seen, [{ i: [{ ok: true, result: 1 }] }]);
});

test("[SAG-59] an operator can give the results of items until the step's schema accepts the list", async () => {
  await using world = await virtualSagas();
  const options = { retry: { attempts: 1 }, results: { i: z.array(z.number()) } };
  const saga = world.make("s", options);
  saga.work(
    saga.steps
      .pivot("p", { run: () => {} })
      .each("i", { items: () => upTo(3), run: ({ item }) => (item < 2 ? fails() : item) })
      .step("next", { run: ({ results }) => world.log.push(results.i.join()) }),
  );
  const skip = (item: number, result: unknown) => saga.runs.skip("1", "i", { item, result });
  await saga.start();
  await saga.runs.skip("1", "i");
  await saga.get();
  assert.deepEqual(await skip(0, "seven"), { ok: true, duplicate: false });
  assert.match((await saga.get()).why, /results.i does not match/);
  assert.deepEqual(await skip(0, "seven"), { ok: true, duplicate: true });
  await assert.rejects(skip(3, 9), /no item 3/);
  await Promise.all([skip(0, 7), skip(1, 8)]);
  assert.deepEqual([await saga.state(), world.log], ["done", ["7,8,2"]]);
  await assert.rejects(skip(0, 6), /Later steps may have seen/);
});

test("[SAG-14] a compensation that a deployment adds reaches the items that are done", async () => {
  await using world = await virtualSagas();
  const [{ log, note }, saga] = [world, world.make("s")];
  const code = { items: () => upTo(3), run: () => {} };
  const stop = saga.work(saga.steps.each("i", code).signal("never"));
  await saga.start();
  await stop();
  saga.work(saga.steps.each("i", { ...code, compensate: note }).signal("never"));
  await saga.runs.cancel("1");
  assert.equal(await saga.state(), "compensated");
  assert.deepEqual(log.toSorted(), ["undo i0", "undo i1", "undo i2"]);
});

for (const decision of ["retry", "skip"] as const)
  test(`[SAG-54] ${decision} of a parent reaches a stuck child whose sibling waits for its lock`, async () => {
    await using world = await virtualSagas();
    const [saga, child] = [world.make("s"), world.make("child")];
    let calls = 0;
    const pay = { run: () => calls++ > 0 || fails() };
    child.work(child.steps.lock("l", { names: () => ["account"] }).pivot("pay", pay));
    saga.work(saga.steps.each("i", { items: () => upTo(2), ...child.asChild }));
    assert.match((await saga.start()).why, /1 needs-attention/);
    await (decision === "retry" ? saga.runs.retry("1") : saga.runs.skip("1", "i"));
    assert.equal(await saga.state(), "done");
  });

test("[SAG-25] a long error is cut between characters", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  saga.work(saga.steps.step("a", { run: ({ input }) => assert.fail(String(input)) }));
  for (const id of ["", "x", "xx"]) {
    const { cause } = await saga.start(`run${id}`, id + "😀".repeat(400));
    assert.match(cause?.error ?? "", /😀$/u);
  }
});

for (const kind of ["step", "each"])
  test(`[SAG-14] ${kind} without a compensation is undone although the schema refuses the input`, async () => {
    await using world = await virtualSagas();
    let isStrict = false;
    const saga = world.make("s", { input: z.unknown().refine(() => !isStrict) });
    const run = (): void => {};
    const list =
      kind === "step"
        ? saga.steps.step("a", { run }).signal("go")
        : saga.steps.each("a", { items: () => upTo(2), run }).signal("go");
    const stop = saga.work(list);
    await saga.start();
    await stop();
    isStrict = true;
    saga.work(list);
    await saga.runs.cancel("1");
    assert.equal(await saga.state(), "compensated");
  });

test("[SAG-54] stuck children can be skipped in a row among many open ones", async () => {
  await using world = await virtualSagas();
  const [saga, child] = [world.make("s"), world.make("child")];
  const code = { run: ({ input }: { input: unknown }) => Number(input) >= 3 || fails() };
  child.work(
    child.steps
      .pivot("p", { run: () => {} })
      .step("x", code)
      .signal("go"),
  );
  saga.work(saga.steps.each("i", { items: () => upTo(40), concurrency: 40, ...child.asChild }));
  await saga.start();
  await world.clock.advance(2_000);
  for (const item of upTo(3)) {
    const result = await world.clock.runUntil(saga.runs.skip("1", "i", { item }));
    assert.deepEqual(result, { ok: true, duplicate: false });
  }
});

test("[SAG-14] a second skip ends a step whose list the workers refuse to check", async () => {
  await using world = await virtualSagas();
  let isStrict = false;
  const input = z.unknown().refine(() => !isStrict);
  const saga = world.make("s", { input, results: { i: z.array(z.unknown()).optional() } });
  const code = { items: () => [0], run: (): void => fails() };
  saga.work(saga.steps.pivot("p", { run: () => {} }).each("i", code));
  await saga.start();
  isStrict = true;
  await saga.runs.skip("1", "i");
  assert.match((await saga.get()).why, /waits for another worker/);
  const second = await world.clock.runUntil(saga.runs.skip("1", "i"));
  assert.deepEqual([second, await saga.state()], [{ ok: true, duplicate: false }, "done"]);
});

test("[SAG-52] the compensation of an item gets its result, also if that is null", async () => {
  await using world = await virtualSagas();
  const [saga, results] = [world.make("s"), new Set<unknown>()];
  const each = saga.steps.each("i", {
    items: () => [0, 1],
    run: ({ item }) => (item === 0 ? null : undefined),
    compensate: ({ result }) => void results.add(result),
  });
  saga.work(each.step("last", { run: () => assert.fail("no") }));
  await saga.start();
  assert.deepEqual(results, new Set([null, undefined]));
});
