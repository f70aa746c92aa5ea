/** Tests refused payloads and failed jobs together with rates, keys and replacements. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { JobError, type RunningJob } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { slowSchema } from "./slow-schema.ts";

const positive = slowSchema(() => Promise.resolve());

for (const way of ["work", "claim"])
  test(`[QUE-21] refused payloads leave the queue's rate to other jobs, with ${way}`, async () => {
    await using world = await virtual();
    const [jobs, ran] = [world.q.queue("j", { rate: "2/min", payload: positive }), [] as number[]];
    const run = ({ payload }: { payload: number }): void => void ran.push(payload);
    for (const n of [-1, -2, 1, 2, 3]) await world.q.queue("j").add(n);
    if (way === "work") jobs.work(run);
    else for (let n = 0; n < 5; n++) (await jobs.claim({ waitMs: 0 })).jobs.forEach(run);
    await world.clock.advance(50_000);
    assert.deepEqual(ran, [1, 2]);
  });

test("[QUE-21] a refused payload uses none of its key's rate", async () => {
  await using world = await virtual();
  const [jobs, ran] = [world.q.queue("j"), [] as unknown[]];
  const policy = { key: () => "k", perKey: { rate: "1/d" } } as const;
  for (const n of [-1, 1]) await world.q.queue("j", policy).add(n);
  await world.q.queue("j", { ...policy, payload: positive }).claim({ waitMs: 0 });
  jobs.work(({ payload }) => void ran.push(payload));
  await world.clock.advance(60_000);
  assert.deepEqual(ran, [-1]);
});

test("[WRK-8] a refused message of an outbox keeps its place for more than an hour", async () => {
  await using world = await virtual();
  const [box, sent] = [world.q.outbox("o"), [] as unknown[]];
  for (const n of [-1, 1]) await box.publish(n, { key: "k" });
  for (let hours = 0; hours < 2; hours++) {
    await world.q.outbox("o", { payload: positive }).claim({ waitMs: 0 });
    await world.clock.advance(3_700_000);
  }
  box.relay(({ payload }) => void sent.push(payload));
  await world.clock.advance(100);
  assert.deepEqual(sent, [-1, 1]);
});

test("[QUE-24] [QUE-73] retryAll runs only the latest replacement", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { retry: { attempts: 1 } });
  const ran: unknown[] = [];
  for (const version of [1, 2, 3]) {
    await jobs.add(version, { id: "x", replace: true });
    for (const { claimId } of (await jobs.claim()).jobs) await jobs.fail(claimId, "down");
  }
  await jobs.retryAll();
  jobs.work(({ payload }) => void ran.push(payload), {
    onError: () => {},
  });
  await world.clock.advance(100);
  assert.deepEqual([ran, await jobs.retryAll()], [[3], 0]);
});

test("[WRK-8] a refused job that has lost claims does not drain its worker again and again", async () => {
  await using world = await virtual();
  const [jobs, { clock }] = [world.q.queue("j"), world];
  await jobs.add(-1);
  for (let lost = 0; lost < 2; lost++) {
    await jobs.claim({ claimMs: 100 });
    await clock.advance(2_000);
  }
  for (const ms of [50_000, 6_000, 6_000, 6_000]) await jobs.add(ms);
  world.q
    .queue("j", { payload: positive })
    .work(({ payload }) => clock.sleep(payload), { concurrency: 2 });
  await clock.advance(20_000);
  assert.equal(await jobs.get("#5"), undefined);
});

test("[QUE-51] the time limit fails no job that waits behind another of its claim call", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j", { timeoutMs: 3_000, retry: { attempts: 1 } });
  for (const n of [1, 2, 3]) await jobs.add(n);
  for (const { claimId } of (await jobs.claim({ limit: 3, claimMs: 30_000 })).jobs.slice(0, 2)) {
    await world.clock.advance(2_000);
    assert.ok((await jobs.complete(claimId)).ok);
  }
  const { state, lostClaims } = (await jobs.get("#3")) ?? {};
  assert.deepEqual([state, lostClaims], ["ready", 1]);
});

test("[WRK-14] another worker gets a failure whose listener had not finished", async () => {
  await using world = await virtual();
  const [jobs, other, told] = [world.q.queue("j"), await world.another("p"), [] as string[]];
  other.q.queue("j").work(() => assert.fail(), { onError: () => new Promise(() => {}) });
  await jobs.add(1, { retry: { attempts: 1 } });
  await world.clock.advance(5_000);
  other.kill();
  jobs.work(() => {}, { onError: (_, { id }) => told.push(id) });
  await world.clock.advance(120_000);
  assert.deepEqual(told, ["#1"]);
});

test("[WRK-5] a handler that gives up a lost claim with its library's error loses no attempt", async () => {
  await using world = await virtual();
  const [jobs, other] = [world.q.queue("j"), await world.another("p")];
  await jobs.setPolicy({ retry: { attempts: 1 }, keepResultMs: 600_000, claimMs: 10_000 });
  await jobs.add(1);
  other.q.queue("j").work(async ({ attempt, signal }) => {
    if (attempt > 1) return;
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    throw Object.assign(new Error("canceled"), { name: "CanceledError" });
  });
  await world.clock.advance(100);
  other.pause(15_000);
  await world.clock.advance(30_000);
  assert.equal((await jobs.get("#1"))?.state, "done");
});

test("[WRK-1] a handler whose worker claims its job again keeps its progress and log", async () => {
  await using world = await virtual();
  const [jobs, other] = [world.q.queue("j"), await world.another("p")];
  await jobs.add(1);
  const handle = async ({ log, progress }: RunningJob<unknown>): Promise<void> => {
    for (const step of [1, 2, 3]) {
      log(`step ${step}`);
      progress(step);
      await other.sleep(12_000);
    }
  };
  other.q.queue("j", { claimMs: 10_000 }).work(handle, { concurrency: 2 });
  await world.clock.advance(100);
  other.pause(15_000);
  const notesAfter = async (ms: number): Promise<unknown> => {
    await world.clock.advance(ms);
    const { attempts, progress, logs } = (await jobs.get("#1")) ?? {};
    return [attempts, progress, logs];
  };
  assert.deepEqual(await notesAfter(16_000), [2, 2, ["step 1", "step 2"]]);
  assert.deepEqual(await notesAfter(12_000), [2, 3, ["step 1", "step 2", "step 3"]]);
});

test("[QUE-43] cancelling a root that runs aborts its running children", async () => {
  await using world = await virtual();
  const [jobs, signals] = [world.q.queue("j"), [] as AbortSignal[]];
  await jobs.add(0, { children: [{ payload: 1, onFailure: "start-parent" }, { payload: 2 }] });
  await jobs.cancel("#2");
  jobs.work(({ signal }) => (signals.push(signal), world.clock.sleep(5_000)), { concurrency: 2 });
  await world.clock.advance(100);
  await jobs.cancel("#1");
  await world.clock.advance(1_000);
  assert.deepEqual(
    signals.map(({ aborted }) => aborted),
    [true, true],
  );
});

test("[QUE-33] a JobError with a name of its own fails its job for good", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j");
  const error = Object.defineProperty(new JobError("no", { retry: false }), "name", {
    value: "Declined",
  });
  await jobs.add(1);
  jobs.work(() => Promise.reject(error), { onError: () => {} });
  await world.clock.advance(100);
  assert.equal((await jobs.get("#1"))?.state, "failed");
});

for (const [what, state] of [
  ["its own", "failed"],
  ["the abort as its", "ready"],
  ["an AbortError as its", "ready"],
] as const)
  test(`[WRK-7] after drainMs, a final JobError with ${what} cause leaves the job ${state}`, async () => {
    await using world = await virtual();
    const [jobs, stop] = [world.q.queue("j"), new AbortController()];
    const handle = async ({ signal }: RunningJob<unknown>): Promise<void> => {
      await world.clock.sleep(1_500);
      const causes = {
        "its own": "declined",
        "the abort as its": signal.reason as unknown,
        "an AbortError as its": Object.assign(new Error("aborted"), { name: "AbortError" }),
      };
      throw new JobError("no", { retry: false, cause: causes[what] });
    };
    await jobs.add(1);
    jobs.work(handle, { signal: stop.signal, drainMs: 1_000, onError: () => {} });
    await world.clock.advance(100);
    stop.abort();
    await world.clock.advance(3_000);
    assert.equal((await jobs.get("#1"))?.state, state);
  });

test("[QUE-47] onSuccess throws if it is first used after the handler has returned", async () => {
  await using world = await virtual();
  const [jobs, seen] = [world.q.queue("j"), [] as RunningJob<unknown>[]];
  await jobs.add(1);
  jobs.work((job) => void seen.push(job));
  await world.clock.advance(100);
  const { onSuccess } = seen[0] ?? assert.fail("no job has run");
  await assert.rejects(onSuccess.add("next", 1), { code: "INVALID" });
});

test("[QUE-10] the default of maxMs does not shorten a longer minMs", async () => {
  await using world = await virtual();
  const retry = { minMs: 600_000 };
  const [ofQueue, ofJob] = [world.q.queue("a", { retry }), world.q.queue("b")];
  await ofQueue.add(1);
  await ofJob.add(1, { retry });
  for (const jobs of [ofQueue, ofJob]) {
    await jobs.fail((await jobs.claim()).jobs[0]?.claimId ?? "", "down");
    await world.clock.advance(290_000);
    assert.equal((await jobs.get("#1"))?.state, "delayed");
  }
});

test("[QUE-47] a job does not succeed without an invalid job of onSuccess", async () => {
  await using world = await virtual();
  const jobs = world.q.queue<object>("j");
  await jobs.addMany([{ payload: { priority: 9_999 } }, { payload: { id: "a" } }]);
  jobs.work((job) => job.onSuccess.add("next", 1, job.payload).catch(() => {}), {
    onError: () => {},
  });
  await world.clock.advance(500);
  for (const id of ["#1", "#2"]) assert.equal((await jobs.get(id))?.state, "failed");
});

for (const [what, misuse] of Object.entries<(changes: RunningJob<unknown>["onSuccess"]) => unknown>(
  {
    "an invalid value": (changes) => changes.put("key", 1 as never),
    "an invalid key": (changes) => changes.delete(""),
    "a ninth write": (changes) => Array.from("23456789", (key) => changes.put(key, "")),
    "a ninth job": (changes) => Promise.all(Array.from("23456789", (n) => changes.add("next", n))),
  },
))
  test(`[QUE-47] a job fails although its handler catches the error of ${what}`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("j");
    await jobs.add(1);
    const handle = async ({ onSuccess }: RunningJob<unknown>): Promise<void> => {
      onSuccess.put("first", "");
      await assert.rejects(async () => await misuse(onSuccess), { code: "INVALID" });
    };
    jobs.work(handle, { onError: () => {} });
    await world.clock.advance(100);
    assert.equal((await jobs.get("#1"))?.state, "failed");
    assert.equal(await world.q.kv.get("first"), undefined);
  });
