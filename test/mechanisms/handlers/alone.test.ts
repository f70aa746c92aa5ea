/** Tests the defence against jobs that kill their process, and that it ends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ClaimOptions } from "../../../src/mechanisms/assignment/queue/claim-types.ts";
import { virtual } from "../../../src/testing/index.ts";
import { checkQueue } from "../assignment/queue/invariants.ts";
import { onError } from "./subjects.ts";

type World = Awaited<ReturnType<typeof virtual>>;
type Claimer = { claim(options: ClaimOptions): Promise<unknown> };
const never = new Promise<never>(() => {});

async function loseTwoClaims(world: World, from: Claimer): Promise<void> {
  for (let lost = 0; lost < 2; lost++) {
    await from.claim({ limit: 8, claimMs: 100 });
    await world.clock.advance(1_200);
  }
}

test("[WRK-5] a message that has failed alone, with its process alive, runs beside others again", async () => {
  await using world = await virtual();
  const box = world.q.outbox("o", { timeoutMs: 1_000, retry: { minMs: 500, maxMs: 1_000 } });
  for (let n = 0; n < 8; n++) await box.publish("hangs");
  await loseTwoClaims(world, box);
  let sent = 0;
  box.relay(({ payload }) => (payload === "hangs" ? never : sent++), { onError });
  await world.clock.advance(20_000);
  for (let n = 0; n < 20; n++) await box.publish("healthy");
  await world.clock.advance(100);
  assert.equal(sent, 20);
});

test("[QUE-14] a job that waits to run alone does not start in a paused queue", async () => {
  await using world = await virtual({ strict: true });
  const [jobs, started] = [world.q.queue<number>("j"), [] as number[]];
  await jobs.add(0);
  await loseTwoClaims(world, jobs);
  await jobs.add(30_000, { priority: 1 });
  jobs.work(({ payload }) => started.push(payload) && world.clock.sleep(payload), {
    concurrency: 2,
  });
  await world.clock.advance(300);
  await jobs.pause();
  await world.clock.advance(40_000);
  assert.deepEqual(started, [30_000]);
  await jobs.resume();
  await world.clock.advance(100);
  assert.deepEqual(started, [30_000, 0]);
  await checkQueue(world.q, "j");
});

test("[QUE-21] a job that waits to run alone uses the rate when it starts", async () => {
  await using world = await virtual({ strict: true });
  const [jobs, times] = [world.q.queue<number>("j", { rate: "1/s" }), [] as number[]];
  await jobs.add(0);
  await loseTwoClaims(world, jobs);
  await jobs.add(3_000, { priority: 1 });
  await jobs.add(0);
  jobs.work(({ payload }) => times.push(world.clock.elapsedMs) && world.clock.sleep(payload), {
    concurrency: 2,
  });
  await world.clock.advance(10_000);
  const [, second = NaN, third = NaN] = times;
  assert.ok(third - second >= 999, times.join());
});

test("[WRK-5] a job that waits to run alone holds back only one worker", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue<string>("j", { claimMs: 1_000, key: String, tenant: String });
  await jobs.add("suspect");
  await loseTwoClaims(world, jobs);
  await jobs.pause();
  await jobs.add("long");
  const started: string[] = [];
  const work = (name: string) => (job: { readonly payload: string }) =>
    started.push(`${name} ${job.payload}`) && world.clock.sleep(job.payload === "long" ? 5_000 : 0);
  // The tenant of a job that is given back goes behind the others.
  await jobs.resume();
  await jobs.release((await jobs.claim()).jobs[0]?.claimId ?? "");
  jobs.work(work("a"), { concurrency: 2 });
  await world.clock.advance(100);
  jobs.work(work("b"));
  await world.clock.advance(100);
  await jobs.add("other");
  await world.clock.advance(100);
  assert.deepEqual(started, ["a long", "b other"]);
  await checkQueue(world.q, "j");
  await world.clock.advance(5_000);
  assert.deepEqual(started.slice(2), ["a suspect"]);
});

for (const first of ["suspect", "other"])
  test(`[WRK-5] a worker goes on after five minutes if the ${first} job hangs`, async () => {
    await using world = await virtual();
    const [jobs, started] = [world.q.queue<string>("j", { claimMs: 600_000 }), [] as string[]];
    await jobs.add("suspect");
    await loseTwoClaims(world, jobs);
    await jobs.add("other", { priority: first === "other" ? 1 : 0 });
    await jobs.add("healthy");
    jobs.work(({ payload }) => started.push(payload) === 1 && never, { concurrency: 2 });
    await world.clock.advance(299_000);
    assert.deepEqual(started, [first]);
    await world.clock.advance(32_000);
    assert.deepEqual(started.toSorted(), ["healthy", "other", "suspect"]);
    await checkQueue(world.q, "j");
  });

test("[WRK-5] a job that kills its process slowly fails, and a long job beside it does not", async () => {
  await using world = await virtual();
  const policy = { retry: { attempts: 1 }, claimMs: 30_000, keepResultMs: 86_400_000 };
  const jobs = world.q.queue<string>("j", policy);
  for (const id of ["long", "culprit"]) await jobs.add(id, { id });
  const start = async (): Promise<void> => {
    const process = await world.another("worker");
    const handle = async ({ payload }: { readonly payload: string }): Promise<void> => {
      await world.clock.sleep(payload === "long" ? 300_000 : 90_000);
      if (payload === "long") return;
      process.kill();
      await start();
    };
    process.q.queue<string>("j", policy).work(handle, { concurrency: 2, onError });
  };
  await start();
  await world.clock.advance(1_800_000);
  const states = [(await jobs.get("long"))?.state, (await jobs.get("culprit"))?.state];
  assert.deepEqual(states, ["done", "failed"]);
});

test("[WRK-31] a job that kills its process only after its time alone fails in the end", async () => {
  await using world = await virtual();
  const policy = { retry: { attempts: 1 } };
  const jobs = world.q.queue<string>("j", policy);
  for (const id of ["culprit", "hangs"]) await jobs.add(id, { id });
  const start = async (): Promise<void> => {
    const process = await world.another("worker");
    const handle = async ({ payload }: { readonly payload: string }): Promise<void> => {
      await (payload === "culprit" ? world.clock.sleep(400_000) : never);
      process.kill();
      await start();
    };
    process.q.queue<string>("j", policy).work(handle, { concurrency: 2, drainMs: 0, onError });
  };
  await start();
  await world.clock.advance(2 * 3_600_000);
  const { state, lostClaims = Infinity } = (await jobs.get("culprit")) ?? {};
  assert.ok(state === "failed" && lostClaims <= 9, `${state} after ${lostClaims} lost claims`);
});

test("[WRK-5] a job that kills its process fails soon, although earlier jobs hang", async () => {
  await using world = await virtual();
  const policy = { retry: { attempts: 1 } };
  const jobs = world.q.queue<string>("j", policy);
  for (const id of ["hangs", "hangs too", "culprit"]) await jobs.add(id, { id });
  const start = async (): Promise<void> => {
    const process = await world.another("worker");
    const handle = async ({ payload }: { readonly payload: string }): Promise<void> => {
      await (payload === "culprit" ? world.clock.sleep(100) : never);
      process.kill();
      await start();
    };
    process.q.queue<string>("j", policy).work(handle, { concurrency: 3, drainMs: 0, onError });
  };
  await start();
  await world.clock.advance(1_800_000);
  const { failed, running } = await jobs.explain();
  assert.deepEqual([(await jobs.get("culprit"))?.state, failed, running], ["failed", 1, 2]);
});
