/** Conformance tests for the steps of sagas, for cancellation, and for an operator's decisions. */
import assert from "node:assert/strict";
import { reasonOf, take, waitForAbort } from "../../../support/shorthands.ts";
import { eventually, gate } from "../../assignment/queue/fixture.ts";
import { fails, rejects, type SagaTest } from "./fixture.ts";

export function stepCases(test: SagaTest): void {
  test("[SAG-1] steps run in order, and each sees the earlier results as JSON", async (make) => {
    const saga = make();
    saga.work(
      saga.steps
        .step("a", { run: ({ input }) => ({ input, at: new Date(0) }) })
        .step("b", { run: async ({ results }) => results.a.at.slice(0, 4) })
        .pivot("c", { run: ({ results }) => Number(results.b) + 1 }),
    );
    const run = await saga.runs.start("é", { id: "ü/1" });
    const a = { input: "é", at: "1970-01-01T00:00:00.000Z" };
    assert.deepEqual(await run.result(), { ok: true, results: { a, b: "1970", c: 1971 } });
    const { history } = await saga.get("ü/1");
    assert.deepEqual(
      history.map(({ step, by }) => `${step} ${by.slice(0, 3)}`),
      ["a bob", "b bob", "c bob"],
    );
    assert.deepEqual(
      (await take(saga.runs.list({ state: "done" }))).map(({ id }) => id),
      ["ü/1"],
    );
  });

  test("[SAG-2] a failure compensates the failed step and the earlier ones, in reverse order", async (make) => {
    const saga = make({ retry: { attempts: 2, minMs: 1 } });
    const seen: unknown[] = [];
    const keys = new Set<string>();
    saga.work(
      saga.steps
        .step(
          "a",
          saga.logged(
            () => 7,
            ({ result }) => seen.push(result),
          ),
        )
        .step("b", { run: () => {} })
        .step(
          "c",
          saga.logged(
            ({ key }) => (keys.add(key), fails()),
            ({ key, result }) => (keys.add(key), seen.push(result)),
          ),
        )
        .step("d", saga.logged()),
    );
    const result = await (await saga.runs.start(undefined)).result();
    const why = "was compensated at c: Error: no";
    assert.deepEqual(result, {
      ok: false,
      reason: "compensated",
      why,
      step: "c",
      error: "Error: no",
    });
    assert.deepEqual(saga.log, ["a", "c", "c", "undo c", "undo a"]);
    assert.deepEqual([seen, keys.size], [[undefined, 7], 1]);
  });

  test("[SAG-2] a step that times out is compensated, with its key and without a result", async (make) => {
    const saga = make();
    const calls: unknown[][] = [];
    const late = gate();
    saga.work(
      saga.steps.step("charge", {
        timeoutMs: 1_000,
        run: async ({ key }) => (calls.push([key, undefined]), await late.opened, "charged"),
        compensate: ({ key, result }) => calls.push([key, result]),
      }),
    );
    assert.equal(await saga.run("1"), "compensated");
    late.open();
    assert.deepEqual([calls.length, calls[1]], [2, calls[0]]);
  });

  test("[SAG-3] only a pivot that is refused for good is compensated", async (make) => {
    const saga = make();
    const pivots: Record<string, () => unknown> = {
      rejects,
      fails,
      unstorable: () => "x".repeat(300_000),
    };
    saga.work(
      saga.steps
        .step("a", saga.logged())
        .pivot("ship", { run: ({ input }) => pivots[String(input)]?.() })
        .step("mail", saga.logged(rejects)),
    );
    assert.equal(await saga.run("1", "fails"), "needs-attention");
    assert.equal(await saga.run("2", "unstorable"), "needs-attention");
    assert.equal(await saga.run("3", "succeeds"), "needs-attention");
    assert.equal(await saga.run("4", "rejects"), "compensated");
    assert.deepEqual(saga.log, ["a", "a", "a", "mail", "a", "undo a"]);
  });

  test("[SAG-3] a pivot that is refused after an attempt in doubt needs attention", async (make) => {
    const saga = make({ retry: { attempts: 2, minMs: 1 } });
    saga.work(
      saga.steps
        .step("a", saga.logged())
        .pivot("ship", { run: ({ attempt }) => (attempt === 1 ? fails() : rejects()) }),
    );
    assert.deepEqual([await saga.run("1"), saga.log], ["needs-attention", ["a"]]);
  });

  test("[SAG-3] [SAG-9] a failure after a skipped pivot needs attention, and retryAll retries such runs", async (make) => {
    const saga = make();
    let isBroken = true;
    saga.work(
      saga.steps
        .step("a", saga.logged())
        .pivot("b", { when: () => false, run: fails })
        .step("c", { run: () => isBroken && fails() }),
    );
    assert.deepEqual(
      [await saga.run("1"), await saga.run("2")],
      ["needs-attention", "needs-attention"],
    );
    isBroken = false;
    assert.equal(await saga.runs.retryAll(), 2);
    assert.deepEqual(
      [await saga.end("1"), await saga.end("2"), saga.log],
      ["done", "done", ["a", "a"]],
    );
  });

  test("[SAG-4] start is idempotent by id, and refuses another input", async (make) => {
    const saga = make();
    const keys = new Set<string>();
    saga.work(
      saga.steps.step(
        "a",
        saga.logged(({ key }) => void keys.add(key)),
      ),
    );
    assert.equal(await saga.run("1", { x: 1, y: 2 }), "done");
    const again = await saga.runs.start({ y: 2, x: 1 }, { id: "1" });
    assert.deepEqual([again.duplicate, await again.result()], [true, { ok: true, results: {} }]);
    await assert.rejects(saga.runs.start({ x: 2 }, { id: "1" }), /exists with another input/);
    assert.equal(reasonOf(await saga.runs.delete("1")), "ok");
    assert.equal(await saga.run("1"), "done");
    assert.deepEqual([saga.log, keys.size], [["a", "a"], 2]);
  });

  test("[SAG-4] a finished run is deleted after keepMs", async (make) => {
    const saga = make({ keepMs: 1_000 });
    saga.work(saga.steps.step("a", { run: ({ input }) => input === 1 || fails() }));
    for (const id of [1, 2]) await saga.runs.start(id, { id: String(id) });
    await eventually("no runs", async () => (await take(saga.runs.list())).length === 0);
    const { done, compensated } = await saga.runs.explain();
    assert.deepEqual([done, compensated, await saga.end("1")], [0, 0, "not-found"]);
  });

  test("[SAG-5] a condition is evaluated once, and a skipped step is not compensated", async (make) => {
    const saga = make({ retry: { attempts: 2, minMs: 1 } });
    let asked = 0;
    saga.work(
      saga.steps
        .step("never", { ...saga.logged(), when: () => false })
        .step("once", { ...saga.logged(fails), when: () => ++asked === 1 }),
    );
    assert.equal(await saga.run("1"), "compensated");
    assert.deepEqual([saga.log, asked], [["once", "once", "undo once"], 1]);
  });

  test("[SAG-6] parallel steps run side by side, and the next step sees all results", async (make) => {
    const saga = make();
    const [x, y] = [gate(), gate()];
    saga.work(
      saga.steps
        .parallel({
          x: { run: async () => (x.open(), await y.opened, 1) },
          y: { run: async () => (y.open(), await x.opened, "b") },
        })
        .step("both", { run: ({ results }) => results.x.toFixed(1) + results.y.toUpperCase() }),
    );
    const result = await (await saga.runs.start(null)).result();
    assert.deepEqual(result, { ok: true, results: { x: 1, y: "b", both: "1.0B" } });
  });

  test("[SAG-6] a failed parallel step aborts the other seven, and all are compensated after they end", async (make) => {
    const saga = make();
    const started = gate();
    const results: unknown[] = [];
    const slow = saga.logged(
      async ({ signal }) => {
        if (saga.log.length === 8) started.open();
        return ((await waitForAbort(signal)) as { code: string }).code;
      },
      ({ result }) => results.push(result),
    );
    const others = Object.fromEntries("abcdefg".split("").map((name) => [name, slow]));
    const last = saga.logged(async () => {
      if (saga.log.length < 8) await started.opened;
      fails();
    });
    saga.work(saga.steps.parallel({ ...others, h: last }));
    assert.equal(await saga.run("1"), "compensated");
    assert.deepEqual(
      saga.log.slice(8),
      "hgfedcba".split("").map((name) => `undo ${name}`),
    );
    assert.deepEqual(results, Array(7).fill("CANCELLED"));
  });

  test("[SAG-7] a result that is too large fails its step once, and the run is compensated", async (make) => {
    const saga = make({ retry: { attempts: 5, minMs: 1 } });
    const huge = "x".repeat(10_000_000);
    const results = [
      () => huge,
      () => [huge, huge, huge, huge],
      () => "x".repeat(200_000),
      () => 1,
    ];
    saga.work(
      saga.steps.step("a", { run: () => "x".repeat(100_000) }).step(
        "b",
        saga.logged(({ input }) => results[input as number]?.()),
      ),
    );
    const errors = [
      /of b has 10000002 bytes.* 262144/,
      /results\.b has more than 32 million characters/,
      /200002 .* 100003 are in use/,
    ];
    for (const [at, error] of errors.entries()) {
      assert.equal(await saga.run(String(at), at), "compensated");
      assert.match((await saga.get(String(at))).why, error);
    }
    assert.equal(await saga.run("fits", 3), "done");
    assert.deepEqual(saga.log, ["b", "undo b", "b", "undo b", "b", "undo b", "b"]);
    await assert.rejects(saga.runs.start("x".repeat(300_000)), { code: "TOO_LARGE" });
  });

  test("[SAG-7] a step whose result is not JSON is done, without a result", async (make) => {
    const saga = make();
    const cycle: Record<string, unknown> = {};
    cycle["self"] = cycle;
    const results: unknown[] = [new Response("sent"), cycle, { rows: new Map([[1, 2]]) }, [1n]];
    const seen: unknown[] = [];
    const send = saga.logged(({ input }) => results[input as number]);
    const next = {
      run: (context: { results: { send: unknown } }) => void seen.push(context.results.send),
    };
    saga.work(saga.steps.step("send", send).step("next", next));
    for (const at of results.keys()) assert.equal(await saga.run(String(at), at), "done");
    assert.deepEqual(saga.log, Array(4).fill("send"));
    assert.deepEqual(seen, Array(4).fill(undefined));
  });

  test("[SAG-7] a round whose result is not JSON fails, because the next would start over", async (make) => {
    const saga = make();
    let rounds = 0;
    const run = () => ({ cursor: BigInt(++rounds) });
    saga.work(saga.steps.repeat("pages", { run, until: () => rounds > 3 }));
    assert.equal(await saga.run("1"), "compensated");
    assert.equal(rounds, 1);
  });

  test("[SAG-15] follow yields a run until it has finished", async (make) => {
    const saga = make();
    await saga.runs.start(null, { id: "1" });
    const states: string[] = [];
    for await (const run of saga.runs.follow("1")) {
      if (states.length === 0) saga.work(saga.steps.signal("go").step("a", saga.logged()));
      if (run.state === "waiting") await saga.runs.signal("1", "go", true);
      if (states.at(-1) !== run.state) states.push(run.state);
    }
    assert.deepEqual(states, ["running", "waiting", "running", "done"]);
  });
}

export function cancelCases(test: SagaTest): void {
  test("[SAG-8] cancel aborts the running step, and compensations get a signal that is not aborted", async (make) => {
    const saga = make();
    const started = gate();
    const undo = ({ signal }: { signal: AbortSignal }): void => signal.throwIfAborted();
    const waits = async ({ signal }: { signal: AbortSignal }): Promise<never> => {
      started.open();
      throw await waitForAbort(signal);
    };
    saga.work(
      saga.steps
        .step("a", saga.logged(undefined, undo))
        .step("b", saga.logged(waits, undo))
        .step("c", saga.logged()),
    );
    const run = await saga.runs.start(null, { id: "1" });
    await started.opened;
    assert.match((await saga.get("1")).why, /step b is running on bob@/);
    assert.deepEqual(await saga.runs.cancel("1", { reason: "oops" }), {
      ok: true,
      duplicate: false,
    });
    assert.equal(reasonOf(await run.result()), "compensated");
    assert.deepEqual(saga.log, ["a", "b", "undo b", "undo a"]);
    assert.deepEqual(await saga.runs.cancel("1"), { ok: true, duplicate: true });
    assert.equal((await saga.get("1")).why, "was compensated at b: cancelled: oops");
  });

  test("[SAG-8] a second cancel does not abort a compensation", async (make) => {
    const saga = make();
    const [started, cancelled] = [gate(), gate()];
    saga.work(
      saga.steps.step(
        "a",
        saga.logged(fails, async ({ signal }) => {
          started.open();
          await cancelled.opened;
          signal.throwIfAborted();
        }),
      ),
    );
    await saga.runs.start(null, { id: "1" });
    await started.opened;
    await saga.runs.cancel("1");
    cancelled.open();
    assert.equal(await saga.end("1"), "compensated");
    assert.deepEqual(saga.log, ["a", "undo a"]);
  });

  test("[SAG-8] cancel is refused once the pivot has begun, and needs no worker before the first step", async (make) => {
    const saga = make();
    await saga.runs.start(null, { id: "early" });
    await saga.runs.cancel("early");
    assert.equal(await saga.end("early"), "compensated");
    const [started, finish] = [gate(), gate()];
    saga.work(
      saga.steps
        .step("a", saga.logged())
        .pivot("b", { run: () => (started.open(), finish.opened) }),
    );
    await saga.runs.start(null, { id: "late" });
    await started.opened;
    assert.equal(reasonOf(await saga.runs.cancel("late")), "pivot");
    finish.open();
    assert.equal(await saga.end("late"), "done");
    const reasons = [await saga.runs.cancel("late"), await saga.runs.cancel("none")].map(reasonOf);
    assert.deepEqual([reasons, saga.log], [["done", "not-found"], ["a"]]);
  });
}

export function operatorCases(test: SagaTest): void {
  test("[SAG-9] after the pivot, an operator retries, skips or compensates", async (make) => {
    const saga = make();
    let isBroken = true;
    saga.work(
      saga.steps
        .step("a", saga.logged())
        .pivot("b", { run: () => (isBroken ? fails() : "booked") })
        .step("c", { run: ({ results }) => results.b }),
    );
    for (const id of ["retry", "skip", "compensate", "delete"])
      assert.equal(await saga.run(id), "needs-attention");
    const stuck = await take(saga.runs.list({ state: "needs-attention" }));
    assert.deepEqual(new Set(stuck.map(({ why }) => why)), new Set(["step b failed: Error: no"]));
    assert.equal((await saga.runs.explain()).needsAttention, 4);
    isBroken = false;
    await saga.runs.retry("retry");
    await saga.runs.skip("skip", "b", { result: "by hand" });
    await saga.runs.compensate("compensate");
    await saga.runs.delete("delete");
    assert.deepEqual(await saga.runs.result("retry"), {
      ok: true,
      results: { b: "booked", c: "booked" },
    });
    assert.deepEqual(await saga.runs.result("skip"), {
      ok: true,
      results: { b: "by hand", c: "by hand" },
    });
    assert.deepEqual(
      [await saga.end("compensate"), await saga.end("delete")],
      ["compensated", "not-found"],
    );
    assert.deepEqual(saga.log, ["a", "a", "a", "a", "undo a"]);
    assert.equal(reasonOf(await saga.runs.retry("retry")), "not-stuck");
  });

  test("[SAG-9] a failed compensation stops the earlier ones until it is retried or skipped", async (make) => {
    const saga = make();
    let isBroken = true;
    saga.work(
      saga.steps.step("a", saga.logged()).step(
        "b",
        saga.logged(fails, () => isBroken && rejects()),
      ),
    );
    for (const id of ["retry", "skip"]) assert.equal(await saga.run(id), "needs-attention");
    assert.match((await saga.get("skip")).why, /the compensation of b failed: JobError: declined/);
    assert.deepEqual(saga.log.splice(0), ["a", "b", "undo b", "a", "b", "undo b"]);
    isBroken = false;
    await saga.runs.retry("retry");
    assert.equal(await saga.end("retry"), "compensated");
    await saga.runs.skip("skip", "b");
    assert.equal(await saga.end("skip"), "compensated");
    assert.deepEqual(saga.log, ["undo b", "undo a", "undo a"]);
    const { steps } = await saga.get("skip");
    assert.deepEqual(
      steps.map(({ state }) => state),
      ["compensated", "compensation-skipped"],
    );
  });
}
