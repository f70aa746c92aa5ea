/** Conformance tests for the schemas of inputs, signals and results. */
import assert from "node:assert/strict";
import * as z from "zod";
import { define, steps } from "../../../../src/sdk/index.ts";
import type { WorkerTest } from "../../assignment/queue/fixture.ts";

/** It refuses its own output, which JSON cannot store either. */
const digits = z.string().transform(BigInt);
const typed = {
  claimMs: 3_600_000,
  input: digits,
  signals: { tip: digits },
  results: { pay: digits },
};

export function schemaCases(test: WorkerTest): void {
  test("[SAG-17] a client gets the output of the schemas of the input, the signals and the results", async ({
    a,
    b,
  }, working) => {
    const Bill = define.saga("typed", typed);
    const list = steps(Bill)
      .signal("tip")
      .step("pay", { run: ({ input, results }) => String(input + results.tip) });
    b.saga(Bill).work(list, working);
    const runs = a.saga(Bill);
    const run = await runs.start("10");
    await runs.signal(run.id, "tip", "2");
    assert.deepEqual(await run.result(), { ok: true, results: { tip: 2n, pay: 12n } });
    const inputs = [(await runs.get(run.id))?.input];
    for (const infos of [runs.list(), runs.follow(run.id)])
      for await (const { input } of infos) inputs.push(input);
    assert.deepEqual(inputs, [10n, 10n, 10n]);
  });

  test("[SAG-17] a run that the schemas refuse can be inspected, and its result throws", async ({
    a,
    b,
  }, working) => {
    const Unchecked = define.saga("foreign");
    b.saga(Unchecked).work(steps(Unchecked).step("pay", { run: () => {} }), working);
    const { id } = await b.saga(Unchecked).start(1);
    const runs = a.saga("foreign", typed);
    await assert.rejects(runs.result(id), {
      code: "INVALID",
      message: /is done, but results\.pay/,
    });
    const run = await runs.get(id);
    assert.deepEqual([run?.input, run?.mismatch?.input?.stored], [undefined, 1]);
  });

  test("[SAG-18] a refused result fails its step without a retry, and skip needs a valid one", async ({
    a,
  }, working) => {
    const Bill = define.saga("refused", typed);
    let calls = 0;
    const list = steps(Bill).pivot("pay", { when: () => true, run: () => `call ${++calls}` });
    const runs = a.saga(Bill);
    runs.work(list as never, working);
    const run = await runs.start("1");
    const end = await run.result();
    assert.match(end.ok ? "" : end.why, /succeeded.*results\.pay does not match the schema/);
    const wrong = runs.skip(run.id, "pay", { result: 5 as never });
    await assert.rejects(wrong, { code: "INVALID", outcome: "definite" });
    await runs.skip(run.id, "pay");
    assert.equal((await run.result()).ok, false);
    await runs.skip(run.id, "pay", { result: "5" });
    assert.deepEqual([await run.result(), calls], [{ ok: true, results: { pay: 5n } }, 1]);
  });

  test("[SAG-18] each of several failed steps can be skipped with its own result", async ({
    a,
  }, working) => {
    const Bill = define.saga("parallel-skip", { ...typed, results: { pay: digits, tax: digits } });
    const refused = { run: () => "no digits" };
    const runs = a.saga(Bill);
    runs.work(
      steps(Bill)
        .pivot("ship", { run: () => 1 })
        .parallel({ pay: refused, tax: refused }),
      working,
    );
    const run = await runs.start("1");
    assert.equal((await run.result()).ok, false);
    await assert.rejects(runs.skip(run.id, "ship", { result: "5" }), /unlike pay and tax/);
    await runs.skip(run.id, "tax", { result: "2" });
    await runs.skip(run.id, "pay", { result: "5" });
    assert.deepEqual(await run.result(), { ok: true, results: { ship: 1, pay: 5n, tax: 2n } });
  });

  test("[SAG-18] a schema of a result must belong to one step", async ({ a }, working) => {
    const Bill = define.saga("misspelt", typed);
    const list = steps(Bill).step("pai", { run: () => "1" });
    assert.throws(() => a.saga(Bill).work(list as never, working), /results\.pay has no step/);
    const Waits = define.saga("waits", { results: typed.results });
    assert.throws(
      () => a.saga(Waits).work(steps(Waits).signal("pay") as never, working),
      /belongs in signals/,
    );
    assert.throws(() => a.saga("s", { ...typed, results: { tip: digits } }), /in both/);
    assert.throws(() => a.saga("s", { results: z.object({}) } as never), /a schema for each name/);
  });
}
