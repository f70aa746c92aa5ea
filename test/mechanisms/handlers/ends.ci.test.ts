/** Tests that a failure for good is final, and that it reaches a listener. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../../src/base/errors.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { define, steps } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { checkQueue } from "../assignment/queue/invariants.ts";
import { observed } from "./observed.ts";

const HOUR_MS = 3_600_000;
const retry = { attempts: 1 };
const policy = { claimMs: 2_000, keepResultMs: HOUR_MS, retry };
const never = new Promise<never>(() => {});

function listener() {
  const told: string[] = [];
  const onError = (error: unknown, work: object, { isFinal }: { readonly isFinal: boolean }) => {
    const { payload, id, plannedAt } = work as Record<string, unknown>;
    const what = String(payload ?? id ?? (plannedAt && "run"));
    told.push(`${what} ${isFinal ? "final" : "not final"}: ${String(error)}`);
  };
  return { told, onError };
}

test("[WRK-13] a job that has failed by lost claims stays failed, and so does its parent", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("j", policy);
  await jobs.add("parent", { children: [{ payload: "blocks" }] });
  for (let n = 0; n < 3; n++) {
    const process = await world.another(`p${n}`);
    const block = (): Promise<void> => (process.pause(10_000), world.clock.sleep(10_000));
    process.q.queue("j", policy).work(block, { onError: () => {} });
  }
  const result = await world.clock.runUntil(jobs.result("#2"));
  assert.match(result.ok ? "" : result.why, /blocked its event loop/);
  await world.clock.advance(20_000);
  const { state, history = [] } = (await jobs.get("#2")) ?? {};
  const children = [];
  for await (const child of jobs.children("#1")) children.push(child.state);
  assert.deepEqual([state, children], ["failed", ["failed"]]);
  const succeeded = history.filter(({ error }) => error === undefined);
  assert.deepEqual([history.length, succeeded.map(({ attempt }) => attempt)], [4, [3]]);
  await checkQueue(world.q, "j");
});

test("[WRK-13] complete does not revive a job that has failed by lost claims", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", policy);
  await jobs.add(1);
  let claimId = "";
  for (let n = 0; n < 3; n++) {
    claimId = (await jobs.claim()).jobs[0]?.claimId ?? "";
    await world.clock.advance(2_100);
  }
  const late = await jobs.complete(claimId);
  assert.deepEqual([late.ok || late.reason, (await jobs.get("#1"))?.state], ["lost", "failed"]);
});

test("[WRK-13] [WRK-14] a step that has failed by lost claims stays failed, and onError gets it", async () => {
  await using world = await virtual({ strict: true });
  const [Order, { told, onError }] = [define.saga("order", { claimMs: 2_000 }), listener()];
  for (let n = 0; n < 5; n++) {
    const process = await world.another(`p${n}`);
    const run = (): Promise<void> => (process.pause(20_000), world.clock.sleep(20_000));
    process.q.saga(Order).work(steps(Order).step("pack", { run }), { onError });
  }
  await world.q.saga(Order).start(1, { id: "r" });
  await world.clock.advance(60_000);
  assert.equal((await world.q.saga(Order).get("r"))?.state, "compensated");
  assert.match(told.join(), /^r final: Error: the worker stopped reporting[^,]*,[^,]*,[^,]*$/);
});

for (const keepFailedMs of [2 * HOUR_MS, undefined])
  test(`[WRK-14] one later worker gets a job that has failed by lost claims, with keepFailedMs ${keepFailedMs}`, async () => {
    await using world = await virtual({ strict: true });
    const [jobs, { told, onError }] = [world.q.queue("j", { ...policy, keepFailedMs }), listener()];
    await jobs.add("poison");
    for (let n = 0; n < 3; n++) {
      await jobs.claim();
      await world.clock.advance(2_100);
    }
    await world.clock.advance(HOUR_MS);
    for (let n = 0; n < 3; n++) jobs.work(() => {}, { onError });
    await world.clock.advance(100_000);
    assert.equal(told.length, 1);
    assert.match(told.join(), /^poison final: Error: the worker stopped reporting/);
  });

test("[WRK-14] an idle worker gets a parent that its child has failed", async () => {
  await using world = await virtual({ strict: true });
  const [jobs, { told, onError }] = [world.q.queue("j", policy), listener()];
  await jobs.add("parent", { children: [{ payload: "child" }] });
  jobs.work(() => Promise.reject("no"), { onError });
  await world.clock.advance(100);
  assert.deepEqual(told, ["child final: no", "parent final: Error: child #2 of j failed: no"]);
});

test("[WRK-14] a step whose result does not fit into its run reaches onError", async () => {
  await using world = await virtual({ strict: true });
  const [Order, { told, onError }] = [define.saga("order"), listener()];
  const large = { run: () => "x".repeat(150_000) };
  world.q.saga(Order).work(steps(Order).step("a", large).step("b", large), { onError });
  await world.clock.runUntil((await world.q.saga(Order).start(1, { id: "r" })).result());
  assert.equal(told.length, 1);
  assert.match(told.join(), /^r final: Error: the handler succeeded, but its result cannot be/);
});

test("[WRK-14] a scheduled run that has failed by lost claims reaches onError", async () => {
  await using world = await virtual();
  const [options, { told, onError }] = [{ delayMs: 1, claimMs: 1_000 }, listener()];
  for (let n = 0; n < 3; n++) {
    const process = await world.another("dying");
    process.q.schedule("s", options).work(() => (process.kill(), never), { onError });
    await world.clock.advance(1_500);
  }
  const workers = [1, 2].map(() => world.q.schedule("s", options).work(() => {}, { onError }));
  await world.clock.runUntil(Promise.all(workers.map(({ done }) => done)));
  assert.equal(told.length, 1);
  assert.match(told.join(), /^run final: Error: the worker stopped reporting/);
});

for (const kind of ["queue", "schedule"])
  test(`[WRK-14] if a process dies in onError, another worker of the ${kind} gets the failure`, async () => {
    await using world = await virtual();
    const [process, { told, onError }] = [await world.another("dying"), listener()];
    const work = (q: typeof process.q, options: { readonly onError: typeof onError }): unknown =>
      kind === "queue"
        ? q.queue("j").work(() => Promise.reject("no"), options)
        : q.schedule("s", { delayMs: 1, retry }).work(() => Promise.reject("no"), options);
    await world.q.queue("j", policy).add("run");
    work(process.q, { onError: () => process.kill() });
    await world.clock.advance(100);
    work(world.q, { onError });
    await world.clock.advance(91_000);
    assert.deepEqual(told, ["run final: Error: no"]);
  });

test("[WRK-13] onError does not call a failure final if another worker has the job", async () => {
  await using world = await virtual();
  const [process, { told, onError }] = [await world.another("slow"), listener()];
  await world.q.queue("j", policy).add("job");
  const work = async (): Promise<void> => {
    process.pause(5_000);
    await world.clock.sleep(5_000);
    throw new Error("late");
  };
  process.q.queue("j", policy).work(work, { onError });
  await world.clock.advance(100);
  world.q.queue("j", policy).work(() => {});
  await world.clock.advance(10_000);
  const state = (await world.q.queue("j").get("#1"))?.state;
  assert.deepEqual([state, told], ["done", ["job not final: Error: late"]]);
});

for (const keepFailedMs of [0, 48 * HOUR_MS])
  test(`[WRK-14] a failure that no worker takes expires, with keepFailedMs ${keepFailedMs}`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("j", { retry, keepFailedMs });
    await jobs.add(1);
    await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "no");
    const notices = async () => (await world.q.kv.range({ prefix: "q/j/!" })).entries.length;
    const before = await notices();
    await world.clock.advance(50 * HOUR_MS);
    assert.deepEqual([before, await notices()], [1, 0]);
  });

test("[WRK-14] onError gets the handler's own error once, although the reply to its report is lost", async () => {
  await using world = await virtual();
  const [{ on, state }, { told, onError }] = [observed(world.q), listener()];
  let reports = 0;
  state.around = async (args, call) => {
    const reply = await call();
    if (!args.includes('"is":"failed"') || ++reports > 1) return reply;
    throw fail("TIMEOUT", { object: "test", what: "had no reply", remedy: "" });
  };
  await world.q.queue("j", policy).add("job");
  queue(on, "j").work(() => Promise.reject("no"), { onError });
  await world.clock.advance(5_000);
  assert.deepEqual([reports, told], [2, ["job final: no"]]);
});
