/** Conformance tests for rounds, items and child runs. */
import assert from "node:assert/strict";
import { reasonOf, take, upTo } from "../../../support/shorthands.ts";
import { eventually, gate } from "../../assignment/queue/fixture.ts";
import { fails, type SagaTest } from "./fixture.ts";

export function itemCases(test: SagaTest): void {
  test("[SAG-50] each round has its own key and attempts, and one compensation gets all keys", async (make) => {
    const [saga, keys] = [make(), new Set<string>()];
    const undone: unknown[] = [];
    saga.work(
      saga.steps.repeat<"pages", number>("pages", {
        retry: { attempts: 2, minMs: 1 },
        run: ({ round, attempt, previous = 0, key }) => {
          keys.add(key);
          saga.log.push(`${round}.${attempt} after ${previous}`);
          return round === 3 || (round === 2 && attempt === 1) ? fails() : previous + 10;
        },
        until: () => false,
        delayMs: 1,
        compensate: (last) => undone.push([last.result, ...last.keys]),
      }),
    );
    assert.equal(await saga.run("1"), "compensated");
    assert.equal(
      saga.log.join(),
      "1.1 after 0,2.1 after 10,2.2 after 10,3.1 after 20,3.2 after 20",
    );
    assert.deepEqual([keys.size, undone], [3, [[20, ...[...keys].toReversed()]]]);
    const attempts = (await saga.get("1")).history.filter(({ action }) => action === "run");
    assert.equal(attempts.length, 3);
  });

  test("[SAG-51] items run within their concurrency, and their results are in the order of the list", async (make) => {
    const [saga, keys, held] = [make(), new Set<string>(), gate()];
    saga.work(
      saga.steps.each("all", {
        items: () => (saga.log.push("listed"), upTo(40)),
        concurrency: 10,
        retry: { attempts: 2, minMs: 1 },
        run: async ({ item, key, attempt }) => {
          keys.add(key);
          await held.opened;
          return item < 3 && attempt === 1 ? fails() : [item, attempt];
        },
      }),
    );
    const run = await saga.runs.start(null);
    await eventually("10 items", () => keys.size >= 10);
    assert.deepEqual((await saga.get(run.id)).steps[0]?.items?.states, {
      pending: 30,
      running: 10,
    });
    held.open();
    const all = upTo(40).map((item) => [item, item < 3 ? 2 : 1]);
    assert.deepEqual(await run.result(), { ok: true, results: { all } });
    assert.deepEqual([keys.size, saga.log], [40, ["listed"]]);
    assert.equal(reasonOf(await saga.runs.delete(run.id)), "ok");
  });

  test("[SAG-52] a failed item stops the list, and a failed compensation keeps its place", async (make) => {
    const saga = make();
    let broken = 1;
    saga.work(
      saga.steps.step("a", saga.logged()).each("all", {
        items: () => upTo(5),
        concurrency: 1,
        run: ({ item }) => (saga.log.push(`${item}`), item === 2 ? fails() : `r${item}`),
        compensate: ({ item, result }) =>
          item === broken ? fails() : saga.log.push(`undo ${result ?? item}`),
      }),
    );
    assert.equal(await saga.run("1"), "needs-attention");
    assert.deepEqual(saga.log.splice(0), ["a", "0", "1", "2", "undo 2"]);
    broken = -1;
    await saga.runs.retry("1");
    assert.deepEqual(
      [await saga.end("1"), saga.log],
      ["compensated", ["undo r1", "undo r0", "undo a"]],
    );
  });

  test("[SAG-53] a list of nearly 1 MB runs beside a large input", async (make) => {
    const saga = make();
    const items = () => upTo(15).map(() => "x".repeat(65_534));
    saga.work(saga.steps.each("all", { items, run: ({ item }) => item.length }));
    const run = await saga.runs.start("x".repeat(260_000));
    assert.deepEqual(await run.result(), { ok: true, results: { all: Array(15).fill(65_534) } });
  });

  test("[SAG-59] an operator retries an item with its key, skips it, and skips all that fail", async (make) => {
    const [saga, keys] = [make(), new Set<string>()];
    saga.work(
      saga.steps.pivot("pivot", { run: () => {} }).each("all", {
        items: () => upTo(6),
        concurrency: 1,
        run: ({ item, key }) => (
          keys.add(key),
          saga.log.push(`${item}`),
          item % 2 ? fails() : item
        ),
      }),
    );
    assert.equal(await saga.run("1"), "needs-attention");
    await saga.runs.retry("1");
    assert.deepEqual([await saga.end("1"), saga.log.join("")], ["needs-attention", "011"]);
    for (const duplicate of [false, true]) {
      assert.deepEqual(await saga.runs.skip("1", "all", { item: 1, result: 10 }), {
        ok: true,
        duplicate,
      });
      assert.deepEqual([await saga.end("1"), saga.log.join("")], ["needs-attention", "01123"]);
    }
    await saga.runs.skip("1", "all");
    assert.deepEqual(await saga.runs.result("1"), {
      ok: true,
      results: { all: [0, 10, 2, null, 4, null] },
    });
    assert.equal(keys.size, 6);
  });

  test("[SAG-61] a run compensates at its time limit", async (make) => {
    const saga = make({ runTimeoutMs: 200 });
    saga.work(saga.steps.signal("never"));
    assert.equal(await saga.run("1"), "compensated");
    assert.match((await saga.get("1")).why, /longer than 200 ms/);
  });
}

export function childCases(test: SagaTest): void {
  test("[SAG-54] a child has its parent's tenant, and the parent needs attention and continues with it", async (make) => {
    const [parent, child] = [make(), make()];
    parent.work(parent.steps.child("c", { saga: child.definition, input: () => 7 }));
    child.work(
      child.steps
        .step(
          "a",
          child.logged(({ input, tenant }) => [input, tenant]),
        )
        .pivot("b", { run: fails }),
    );
    await parent.runs.start(null, { id: "1", tenant: "acme" });
    assert.equal(await parent.end("1"), "needs-attention");
    assert.match((await parent.get("1")).why, /needs attention: step b failed/);
    await child.runs.skip(await parent.childOf("1", "c"), "b");
    await parent.waitFor("1", "done");
    assert.deepEqual(await parent.runs.result("1"), {
      ok: true,
      results: { c: { a: [7, "acme"] } },
    });
    assert.equal((await take(child.runs.list())).length, 1);
  });

  test("[SAG-55] a compensated child makes its parent compensate, with the open and the finished children", async (make) => {
    const [parent, child] = [make(), make()];
    parent.work(
      parent.steps.each("c", {
        items: () => upTo(3),
        saga: child.definition,
        input: ({ item }) => item,
      }),
    );
    child.work(
      child.steps
        .lock("lock", { names: ({ id }) => [id] })
        .step("a", child.logged())
        .signal("go"),
    );
    await parent.runs.start(null, { id: "1" });
    const ids = await Promise.all(upTo(3).map((index) => parent.childOf("1", "c", index)));
    for (const id of ids) await child.waitFor(id, /waits for the signal/);
    const [finished = "", cancelled = ""] = ids;
    await child.runs.signal(finished, "go", 1);
    assert.deepEqual(await child.runs.result(finished), {
      ok: true,
      results: { go: 1 },
      isProvisional: true,
    });
    await child.runs.cancel(cancelled);
    assert.equal(await parent.end("1"), "compensated");
    for (const id of ids) assert.equal((await child.get(id)).state, "compensated");
    assert.deepEqual(child.log.slice(3), Array(3).fill("undo a"));
  });
}
