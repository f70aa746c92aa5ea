/** Loops, fan-outs and children on a full store, with uneven data and with long waits, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { saga } from "../../../../src/mechanisms/agreement/saga/saga.ts";
import { define, steps } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { withSmallStore } from "../../../store/capacity/small-store.ts";
import { observed } from "../../../support/observed.ts";
import { rejects } from "./fixture.ts";

const [Parent, Child] = [define.saga("parent", { keepMs: 1_000 }), define.saga("child")];
const quiet = { onError: () => {} };
const upTo = (count: number) => (): number[] => Array.from({ length: count }, (_, at) => at);

test("[SAG-63] a fan-out that fills the store says so, goes on with room, and can be cancelled", () =>
  withSmallStore(300_000, async ({ connect, clock }) => {
    const [{ q }, effects] = [await connect(), new Set<number>()];
    const runs = q.saga(Parent);
    const list = steps(Parent).each("all", {
      items: upTo(1_000),
      concurrency: 2,
      run: ({ item }) => (effects.add(item), "x".repeat(2_000)),
      compensate: ({ item }) => effects.delete(item),
    });
    runs.work(list, quiet);
    await q.kv.put("ballast", "x".repeat(50_000));
    const run = await runs.start(null);
    await clock.sleep(10_000);
    assert.match((await runs.explain()).trouble ?? "", /the store is full/);
    const before = effects.size;
    await q.kv.delete("ballast");
    await clock.sleep(10_000);
    assert.ok(effects.size > before);
    await runs.cancel(run.id);
    await run.result();
    assert.equal(effects.size, 0);
    await clock.sleep(10_000);
    await q.kv.put("ballast", "x".repeat(200_000));
  }));

test("[SAG-51] one large result does not multiply the reads of the others", async () => {
  await using world = await virtual();
  const client = observed(world.q);
  const run = ({ item }: { item: number }) => "x".repeat(item === 7 ? 250_000 : 1);
  world.q.saga(Parent).work(steps(Parent).each("all", { items: upTo(100), run }));
  assert.ok((await world.clock.runUntil((await saga(client, Parent).start(null)).result())).ok);
  assert.ok(client.requests.length < 8, client.requests.join());
});

test("[SAG-51] results that exceed one reply are read in smaller pages", () =>
  withSmallStore(3_000_000, async ({ connect }) => {
    const runs = (await connect()).q.saga(Parent);
    const run = ({ item }: { item: number }) => "x".repeat(item < 8 ? 250_000 : 1);
    runs.work(steps(Parent).each("all", { items: upTo(30), concurrency: 1, run }));
    const end = await (await runs.start(null)).result();
    assert.deepEqual(
      end.ok && end.results["all"],
      upTo(30)().map((item) => run({ item })),
    );
  }));

test("[SAG-51] a worker reads a run once, also while the items of many runs take turns", async () => {
  await using world = await virtual();
  const [worker, { q, clock }] = [observed(world.q), world];
  const all = { items: upTo(4), concurrency: 1, run: () => clock.sleep(10) };
  saga(worker, Parent).work(steps(Parent).each("all", all), { concurrency: 40 });
  const runs = await Promise.all(upTo(40)().map(() => q.saga(Parent).start(null)));
  await clock.runUntil(Promise.all(runs.map((run) => run.result())));
  const reads = worker.requests.filter((kind) => kind === "range").length;
  assert.ok(reads < 50, `${reads} reads`);
});

test("[SAG-1] a step may reorder the results of items, and the next step sees them as stored", async () => {
  await using world = await virtual();
  const list = steps(Parent)
    .each("all", { items: () => ["b", "a"], run: ({ item }) => item })
    .pivot("sorted", { run: ({ results }) => void results.all.splice(0, 2, "a", "b") })
    .step("next", { run: ({ results }) => results.all.join() });
  world.q.saga(Parent).work(list, quiet);
  const end = await world.clock.runUntil((await world.q.saga(Parent).start(null)).result());
  assert.equal(end.ok ? end.results["next"] : end.why, "b,a");
});

test("[SAG-54] a parent's worker refuses a child's result that its schema refuses", async () => {
  await using world = await virtual();
  const [{ q, clock }, Older] = [world, define.saga("child", { results: { plan: z.string() } })];
  q.saga(Child).work(steps(Child).step("plan", { run: () => 5 }));
  q.saga(Parent).work(steps(Parent).child("one", { saga: Older, input: () => null }), quiet);
  const { id } = await q.saga(Parent).start(null);
  await clock.advance(500);
  assert.match((await q.saga(Parent).get(id))?.why ?? "", /results.plan of run .* does not match/);
});

test("[SAG-57] children wait for a lock as long as it changes hands, also to be compensated", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const slow = () => clock.sleep(25_000);
  const child = steps(Child).lock("lock", { names: () => ["ledger"] });
  q.saga(Child).work(child.step("book", { run: slow, compensate: slow }), quiet);
  const list = steps(Parent)
    .lock("lock", { names: () => ["customer"] })
    .each("all", { items: upTo(7), saga: Child, input: () => null })
    .step("last", { run: rejects });
  q.saga(Parent).work(list, quiet);
  const end = await clock.runUntil((await q.saga(Parent).start(null)).result());
  assert.match(end.ok ? "" : end.why, /^was compensated at last/);
});

for (const [when, atMs] of [
  ["in a round", 500],
  ["in a pause", 5_000],
] as const)
  test(`[SAG-64] skip ends an endless loop after the pivot, ${when}`, async () => {
    await using world = await virtual();
    const [{ clock }, runs, log] = [world, world.q.saga(Parent), new Array<unknown>()];
    const poll = () => clock.sleep(1_000).then(() => log.push("round"));
    const list = steps(Parent)
      .pivot("ship", { run: () => {} })
      .repeat("poll", { run: poll, until: () => false, delayMs: 60_000 })
      .step("next", { run: ({ results }) => log.push(results.poll) });
    runs.work(list);
    const { id } = await runs.start(null);
    await clock.advance(atMs);
    assert.deepEqual(await runs.skip(id, "poll", { result: 7 }), { ok: true, duplicate: false });
    assert.deepEqual(await runs.skip(id, "poll", { result: 8 }), { ok: true, duplicate: true });
    await clock.advance(1_000);
    assert.deepEqual(log, ["round", 7]);
  });

test("[SAG-54] a parent gets all results of its child, also those without a schema", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Partial = define.saga("partial", { results: { a: z.number() } });
  q.saga(Partial).work(
    steps(Partial)
      .step("a", { run: () => 1 })
      .step("b", { run: () => 2 }),
  );
  q.saga(Parent).work(steps(Parent).child("one", { saga: Partial, input: () => null }));
  const end = await clock.runUntil((await q.saga(Parent).start(null)).result());
  assert.deepEqual(end, { ok: true, results: { one: { a: 1, b: 2 } } });
});

test("[SAG-59] a repeated skip does not skip the next failure of a child", async () => {
  await using world = await virtual();
  const [{ q, clock }, runs, fails] = [world, world.q.saga(Parent), { run: rejects }];
  q.saga(Child).work(
    steps(Child)
      .pivot("p", { run: () => {} })
      .step("a", fails)
      .step("b", fails),
    quiet,
  );
  runs.work(steps(Parent).child("one", { saga: Child, input: () => null }), quiet);
  const { id } = await runs.start(null);
  await clock.advance(500);
  await runs.skip(id, "one");
  await clock.advance(500);
  for (const item of [undefined, 0])
    await assert.rejects(runs.skip(id, "one", { item }), /has failed again since the last skip/);
  await q.saga(Child).skip((await runs.get(id))?.steps[0]?.child?.id ?? "", "b");
  assert.equal((await clock.runUntil(runs.result(id))).ok, true);
});

for (const levels of [2, 3])
  test(`[SAG-63] a family of ${levels} levels that fills the store is compensated without an operator`, () =>
    withSmallStore(300_000, async ({ connect, clock }) => {
      const [{ q }, effects, Middle] = [await connect(), new Set<string>(), define.saga("middle")];
      const one = steps(Child).step("one", {
        run: ({ key }) => void effects.add(key),
        compensate: ({ key }) => effects.delete(key),
      });
      const [below, input] = [levels === 2 ? Child : Middle, () => null];
      const all = { items: upTo(1_000), concurrency: 2, saga: below, input };
      q.saga(Child).work(one, quiet);
      q.saga(Middle).work(steps(Middle).child("one", { saga: Child, input }), quiet);
      q.saga(Parent).work(steps(Parent).each("all", all), quiet);
      const { id } = await q.saga(Parent).start(null);
      await clock.sleep(10_000);
      assert.match((await q.saga(Parent).explain()).trouble ?? "", /the store is full/);
      const children = effects.size;
      await q.saga(Parent).cancel(id, { reason: "x".repeat(200) });
      await clock.sleep(20_000);
      assert.deepEqual([effects.size, (await q.saga(Child).explain()).compensated], [0, children]);
    }));

test("[SAG-59] one refused item can be skipped alone, and never takes the others with it", async () => {
  await using world = await virtual();
  const [{ q, clock }, runs] = [world, world.q.saga(Parent)];
  const Strict = define.saga("child", { results: { a: z.number().min(1) } });
  q.saga(Child).work(steps(Child).step("a", { run: ({ input }) => input }));
  runs.work(
    steps(Parent).each("all", {
      items: upTo(3),
      concurrency: 1,
      saga: Strict,
      input: ({ item }) => item,
    }),
  );
  const { id } = await runs.start(null);
  await clock.advance(200);
  await assert.rejects(runs.skip(id, "all"), /the workers refuse item 0/);
  await runs.skip(id, "all", { item: 0 });
  await assert.rejects(runs.skip(id, "all", { item: 0, result: 1 }), /skipped with another result/);
  const end = await clock.runUntil(runs.result(id));
  assert.deepEqual(end, { ok: true, results: { all: [null, { a: 1 }, { a: 2 }] } });
});

test("[SAG-57] cousins exclude each other while they are compensated below the holder of their lock", async () => {
  await using world = await virtual();
  const [{ q, clock }, Middle, log] = [world, define.saga("middle"), new Array<string>()];
  const shared = { names: () => ["shared"], timeoutMs: 500_000 };
  const compensate = async () => (log.push("in"), await clock.sleep(130_000), log.push("out"));
  q.saga(Child).work(
    steps(Child)
      .lock("l", shared)
      .step("a", { run: () => {}, compensate, timeoutMs: 200_000 }),
  );
  q.saga(Middle).work(
    steps(Middle)
      .lock("l", { names: ({ id }) => [id] })
      .child("c", { saga: Child, input: () => null }),
  );
  const all = { items: upTo(2), saga: Middle, input: () => null };
  q.saga(Parent).work(
    steps(Parent).each("all", all).lock("l", shared).step("z", { run: rejects }),
    quiet,
  );
  await clock.runUntil((await q.saga(Parent).start(null)).result());
  assert.deepEqual(log, ["in", "out", "in", "out"]);
});
