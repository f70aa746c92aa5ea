/** A refused turn takes time. It must not harm the other jobs of its worker. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { sleep } from "../../../src/base/ports/clock.ts";
import { virtual } from "../../../src/testing/index.ts";

const BYTES_MAX = 100_000;
const LARGE = "x".repeat(BYTES_MAX);
const LOG = Array.from({ length: 100 }, () => "y".repeat(1_500));

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;

interface Plan {
  readonly value: unknown;
  readonly lines?: readonly string[];
  /** How often the job reports progress after its log, once a second. */
  readonly updates?: number;
}

const CODES = ["TOO_LARGE", "PERMISSION_DENIED"] as const;
type Code = (typeof CODES)[number] | "TIMEOUT" | "UNAVAILABLE";
type World = Awaited<ReturnType<typeof virtual>>;

const isLarge = (request: string): boolean => request.length > BYTES_MAX;

/** Injects the faults of a proxy that takes `refusalMs` to refuse some requests. */
function proxy(t: TestContext, world: World, code: Code, refusalMs: number, refuses = isLarge) {
  const { keyspace, clock } = world.q.commitment;
  const run = keyspace.run.bind(keyspace);
  const seen = { refusals: 0, passed: [] as string[] };
  const throughProxy: typeof run = async (procedure, args, options) => {
    const request = JSON.stringify(args);
    if (!refuses(request)) {
      seen.passed.push(request);
      await sleep(clock, 5);
      return await run(procedure, args, options);
    }
    seen.refusals++;
    await sleep(clock, refusalMs);
    const what = "refused the request";
    throw fail(code, { object: "the proxy", what, remedy: "", outcome: "definite" });
  };
  t.mock.method(keyspace, "run", throughProxy);
  return seen;
}

/** Runs jobs beside a long one, behind a proxy. Each must run once, and keep its claim. */
async function runJobs(
  t: TestContext,
  plans: readonly Plan[],
  code: Code = "TOO_LARGE",
  refusalMs = 1_500,
  refuses = isLarge,
) {
  await using world = await virtual();
  const { clock } = world.q.commitment;
  const warnings: string[] = [];
  Object.assign(world.q.commitment, { logger: { warn: (line: string) => warnings.push(line) } });
  const seen = proxy(t, world, code, refusalMs, refuses);
  const jobs = world.q.queue("jobs", { keepResultMs: 600_000, claimMs: 10_000 });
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
  const muted = warnings.flatMap((line) => /job-\d+(?=\S* stores no more)/.exec(line) ?? []);
  return {
    ...seen,
    warnings,
    muted,
    ends: results.slice(1).map((each) => (each.ok ? "done" : each.why)),
  };
}

test("[WRK-3] a result that no backend can store is not sent", async (t) => {
  const { refusals, ends } = await runJobs(t, [{ value: "x".repeat(5e6) }]);
  assert.match(ends.join(), /too large/);
  assert.equal(refusals, 0);
});

for (const [kind, value] of Object.entries({ text: LARGE, numbers: Array(9_000).fill(Math.PI) }))
  test(`[WRK-3] a refused result of ${kind} is sent only a few times, also beside small ones`, async (t) => {
    const { refusals, ends } = await runJobs(t, [{ value: 1 }, { value }, { value: 1 }]);
    assert.match(ends.join(), /^done,.*too large.*,done$/s);
    assert.equal(refusals, 3);
  });

for (const code of CODES)
  test(`[WRK-3] a burst of results that get ${code} costs no claim`, async (t) => {
    const { ends } = await runJobs(t, Array(12).fill({ value: LARGE }), code);
    for (const end of ends) assert.match(end, /too large|refused the request/);
  });

test("[WRK-3] a log that is too large costs neither a claim nor its job's result", async (t) => {
  const { ends } = await runJobs(t, [{ value: 1, lines: LOG }]);
  assert.deepEqual(ends, ["done"]);
});

for (const code of CODES)
  test(`[WRK-3] a log that gets ${code} is not sent again with each update`, async (t) => {
    const { refusals, ends } = await runJobs(t, [{ value: 1, lines: LOG, updates: 50 }], code);
    assert.deepEqual(ends, ["done"]);
    assert.ok(refusals <= 9, `${refusals} refusals`);
  });

test("[WRK-3] a renewal does not wait for the slow refusal of a log", async (t) => {
  const { ends } = await runJobs(t, Array(4).fill({ value: 1, lines: LOG }), "TOO_LARGE", 3_000);
  assert.deepEqual(ends, Array(4).fill("done"));
});

test("[WRK-3] slow refusals of results with a short log cost no claim", async (t) => {
  const plans = Array(4).fill({ value: LARGE, lines: ["short"] });
  const { ends, muted } = await runJobs(t, plans, "TOO_LARGE", 3_000);
  for (const end of ends) assert.match(end, /too large/);
  assert.deepEqual(muted, []);
});

test("[WRK-3] only the job whose log is refused loses it, with one warning", async (t) => {
  const lines = ["the last line", "DROP TABLE", "z".repeat(900)];
  const plans = lines.map((line) => ({ value: 1, lines: [line] }));
  const refuses = (request: string): boolean => request.includes("DROP TABLE");
  const { ends, muted, passed } = await runJobs(t, plans, "PERMISSION_DENIED", 10, refuses);
  assert.deepEqual([ends, muted], [["done", "done", "done"], ["job-1"]]);
  assert.deepEqual(
    lines.map((line) => passed.join().includes(line)),
    [true, false, true],
  );
});

test("[WRK-3] uploads that time out cost no claim while small requests pass", async (t) => {
  let left = 4;
  const refuses = (request: string): boolean => isLarge(request) && left-- > 0;
  const { ends } = await runJobs(t, [{ value: LARGE }], "TIMEOUT", 3_300, refuses);
  assert.deepEqual(ends, ["done"]);
});

test("[WRK-3] results that are too large do not make later turns smaller", async (t) => {
  const plans = [
    ...Array(8).fill({ value: LARGE }),
    ...Array(40).fill({ value: "late", updates: 30 }),
  ];
  const { passed } = await runJobs(t, plans, "TOO_LARGE", 10);
  assert.ok(passed.filter((request) => request.includes('"late"')).length <= 2);
});

for (const [code, refusalMs] of [
  ["TIMEOUT", 3_300],
  ["UNAVAILABLE", 10],
] as const)
  test(`[WRK-3] a result that often gets ${code} is kept`, async (t) => {
    let left = 20;
    const refuses = (request: string): boolean => isLarge(request) && left-- > 0;
    const { ends } = await runJobs(t, [{ value: LARGE }], code, refusalMs, refuses);
    assert.deepEqual(ends, ["done"]);
  });

test("[WRK-3] a steady stream of refused logs does not hold back outcomes", async (t) => {
  await using world = await virtual();
  proxy(t, world, "PERMISSION_DENIED", 20, (request) => request.includes("DROP TABLE"));
  const jobs = world.q.queue("jobs", { keepResultMs: 600_000, claimMs: 10_000 });
  for (let at = 0; at < 100; at++) await world.clock.runUntil(jobs.add(at, { id: `job-${at}` }));
  let started = 0;
  jobs.work(async ({ log }) => {
    started++;
    log("DROP TABLE");
    await sleep(world.q.commitment.clock, 400);
  });
  await world.clock.runUntil(jobs.result("job-0", { timeoutMs: 300_000 }));
  assert.ok(started < 20, `${started} jobs began before the first result was stored`);
});

test("[WRK-3] a refused log fails no job of another queue", async (t) => {
  await using world = await virtual();
  proxy(t, world, "PERMISSION_DENIED", 20, (request) => request.includes("DROP TABLE"));
  const queues = [0, 1, 2, 3].map((at) =>
    world.q.queue(`jobs-${at}`, { keepResultMs: 600_000, claimMs: 10_000 }),
  );
  for (const queue of queues) await world.clock.runUntil(queue.add(1, { id: "job" }));
  for (const [at, queue] of queues.entries()) {
    // The first turn is in flight, so the others share a batch.
    const ended = sleep(world.q.commitment.clock, 1_000 + at / 2);
    queue.work(async ({ log }) => {
      await ended;
      if (at === 3) log("DROP TABLE");
      return "fine";
    });
  }
  await world.clock.runUntil(sleep(world.q.commitment.clock, 8_000));
  for (const queue of queues) assert.ok((await world.clock.runUntil(queue.result("job"))).ok);
});

test("[WRK-3] a stopped worker stores all outcomes although their logs are refused", async (t) => {
  await using world = await virtual();
  const { clock } = world.q.commitment;
  proxy(t, world, "PERMISSION_DENIED", 500, (request) => request.includes("DROP TABLE"));
  const jobs = world.q.queue("jobs", { keepResultMs: 600_000, claimMs: 10_000 });
  const ids = Array.from({ length: 100 }, (_, at) => `job-${at}`);
  for (const id of ids) await world.clock.runUntil(jobs.add(1, { id }));
  const stop = new AbortController();
  clock.after(2_000, () => stop.abort());
  const { done } = jobs.work(({ log }) => sleep(clock, 1_000).then(() => log("DROP TABLE")), {
    concurrency: ids.length,
    signal: stop.signal,
  });
  await world.clock.runUntil(done);
  const found = await world.clock.runUntil(Promise.all(ids.map((id) => jobs.get(id))));
  assert.deepEqual(new Set(found.map((job) => job?.state)), new Set(["done"]));
});

test("[WRK-3] sporadic errors do not make turns small", async (t) => {
  let turns = 0;
  const refuses = (request: string): boolean => request.includes('"progress"') && ++turns % 5 === 0;
  const plans = Array(40).fill({ value: 1, lines: LOG.slice(0, 3), updates: 30 });
  const { muted } = await runJobs(t, plans, "UNAVAILABLE", 5, refuses);
  assert.deepEqual(muted, []);
  assert.ok(turns < 200, `${turns} turns`);
});

test("[WRK-3] a brief refusal of all requests drops no log", async (t) => {
  let refusals = 0;
  const refuses = (request: string): boolean =>
    (refusals > 0 || request.includes("a line")) && refusals++ < 20;
  const plans = Array(10).fill({ value: 1, lines: ["a line"] });
  assert.deepEqual((await runJobs(t, plans, "PERMISSION_DENIED", 5, refuses)).muted, []);
});

/** Starts idempotent calls of a minute each. Resolves with the number that have lost their claim. */
async function countLost({ q }: World): Promise<number> {
  const { clock } = q.commitment;
  let lost = 0;
  await Promise.all(
    Array.from({ length: 20 }, async (_, at) => {
      await sleep(clock, at * 150);
      await q.once("calls", ONCE).run(`long-${at}`, async ({ signal }) => {
        await sleep(clock, 60_000);
        lost += Number(signal.aborted);
      });
    }),
  );
  return lost;
}

for (const [what, count, refusalMs] of [
  ["refused results", 12, 2_000],
  ["a stalled result", 1, 9_500],
] as const)
  test(`[WRK-3] idempotent calls keep their claims beside ${what}`, async (t) => {
    await using world = await virtual();
    const { clock } = world.q.commitment;
    proxy(t, world, "TOO_LARGE", refusalMs);
    const large = Array.from({ length: count }, (_, at) =>
      assert.rejects(
        world.q.once("calls", ONCE).run(`large-${at}`, () => sleep(clock, 5_000).then(() => LARGE)),
        /too large/,
      ),
    );
    const [lost] = await world.clock.runUntil(Promise.all([countLost(world), ...large]));
    assert.equal(lost, 0);
  });

test("[WRK-3] an idempotent call keeps its claim if renewals fail at once for four seconds", async (t) => {
  await using world = await virtual();
  const { clock } = world.q.commitment;
  const middle = clock.monotonicMs() + 20_000;
  proxy(t, world, "UNAVAILABLE", 1, () => Math.abs(clock.monotonicMs() - middle) < 2_000);
  assert.equal(await world.clock.runUntil(countLost(world)), 0);
});
