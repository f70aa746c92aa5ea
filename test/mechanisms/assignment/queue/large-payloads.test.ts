/** A large payload has a key of its own, which is written once and ends with its job. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { JobError } from "../../../../src/mechanisms/kit/worker/outcome.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { fill, type SmallStore, withSmallStore } from "../../../store/capacity/small-store.ts";
import { HOUR_MS } from "./fixture.ts";
import { checkQueue, readQueue } from "./invariants.ts";

const LARGE = "p".repeat(20_000);
const KEY = "q/q/Ja1";

/** Returns the keys of the queue that hold the large payload, with their revisions. */
async function copies({ q }: Virtual): Promise<string[]> {
  const { keyspace, prefix } = q.commitment;
  const [key, end] = [utf8(`${prefix}q/q/`), utf8(`${prefix}q/q0`)];
  const { kvs } = await keyspace.call({ kind: "range", key, end });
  return kvs.flatMap((kv) => (kv.value.includes(LARGE) ? `${kv.key}@${kv.modRevision}` : []));
}

async function damage({ q }: Virtual, value: string): Promise<void> {
  const { keyspace, prefix } = q.commitment;
  await keyspace.call({ kind: "put", key: utf8(prefix + KEY), value: utf8(value) });
}

test("[QUE-128] progress, failures, a retry and a success do not store a large payload again", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue<string>("q", { keepResultMs: HOUR_MS, retry: { attempts: 2 } });
  const { id } = await jobs.add(LARGE);
  const [before, seen] = [await copies(world), new Set<string | undefined>()];
  let runs = 0;
  jobs.work(
    (job) => {
      seen.add(job.payload);
      job.progress(1);
      if (++runs <= 2) throw new Error("no");
    },
    { onError: (_, { payload }) => void seen.add(payload) },
  );
  await world.clock.advance(60_000);
  assert.equal((await jobs.get(id))?.state, "failed");
  await jobs.retry(id);
  await world.clock.advance(1_000);
  const { state, payload } = (await jobs.get(id)) ?? {};
  assert.deepEqual([state, [...seen.add(payload)]], ["done", [LARGE]]);
  assert.deepEqual(await copies(world), before);
  await world.clock.advance(2 * HOUR_MS);
  assert.deepEqual(await copies(world), []);
});

async function failOnce(jobs: ReturnType<Virtual["q"]["queue"]>): Promise<void> {
  const [claim] = (await jobs.claim()).jobs;
  await jobs.fail(claim?.claimId ?? "", new JobError("no", { retry: false }));
}

/** Fills the store with jobs that fail for good, and starts their worker. */
async function failAll({ connect }: SmallStore, bytes: number) {
  const jobs = (await connect()).q.queue("q", { keepFailedMs: HOUR_MS, retry: { attempts: 1 } });
  const counts = { added: (await fill(() => jobs.add("x".repeat(bytes)))).length, told: 0 };
  const onError = (): void => void counts.told++;
  jobs.work(() => Promise.reject(new Error("no")), { concurrency: 50, onError });
  return counts;
}

test("[QUE-128] the failures of large payloads fit into the reserve of a full store", () =>
  withSmallStore(2_400_000, async (store) => {
    const counts = await failAll(store, 20_000);
    await store.clock.sleep(20_000);
    assert.equal(counts.told, counts.added);
  }));

for (const [retries, end] of [
  [1, "complete"],
  [1, "cancel"],
  [12, "complete"],
] as const)
  test(`[WRK-14] a full store without workers has room again after ${retries} retries and a ${end} of each job`, () =>
    withSmallStore(1_000_000, async ({ connect, clock }) => {
      const { q } = await connect();
      const [jobs, payload] = [q.queue("q"), "x".repeat(30_000)];
      const { length } = await fill((n) => jobs.add(payload, { id: `j${n}` }), 1);
      for (let round = 0; round < retries; round++) {
        const count = round === 0 ? length : 5;
        for (let n = 0; n < count; n++) await failOnce(jobs);
        assert.equal(await jobs.retryAll(), count);
        await clock.sleep(10);
      }
      for (let n = 0; n < length; n++)
        if (end === "cancel") await jobs.cancel(`j${n}`);
        else await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "");
      await clock.sleep(10_000);
      const refilled = await fill(() => q.queue("other").add(payload), 1);
      assert.ok(refilled.length >= length - 2, `${refilled.length} of ${length} fit again`);
    }));

for (const [bytes, logs, state] of [
  [1_800_000, false, "done"],
  [2_200_000, false, "failed"],
  [1_900_000, true, "failed"],
] as const)
  test(`[QUE-128] a job with a result of ${bytes} bytes beside its payload${logs ? " and log" : ""} is ${state}, and can be read`, async () => {
    await using world = await virtual();
    const jobs = world.q.queue<string>("q", { keepResultMs: HOUR_MS });
    const { id } = await jobs.add("p".repeat(2_200_000));
    jobs.work(
      (job) => {
        for (let n = 0; logs && n < 200; n++) job.log("l".repeat(1_000));
        return "r".repeat(bytes);
      },
      { onError: () => {} },
    );
    await world.clock.advance(10_000);
    assert.equal((await jobs.get(id))?.state, state);
  });

test("[QUE-128] an edit can make a payload small, and large again", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue<string>("q");
  const { id } = await jobs.add(LARGE, { delayMs: HOUR_MS });
  for (const payload of ["small", LARGE, `${LARGE}!`]) {
    assert.ok((await jobs.retry(id, { payload })).ok);
    await checkQueue(world.q, "q");
    const [claim] = (await jobs.claim()).jobs;
    assert.equal(claim?.payload, payload);
    await jobs.fail(claim.claimId, "no", { delayMs: HOUR_MS });
  }
});

test("[QUE-128] a job with a damaged payload is set aside until that is repaired", async () => {
  await using world = await virtual({ strict: true });
  const jobs = world.q.queue<string>("q");
  await jobs.add(LARGE, { id: "a", key: "k" });
  await jobs.add("next", { key: "k" });
  const stored = (await readQueue(world.q, "q")).find(({ key }) => key === KEY)?.value ?? "";
  await damage(world, "{");
  const seen: string[] = [];
  jobs.work(({ payload }) => void seen.push(payload));
  await world.clock.advance(1_000);
  assert.deepEqual(seen, ["next"]);
  assert.match((await jobs.get("a"))?.error ?? "", /cannot read the record q\/q\/Ja1/);
  await assert.rejects(jobs.retry("a"), { code: "LAYOUT" });
  await assert.rejects(jobs.add("other", { id: "a" }), { code: "LAYOUT" });
  await damage(world, stored);
  assert.ok((await jobs.retry("a")).ok);
  await world.clock.advance(1_000);
  assert.deepEqual(seen, ["next", LARGE]);
  await checkQueue(world.q, "q");
});
