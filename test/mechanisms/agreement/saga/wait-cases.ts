/** Conformance tests for the sleeps, signals and semantic locks of sagas, and for deployments. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { reasonOf, upTo } from "../../../support/shorthands.ts";
import { eventually, gate, HOUR_MS } from "../../assignment/queue/fixture.ts";
import { fails, type SagaTest } from "./fixture.ts";

export function waitCases(test: SagaTest): void {
  test("[SAG-10] a sleeping run holds no worker, and outlives it", async (make) => {
    const saga = make();
    const list = saga.steps
      .sleep("nap", { delayMs: ({ input }) => input as number })
      .step("a", saga.logged());
    const stop = saga.work(list, 1);
    await saga.runs.start(HOUR_MS, { id: "long" });
    await saga.waitFor("long", /^sleeps in nap until 2/);
    await stop();
    saga.work(list, 1);
    assert.equal(await saga.run("short", 300), "done");
    const { startedAt, endedAt } = await saga.get("short");
    assert.ok(Number(endedAt) - Number(startedAt) >= 299);
    assert.equal(reasonOf(await saga.runs.delete("long")), "open");
    await saga.runs.cancel("long");
    assert.deepEqual([await saga.end("long"), saga.log], ["compensated", ["a"]]);
  });

  test("[SAG-11] a signal is kept until the run takes it, with or without a worker", async (make) => {
    const saga = make();
    const send = async (id: number): Promise<void> => {
      await saga.runs.start(null, { id: String(id) });
      assert.deepEqual(await saga.runs.signal(String(id), "go", id), {
        ok: true,
        duplicate: false,
      });
    };
    await send(0);
    assert.deepEqual((await saga.get("0")).signals, ["go"]);
    saga.work(saga.steps.step("a", { run: () => {} }).signal("go", { timeoutMs: HOUR_MS }));
    await Promise.all([1, 2, 3, 4].map(send));
    for (const id of upTo(5))
      assert.deepEqual(await saga.runs.result(String(id)), { ok: true, results: { go: id } });
  });

  test("[SAG-11] a signal that cannot count is refused with its reason", async (make) => {
    const saga = make();
    saga.work(saga.steps.signal("first", { waitMs: 1 }).signal("second").signal("third"));
    await saga.runs.start(null, { id: "1" });
    await saga.waitFor("1", /waits for the signal second/);
    const send = async (id: string, name: string, value: number): Promise<string> => {
      const result = await saga.runs.signal(id, name, value);
      return result.ok && result.duplicate ? "duplicate" : reasonOf(result);
    };
    const calls = [
      ["2", "second", 1, "not-found"],
      ["1", "first", 1, "late"],
      ["1", "other", 1, "no-step"],
      ["1", "second", 1, "ok"],
      ["1", "second", 1, "duplicate"],
      ["1", "second", 2, "conflict"],
    ] as const;
    for (const [id, name, value, expected] of calls)
      assert.equal(await send(id, name, value), expected);
    await saga.runs.cancel("1");
    assert.equal(await send("1", "third", 1), "late");
  });

  test("[SAG-11] a signal that does not come within timeoutMs compensates the run", async (make) => {
    const saga = make();
    saga.work(saga.steps.step("a", saga.logged()).signal("approval", { timeoutMs: 50 }));
    assert.equal(await saga.run("1"), "compensated");
    assert.match((await saga.get("1")).why, /timed out while waiting for the signal approval/);
    assert.deepEqual(saga.log, ["a", "undo a"]);
  });
}

export function lockCases(test: SagaTest): void {
  for (const isLocked of [false, true])
    test(`[SAG-12] two sagas on one account ${isLocked ? "lose no update with" : "lose an update without"} a semantic lock`, async (make) => {
      const sagas = [make(), make()];
      const account = `account-of-${sagas[0]?.definition.name}`;
      let [balance, reads] = [100, 0];
      const isWaiting = async (): Promise<boolean> =>
        (await Promise.all(sagas.map((each) => each.runs.get("1")))).some((run) =>
          run?.why.includes(`waits for the lock ${account}, held by run 1 of saga saga-`),
        );
      for (const saga of sagas)
        saga.work(
          saga.steps
            .lock("account", { when: () => isLocked, names: () => [account] })
            .step("read", { run: () => (reads++, balance) })
            .step("write", {
              run: async ({ results, input }) => {
                await eventually("the other run", async () => reads === 2 || (await isWaiting()));
                balance = results.read + (input as number);
              },
            }),
        );
      await Promise.all(sagas.map((saga) => saga.run("1", 10)));
      assert.equal(balance, isLocked ? 120 : 110);
    });

  test("[SAG-12] runs that lock the same names in any order exclude each other, and all finish", async (make) => {
    const saga = make();
    const names = upTo(4).map((at) => [saga.definition.name, at]);
    let inside = 0;
    saga.work(
      saga.steps
        .lock("all", { names: ({ input }) => (input ? names : names.toReversed()) })
        .step("enter", { run: () => ++inside })
        .step("leave", { run: async () => (await setImmediate(), inside--) }),
    );
    const runs = await Promise.all(upTo(4).map((at) => saga.runs.start(at % 2 === 0)));
    for (const run of runs)
      assert.deepEqual(await run.result(), { ok: true, results: { enter: 1, leave: 1 } });
  });

  test("[SAG-12] a run that needs attention keeps its lock; waiters time out, are cancelled or follow", async (make) => {
    const saga = make();
    const names = (): string[] => [saga.definition.name];
    const hasty = make();
    saga.work(
      saga.steps.lock("l", { names }).pivot("a", { run: ({ id }) => id === "holder" && fails() }),
    );
    hasty.work(hasty.steps.lock("l", { names, timeoutMs: 50 }));
    assert.equal(await saga.run("holder"), "needs-attention");
    assert.equal(await hasty.run("1"), "compensated");
    for (const id of ["cancelled", "next"]) {
      await saga.runs.start(null, { id });
      await saga.waitFor(id, /held by run holder/);
    }
    await saga.runs.cancel("cancelled");
    await saga.runs.delete("holder");
    assert.equal(await saga.end("next"), "done");
  });
}

export function deploymentCases(test: SagaTest): void {
  test("[SAG-13] open runs keep their steps, and new runs get the newest while old workers run", async (make) => {
    const saga = make();
    const before = saga.steps.step("charge", saga.logged()).signal("go");
    const oldSteps = before.step("ship", { run: () => "old" });
    const stop = saga.work(oldSteps);
    await saga.runs.start(null, { id: "open" });
    await saga.waitFor("open", "waiting");
    const stopNew = saga.work(
      saga.steps
        .step("check", { run: () => true })
        .step("charge", saga.logged())
        .signal("go")
        .step("ship", { run: () => "new" }),
    );
    await saga.waitForWorkers(2);
    await stop();
    await saga.runs.signal("open", "go", 1);
    assert.deepEqual(await saga.runs.result("open"), { ok: true, results: { go: 1, ship: "new" } });
    // An old process restarts during the deployment.
    saga.work(oldSteps);
    await saga.waitForWorkers(2);
    const firstStepOf = async (id: string): Promise<string | undefined> => {
      await saga.runs.start(null, { id });
      await saga.waitFor(id, "waiting");
      return (await saga.get(id)).steps[0]?.name;
    };
    for (const id of upTo(3)) assert.equal(await firstStepOf(String(id)), "check");
    await stopNew();
    assert.equal(await firstStepOf("after the rollback"), "charge");
    assert.equal(saga.log.length, 5);
  });

  test("[SAG-14] a run waits for a step or a compensation that no worker has, and says so", async (make) => {
    const saga = make();
    const stop = saga.work(
      saga.steps.step("a", saga.logged()).signal("go").step("b", saga.logged()),
    );
    for (const id of ["forward", "back"]) {
      await saga.runs.start(null, { id });
      await saga.waitFor(id, "waiting");
    }
    await stop();
    saga.work(saga.steps.step("a", { run: () => {} }));
    await saga.runs.signal("forward", "go", 1);
    await saga.runs.cancel("back");
    await saga.waitFor("forward", /step b waits for another worker: the worker has no step b/);
    await saga.waitFor(
      "back",
      /waits for another worker: the worker has no compensation for the step a/,
    );
    const { refused, versions } = await saga.runs.explain();
    assert.deepEqual([refused?.steps, versions], [2, [{ steps: ["a"], workers: 1 }]]);
    for (const [id, step] of Object.entries({ forward: "b", back: "a" }))
      await eventually(`${id} is skipped`, async () => (await saga.runs.skip(id, step)).ok);
    assert.deepEqual([await saga.end("forward"), await saga.end("back")], ["done", "compensated"]);
    assert.equal((await saga.runs.explain()).refused, undefined);
  });

  test("[SAG-14] a run whose input the workers refuse is cancelled without a compensation", async (make) => {
    const refusing = {
      "~standard": {
        version: 1,
        vendor: "test",
        validate: () => ({ issues: [{ message: "no" }] }),
      },
    };
    const saga = make({ input: refusing } as never);
    await saga.unchecked.start(null, { id: "1" });
    saga.work(saga.steps.step("a", saga.logged()));
    await saga.waitFor("1", /the input does not match the worker's schema: no/);
    await saga.runs.cancel("1");
    assert.deepEqual([await saga.end("1"), saga.log], ["compensated", []]);
  });

  test("[SAG-14] a compensation that a later release has added is not skipped by an old worker", async (make) => {
    const saga = make();
    const release = (pay: Parameters<typeof saga.steps.step>[1]) =>
      saga.steps.signal("go").step("pay", pay).signal("never");
    let stop = saga.work(release({ run: () => {} }));
    await saga.runs.start(null, { id: "1" });
    await saga.waitFor("1", /signal go/);
    await stop();
    stop = saga.work(release(saga.logged()));
    await saga.runs.signal("1", "go", true);
    await saga.waitFor("1", /signal never/);
    await stop();
    saga.work(release({ run: () => {} }));
    await saga.runs.cancel("1");
    await saga.waitFor("1", /the worker has no compensation for the step pay/);
  });

  test("[SAG-16] another worker repeats a step whose worker was shut down, with the same key", async (make) => {
    const saga = make();
    const [started, keys] = [gate(), [] as string[]];
    const first = saga.steps.step("a", saga.logged());
    const stop = saga.work(
      first.step("b", {
        run: async ({ key, signal }) => {
          keys.push(key);
          started.open();
          await new Promise((_, reject) => signal.addEventListener("abort", reject));
        },
      }),
    );
    await saga.runs.start(null, { id: "1" });
    await started.opened;
    await stop();
    saga.work(first.step("b", { run: ({ key }) => keys.push(key) }));
    assert.deepEqual([await saga.end("1"), saga.log, keys[1]], ["done", ["a"], keys[0]]);
  });

  for (const isCancelled of [false, true])
    test(`[SAG-16] the step of a worker that goes silent is ${isCancelled ? "compensated after a cancellation" : "repeated"}`, async (make) => {
      const saga = make();
      await saga.runs.start(null, { id: "1" });
      await saga.claimAndGoSilent("a");
      if (isCancelled) await saga.runs.cancel("1");
      saga.work(saga.steps.step("a", saga.logged()));
      const expected = isCancelled ? ["compensated", "undo a"] : ["done", "a"];
      assert.deepEqual([await saga.end("1"), ...saga.log], expected);
    });
}
