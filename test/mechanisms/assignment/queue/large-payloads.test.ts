/** A large payload has a key of its own, which is written once and ends with its job. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { JobError } from "../../../../src/mechanisms/kit/outcome.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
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

for (const keepFailedMs of [0, 48 * HOUR_MS])
  test(`[QUE-128] a later listener gets a large payload, with keepFailedMs of ${keepFailedMs}`, async () => {
    await using world = await virtual({ strict: true });
    const jobs = world.q.queue<string>("q", { keepFailedMs });
    await jobs.add(LARGE);
    const [claim] = (await jobs.claim()).jobs;
    await jobs.fail(claim?.claimId ?? "", new JobError("no", { retry: false }));
    const seen: string[] = [];
    jobs.work(() => {}, { onError: (_, { payload }) => void seen.push(payload) });
    await world.clock.advance(1_000);
    assert.deepEqual(seen, [LARGE]);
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
