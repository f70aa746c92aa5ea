/** Runs the specification's table of each call in each state, and tests the ends of jobs. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import type { JobInfo, QueueHandle } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { reasonOf, take } from "../../../support/shorthands.ts";
import { checkQueue } from "./invariants.ts";

const KEEPS = { keepResultMs: 3_600_000, retry: { attempts: 1 } };
const X = { id: "x" };
const REPLACE = { ...X, replace: true };

async function claim(jobs: QueueHandle, claimMs = 600_000): Promise<string> {
  return (await jobs.claim({ claimMs, waitMs: 0 })).jobs[0]?.claimId ?? assert.fail("no job");
}

/** One job in a queue of its own. */
class Cell {
  readonly jobs: QueueHandle;
  number = "#1";
  claimId = "";

  constructor(jobs: QueueHandle) {
    this.jobs = jobs;
  }

  /** Brings the job into `state`. A claim that must expire lasts `claimMs`. */
  async enter(state: string, claimMs?: number): Promise<void> {
    const { jobs } = this;
    if (state === "parked" || state === "behind") {
      await jobs.add(0, state === "parked" ? { key: "k" } : X);
      await claim(jobs);
      this.number = "#2";
    }
    const own = { delayed: { delayMs: 600_000 }, blocked: { children: [{ delayMs: 600_000 }] } };
    const options = { ...own, parked: { key: "k" }, behind: REPLACE }[state];
    await jobs.add(1, { ...X, ...options });
    if (state === "ready" || options !== undefined) return;
    this.claimId = await claim(jobs, claimMs);
    if (state.startsWith("cancel")) await jobs.cancel("x");
    if (state.startsWith("replac")) await jobs.add(2, REPLACE);
    if (state === "done") await jobs.complete(this.claimId);
    if (state === "released") await jobs.release(this.claimId);
    if (["failed", "cancelled", "replaced"].includes(state)) await jobs.fail(this.claimId, "error");
  }

  /** Makes a call, and returns its reply in the words of the table. */
  async call(method: string, state: string): Promise<string> {
    const { jobs, number, claimId } = this;
    if (method === "add" || method === "replace") {
      const key = state === "parked" ? "k" : undefined;
      const { duplicate } = await jobs.add(3, { ...X, key, replace: method === "replace" });
      const { state: now, key: has } = (await jobs.get("x")) as JobInfo;
      if (duplicate) return "duplicate";
      return now === "ready" ? "+" : `+${now === "parked" && has === undefined ? "behind" : now}`;
    }
    const calls = {
      cancel: () => jobs.cancel(number),
      retry: () => jobs.retry(number),
      complete: () => jobs.complete(claimId),
      fail: () => jobs.fail(claimId, "error"),
      release: () => jobs.release(claimId),
    };
    const reply = method === "expire" ? undefined : await calls[method as keyof typeof calls]();
    if (reply?.ok !== true) return reply?.reason ?? "";
    if ("duplicate" in reply && reply.duplicate) return "duplicate";
    return "started" in reply && reply.started ? "started" : "ok";
  }

  /** Returns the state of the job. To tell the running states apart, it extends the claim. */
  async state(): Promise<string> {
    const [job, { jobs, number, claimId }] = [await this.jobs.get(this.number), this];
    if (job === undefined)
      return String(reasonOf(await jobs.result(number))).replace("failed", "deleted");
    if (job.state !== "running") return job.state;
    if (!(await jobs.extend(claimId, { claimMs: 100 })).ok) return "cancelling";
    return (await jobs.get("x"))?.number === number ? "running" : "replacing";
  }
}

test("[QUE-70] each call has the effect in the table, in each state of a job", async () => {
  const spec = readFileSync("docs/internals/spec/assignment.md", "utf8");
  const table = /^\| state \| add [^]*?\n\n/m.exec(spec)?.[0].trim() ?? "";
  const [methods = [], , ...rows] = table
    .split("\n")
    .map((row) => row.split(/ ?\| ?/).slice(1, -1));
  await using world = await virtual();
  const checks = rows.flatMap(([state = "", ...cells]) =>
    cells.map(async (expected, at) => {
      if (expected.trim() === "") return;
      const method = methods[at + 1] ?? "";
      const cell = new Cell(world.q.queue(`${state}-${method}`, KEEPS));
      await cell.enter(state, state === "expired" || method === "expire" ? 500 : undefined);
      if (state === "expired") await world.clock.sleep(700);
      const [before, reply] = [await cell.state(), await cell.call(method, state)];
      if (method === "expire") await world.clock.sleep(700);
      const after = await cell.state();
      const next = after !== before ? after : "";
      assert.equal(
        `${state}, ${method}: ${`${reply} ${next}`.trim()}`,
        `${state}, ${method}: ${expected}`,
      );
      await checkQueue(world.q, cell.jobs.name);
    }),
  );
  assert.equal(checks.length, 14 * 8);
  await world.clock.runUntil(Promise.all(checks));
});

test("[QUE-9] a job that is added after the running job with its id was cancelled starts after it", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  await jobs.add("old", X);
  const old = await claim(jobs);
  await jobs.cancel("x");
  assert.equal((await jobs.add("new", X)).duplicate, false);
  assert.equal((await jobs.get("x"))?.waitsFor, "#1");
  await jobs.fail(old, "aborted");
  assert.equal((await jobs.claim({ waitMs: 0 })).jobs[0]?.payload, "new");
});

test("[QUE-24] the replacement of a running job is a job of its own, whose delay counts from its add", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  await jobs.add("old", X);
  const old = await claim(jobs);
  await jobs.add("new", { ...REPLACE, delayMs: 1_900 });
  assert.match((await jobs.explain()).summary, /^1 delayed, 1 running/);
  await world.clock.advance(2_000);
  assert.equal(await jobs.cancelAll("running"), 1);
  await jobs.complete(old);
  assert.equal((await jobs.claim({ waitMs: 0 })).jobs[0]?.payload, "new");
});

test("[QUE-12] cancel by id stops a running job and its replacement", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs");
  await jobs.add("old", X);
  const old = await claim(jobs);
  await jobs.add("new", REPLACE);
  assert.deepEqual(await jobs.cancel("x"), { ok: true, duplicate: false, started: true });
  assert.equal(reasonOf(await jobs.complete(old)), "cancelled");
  assert.deepEqual(await take(jobs.list()), []);
});

test("[QUE-11] a parent that is retried keeps its history", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", KEEPS);
  await jobs.add("parent", { children: [{}] });
  await jobs.complete(await claim(jobs));
  await jobs.fail(await claim(jobs), "error");
  await jobs.retry("#1");
  assert.equal((await jobs.get("#1"))?.history?.length, 1);
});

test("[QUE-71] follow names each end, although the queue keeps no ended job", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", { keepFailedMs: 0, retry: { attempts: 1 } });
  const ids = ["done", "failed", "cancelled", "replaced"];
  for (const id of ids) await jobs.add(id, { id });
  const ends = ids.map(async (id) => (await take(jobs.follow(id))).at(-1)?.state);
  const slow = jobs.follow("cancelled");
  await slow.next();
  await jobs.complete(await claim(jobs));
  await jobs.fail(await claim(jobs), "error");
  await jobs.cancel("cancelled");
  await jobs.add("new", { id: "replaced", replace: true });
  assert.deepEqual(await world.clock.runUntil(Promise.all(ends)), ids);
  await world.clock.advance(62_000);
  await assert.rejects(world.clock.runUntil(slow.next()), /too long ago/);
  await checkQueue(world.q, "jobs");
});

test("[QUE-72] a large job with a large replacement ends, and a job that could not end is refused", async () => {
  await using world = await virtual();
  const [jobs, large] = [world.q.queue("jobs", KEEPS), "x".repeat(2_200_000)];
  await jobs.add(large, X);
  const old = await claim(jobs);
  await jobs.add(large, REPLACE);
  assert.equal((await jobs.complete(old)).ok, true);
  await assert.rejects(jobs.add("x".repeat(4_194_000)), { code: "TOO_LARGE" });
});

test("[QUE-73] a child and a job from onSuccess have effect keys of their own, which differ between stores", async () => {
  const keys: string[] = [];
  for (const seed of [1, 2]) {
    await using world = await virtual({ seed });
    const jobs = world.q.queue("jobs");
    await jobs.add("parent", { children: [{}] });
    jobs.work(async ({ payload, effectKey, onSuccess }) => {
      keys.push(effectKey);
      if (payload === "parent") await onSuccess.add("jobs", "next");
    });
    await world.clock.advance(100);
  }
  assert.deepEqual([keys.length, new Set(keys).size], [6, 6]);
});

test("[QUE-73] the attempts of a job have one effect key, which no job of another queue has", async () => {
  await using world = await virtual();
  const keys: (string | undefined)[] = [];
  for (const jobs of [world.q.queue("a"), world.q.queue("b")]) {
    await jobs.add(1);
    const [claimed] = (await jobs.claim()).jobs;
    await jobs.release(claimed?.claimId ?? "");
    const worked = new Promise((resolve) => void jobs.work((job) => resolve(job.effectKey)));
    assert.equal(await world.clock.runUntil(worked), claimed?.effectKey);
    keys.push(claimed?.effectKey);
  }
  assert.notEqual(keys[0], keys[1]);
});

for (const between of ["fail", "complete"] as const)
  test(`[QUE-24] no retry runs a payload from before a replacement, after another add and ${between}`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue("jobs", { retry: { attempts: 1 } });
    await jobs.add(1, X);
    await jobs.fail(await claim(jobs), "error");
    await jobs.add(2, X);
    await jobs[between](await claim(jobs), { result: null });
    await jobs.add(3, REPLACE);
    await jobs.fail(await claim(jobs), "error");
    assert.equal(reasonOf(await jobs.retry("#1")), "taken");
    assert.equal((await jobs.retry("#3")).ok, true);
    await jobs.complete(await claim(jobs));
    assert.deepEqual([await jobs.retryAll(), await jobs.cancelAll("failed")], [0, 1]);
    await checkQueue(world.q, "jobs");
  });

test("[QUE-12] cancelAll of the failed jobs spares one that is retried meanwhile", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", KEEPS);
  await jobs.add(1);
  await jobs.fail(await claim(jobs), "error");
  assert.deepEqual(await Promise.all([jobs.retryAll(), jobs.cancelAll("failed")]), [1, 0]);
});

test("[QUE-70] a text that begins with # and is not a number names no job", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("j");
  await jobs.add(1, { delayMs: 1_000 });
  for (const call of ["cancel", "retry", "deleteJob"] as const) {
    const result = await jobs[call]("#a1");
    assert.equal(result.ok || result.reason, "not-found");
  }
  assert.deepEqual([await jobs.get("#a1"), (await jobs.get("#1"))?.state], [undefined, "delayed"]);
});
