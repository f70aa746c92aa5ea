/** Tests parents and their child runs in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keysOf, reasonOf, take, upTo } from "../../../support/shorthands.ts";
import { fails } from "./fixture.ts";
import { virtualSagas } from "./virtual-sagas.ts";

const NOTHING = { run: () => {} };

async function family() {
  const world = await virtualSagas();
  return { ...world, parent: world.make("parent"), child: world.make("child") };
}

test("[SAG-54] runs nest 8 levels deep on one slot, because a waiting parent has no job", async () => {
  await using world = await virtualSagas();
  const saga = world.make("s", { tenant: (input) => `t${String(input)}` });
  saga.work(
    saga.steps.child("c", {
      ...saga.asChild,
      input: ({ input }) => Number(input) - 1,
      when: ({ input }) => input !== 1,
    }),
    1,
  );
  assert.equal((await saga.start("eight", 8)).state, "done");
  const tenants = (await take(saga.runs.list())).map(({ tenant = "" }) => tenant);
  assert.equal(tenants.toSorted().join(""), "t1t2t3t4t5t6t7t8");
  const { state, why } = await saga.start("nine", 9);
  assert.equal(state, "compensated");
  assert.match(why, /deeper than 8 levels/);
});

test("[SAG-54] a parent shows a stuck child at once, and needs attention when the others have ended", async () => {
  await using world = await family();
  const { parent, child } = world;
  parent.work(parent.steps.each("c", { items: () => upTo(2), ...child.asChild }));
  child.work(child.steps.pivot("p", { run: ({ input }) => input || fails() }).signal("go"));
  const { state, steps } = await parent.start();
  assert.deepEqual(
    [state, steps[0]?.items?.states],
    ["waiting", { "needs-attention": 1, waiting: 1 }],
  );
  await child.runs.signal(await child.id(1), "go", 1);
  assert.equal(await parent.state(), "needs-attention");
});

for (const decision of ["compensate", "skip"])
  test(`[SAG-55] a child past its pivot stops the compensation of its parent until ${decision}`, async () => {
    await using world = await family();
    const { parent, child, log, logged } = world;
    parent.work(parent.steps.step("first", logged).child("c", child.asChild));
    child.work(
      child.steps.step("a", logged).pivot("p", { run: world.note }).step("b", logged).signal("go"),
    );
    await parent.start();
    await parent.runs.cancel("1");
    assert.deepEqual(
      [await parent.state(), log.splice(0)],
      ["needs-attention", ["first", "a", "p", "b"]],
    );
    if (decision === "compensate") await parent.runs.compensate("1");
    else {
      await parent.runs.skip("1", "c");
      assert.deepEqual([await parent.state(), log], ["compensating", []]);
      await child.runs.signal(await child.id(), "go", 1);
    }
    assert.equal(await parent.state(), "compensated");
    assert.deepEqual(
      [await child.state(await child.id()), ...log],
      decision === "skip"
        ? ["done", "undo first"]
        : ["compensated", "undo b", "undo a", "undo first"],
    );
  });

test("[SAG-56] a grandchild is provisional until the root's pivot, and is kept until the root ends", async () => {
  await using world = await family();
  const [{ parent, child, clock }, leaf] = [world, world.make("leaf", { keepMs: 1_000 })];
  parent.work(
    parent.steps.child("c", child.asChild).signal("pay").pivot("p", NOTHING).signal("end"),
  );
  child.work(child.steps.child("c", leaf.asChild));
  leaf.work(leaf.steps.step("a", NOTHING));
  await parent.start();
  const id = await leaf.id();
  for (const [signal, isProvisional] of [
    ["pay", true],
    ["end", undefined],
  ] as const) {
    await clock.advance(10_000);
    assert.equal((await leaf.get(id)).isProvisional, isProvisional);
    assert.deepEqual(await leaf.runs.result(id), {
      ok: true,
      results: {},
      ...(isProvisional && { isProvisional }),
    });
    assert.deepEqual(
      [reasonOf(await leaf.runs.delete(id)), await leaf.runs.deleteAll()],
      ["open", 0],
    );
    await parent.runs.signal("1", signal, 1);
  }
  await clock.advance(60_000);
  assert.equal(await leaf.runs.get(id), undefined);
});

test("[SAG-57] a child fails for the lock of its ancestor, and a deadlock of two families ends after 60 s", async () => {
  await using world = await family();
  const { parent, child, clock } = world;
  const locked = parent.steps
    .lock("l", { names: ({ id }) => [id] })
    .sleep("nap", { delayMs: 2_000 });
  parent.work(locked.child("c", { ...child.asChild, input: ({ input }) => input }));
  child.work(child.steps.lock("l", { names: ({ input }) => [String(input)] }));
  for (const [own, wanted] of ["ab", "ba", "cc"]) await parent.start(own, wanted);
  await clock.advance(58_000);
  assert.match(
    (await parent.get("c")).cause?.error ?? "",
    /INVALID: an ancestor .* holds the lock c/,
  );
  assert.deepEqual([await parent.state("a"), await parent.state("b")], ["waiting", "waiting"]);
  await clock.advance(2_000);
  assert.deepEqual([await parent.state("a"), await parent.state("b")], ["compensated", "done"]);
});

test("[SAG-57] a finished child has released its lock, and waits for it before it is compensated", async () => {
  await using world = await family();
  const [{ parent, child, log, logged }, other] = [world, world.make("other")];
  const lock = { names: () => ["account"] };
  parent.work(parent.steps.child("c", child.asChild).signal("never"));
  child.work(child.steps.lock("l", lock).step("a", logged));
  other.work(other.steps.lock("l", lock).step("other", logged).signal("go"));
  await parent.start();
  await other.start();
  await parent.runs.cancel("1");
  assert.deepEqual([await parent.state(), log], ["compensating", ["a", "other"]]);
  await other.runs.signal("1", "go", 1);
  assert.deepEqual([await parent.state(), log.slice(2)], ["compensated", ["undo a"]]);
});

test("[SAG-58] no grandchild begins a step after the cancellation of the root", async () => {
  await using world = await family();
  const [{ parent, child, log, logged }, leaf] = [world, world.make("leaf")];
  parent.work(parent.steps.child("c", child.asChild));
  child.work(child.steps.each("c", { items: () => upTo(30), concurrency: 30, ...leaf.asChild }));
  await parent.start();
  await parent.runs.cancel("1");
  assert.notEqual((await leaf.runs.explain()).running, 0, "the cancellation is still on its way");
  leaf.work(leaf.steps.step("a", { run: logged.run }));
  assert.deepEqual(
    [await parent.state(), (await leaf.runs.explain()).compensated, log],
    ["compensated", 30, []],
  );
});

test("[SAG-59] retry replaces a compensated child, and retry and skip reach into a stuck one", async () => {
  await using world = await family();
  const { parent, child, log } = world;
  parent.work(parent.steps.pivot("p", NOTHING).child("c", child.asChild));
  child.work(
    child.steps
      .step("a", { run: ({ id }) => log.push(id) > 1 || fails() })
      .pivot("b", { run: ({ id }) => (log.push(id), fails()) })
      .step("c", { run: () => 3 }),
  );
  await parent.start();
  for (const _ of upTo(2)) {
    await parent.runs.retry("1");
    assert.equal(await parent.state(), "needs-attention");
  }
  assert.deepEqual(
    log.map((id) => log.indexOf(id)),
    [0, 1, 1, 1],
  );
  await parent.runs.skip("1", "c");
  assert.deepEqual(await world.clock.runUntil(parent.runs.result("1")), {
    ok: true,
    results: { c: { a: true, c: 3 } },
  });
});

test("[SAG-59] a child that is compensated after a skip through its parent fails the parent's step", async () => {
  await using world = await family();
  const { parent, child, log, logged } = world;
  parent.work(parent.steps.pivot("p", NOTHING).child("c", child.asChild).step("next", logged));
  child.work(child.steps.step("a", { ...NOTHING, compensate: fails }).step("b", { run: fails }));
  await parent.start();
  await parent.runs.skip("1", "c");
  assert.deepEqual([await parent.state(), log], ["needs-attention", []]);
  assert.equal(await child.state(await child.id()), "compensated");
  await parent.runs.skip("1", "c");
  assert.deepEqual([await parent.state(), log], ["done", ["next"]]);
});

test("[SAG-1] the input function of a child step may change its data", async () => {
  await using world = await family();
  const { parent, child } = world;
  parent.work(
    parent.steps.child("c", { ...child.asChild, input: ({ input }) => (input as number[]).pop() }),
  );
  child.work(child.steps.step("a", NOTHING));
  assert.equal((await parent.start("1", [1, 2])).state, "done");
});

test("[SAG-54] listing a child whose items are running writes nothing", async () => {
  await using world = await family();
  const { parent, child, q, clock } = world;
  parent.work(parent.steps.child("c", child.asChild));
  child.work(child.steps.each("i", { items: () => upTo(2), run: () => clock.sleep(1_000) }));
  await parent.start();
  const keys = await keysOf(q, "saga/child/E");
  const read = () => Promise.all(keys.map((key) => q.kv.get(key)));
  const before = await read();
  await take(child.runs.list());
  assert.deepEqual(await read(), before);
  assert.equal((await clock.runUntil(parent.runs.result("1"))).ok, true);
});

test("[SAG-56] a child that is past its own pivot is not provisional", async () => {
  await using world = await family();
  const { parent, child } = world;
  parent.work(parent.steps.child("c", child.asChild).signal("never"));
  child.work(child.steps.pivot("p", NOTHING));
  await parent.start();
  assert.deepEqual(await child.runs.result(await child.id()), { ok: true, results: {} });
});

test("[SAG-59] retry does not replace a compensated child whose pivot is done", async () => {
  await using world = await virtualSagas();
  const [parent, child] = [world.make("parent"), world.make("child")];
  child.work(
    child.steps.pivot("pay", { run: world.note }).step("mail", { run: () => assert.fail("no") }),
  );
  parent.work(parent.steps.pivot("p", { run: () => {} }).child("c", child.asChild));
  await parent.start();
  await child.runs.compensate(await child.id());
  await parent.get();
  await parent.runs.retryAll();
  const { why } = await parent.get();
  assert.deepEqual(world.log, ["pay"]);
  assert.match(why, /has kept its pivot.*skip/);
  await parent.runs.skip("1", "c");
  assert.equal(await parent.state(), "done");
});

for (const how of ["failed", "was skipped"])
  test(`[SAG-59] retry does not replace a compensated child whose pivot ${how}`, async () => {
    await using world = await family();
    const { parent, child, log } = world;
    const pay = child.steps.pivot("pay", { run: ({ key }) => (log.push(key), fails()) });
    child.work(pay.step("mail", { run: fails }));
    parent.work(parent.steps.pivot("p", NOTHING).child("c", child.asChild));
    await parent.start();
    const id = await child.id();
    if (how === "was skipped") await child.runs.skip(id, "pay");
    await parent.get();
    await child.runs.compensate(id);
    await parent.get();
    await parent.runs.retry("1");
    assert.deepEqual([await parent.state(), new Set(log).size], ["needs-attention", 1]);
  });

test("[SAG-59] retry does not replace a compensated child whose own child has run its pivot", async () => {
  await using world = await family();
  const [{ parent, child }, leaf] = [world, world.make("leaf")];
  leaf.work(leaf.steps.pivot("pay", { run: world.note }).step("mail", { run: fails }));
  child.work(child.steps.child("c", leaf.asChild));
  parent.work(parent.steps.pivot("p", NOTHING).child("c", child.asChild));
  await parent.start();
  await leaf.runs.compensate(await leaf.id());
  await parent.get();
  await parent.runs.retry("1");
  assert.deepEqual([await parent.state(), world.log], ["needs-attention", ["pay"]]);
});
