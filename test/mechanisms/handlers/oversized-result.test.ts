/** A refused turn takes time and renews no claim, so it must not harm the other jobs of its worker. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { virtual } from "../../../src/testing/index.ts";

const BYTES_MAX = 100_000;
const LARGE = "x".repeat(BYTES_MAX);
const LOG = Array.from({ length: 100 }, () => "y".repeat(1_500));

interface Plan {
  readonly value: unknown;
  readonly lines?: readonly string[];
  /** How often the job reports progress after its log, once a second. */
  readonly updates?: number;
}

/** Runs jobs beside a long one, behind a proxy that takes `refusalMs` to refuse a large request. */
async function runJobs(
  t: TestContext,
  plans: readonly Plan[],
  code: "TOO_LARGE" | "PERMISSION_DENIED" = "TOO_LARGE",
  refusalMs = 1_500,
) {
  await using world = await virtual();
  const { keyspace, clock } = world.q.commitment;
  const run = keyspace.run.bind(keyspace);
  let refusals = 0;
  const throughProxy: typeof run = async (procedure, args, options) => {
    if (JSON.stringify(args).length <= BYTES_MAX) return await run(procedure, args, options);
    refusals++;
    await sleep(clock, refusalMs);
    throw fail(code, { object: "the proxy", what: "refused the request", remedy: "" });
  };
  t.mock.method(keyspace, "run", throughProxy);
  const jobs = world.q.queue("jobs", { keepResultMs: 600_000 });
  const ids = ["long", ...plans.map((_, at) => `job-${at}`)];
  for (const [at, id] of ids.entries()) await world.clock.runUntil(jobs.add(at - 1, { id }));
  const finished: string[] = [];
  jobs.work(
    async ({ id, payload, signal, log, progress }) => {
      const plan = plans[payload as number];
      await sleep(clock, plan === undefined ? 60_000 : 1_000);
      for (const line of plan?.lines ?? []) log(line);
      for (let at = 0; at < (plan?.updates ?? 0); at++) {
        progress(at);
        await sleep(clock, 1_000);
      }
      finished.push(signal.aborted ? `${id} was aborted` : id);
      return plan?.value;
    },
    { concurrency: ids.length, onError: () => {} },
  );
  await world.clock.runUntil(sleep(clock, 120_000));
  assert.deepEqual(finished.toSorted(), ids.toSorted());
  const results = await world.clock.runUntil(Promise.all(ids.map((id) => jobs.result(id))));
  return { refusals, ends: results.slice(1).map((each) => (each.ok ? "done" : each.why)) };
}

test("[WRK-3] a result that no backend can store is not sent", async (t) => {
  const { refusals, ends } = await runJobs(t, [{ value: "x".repeat(5e6) }]);
  assert.match(ends.join(), /too large/);
  assert.equal(refusals, 0);
});

for (const [kind, value] of Object.entries({ text: LARGE, numbers: Array(9_000).fill(Math.PI) }))
  test(`[WRK-3] a refused result of ${kind} is sent twice, also beside small ones`, async (t) => {
    const { refusals, ends } = await runJobs(t, [{ value: 1 }, { value }, { value: 1 }]);
    assert.match(ends.join(), /^done,.*too large.*,done$/s);
    assert.equal(refusals, 2);
  });

for (const code of ["TOO_LARGE", "PERMISSION_DENIED"] as const)
  test(`[WRK-3] a burst of results that get ${code} costs no claim`, async (t) => {
    const { ends } = await runJobs(t, Array(12).fill({ value: LARGE }), code);
    for (const end of ends) assert.match(end, /too large|refused the request/);
  });

test("[WRK-3] a log that is too large costs neither a claim nor its job's result", async (t) => {
  const { ends } = await runJobs(t, [{ value: 1, lines: LOG }]);
  assert.deepEqual(ends, ["done"]);
});

for (const code of ["TOO_LARGE", "PERMISSION_DENIED"] as const)
  test(`[WRK-3] a log that gets ${code} is not sent again with each update`, async (t) => {
    const { refusals, ends } = await runJobs(t, [{ value: 1, lines: LOG, updates: 50 }], code);
    assert.deepEqual(ends, ["done"]);
    assert.ok(refusals <= 9, `${refusals} refusals`);
  });

test("[WRK-3] a renewal does not wait for the slow refusal of a log", async (t) => {
  const { ends } = await runJobs(t, Array(4).fill({ value: 1, lines: LOG }), "TOO_LARGE", 3_000);
  assert.deepEqual(ends, Array(4).fill("done"));
});
