/** Tests rounds, items and the time limit of a run in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Bytes } from "../../../../src/base/bytes.ts";
import { EFFORT_FACTOR } from "../../../support/effort.ts";
import { keysOf, upTo } from "../../../support/shorthands.ts";
import { fails } from "./fixture.ts";
import { PREFIX, SagaStore } from "./store.ts";
import { virtualSagas } from "./virtual-sagas.ts";

const ROUNDS = Math.min(10_000, 200 * EFFORT_FACTOR);
const textOf = (bytes: number): string => "x".repeat(bytes - 2);

test(`[SAG-50] from round 100 to round ${ROUNDS}, a run grows only by the digits of its counters`, (t) => {
  const store = new SagaStore([{ name: "poll", kind: "repeat" }]);
  store.start("1");
  let held = store.claim();
  const sizeAfter = (rounds: number) => {
    while (held?.round !== rounds + 1)
      held = store.report(
        held ?? assert.fail("no round"),
        { is: "done", value: { result: "page", delayMs: 0 } },
        1,
      );
    const bytes = store.kvs.get(`${PREFIX}R1` as Bytes)?.value.length ?? NaN;
    t.diagnostic(
      `${rounds} rounds: the run has ${bytes} bytes, and the store has ${store.kvs.size} keys`,
    );
    return [store.kvs.size, bytes - `${rounds}${held.job}`.length];
  };
  assert.deepEqual(sizeAfter(100), sizeAfter(ROUNDS));
});

test("[SAG-51] the turns of items neither read nor write the run's record", () => {
  const store = new SagaStore([{ name: "all", kind: "each" }]);
  const key = `${PREFIX}R1` as Bytes;
  store.start("1");
  const list = { values: upTo(5), concurrency: 1 };
  let held = store.report(store.claim() ?? assert.fail(), { is: "done", value: { list } }, 1);
  store.isCold = true;
  // The store also looks up each key that it writes.
  const [touched, get] = [new Set<Bytes>(), store.kvs.get.bind(store.kvs)];
  store.kvs.get = (each) => (touched.add(each), get(each));
  const touches = upTo(5).map(() => {
    held = store.report(held ?? assert.fail("no item"), { is: "done", value: 1 }, 1);
    return touched.has(key);
  });
  assert.deepEqual(touches, [false, false, false, false, true], "only the end of the step does");
});

test("[SAG-12] the request that frees a lock continues the next run of any saga, or else a deadline does", () => {
  for (const other of [PREFIX, "saga/other/"])
    for (const defers of [false, true]) {
      const store = new SagaStore([{ name: "lock", kind: "lock" }, { name: "a" }]);
      const lock = (id: string) => {
        store.start(id);
        return store.report(
          store.claim() ?? assert.fail(),
          { is: "done", value: { locks: ["l"] } },
          1,
        );
      };
      const held = lock("holder") ?? assert.fail("the lock is taken");
      store.prefix = other;
      assert.equal(lock("next"), undefined);
      [store.prefix, store.defers] = [PREFIX, defers];
      store.report(held, { is: "done" });
      store.prefix = other;
      assert.equal(store.runOf("next")?.state, defers ? "waiting" : "running");
      store.tick(0);
      assert.equal(store.claim()?.id, "next");
    }
});

for (const hasPivot of [false, true])
  test(`[SAG-52] items that wait for a worker do not begin after a failure ${hasPivot ? "after" : "before"} the pivot`, async () => {
    await using world = await virtualSagas();
    const [{ log, note }, saga] = [world, world.make("s")];
    const first = saga.steps.pivot("pivot", { run: () => {}, retired: !hasPivot });
    saga.work(
      first.each("i", {
        items: () => upTo(40),
        concurrency: 40,
        run: (item) => (note(item), fails()),
      }),
      1,
    );
    assert.deepEqual(
      [(await saga.start()).state, log],
      [hasPivot ? "needs-attention" : "compensated", ["i0"]],
    );
  });

test("[SAG-52] collected failures stop nothing, and are compensated with the others, some at a time", async () => {
  await using world = await virtualSagas();
  const [{ log, note, clock }, saga] = [world, world.make("s")];
  const list = saga.steps.each("i", {
    items: () => upTo(4),
    concurrency: 2,
    onFailure: "collect",
    run: ({ item }) => item || fails(),
    compensate: (item) => (note(item), clock.sleep(2_000)),
  });
  saga.work(
    list.step("last", {
      run: ({ results }) => (log.push(results.i.map(({ ok }) => ok).join()), fails()),
    }),
  );
  await saga.start();
  assert.deepEqual(log.splice(0), ["false,true,true,true", "undo i3", "undo i2"]);
  await clock.advance(4_000);
  assert.deepEqual([await saga.state(), log], ["compensated", ["undo i1", "undo i0"]]);
});

test("[SAG-53] a list above a limit fails its step before any item begins", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  const lists: Record<string, unknown[]> = {
    "100001 items": upTo(100_001),
    "1000001 bytes": upTo(20).map(() => textOf(49_999)),
    "item 1 has 65537 bytes": [0, textOf(65_537)],
  };
  saga.work(saga.steps.each("i", { items: ({ id }) => lists[id] ?? [], ...world.logged }));
  for (const id of Object.keys(lists))
    assert.match((await saga.start(id)).cause?.error ?? "", new RegExp(`${id}, and the limit is`));
  assert.deepEqual(world.log, []);
});

test("[SAG-53] a result above a limit fails its item, and items are deleted with their run", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s", { keepMs: 10_000 });
  saga.work(
    saga.steps.each("i", {
      items: () => upTo(40),
      concurrency: 1,
      run: ({ input }) => textOf(Number(input)),
    }),
  );
  assert.match((await saga.start("1", 262_145)).cause?.error ?? "", /^item 0: .*262145 bytes/);
  const itemKeys = async () => (await keysOf(world.q, `${PREFIX}E`)).length;
  assert.notEqual(await itemKeys(), 0);
  await saga.runs.delete("1");
  await world.clock.advance(500);
  assert.equal(await itemKeys(), 0);
  assert.match((await saga.start("2", 262_144)).cause?.error ?? "", /^item 32: .*8388608 bytes/);
  await world.clock.advance(30_000);
  assert.equal(await itemKeys(), 0);
});

test("[SAG-58] after a cancellation no item begins, and compensation waits for those that run", async () => {
  await using world = await virtualSagas();
  const [{ log, note, logged, clock }, saga] = [world, world.make("s")];
  const list = saga.steps.step("a", logged).each("i", {
    items: () => upTo(40),
    concurrency: 40,
    run: (item) => clock.sleep(2_000 * (item.index + 1)).then(() => note(item)),
    compensate: note,
  });
  saga.work(list, 2);
  await saga.start();
  await saga.runs.cancel("1");
  await clock.runUntil(saga.runs.result("1"));
  assert.deepEqual(log, ["a", "i0", "i1", "undo i1", "undo i0", "undo a"]);
});

test("[SAG-59] retry repeats the failed round with its key and the previous result", async () => {
  await using world = await virtualSagas();
  const [{ log }, saga] = [world, world.make("s")];
  saga.work(
    saga.steps.pivot("pivot", { run: () => {} }).repeat<"r", number>("r", {
      run: ({ key, previous, round }) => (log.push(`${key} ${previous}`) === 2 ? fails() : round),
      until: ({ result }) => result === 3,
    }),
  );
  assert.equal((await saga.start()).state, "needs-attention");
  await saga.runs.retry("1");
  assert.deepEqual([await saga.state(), log.length, log[2]], ["done", 4, log[1]]);
});

test("[SAG-59] skip leaves out all remaining items if the workers refuse them", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s");
  const run = () => world.clock.sleep(1_000).then(() => 1);
  const stop = saga.work(saga.steps.each("i", { items: () => upTo(20), concurrency: 2, run }));
  await saga.start();
  await stop();
  saga.work(saga.steps.step("other", world.logged));
  assert.match((await saga.get()).why, /the worker has no each step i/);
  await saga.runs.skip("1", "i");
  const i = upTo(20).map((index) => (index < 2 ? 1 : null));
  assert.deepEqual(await world.clock.runUntil(saga.runs.result("1")), { ok: true, results: { i } });
});

for (const kind of ["repeat", "each"])
  for (const isDeploying of [false, true])
    test(`[SAG-60] a long ${kind} step ${isDeploying ? "goes on in an older worker" : "lets a new run begin after 32 turns"}`, async () => {
      await using world = await virtualSagas();
      const [{ log, clock }, saga] = [world, world.make("s")];
      const run = ({ id }: { readonly id: string }) => (log.push(id), clock.sleep(100));
      const first = saga.steps.step("first", { run });
      saga.work(
        kind === "each"
          ? first.each("long", { items: () => upTo(40), concurrency: 1, run })
          : first.repeat("long", { run, until: ({ round }) => round === 40 }),
        1,
      );
      await saga.start();
      // The second run keeps the newer worker busy.
      if (isDeploying) saga.work(saga.steps.step("new", { run: () => clock.sleep(20_000) }), 1);
      await saga.start("2");
      await clock.advance(4_000);
      if (isDeploying) assert.equal(await saga.state(), "done");
      else assert.equal(log.indexOf("2"), 33);
      await clock.advance(20_000);
    });

test("[SAG-61] a time limit makes a run compensate before its pivot, and is trouble after it", async () => {
  await using world = await virtualSagas();
  const [{ log, logged, errors, clock }, saga] = [world, world.make("s", { runTimeoutMs: 10_000 })];
  saga.work(
    saga.steps
      .step("a", logged)
      .signal("pay")
      .pivot("pivot", { run: () => {} })
      .signal("end"),
  );
  await Promise.all(["early", "late"].map((id) => saga.runs.start(null, { id })));
  await saga.runs.signal("late", "pay", 1);
  await clock.advance(9_900);
  assert.deepEqual([log, (await saga.runs.explain()).trouble], [["a", "a"], undefined]);
  assert.deepEqual(
    [await saga.state("early"), await saga.state("late"), log.slice(2)],
    ["compensated", "waiting", ["undo a"]],
  );
  assert.deepEqual(
    errors.map((error) => error.includes("longer than 10000 ms")),
    [true],
  );
  assert.match(
    (await saga.runs.explain()).trouble ?? "",
    /run late is past its pivot and its time limit/,
  );
  await saga.runs.signal("late", "end", 1);
  assert.deepEqual(
    [await saga.state("late"), (await saga.runs.explain()).trouble],
    ["done", undefined],
  );
});
