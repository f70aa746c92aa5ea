/**
 * Failures that users of other workflow engines have met, in virtual time: a deployment that strands
 * open runs, a signal that comes too early, and a result that cannot be stored.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import {
  define,
  steps,
  type SagaRunResult,
  type StepContext,
  type Steps,
} from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { isLong } from "../../../support/effort.ts";

const Orders = define.saga("orders", { retry: { attempts: 2 }, claimMs: 10_000 });
const none = steps(Orders);
const idsOf = (name: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${name}-${at}`);

async function open(t: TestContext) {
  const backend = await virtual();
  t.after(() => backend.close());
  const { clock } = backend;
  const runs = backend.q.saga(Orders);
  /** The calls of each run, such as `charge 2` for version 2 of the step `charge`. */
  const calls = new Map<string, string[]>();
  const note = (id: string, call: string): void => {
    calls.set(id, [...(calls.get(id) ?? []), call]);
  };
  return {
    clock,
    runs,
    callsOf: (id: string) => calls.get(id)?.join(", "),
    logged: (
      version: number,
      run: (context: StepContext<unknown, object>) => unknown = () => {},
    ) => ({
      run: (context: StepContext<unknown, object>) => {
        note(context.id, `${context.step} ${version}`);
        return run(context);
      },
      compensate: ({ id, step }: StepContext<unknown, object>) => note(id, `undo ${step}`),
    }),
    startAll: (ids: readonly string[]) => Promise.all(ids.map((id) => runs.start(null, { id }))),
    results: (ids: readonly string[], withinMs: number): Promise<SagaRunResult[]> =>
      clock.runUntil(Promise.all(ids.map((id) => runs.result(id))), { withinMs }),
    /** Starts a worker in a process of its own. */
    deploy: async <R>(list: Steps<unknown, R>, concurrency = 16) => {
      const process = await backend.another("worker");
      const stopping = new AbortController();
      const options = { concurrency, signal: stopping.signal, drainMs: 0, onError: () => {} };
      const { done } = process.q.saga(Orders).work(list, options);
      await clock.settle();
      return { kill: () => process.kill(), stop: () => (stopping.abort(), clock.runUntil(done)) };
    },
  };
}

function untilAborted({ signal }: { readonly signal: AbortSignal }): Promise<never> {
  return new Promise((_, reject) => signal.addEventListener("abort", reject));
}

for (const end of ["kill", "stop"] as const)
  test(`[SAG-13] runs that a ${end} has left after charge survive a deployment that inserts a step`, async (t) => {
    const { clock, logged, deploy, startAll, results, callsOf } = await open(t);
    const before = none.step("reserve", logged(1)).step("charge", logged(1));
    const [stopped, fresh] = [idsOf("stopped", 100), idsOf("fresh", 100)];
    const first = await deploy(before.step("ship", { ...logged(1), run: untilAborted }), 100);
    await startAll(stopped);
    await clock.settle();
    for (const id of stopped) assert.equal(callsOf(id), "reserve 1, charge 1");
    await first[end]();

    const after = none.step("reserve", logged(2)).step("check", logged(2));
    await deploy(after.step("charge", logged(2)).step("ship", logged(2)), 4);
    // An old process comes back while the new one runs.
    await deploy(before.step("ship", logged(1)), 4);
    await startAll(fresh);
    assert.ok((await results([...stopped, ...fresh], 120_000)).every(({ ok }) => ok));
    for (const id of stopped) assert.match(callsOf(id) ?? "", /^reserve 1, charge 1, ship \d$/);
    for (const id of fresh)
      assert.match(callsOf(id) ?? "", /^reserve 2, check 2, charge \d, ship \d$/);
  });

test("[SAG-13] after steps are reordered, an open run goes on and compensates in its own order", async (t) => {
  const { clock, runs, logged, deploy, startAll, results, callsOf } = await open(t);
  const [one, two] = [logged(1), logged(2)];
  const old = await deploy(none.step("a", one).step("b", one).signal("go").step("c", one));
  await startAll(["on", "back"]);
  await clock.settle();
  await old.stop();
  await deploy(none.step("c", two).step("b", two).signal("go").step("a", two));
  await runs.signal("on", "go", true);
  await runs.cancel("back");
  await results(["on", "back"], 1_000);
  assert.deepEqual(["on", "back"].map(callsOf), ["a 1, b 1, c 2", "a 1, b 1, undo b, undo a"]);
});

test("[SAG-14] after the first step is renamed, an old worker still retries it for an open run", async (t) => {
  const { clock, logged, deploy, startAll, results, callsOf } = await open(t);
  const failsOnce = logged(1, ({ attempt }) => assert.ok(attempt > 1));
  await deploy(none.step("hold", failsOnce));
  await startAll(["open"]);
  await clock.settle();
  await deploy(none.step("reserve", logged(2)));
  assert.deepEqual(await results(["open"], 60_000), [{ ok: true, results: {} }]);
  assert.equal(callsOf("open"), "hold 1, hold 1");
});

for (const worker of ["a worker", "no worker", "a worker that is killed once it has the signal"])
  test(`[SAG-11] no signal that follows start at once is missed, with ${worker}`, async (t) => {
    const { clock, runs, deploy, results } = await open(t);
    const ids = idsOf("run", isLong ? 1_000 : 100);
    const waits = none.step("first", { run: () => {} }).signal("go", { timeoutMs: 1_000 });
    const list = waits.step("use", { run: ({ results }) => results.go });
    let taken = 0;
    const hangs = waits.step("use", { run: () => new Promise(() => taken++) });
    const doomed = worker.includes("killed") ? await deploy(hangs, ids.length) : undefined;
    if (worker === "a worker") await deploy(list);
    for (const id of ids) {
      await runs.start(null, { id });
      assert.deepEqual(await runs.signal(id, "go", id), { ok: true, duplicate: false });
    }
    await clock.settle();
    assert.equal(taken, doomed ? ids.length : 0);
    doomed?.kill();
    await clock.advance(5_000);
    if (worker !== "a worker") await deploy(list);
    assert.deepEqual(
      await results(ids, 60_000),
      ids.map((id) => ({ ok: true, results: { go: id, use: id } })),
    );
    assert.equal((await runs.signal("unknown", "go", 1)).ok, false);
    assert.equal((await runs.signal("run-0", "other", 1)).ok, false);
  });

for (const limit of ["timeoutMs", "waitMs"])
  test(`[SAG-11] a signal that races ${limit} counts if and only if it is accepted`, async (t) => {
    const { clock, runs, deploy, startAll, results } = await open(t);
    await deploy(none.signal("go", { [limit]: 1_000 }));
    const ids = idsOf("run", 21);
    await startAll(ids);
    await clock.advance(990);
    const accepted: boolean[] = [];
    for (const id of ids) {
      accepted.push((await runs.signal(id, "go", true)).ok);
      await clock.advance(1);
    }
    const counted = (await results(ids, 1_000)).map((end) => end.ok && "go" in end.results);
    assert.deepEqual(counted, accepted);
    assert.deepEqual([accepted.at(0), accepted.at(-1)], [true, false]);
  });

test("[SAG-7] a result or an error that cannot be stored ends its run at once, and the worker goes on", async (t) => {
  const { runs, logged, deploy, results, callsOf } = await open(t);
  const cycle: Record<string, unknown> = {};
  cycle["self"] = cycle;
  const huge = "x".repeat(10_000_000);
  const cases: Record<string, readonly [() => unknown, RegExp]> = {
    large: [() => huge, /the result of fetch has 10000002 bytes, and the limit .* is 262144/],
    "large error": [
      () => Promise.reject(new Error(huge, { cause: cycle })),
      /^Error: x{400,499}…x{400,499}; caused by an object that cannot be shown$/,
    ],
  };
  const fetch = logged(1, ({ id }) => cases[id]?.[0]());
  await deploy(none.step("fetch", fetch), 1);
  for (const [id, [, error]] of Object.entries(cases)) {
    await runs.start(null, { id });
    const [result] = await results([id], 5_000);
    assert.ok(result?.ok === false && result.reason === "compensated", id);
    assert.match(result.error, error);
    const again = id === "large error" ? "fetch 1, " : "";
    assert.equal(callsOf(id), `fetch 1, ${again}undo fetch`);
  }
  await runs.start(null, { id: "other" });
  assert.deepEqual(await results(["other"], 5_000), [{ ok: true, results: {} }]);
});
