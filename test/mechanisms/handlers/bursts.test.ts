/** Tests in virtual time how idle workers divide jobs that arrive together. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Virtual, virtual } from "../../../src/testing/index.ts";

/** Starts idle workers, adds jobs of a minute, and returns how many each worker has after `withinMs`. */
async function spread(world: Virtual, workers: number, jobs: number, withinMs: number) {
  const { q, clock } = world;
  const queue = q.queue("render", { tenant: (payload: number) => `tenant-${payload % 5}` });
  const taken = Array.from({ length: workers }, () => 0);
  for (const at of taken.keys()) {
    const handle = async (): Promise<void> => {
      taken[at] = (taken[at] ?? 0) + 1;
      await clock.sleep(60_000);
    };
    queue.work(handle, { concurrency: 50 });
  }
  await clock.advance(1_000);
  await queue.addMany(Array.from({ length: jobs }, (_, payload) => ({ payload })));
  await clock.advance(withinMs);
  const seen = [...taken];
  await clock.advance(600_000);
  return seen;
}

for (const [workers, jobs] of [
  [3, 30],
  [3, 3],
  [3, 90],
  [12, 60],
] as const)
  test(`[WRK-23] ${workers} idle workers share a burst of ${jobs} jobs`, async () => {
    await using world = await virtual({ strict: true });
    const taken = await spread(world, workers, jobs, 100);
    const sum = taken.reduce((all, each) => all + each);
    assert.equal(sum, jobs);
    assert.ok(Math.max(...taken) <= (1.5 * jobs) / workers, taken.join());
  });

test("[WRK-23] a backlog fills every worker at once", async () => {
  await using world = await virtual();
  assert.deepEqual(await spread(world, 3, 400, 100), [50, 50, 50]);
});

test("[WRK-23] a burst does not wait long for an idle worker that has died", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  let started = 0;
  const handle = (): Promise<void> => (started++, clock.sleep(60_000));
  q.queue("render").work(handle, { concurrency: 50 });
  await clock.advance(100);
  const dying = await world.another("dying");
  dying.q.queue("render").work(handle, { concurrency: 50 });
  await clock.advance(1_000);
  dying.kill();
  await q.queue("render").addMany(Array.from({ length: 30 }, () => ({ payload: 1 })));
  await clock.advance(1_500);
  assert.equal(started, 30);
  await clock.advance(60_000);
});

test("[WRK-23] a worker that takes batches gets a whole burst", async () => {
  await using world = await virtual();
  const { q, clock } = world;
  const sizes: number[] = [];
  for (let at = 0; at < 3; at++)
    q.queue("rows").workBatches((batch) => void sizes.push(batch.length), { size: 50 });
  await clock.advance(1_000);
  await q.queue("rows").addMany(Array.from({ length: 30 }, () => ({ payload: 1 })));
  await clock.advance(10_000);
  assert.deepEqual(sizes, [30]);
});
