/** Sagas whose steps wait for other services, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, type EndContext, JobError, Snooze, steps } from "../../../../src/sdk/index.ts";
import { checkSaga, virtual } from "../../../../src/testing/index.ts";
import { take, upTo } from "../../../support/shorthands.ts";
import { checkInvariants, checkQueue, readQueue } from "../../assignment/queue/invariants.ts";

const MINUTE_MS = 60_000;
const QUIET = { onError: () => {} };
const never = (): Promise<never> => new Promise(() => {});

test("[SAG-76] two minutes of 429 compensate no run", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga<number[]>("doc");
  const [runs, errors] = [q.saga(Doc), new Array<unknown>()];
  const run = (): void => {
    if (clock.elapsedMs < 2 * MINUTE_MS) throw new Snooze({ delayMs: 10_000, reason: "429" });
  };
  const list = steps(Doc).each("call", { items: ({ input }) => input, run });
  runs.work(list, { onError: (error) => errors.push(error) });
  for (const n of upTo(10)) await runs.start(upTo(5), { id: `${n}` });
  await clock.advance(MINUTE_MS + 500);
  assert.match((await runs.get("0"))?.why ?? "", /5 waiting; item 0 of step call snoozes: 429/);
  await clock.advance(2 * MINUTE_MS);
  assert.deepEqual([(await runs.explain()).done, errors], [10, []]);
});

test("[SAG-76] a step can pause its saga until resume, and counts as begun", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [Doc, log] = [define.saga("doc"), new Array<string>()];
  const runs = q.saga(Doc);
  const run = ({ id }: { id: string }): void => {
    if (log.push(id) === 1) throw new Snooze({ delayMs: 60 * MINUTE_MS, pause: "queue" });
  };
  runs.work(steps(Doc).step("call", { run, compensate: ({ id }) => log.push(`undo ${id}`) }));
  await runs.start(1, { id: "a" });
  await clock.advance(100);
  await runs.start(1, { id: "b" });
  await clock.advance(MINUTE_MS);
  assert.partialDeepStrictEqual((await runs.explain()).pauses, [{ id: "a" }]);
  assert.match((await runs.get("b"))?.why ?? "", /waits for the end of a pause/);
  await runs.cancel("a");
  await runs.resume();
  await clock.advance(100);
  assert.deepEqual(log, ["a", "undo a", "b"]);
});

test("[SAG-71] 20 customers share the rate of a step, and the wait counts against no timeout", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga<number>("doc", { tenant: String });
  const starts: { atMs: number; tenant: number }[] = [];
  const list = steps(Doc)
    .step("split", { run: () => upTo(6) })
    .each("model", {
      items: ({ results }) => results.split,
      rate: "30/min",
      run: ({ input }) => (starts.push({ atMs: clock.elapsedMs, tenant: input }), clock.sleep(500)),
    });
  for (const name of ["a", "b"])
    (await world.another(name)).q.saga(Doc).work(list, { concurrency: 32 });
  for (const n of upTo(20)) await q.saga(Doc).start(n, { id: `${n}` });
  await clock.advance(30_000);
  assert.match(
    (await q.saga(Doc).get("19"))?.why ?? "",
    /waits for the step's rate or concurrency/,
  );
  checkInvariants(await readQueue(q, "doc", "saga"), "saga/doc/");
  await clock.advance(3 * MINUTE_MS);
  assert.equal((await q.saga(Doc).explain()).done, 20);
  for (const [at, { atMs }] of starts.slice(30).entries())
    assert.ok(atMs - (starts[at]?.atMs ?? 0) >= MINUTE_MS, `start ${at + 30}`);
  assert.ok(
    new Set(starts.slice(30, 50).map(({ tenant }) => tenant)).size >= 15,
    "tenants take turns",
  );
  await clock.advance(2 * MINUTE_MS);
  assert.deepEqual(
    (await readQueue(q, "doc", "saga")).filter(({ key }) => key.includes("/G")),
    [],
  );
});

test("[SAG-71] the concurrency of a step holds across processes, also when one is killed", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga("doc");
  const [running, processes] = [
    new Set<string>(),
    [await world.another("a"), await world.another("b")],
  ];
  let peak = 0;
  for (const [n, each] of processes.entries()) {
    const run = async ({ id }: { id: string }): Promise<void> => {
      peak = Math.max(peak, running.add(`${n} ${id}`).size);
      await clock.sleep(1_000);
      running.delete(`${n} ${id}`);
    };
    each.q.saga(Doc).work(
      steps(Doc)
        .step("call", { run, concurrency: 3 })
        .step("next", { run: () => {} }),
    );
  }
  for (const n of upTo(30)) await q.saga(Doc).start(n, { id: `${n}` });
  await q.saga(Doc).cancel("20");
  await clock.advance(2_500);
  processes[0]?.kill();
  await clock.advance(2 * MINUTE_MS);
  assert.deepEqual([peak, (await q.saga(Doc).explain()).done], [3, 29]);
  checkInvariants(await readQueue(q, "doc", "saga"), "saga/doc/");
});

const Ocr = define.queue<string, string>("ocr", { retry: { attempts: 1 } });

function withJobStep(log: unknown[]) {
  const Doc = define.saga<string>("doc");
  const list = steps(Doc)
    .job("ocr", {
      queue: Ocr,
      payload: ({ input }) => input,
      compensate: ({ result, cause }) => log.push(`undo ${result} ${cause.reason}`),
    })
    .step("store", { run: ({ results }) => void log.push(results.ocr) });
  return { Doc, list };
}

test("[SAG-72] a step waits for its job without a handler, and shows the job's progress", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const log: unknown[] = [];
  const { Doc, list } = withJobStep(log);
  const runs = q.saga(Doc);
  runs.work(list, { concurrency: 1, ...QUIET });
  for (const id of ["a", "bad"]) await runs.start(id, { id });
  await clock.advance(10 * MINUTE_MS);
  assert.equal((await runs.get("a"))?.why, "step ocr waits for job #1 of queue ocr");
  assert.equal((await q.queue(Ocr).get("#2"))?.saga, "doc");
  q.queue(Ocr).work(async ({ payload, progress }) => {
    progress("half");
    await clock.sleep(5 * MINUTE_MS);
    if (payload === "bad") throw new Error("unreadable");
    return payload.toUpperCase();
  }, QUIET);
  await clock.advance(MINUTE_MS);
  assert.partialDeepStrictEqual((await runs.get("a"))?.steps[0], {
    progress: "half",
    job: { queue: "ocr", number: "#1" },
  });
  await clock.advance(10 * MINUTE_MS);
  assert.deepEqual(log, ["A", "undo undefined failed"]);
  assert.match((await runs.get("bad"))?.why ?? "", /its job has failed: .*unreadable/);
  assert.equal(
    (await q.queue(Ocr).stats()).reduce((sum, { added }) => sum + added, 0),
    2,
  );
  await checkQueue(q, "ocr");
  assert.deepEqual(
    (await readQueue(q, "doc", "saga")).filter(({ key }) => /doc\/[jhmo]/.test(key)),
    [],
  );
});

test("[SAG-72] a cancellation reaches the job, and the compensation waits for its end", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const log: unknown[] = [];
  const { Doc, list } = withJobStep(log);
  const runs = q.saga(Doc);
  runs.work(list);
  q.queue(Ocr).work(async ({ payload, signal }) => {
    await clock.sleep(MINUTE_MS);
    log.push(`${payload} ends, aborted: ${signal.aborted}`);
    return payload;
  });
  for (const id of ["running", "waiting"]) await runs.start(id, { id });
  await clock.advance(1_000);
  for (const id of ["running", "waiting"]) await runs.cancel(id);
  await clock.advance(1_000);
  assert.deepEqual(log.splice(0), ["undo undefined cancelled"]);
  await clock.advance(2 * MINUTE_MS);
  assert.deepEqual(log, ["running ends, aborted: true", "undo running cancelled"]);
  assert.equal((await runs.explain()).compensated, 2);
});

test("[SAG-72] after the pivot, retry adds the job again", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga("doc");
  const runs = q.saga(Doc);
  runs.work(
    steps(Doc)
      .pivot("pay", { run: () => {} })
      .job("ocr", { queue: Ocr, payload: () => "a" }),
    QUIET,
  );
  q.queue(Ocr).work(({ id }) => (id === "#1" ? assert.fail("down") : id), QUIET);
  await runs.start(1, { id: "r" });
  assert.partialDeepStrictEqual(await clock.runUntil(runs.result("r")), {
    reason: "needs-attention",
  });
  await runs.retry("r");
  assert.deepEqual(await clock.runUntil(runs.result("r")), { ok: true, results: { ocr: "#2" } });
});

test("[SAG-72] [SAG-74] checkSaga runs job steps and the end hook", async () => {
  const Doc = define.saga<string>("doc");
  const { scenarios } = await checkSaga(Doc, {
    input: "a",
    setup: (q) => {
      let row = "open";
      q.queue(Ocr).work(({ payload }) => payload);
      return {
        steps: steps(Doc)
          .job("ocr", { queue: Ocr, payload: ({ input }) => input })
          .step("store", { run: () => {} })
          .onEnd(({ state }) => (row = state)),
        invariant: ({ ok }) => row === (ok ? "done" : "compensated"),
      };
    },
  });
  assert.ok(scenarios.length > 3);
});

test("[SAG-73] follow yields progress and counts, which tell running items from waiting ones", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga("doc", { tenant: () => "t", perTenant: { concurrency: 3 } });
  const runs = q.saga(Doc);
  const list = steps(Doc)
    .step("split", { run: ({ progress }) => (progress({ page: 1 }), clock.sleep(2_500)) })
    .each("model", { items: () => upTo(40), run: () => clock.sleep(1_300) });
  await runs.start(1, { id: "r" });
  const following = take(runs.follow("r"));
  runs.work(list);
  await clock.advance(3_000);
  const { why, steps: [, model] = [] } = (await runs.get("r")) ?? {};
  assert.deepEqual(model?.items?.states, { pending: 24, running: 3, waiting: 13 });
  assert.match(why ?? "", /3 running, 13 waiting/);
  const states = (await take(runs.listItems("r", "model"))).map(({ state }) => state);
  assert.equal(states.filter((state) => state === "running").length, 3);
  const seen = await clock.runUntil(following);
  assert.ok(seen.some(({ steps: [split] }) => JSON.stringify(split?.progress) === '{"page":1}'));
  const done = seen.map(({ steps: [, each] }) => each?.items?.states.done ?? 0);
  assert.deepEqual(
    done,
    done.toSorted((a, b) => a - b),
  );
  assert.ok(new Set(done).size >= 14, String(done));
  assert.equal(seen.at(-1)?.state, "done");
});

test("[SAG-74] the end hook runs however a run ends, and it and the compensations get the reason", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga<string>("doc", { runTimeoutMs: 10 * MINUTE_MS, retry: { attempts: 1 } });
  const [runs, ends, undone] = [q.saga(Doc), new Map<string, unknown>(), new Set<string>()];
  const compensate = ({ input, cause }: { input: string; cause: EndContext["cause"] }): void => {
    if (input === "deleted") throw new Error("cannot undo");
    undone.add(`${input} ${cause?.reason} ${cause?.step}`);
  };
  const list = steps(Doc)
    .step("first", { run: () => {}, compensate })
    .each("items", { items: () => [1], run: () => {}, compensate })
    .step("check", {
      run: ({ input }) => {
        if (input === "failed" || input === "deleted") throw new JobError("no", { retry: false });
      },
    })
    .signal("approval", { when: ({ input }) => input !== "done" })
    .onEnd(({ input, state, cause }) => ends.set(input, [state, cause?.reason, cause?.step]));
  await runs.start("unbegun", { id: "unbegun" });
  await runs.cancel("unbegun");
  await runs.delete("unbegun");
  runs.work(list, QUIET);
  for (const id of ["done", "failed", "cancelled", "timeout", "deleted"])
    await runs.start(id, { id });
  await clock.advance(MINUTE_MS);
  await runs.cancel("cancelled");
  await runs.delete("deleted");
  await clock.advance(10 * MINUTE_MS);
  assert.deepEqual(Object.fromEntries(ends), {
    unbegun: ["compensated", "cancelled", undefined],
    done: ["done", undefined, undefined],
    failed: ["compensated", "failed", "check"],
    cancelled: ["compensated", "cancelled", "approval"],
    timeout: ["compensated", "timeout", "approval"],
    deleted: ["deleted", "failed", "check"],
  });
  assert.deepEqual(
    [...undone],
    ["failed failed check", "cancelled cancelled approval", "timeout timeout approval"],
  );
});

test("[SAG-74] the end hook outlasts a crash and an outage, which explain reports", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga("doc");
  const [list, first, keys] = [
    steps(Doc).step("a", { run: () => {} }),
    await world.another("a"),
    new Set<string>(),
  ];
  first.q.saga(Doc).work(list.onEnd(({ key }) => (keys.add(key), never())));
  await q.saga(Doc).start(1, { id: "r" });
  await clock.advance(1_000);
  first.kill();
  const finals: unknown[] = [];
  let hasRun = false;
  const hook = ({ key }: EndContext): void => {
    keys.add(key);
    if (clock.elapsedMs < 10 * MINUTE_MS) throw new Error("database down");
    hasRun = true;
  };
  q.saga(Doc).work(list.onEnd(hook), {
    onError: (_, { action }, { isFinal }) => isFinal && finals.push(action),
  });
  await clock.advance(5 * MINUTE_MS);
  assert.match(
    (await q.saga(Doc).explain()).trouble ?? "",
    /onEnd of run r keeps failing: .*database down/,
  );
  await clock.advance(7 * MINUTE_MS);
  assert.deepEqual([hasRun, keys.size, finals], [true, 1, ["end"]]);
  assert.equal((await q.saga(Doc).explain()).trouble, undefined);
});

test("[SAG-75] a run with a priority passes the larger runs of its tenant", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Doc = define.saga<number>("doc");
  const runs = q.saga(Doc);
  const list = steps(Doc).each("model", {
    items: ({ input }) => upTo(input),
    run: () => clock.sleep(1_000),
  });
  runs.work(list, { concurrency: 2 });
  for (const n of upTo(5)) await runs.start(20, { id: `large-${n}` });
  await clock.advance(1_500);
  await runs.start(1, { id: "small", priority: 1 });
  await clock.advance(3_000);
  assert.partialDeepStrictEqual(await runs.get("small"), { state: "done", priority: 1 });
  await assert.rejects(runs.start(1, { priority: 101 }), /priority is 101/);
});
