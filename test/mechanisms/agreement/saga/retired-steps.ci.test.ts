/** Adds, retires and removes steps with rolling deployments, while runs keep starting. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { StepContext, Steps } from "../../../../src/sdk/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { rejects } from "./fixture.ts";
import { virtualSagas } from "./virtual-sagas.ts";

type Code = Record<"run" | "compensate", (context: StepContext<unknown, object>) => Promise<void>>;
type Listing = (
  list: Steps<unknown>,
  kept: Code,
  extra?: Code & { retired: boolean },
) => Steps<unknown>;

const LISTS: Record<string, Listing> = {
  "a first step": (list, a, x) => (x ? list.step("x", x) : list).step("a", a),
  "the first step of a parallel stage": (list, a, x) =>
    x ? list.step("a", a).parallel({ x, b: a, c: a }) : list.step("a", a).parallel({ b: a, c: a }),
  "an each step": (list, a, x) =>
    x ? list.step("a", a).each("x", { ...x, items: () => upTo(36) }) : list.step("a", a),
};

for (const [what, listOf] of Object.entries(LISTS))
  test(`[SAG-62] ${what} is added, retired and removed under traffic, and no run is stranded`, async () => {
    await using world = await virtualSagas();
    const [{ clock }, saga, effects] = [world, world.make("s"), new Map<string, string>()];
    const code: Code = {
      run: ({ key, id }) => (effects.set(key, id), clock.sleep(200)),
      compensate: ({ key }) => (effects.delete(key), clock.sleep(200)),
    };
    const workers: (() => Promise<void>)[] = [];
    let started = 0;
    const traffic = async (): Promise<void> => {
      for (const isDeclined of [false, true]) await saga.start(String(started++), isDeclined);
    };
    const deploy = async (extra?: Parameters<Listing>[2]): Promise<void> => {
      const list = listOf(saga.steps, code, extra)
        .sleep("nap", { delayMs: 4_000 })
        .pivot("pay", { run: ({ input }) => input === true && rejects() });
      for (const _ of upTo(2)) {
        workers.push(saga.work(list));
        await clock.advance(10);
        await traffic();
        if (workers.length > 2) await workers.shift()?.();
      }
    };
    await deploy();
    await deploy({ ...code, retired: false });
    await deploy({ ...code, retired: true });
    assert.notDeepEqual(await take(saga.runs.list({ step: "x" })), []);
    while ((await take(saga.runs.list({ step: "x" }))).length > 0) {
      assert.ok(started < 60, "the runs with the retired step do not end");
      await traffic();
    }
    await deploy();
    await clock.advance(10_000);

    const runs = await take(saga.runs.list());
    const shapeOf = (id: string) =>
      runs.find((run) => run.id === id)?.steps.map(({ name, isParallel }) => [name, isParallel]);
    assert.equal(runs.length, started);
    for (const { id, input, state, steps } of runs) {
      const count = steps.slice(0, -2).reduce((sum, { items }) => sum + (items?.count ?? 1), 0);
      const left = [...effects.values()].filter((each) => each === id).length;
      assert.deepEqual([state, left], input ? ["compensated", 0] : ["done", count], `run ${id}`);
      if ("4567".split("").includes(id)) assert.ok(steps.some(({ name }) => name === "x"));
      else assert.deepEqual(shapeOf(id), shapeOf("0"));
    }
  });

test("[SAG-62] a finished child needs its retired step until its parent has ended", async () => {
  await using world = await virtualSagas();
  const [{ log, logged }, parent, child] = [world, world.make("parent"), world.make("child")];
  const listOf = (retired: boolean) =>
    child.steps.step("x", { ...logged, retired }).step("a", logged);
  const needing = async () =>
    (await take(child.runs.list({ step: "x" }))).map((run) => run.parent?.id ?? "").toSorted();
  parent.work(parent.steps.child("c", child.asChild).signal("go"));
  const stop = child.work(listOf(false));
  for (const id of "12") await parent.start(id);
  child.work(listOf(true));
  await stop();
  await parent.start("3");
  assert.deepEqual([log.splice(0).join(""), await needing()], ["xaxaa", ["1", "2"]]);
  await parent.runs.signal("2", "go", 1);
  assert.deepEqual(await needing(), ["1"]);
  await parent.runs.cancel("1");
  assert.deepEqual(
    [await parent.state(), log, await needing()],
    ["compensated", ["undo a", "undo x"], []],
  );
});
