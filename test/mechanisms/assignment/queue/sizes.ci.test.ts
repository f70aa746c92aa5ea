/** Tests the largest jobs that each backend accepts, and jobs that use up the budget of a request. */
import assert from "node:assert/strict";
import { test as plainTest } from "node:test";
import { QuorateError } from "../../../../src/base/errors.ts";
import type { RunningJob } from "../../../../src/sdk/index.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { postgresVariant, variants } from "../../../conformance/variants.ts";
import { upTo } from "../../../support/shorthands.ts";
import { until } from "../../../support/until.ts";
import { onVariant, type Test } from "../../fixture.ts";
import { gate } from "./fixture.ts";

const KIB = 1_024;
const HOUR_MS = 3_600_000;
/** JSON takes six bytes for each of these characters. */
const LONGEST_LINE = "\u0001".repeat(1_000);

/** Calls `add` with ever smaller payloads, each just below a multiple of 256 KiB, until one fits. */
async function addLargest(add: (payload: string) => Promise<unknown>): Promise<number> {
  for (let bytes = 4_096 * KIB - 600; ; bytes -= 256 * KIB)
    try {
      await add("x".repeat(bytes));
      return bytes;
    } catch (error) {
      if (!QuorateError.is(error, "TOO_LARGE")) throw error;
    }
}

function cases(test: Test): void {
  test("[QUE-128] a large job fails for good, and a worker reports it with its payload", async ({
    a,
  }) => {
    const jobs = a.queue<string>("failing", { keepFailedMs: HOUR_MS });
    const payload = "x".repeat(2_000);
    const stop = new AbortController();
    const seen: string[] = [];
    await jobs.add(payload);
    const { claimId = "" } = (await jobs.claim()).jobs[0] ?? {};
    assert.ok((await jobs.fail(claimId, "no", { final: true })).ok);
    const { done } = jobs.work(() => {}, {
      signal: stop.signal,
      onError: (_, job) => void seen.push(job.payload),
    });
    await until(
      () => seen.length > 0,
      () => "no failure has come",
    ).finally(() => stop.abort());
    await done;
    assert.deepEqual(seen, [payload]);
  });

  test("[QUE-72] the largest job can report, fail for good, and succeed after a retry", async ({
    a,
  }) => {
    const retry = { attempts: 10, minMs: 0, maxMs: 0 };
    const jobs = a.queue<string>("largest", { retry, keepResultMs: HOUR_MS });
    await addLargest((payload) => jobs.add(payload, { id: "it" }));
    const [stop, wait] = [new AbortController(), { waitMs: 60_000 }];
    let runs = 0;
    const { done } = jobs.work(
      (job) => {
        if (++runs > 10) return;
        if (runs === 10) {
          assert.throws(() => job.progress("語".repeat(30_000)), { code: "INVALID" });
          job.progress("x".repeat(64 * KIB - 2));
          for (const _ of upTo(100)) job.log(LONGEST_LINE);
        }
        throw Object.assign(new Error(LONGEST_LINE), { stack: `\n at ${LONGEST_LINE}` });
      },
      { signal: stop.signal, onError: () => {} },
    );
    try {
      const failed = await jobs.result("it", wait);
      assert.equal(failed.ok || failed.reason, "failed");
      assert.equal((await jobs.get("it"))?.logs?.at(-1), LONGEST_LINE);
      await jobs.retry("it");
      assert.equal((await jobs.result("it", wait)).ok, true);
    } finally {
      stop.abort();
      await done;
    }
  });

  test("[QUE-72] a call that claims several jobs gets the largest one too", async ({ a }) => {
    const jobs = a.queue<string>("claimed");
    await jobs.add("x".repeat(1_000 * KIB));
    await addLargest((payload) => jobs.add(payload));
    let claimed = 0;
    while (claimed < 2) claimed += (await jobs.claim({ limit: 2 })).jobs.length;
  });

  test("[SCH-18] a schedule adds the largest job that it accepts", async ({ a }) => {
    const schedule = a.schedule("large", { delayMs: 1 });
    await addLargest((payload) => schedule.addTo("scheduled", payload));
    const hasJob = async (): Promise<boolean> => (await a.queue("scheduled").explain()).ready > 0;
    await until(hasJob, () => "no job was added", 20_000);
  });
}

// On a busy machine, a call of this size can time out while the executor keeps changing.
for (const variant of variants)
  onVariant(
    "large jobs",
    variant.name.startsWith("postgres://") ? postgresVariant : variant,
    cases,
  );

/** Parsing this takes almost a third of a request's budget. */
const manyItems = (): unknown[] => upTo(210_000).map(() => []);

for (const how of ["work", "claim"])
  plainTest(
    `[QUE-72] a child stores a large result although it, its parent and the next jobs have the most items (${how})`,
    async () => {
      await using world = await virtual();
      const [jobs, payload] = [world.q.queue("jobs", { keepResultMs: 60_000 }), manyItems()];
      await jobs.add(payload);
      const [half, result] = [payload.slice(0, 107_000), payload.slice(0, 130_000)];
      await jobs.add(half, { children: [{ payload: half, key: "k", priority: 1 }] });
      await jobs.add(payload, { key: "k" });
      if (how === "work") {
        jobs.work((job) => (job.progress(1), job.id === "#3" ? result : "ok"), {
          onError: () => {},
        });
        await world.clock.advance(1_000);
      } else {
        const [{ claimId } = assert.fail()] = (await jobs.claim()).jobs;
        await jobs.complete(claimId, { result });
      }
      assert.deepEqual(await jobs.result("#3", { waitMs: 0 }), { ok: true, value: result });
    },
  );

plainTest(
  "[QUE-72] jobs with many items that wait for the rates of their keys stop no other job",
  async () => {
    await using world = await virtual();
    const [jobs, payload] = [
      world.q.queue("jobs", { perKey: { rate: "1/h" }, key: String }),
      manyItems(),
    ];
    const keys = ["a", "b", "c", "d"];
    for (const key of keys) await jobs.add(key);
    for (const { claimId } of (await jobs.claim({ waitMs: 0, limit: 10 })).jobs)
      await jobs.complete(claimId);
    for (const key of keys) await jobs.add(payload, { key });
    await jobs.add("free");
    assert.equal((await jobs.claim({ waitMs: 100 })).jobs[0]?.payload, "free");
  },
);

plainTest("[QUE-72] a call claims fewer jobs if it cannot parse as many as it wants", async () => {
  await using world = await virtual();
  const jobs = world.q.queue("jobs", { perKey: { concurrency: 2 }, key: () => "" });
  const payload = manyItems();
  for (const key of "abab") await jobs.add(payload, { key });
  assert.equal((await jobs.claim({ waitMs: 0, limit: 10 })).jobs[0]?.id, "#1");
});

plainTest(
  "[QUE-72] the first log line of a large job does not fail another large job",
  async () => {
    await using world = await virtual();
    const [jobs, { clock }] = [world.q.queue("jobs", { keepResultMs: 60_000 }), world];
    for (const id of ["ends", "logs"]) await jobs.add("x".repeat(2_200_000), { id });
    await jobs.add("", { id: "starts a turn" });
    const { opened, open } = gate();
    const handle = async (job: RunningJob<unknown>): Promise<string> => {
      await opened;
      if (job.id !== "starts a turn") for (const _ of upTo(5)) await Promise.resolve();
      if (job.id === "ends") return "ok";
      job.log("line");
      return await clock.sleep(500).then(() => "ok");
    };
    jobs.work(handle, { concurrency: 3, onError: () => {} });
    await clock.advance(100);
    open();
    await clock.advance(1_000);
    assert.deepEqual(await jobs.result("ends"), { ok: true, value: "ok" });
    assert.deepEqual((await jobs.get("logs"))?.logs, ["line"]);
  },
);

plainTest("[QUE-43] a cancellation passes children whose results have many items", async () => {
  await using world = await virtual();
  const [jobs, result] = [world.q.queue("jobs"), upTo(270_000).map(() => [])];
  const children = [0, 0, 0, HOUR_MS].map((delayMs) => ({ payload: 0, delayMs }));
  await jobs.add("root", { children });
  for (const { claimId } of (await jobs.claim({ limit: 3 })).jobs)
    assert.ok((await jobs.complete(claimId, { result })).ok);
  await jobs.cancel("#1");
  await world.clock.advance(1_000);
  assert.equal(await jobs.get("#5"), undefined);
});

plainTest("[QUE-31] a dead worker's claims on jobs with many items expire", async () => {
  await using world = await virtual();
  const [jobs, dying, payload] = [world.q.queue("jobs"), await world.another("dying"), manyItems()];
  await jobs.add(payload, { id: "replaced", key: "k" });
  await jobs.add(payload, { id: "second" });
  await jobs.add(payload, { id: "parked", key: "k" });
  dying.q
    .queue("jobs", { claimMs: 10_000 })
    .work(() => new Promise<void>(() => {}), { concurrency: 2 });
  await world.clock.advance(500);
  await jobs.add(payload, { id: "replaced", key: "k", replace: true });
  assert.equal((await jobs.get("second"))?.state, "running");
  dying.kill();
  await world.clock.advance(15_000);
  assert.equal((await jobs.get("second"))?.state, "ready");
});

for (const unit of ["items", "bytes"])
  for (const how of ["work", "claim"])
    plainTest(
      `[QUE-72] neighbours with many ${unit} leave room for a child's result (${how})`,
      async () => {
        await using world = await virtual();
        const [roots, jobs] = [world.q.queue("roots"), world.q.queue("jobs")];
        const large = unit === "items" ? manyItems() : "x".repeat(3_600_000);
        const payload = unit === "items" ? large.slice(0, 107_000) : large;
        const result = unit === "items" ? upTo(500_000).map(() => []) : "ok";
        await roots.add(large, { id: "it" });
        await roots.claim();
        await roots.cancel("it");
        await roots.add(large, { id: "it", children: [{ queue: "jobs", payload, key: "k" }] });
        await jobs.add(large, { key: "k" });
        if (how === "work")
          jobs.work((job) => (job.progress(1), job.progress(2), result), { onError: () => {} });
        else await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "", { result });
        await world.clock.advance(1_000);
        assert.equal((await roots.get("#2"))?.state, "parked");
      },
    );
