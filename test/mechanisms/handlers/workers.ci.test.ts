/** Tests the worker loop's rules for busy processes, crashes, deployments and shutdowns. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { z } from "zod";
import { type ErrorCode, fail } from "../../../src/base/errors.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { queue } from "../../../src/mechanisms/assignment/queue/queue.ts";
import { schedule } from "../../../src/mechanisms/assignment/schedule/schedule.ts";
import { descriptors } from "../../../src/mechanisms/descriptors.ts";
import { once } from "../../../src/mechanisms/suppression/once/once.ts";
import { connect, define, type QuorateError } from "../../../src/sdk/index.ts";
import { virtual } from "../../../src/testing/index.ts";
import { until } from "../../support/until.ts";
import { checkQueue } from "../assignment/queue/invariants.ts";
import { OWNERS, SUBJECTS } from "../tables.ts";
import { observed, withMethods } from "./observed.ts";

const HOUR_MS = 3_600_000;
const never = new Promise<never>(() => {});

test("[WRK-1] every primitive with a worker is in the fault table", async () => {
  await using q = await connect("memory:");
  const withWorker = descriptors.filter(({ handle, inspectOptions }) => {
    const made = inspectOptions && handle(q, "a" as never, inspectOptions as never);
    return made !== undefined && ("work" in made || "relay" in made);
  });
  const names = [...withWorker.map(({ name }) => name), "once"];
  assert.deepEqual(
    names.toSorted(),
    Object.keys({ ...SUBJECTS, ...OWNERS }).toSorted(),
    `the profile.ts of exactly these must have a subject or an owner: ${names.join(", ")}`,
  );
});

test("[WRK-4] short synchronous jobs run once each, although together they outlast a claim", async () => {
  await using q = await connect("memory:");
  const pdfs = q.queue<number>("pdfs", { claimMs: 200, retry: { minMs: 20 } });
  await Promise.all(Array.from({ length: 48 }, (_, n) => pdfs.add(n)));
  const runs: number[] = [];
  const claimed: number[] = [];
  const work = async ({ payload }: { readonly payload: number }): Promise<void> => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
    runs.push(payload);
    if (runs.length % 12 === 0) claimed.push((await pdfs.explain()).running);
  };
  pdfs.work(work, { concurrency: 16 });
  const isEmpty = async (): Promise<boolean> => {
    const { ready, running, delayed } = await pdfs.explain();
    return ready + running + delayed === 0;
  };
  await until(isEmpty, () => `${runs.length} runs`);
  assert.deepEqual([runs.length, new Set(runs).size, (await pdfs.explain()).failed], [48, 48, 0]);
  assert.ok(Math.max(...claimed) <= 8, `a busy worker held ${claimed.join()} jobs`);
});

for (const limit of [
  { rate: "3/d" },
  { key: () => "k", perKey: { rate: "3/d", concurrency: 3 } },
] as const)
  test(`[WRK-4] a busy worker keeps the jobs that have used up the ${"key" in limit ? "key's" : "queue's"} rate`, async () => {
    await using q = await connect("memory:");
    const jobs = q.queue("mails", limit);
    for (const n of [1, 2, 3]) await jobs.add(n);
    let runs = 0;
    const block = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 260);
    jobs.work(() => ++runs === 1 && block(), { concurrency: 3 });
    await until(
      () => runs === 3,
      () => `${runs} runs`,
      20_000,
    );
  });

test("[WRK-5] a job that kills its process fails alone", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const Images = define.queue<string>("images", { claimMs: 1_000 });
  for (const payload of ["good", "bad", ...Array<string>(14).fill("good")])
    await q.queue(Images).add(payload);
  const supervise = async (): Promise<void> => {
    const process = await world.another("worker");
    const work = async ({ payload }: { readonly payload: string }): Promise<void> => {
      await clock.sleep(payload === "bad" ? 100 : 1_500);
      if (payload !== "bad") return;
      process.kill();
      await supervise();
    };
    process.q.queue(Images).work(work, { concurrency: 16 });
  };
  await supervise();
  await clock.advance(120_000);
  const left = [];
  for await (const { payload, state, lostClaims } of q.queue(Images).list())
    left.push([payload, state, lostClaims]);
  assert.deepEqual(left, [["bad", "failed", 5]]);
  await checkQueue(q, "images");
});

test("[WRK-5] a job whose handler never began loses neither an attempt nor a claim", async () => {
  await using world = await virtual({ strict: true });
  const { on, state } = observed(world.q);
  let validations = 0;
  const validate = async (value: unknown) => {
    if (++validations === 1) {
      state.isAway = true;
      await world.clock.sleep(5_000);
      state.isAway = false;
    }
    return { value };
  };
  const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
  const options = { claimMs: 1_000, keepResultMs: HOUR_MS, retry: { attempts: 1 } };
  await world.q.queue("j", options).add(1);
  queue(on, define.queue("j", { ...options, payload })).work(() => {});
  await world.clock.advance(10_000);
  const { state: end, attempts, lostClaims } = (await world.q.queue("j").get("#1")) ?? {};
  assert.deepEqual([end, attempts, lostClaims], ["done", 1, 0]);
});

test("[WRK-5] a job that waits to run alone loses no claim when its worker dies", async () => {
  await using world = await virtual({ strict: true });
  const Jobs = define.queue("j", { claimMs: 1_000, keepResultMs: HOUR_MS });
  const jobs = world.q.queue(Jobs);
  await jobs.add("harmless", { id: "it" });
  for (const waits of [false, false, true, true, false]) {
    if (waits) await jobs.add("urgent", { id: "other", priority: 1 });
    const process = await world.another("worker");
    queue(observed(process.q).on, Jobs).work(() => never, { concurrency: 2 });
    await world.clock.advance(100);
    process.kill();
    await world.clock.advance(3_000);
    await jobs.cancel("other");
  }
  const { state, attempts, lostClaims } = (await jobs.get("it")) ?? {};
  assert.deepEqual([state, attempts, lostClaims], ["ready", 3, 3]);
  await checkQueue(world.q, "j");
});

test("[WRK-1] after an outage, a schedule's other workers leave time for the outcome to arrive", async () => {
  await using world = await virtual();
  const [first, second] = [observed(world.q), observed((await world.another("b")).q)];
  const options = { delayMs: 1, claimMs: 3_000 };
  const runs: number[] = [];
  schedule(first.on, "s", options).work(async ({ attempt }) => {
    runs.push(attempt);
    await world.clock.sleep(1_000);
  });
  await world.clock.advance(100);
  const { done } = schedule(second.on, "s", options).work(({ attempt }) => runs.push(attempt));
  await world.clock.advance(100);
  first.state.isAway = second.state.isAway = true;
  await world.clock.advance(20_000);
  second.state.isAway = false;
  await world.clock.advance(1_500);
  first.state.isAway = false;
  await world.clock.runUntil(done);
  assert.deepEqual(runs, [1]);
});

test("[WRK-8] a payload that old workers refuse waits for a new worker, and fails after an hour", async () => {
  await using world = await virtual({ strict: true });
  const { q, clock } = world;
  const release = (...kinds: [string, ...string[]]) =>
    q.queue(define.queue("emails", { payload: z.object({ kind: z.enum(kinds) }) }));
  const old = new AbortController();
  release("welcome").work(() => {}, { signal: old.signal });
  await release("invoice").add({ kind: "invoice" }, { id: "a" });
  await release("future").add({ kind: "future" }, { id: "b" });
  await clock.advance(60_000);
  const { refused, failed } = await q.queue("emails").explain();
  assert.deepEqual([refused, failed], [2, 0]);
  old.abort();
  const attempts: number[] = [];
  release("welcome", "invoice").work(({ attempt }) => void attempts.push(attempt));
  await clock.advance(10_000);
  assert.deepEqual([attempts, (await q.queue("emails").explain()).refused], [[1], 1]);
  await clock.advance(HOUR_MS);
  const { state, error = "" } = (await q.queue("emails").get("b")) ?? {};
  assert.deepEqual([state, (await q.queue("emails").explain()).refused], ["failed", undefined]);
  assert.match(error, /does not match the worker's schema: kind/);
  await checkQueue(q, "emails");
});

test("[WRK-6] a cancelled job stays cancelled, although its handler returns a result", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue("j", { keepResultMs: HOUR_MS });
  await jobs.add(1, { id: "a" });
  jobs.work(async ({ onSuccess }) => {
    onSuccess.put("effect", "1");
    await world.clock.sleep(1_000);
    return "result";
  });
  await world.clock.advance(100);
  assert.deepEqual(await jobs.cancel("a"), { ok: true, duplicate: false, started: true });
  await world.clock.advance(2_000);
  assert.deepEqual([await jobs.get("a"), await world.q.kv.get("effect")], [undefined, undefined]);
});

test("[WRK-7] after drainMs, signals abort, the log names what still runs, and done resolves", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const jobs = queue(on, "j", { keepResultMs: HOUR_MS });
  await Promise.all([jobs.add(500, { id: "quick" }), jobs.add(60_000, { id: "slow" })]);
  const stop = new AbortController();
  const reasons: unknown[] = [];
  const { done } = jobs.work(
    async ({ payload, signal }) => {
      await world.clock.sleep(Number(payload));
      reasons.push((signal.reason as QuorateError | undefined)?.code);
    },
    { concurrency: 2, signal: stop.signal, drainMs: 1_000 },
  );
  await world.clock.advance(100);
  stop.abort();
  await world.clock.runUntil(done);
  assert.equal(world.clock.elapsedMs < 5_000, true);
  assert.deepEqual(state.lines, [
    "queue j: still running 1000 ms after the worker was stopped: job slow",
  ]);
  await world.clock.advance(60_000);
  assert.deepEqual([reasons, (await jobs.get("slow"))?.state], [[undefined, "SHUTDOWN"], "ready"]);
});

test("[WRK-9] every attempt is recorded with its time, its worker, its error and a short stack", async () => {
  await using world = await virtual({ strict: true });
  const retry = { attempts: 12, minMs: 10, maxMs: 10 };
  const work = async ({ attempt }: { readonly attempt: number }): Promise<void> => {
    await world.clock.sleep(20);
    throw new Error(attempt === 1 ? "real cause" : "follow-up");
  };
  const [jobs, report] = [
    world.q.queue("j", { retry }),
    world.q.schedule("s", { delayMs: 1, retry }),
  ];
  await jobs.add(1);
  jobs.work(work);
  report.work(work);
  await world.clock.advance(10_000);
  for (const { history = [] } of [
    (await jobs.get("#1")) ?? {},
    (await report.explain()).last ?? {},
  ] as const) {
    assert.deepEqual(
      history.map(({ attempt }) => attempt),
      [1, 4, 5, 6, 7, 8, 9, 10, 11, 12],
    );
    const { by, error, stack = "", startedAt, endedAt } = history[0] ?? assert.fail();
    assert.deepEqual([by, error], ["test@virtual", "Error: real cause"]);
    assert.equal(Number(endedAt) - Number(startedAt), 20);
    assert.match(stack, /^at work .*workers\.ci\.test/);
  }
  await jobs.pause();
  await jobs.retry("#1");
  assert.equal((await jobs.get("#1"))?.history?.length, 10);
});

test("[WRK-9] get and explain say who runs a job since when, and what a parked job waits for", async () => {
  await using world = await virtual({ strict: true });
  const Emails = define.queue<string>("emails", { key: (to) => to });
  const emails = world.q.queue(Emails);
  const addedAt = world.clock.now();
  for (const to of ["ann/1", "ann/1"]) await emails.add(to);
  await world.clock.advance(1_000);
  const startedAt = world.clock.now();
  const worker = await world.another("mailer");
  worker.q.queue(Emails).work(() => never);
  await world.clock.advance(60_000);
  const { state, key, waitsFor } = (await emails.get("#2")) ?? {};
  assert.deepEqual([state, key, waitsFor], ["parked", "ann/1", "#1"]);
  const oldest = {
    id: "#1",
    state: "running",
    addedAt,
    dueAt: addedAt,
    startedAt,
    by: "mailer@virtual",
  };
  assert.deepEqual((await emails.explain()).oldest, oldest);
  worker.kill();
});

test("[WRK-10] onError gets each failure, and the worker survives an onError that throws", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const retry = { attempts: 2, minMs: 1 };
  const seen: string[] = [];
  const onError = (error: unknown, work: { readonly attempt: number }, { isFinal = false }) => {
    seen.push(`${String(error)} ${work.attempt} ${isFinal}`);
    return isFinal ? Promise.reject(new Error("rejected")) : assert.fail("thrown");
  };
  await queue(on, "j", { retry }).add(1);
  queue(on, "j").work(() => Promise.reject("job"), { onError });
  schedule(on, "s", { delayMs: 1_000, retry }).work(() => Promise.reject("run"), { onError });
  await world.clock.advance(2_000);
  assert.deepEqual(seen, ["job 1 false", "job 2 true", "run 1 false", "run 2 true"]);
  assert.equal(state.lines.filter((line) => line.includes("onError threw")).length, 4);
});

test("[WRK-10] without a logger and onError, only work that has failed for good is printed", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q, "standardError");
  await queue(on, "j", { retry: { attempts: 3, minMs: 1 } }).add(1);
  queue(on, "j").work(() => Promise.reject("no disk"));
  await world.clock.advance(2_000);
  assert.deepEqual(state.lines, ["queue j: job #1, attempt 3 of 3, failed for good: no disk"]);
});

test("[QUE-47] a job's success, its writes and its next job commit together, exactly once", async () => {
  await using world = await virtual({ strict: true });
  const { clock } = world;
  const q = world.q.namespace("shop");
  const Ship = define.queue<number>("ship");
  const Charge = define.queue<number>("charge", { retry: { minMs: 1 } });
  await q.kv.put("cart", "full");
  await q.queue(Charge).add(7);
  q.queue(Charge).work(async ({ payload, attempt, onSuccess }) => {
    onSuccess.put(["order", payload], `paid in attempt ${attempt}`);
    onSuccess.delete("cart");
    await onSuccess.add(Ship, payload);
    if (attempt === 1) throw new Error("not yet");
  });
  await clock.advance(1_000);
  const order = await q.kv.get("order/7");
  assert.deepEqual([order?.value, await q.kv.get("cart")], ["paid in attempt 2", undefined]);
  const { entries } = await q.kv.range({ prefix: "q/ship/j" });
  assert.deepEqual(
    entries.map(({ revision }) => revision),
    [order?.revision],
  );
  assert.equal(await q.queue(Charge).get("#1"), undefined);
});

test("[ONC-16] once.run returns its result after an outage that outlasts the claim", async () => {
  await using world = await virtual();
  for (const [onUnknown, seconds] of [
    ["rerun", 13],
    ["hold", 13],
    ["hold", 25],
  ] as const) {
    const { on, state } = observed(world.q);
    let charged = 0;
    const charge = (): string => {
      state.isAway = ++charged === 1;
      void world.clock.sleep(seconds * 1_000).then(() => (state.isAway = false));
      return "receipt";
    };
    const result = once(on, onUnknown, { keepMs: HOUR_MS, onUnknown }).run(
      `order-${seconds}`,
      charge,
    );
    assert.deepEqual(
      [await world.clock.runUntil(result), charged],
      [{ ok: true, value: "receipt", duplicate: false }, 1],
    );
  }
});

test("[ONC-16] if run times out after its work, the error is indefinite and the result is stored later", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const payments = once(on, "pay", { keepMs: HOUR_MS, onUnknown: "hold" });
  const call = payments.run("k", () => (state.isAway = true), { timeoutMs: 1_000 });
  await assert.rejects(world.clock.runUntil(call), { code: "TIMEOUT", outcome: "indefinite" });
  await world.clock.advance(30_000);
  state.isAway = false;
  await world.clock.advance(3_000);
  assert.deepEqual(await payments.run("k", () => false), {
    ok: true,
    value: true,
    duplicate: true,
  });
});

test("[ONC-6] work whose result is not JSON data runs once, and each error names the result", async () => {
  await using world = await virtual();
  const events = world.q.once("events", { keepMs: HOUR_MS, onUnknown: "rerun", claimMs: 500 });
  let shipped = 0;
  for (let delivery = 0; delivery < 3; delivery++) {
    const call = events.run("evt_1", () => ({ parcel: BigInt(++shipped) }));
    await assert.rejects(call, /INVALID \(indefinite\).* its result\.parcel is a bigint/);
    await world.clock.advance(1_000);
  }
  assert.equal(shipped, 1);
});

const refusal = (code: ErrorCode): Error => fail(code, { object: "test", what: "no", remedy: "" });

test("[WRK-5] a job that must run alone does not block the jobs that a lost reply brought with it", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const Jobs = define.queue<string>("j", { claimMs: 1_000 });
  await q.queue(Jobs).add("suspect");
  for (let lost = 0; lost < 2; lost++) {
    const dying = await world.another("dying");
    dying.q.queue(Jobs).work(() => dying.kill());
    await clock.advance(1_500);
  }
  await q.queue(Jobs).add("urgent", { priority: 1 });
  const { on, state } = observed(q);
  state.around = async (args, call) => {
    const reply = await call();
    return args.includes('"turn":1,') ? Promise.reject(refusal("TIMEOUT")) : reply;
  };
  const runs: string[] = [];
  queue(on, Jobs).work(({ payload }) => runs.push(payload), { concurrency: 4 });
  await clock.advance(1_000);
  assert.deepEqual(runs, ["urgent", "suspect"]);
  assert.match(state.lines.join(), /job #1 runs again after 2 lost claims/);
});

test("[WRK-3] a result outlasts a passing refusal, and fails only if it alone is forbidden", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const jobs = queue<string>(on, "j", { keepResultMs: HOUR_MS, claimMs: 10_000 });
  let deniedUntil = 0;
  state.around = (args, call) =>
    world.clock.elapsedMs < deniedUntil || args.includes('"key":"foreign"')
      ? Promise.reject(refusal("PERMISSION_DENIED"))
      : call();
  for (const key of ["own", "foreign"]) await jobs.add(key, { id: key });
  jobs.work(({ payload, onSuccess }) => {
    if (payload === "own") deniedUntil = world.clock.elapsedMs + 5_000;
    onSuccess.put(payload, "1");
  });
  await world.clock.advance(30_000);
  const states = [(await jobs.get("own"))?.state, (await jobs.get("foreign"))?.state];
  assert.deepEqual(states, ["done", "failed"]);
});

test("[WRK-1] an outcome that has no room blocks no other job, and is stored later", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const jobs = queue<string>(on, "j", { keepResultMs: HOUR_MS, claimMs: 1_000 });
  state.around = (args, call) =>
    world.clock.elapsedMs < 20_000 && args.includes('"value":"large"')
      ? Promise.reject(refusal("QUOTA"))
      : call();
  for (const size of ["large", "small"]) await jobs.add(size, { id: size });
  jobs.work(({ payload }) => payload);
  await world.clock.advance(10_000);
  assert.equal((await jobs.get("small"))?.state, "done");
  await world.clock.advance(15_000);
  const { result, attempts } = (await jobs.get("large")) ?? {};
  assert.deepEqual([result, attempts, state.lines.length], ["large", 1, 1]);
});

test("[ONC-16] a key stays claimed while its result waits for room", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  state.around = (args, call) =>
    world.clock.elapsedMs < 60_000 && args.includes('"finish"')
      ? Promise.reject(refusal("QUOTA"))
      : call();
  const options = { keepMs: HOUR_MS, onUnknown: "rerun" } as const;
  const first = once(on, "pay", options).run("k", () => "first");
  await world.clock.advance(100);
  const second = (await world.another("b")).q.once("pay", options).run("k", () => "second");
  const results = await world.clock.runUntil(Promise.all([first, second]));
  assert.deepEqual(
    results.map((each) => each.ok && each.value),
    ["first", "first"],
  );
});

test("[SCH-8] a run whose claim met an outage is decided anew afterwards", async () => {
  await using world = await virtual();
  const { on, state } = observed(world.q);
  const endsAt = 80 * 60_000;
  state.around = (args, call) =>
    world.clock.elapsedMs < endsAt &&
    (args.includes('"do":"claim"') || world.clock.elapsedMs > HOUR_MS)
      ? Promise.reject(refusal("UNAVAILABLE"))
      : call();
  let runs = 0;
  schedule(on, "s", { everyMs: HOUR_MS, misfire: "skip" }).work(() => runs++);
  await world.clock.advance(endsAt + 60_000);
  assert.deepEqual([runs, (await world.q.schedule("s").explain()).skipped?.why], [0, "missed"]);
});

test("[ONC-4] a held key shows what its work threw", async () => {
  await using world = await virtual();
  const payments = world.q.once("pay", { keepMs: HOUR_MS, onUnknown: "hold" });
  await assert.rejects(payments.run("k", () => Promise.reject(new Error("no reply"))));
  const again = await payments.run("k", () => 1);
  assert.equal(again.ok || again.why, "k may have happened: it threw Error: no reply");
  assert.equal((await payments.get("k"))?.error, "Error: no reply");
});

test("[WRK-7] closeOn lets a running job finish", () => {
  const program = `
    import { setTimeout } from "node:timers/promises";
    import { connect } from ${JSON.stringify(import.meta.resolve("../../../src/sdk/index.js"))};
    const q = await connect("memory:", { closeOn: ["SIGTERM"] });
    await q.queue("j").add(1);
    q.queue("j").work(async ({ signal }) => {
      process.kill(process.pid, "SIGTERM");
      console.log(await setTimeout(300, "finished", { signal }));
    });`;
  const { stdout, signal } = spawnSync(process.execPath, ["--input-type=module", "-e", program]);
  assert.deepEqual([String(stdout), signal], ["finished\n", "SIGTERM"]);
});

test("[WRK-1] a new job with the number of a deleted one is not taken for the job that still runs", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const mail = q.queue<string>("mail", { keepResultMs: HOUR_MS, claimMs: 1_000 });
  await mail.add("ann");
  mail.work(({ payload }) => clock.sleep(5_000).then(() => payload), { concurrency: 2 });
  await clock.advance(100);
  for (const { key } of (await q.kv.range({ prefix: "q/mail/" })).entries) await q.kv.delete(key);
  const { id } = await mail.add("bob");
  assert.deepEqual([id, await clock.runUntil(mail.result(id))], ["#1", { ok: true, value: "bob" }]);
});

test("[ONC-9] keepMs counts from the end of the work, so long work runs once", async () => {
  await using world = await virtual();
  const payments = world.q.once("pay", { keepMs: 2_000, claimMs: 1_000, onUnknown: "hold" });
  let runs = 0;
  const call = () => payments.run("k", () => world.clock.sleep(2_500).then(() => ++runs));
  await world.clock.runUntil(Promise.all([call(), call(), call()]));
  assert.equal(runs, 1);
});

test("[ONC-9] a shorter keepMs frees its keys soon, although an older key is kept for a day", async () => {
  await using world = await virtual();
  const keptFor = (keepMs: number) => world.q.once("pay", { keepMs, onUnknown: "rerun" });
  await keptFor(24 * HOUR_MS).run("old", () => 1);
  for (let key = 0; key < 100; key++) await keptFor(1_000).run(`new ${key}`, () => 1);
  await world.clock.advance(5_000);
  assert.equal((await keptFor(1_000).explain()).keys, 1);
});

test("[ONC-16] a duplicate that waited through an outage leaves the owner time to store its result", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const [owner, { commitment }] = [observed(q), (await world.another("rival")).q];
  // The rival's reads are held back until 15 s, and the owner returns a second later.
  const call: Keyspace["call"] = async (...given) => {
    if (clock.elapsedMs > 1_000) await clock.sleep(Math.max(0, 15_000 - clock.elapsedMs));
    return await commitment.keyspace.call(...given);
  };
  const rival = {
    commitment: { ...commitment, keyspace: withMethods(commitment.keyspace, { call }) },
  };
  const options = { keepMs: HOUR_MS, onUnknown: "rerun" } as const;
  const first = once(owner.on, "pay", options).run("k", () => (owner.state.isAway = true));
  await clock.advance(100);
  const second = once(rival, "pay", options).run("k", () => assert.fail("ran twice"));
  await clock.advance(16_000);
  owner.state.isAway = false;
  const results = await clock.runUntil(Promise.all([first, second]));
  assert.deepEqual(
    results.map((each) => each.ok && each.duplicate),
    [false, true],
  );
});
