/** Tests how queue and schedule workers handle and log handler errors and a full store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { schedule } from "../../../src/mechanisms/assignment/schedule/schedule.ts";
import { connect } from "../../../src/sdk/connect.ts";
import { define } from "../../../src/sdk/define.ts";
import { virtual } from "../../../src/testing/index.ts";
import { observed } from "../handlers/observed.ts";

const full = (): Promise<never> =>
  Promise.reject(fail("QUOTA", { object: "test", what: "is full", remedy: "Wait." }));

test("[QUE-36] any value that a handler throws is stored as readable text and logged", async () => {
  const warned: string[] = [];
  await using q = await connect("memory:", { logger: { warn: (line) => warned.push(line) } });
  const jobs = q.queue(define.queue<number>("j", { retry: { attempts: 1 }, keepResultMs: 60_000 }));
  const cases: readonly (readonly [unknown, string])[] = [
    [new Error("fetch", { cause: new Error("refused") }), "Error: fetch; caused by Error: refused"],
    [
      ["4", "3", "2", "1", "0"].reduce((cause, at) => new Error(at, { cause }), new Error("root")),
      "Error: 0; caused by Error: 1; caused by Error: 2; caused by 2 more errors; caused by Error: root",
    ],
    [
      new SuppressedError(new Error("close"), new Error("query"), "both"),
      "SuppressedError: both; caused by Error: close; caused by Error: query",
    ],
    [{ status: 500 }, '{"status":500}'],
    [Object.create(null), "an object that cannot be shown"],
  ];
  jobs.work(({ payload }) => {
    throw cases[payload]?.[0];
  });
  for (const [at, [, why]] of cases.entries()) {
    const { id } = await jobs.add(at);
    assert.deepEqual(await jobs.result(id), { ok: false, reason: "failed", why });
  }
  assert.equal(warned.length, cases.length);
  assert.match(
    warned[0] ?? "",
    /^queue j: job #1, attempt 1 of 1, failed for good: .*refused\n.*errors\.test/,
  );
});

test("[QUE-36] a job that times out and a scheduled run that throws are logged once each", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const jobs = queue(on, define.queue("j", { retry: { attempts: 1 }, timeoutMs: 100 }));
  await jobs.add(1);
  jobs.work(() => world.clock.sleep(200).then(() => assert.fail("late")));
  schedule(on, "s", { everyMs: 1_000 }).work(() => assert.fail("broken"));
  await world.clock.advance(1_500);
  assert.equal(state.lines.length, 2);
  assert.match(state.lines.join("\n"), /longer than 100 ms.*\nschedule s: .*broken/);
});

test("[QUE-37] queue and schedule workers wait while the store is full, then resume", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  await world.q.queue("j").add(1);
  state.around = full;
  const ran = new Set<string>();
  queue(on, "j").work(() => ran.add("job"));
  schedule(on, "s", { everyMs: 1_000 }).work(() => ran.add("run"));
  await world.clock.advance(30_000);
  assert.equal(state.lines.filter((line) => line.includes("QUOTA")).length, 2);
  state.around = (_, call) => call();
  await world.clock.advance(15_000);
  assert.deepEqual(ran, new Set(["job", "run"]));
});

test("[QUE-5] the handler is not called if the job's claim has already expired", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  await world.q.queue("j").add(1);
  const validate = async (value: unknown) => {
    state.around = full;
    await world.clock.sleep(5_000);
    return { value };
  };
  const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
  let calls = 0;
  queue(on, define.queue("j", { claimMs: 1_000, payload })).work(() => calls++);
  await world.clock.advance(6_000);
  assert.deepEqual([state.around, calls], [full, 0]);
});

test("[QUE-27] add(name, data, options) throws INVALID instead of dropping the data", async () => {
  await using world = await virtual();
  const fromJavaScript = ["sync", { id: "7" }, {}] as unknown as [string];
  await assert.rejects(world.q.queue("j").add(...fromJavaScript), { code: "INVALID" });
});

test("[SCH-3] any value that a run throws is stored as short text, and the schedule continues", async () => {
  await using world = await virtual();
  const cases: readonly (readonly [unknown, string])[] = [
    ["x".repeat(5e6), `${"x".repeat(500)}…${"x".repeat(499)}`],
    [Object.create(null), "an object that cannot be shown"],
    [new AggregateError([new Error("refused")]), "AggregateError; caused by Error: refused"],
  ];
  const report = world.q.schedule("s", { everyMs: 1_000, retry: { attempts: 1 } });
  let runs = 0;
  report.work(() => {
    throw cases[runs++]?.[0];
  });
  await world.clock.advance(500);
  for (const [, error] of cases) {
    await world.clock.advance(1_000);
    assert.equal((await report.explain()).last?.error, error);
  }
});
