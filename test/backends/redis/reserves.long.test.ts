/** Uses up the reserves of a full Redis one after the other. */
import assert from "node:assert/strict";
import { until } from "../../support/until.ts";
import { isQuota } from "../../store/capacity/small-store.ts";
import { put } from "../../store/keyspace/head-fixture.ts";
import { ACCEPT, type Scene } from "./scene.ts";
import { onRedis } from "./store.ts";
import { VOLATILE } from "./topologies.ts";

const DAY_MS = 86_400_000;
const MIB = "x".repeat(1 << 20);
const JOBS = 24;

/** Adds jobs, fills Redis, and stores results until one is refused. */
async function fillWithResults(scene: Scene, clients: number) {
  const server = await scene.server(VOLATILE);
  const connect = () => scene.client(server.url, { ...ACCEPT, sessionTtlMs: 600_000 });
  const q = await connect();
  const pages = q.queue("pages", { keepResultMs: DAY_MS });
  await Promise.all(Array.from({ length: JOBS }, (_, n) => pages.add(n)));
  const { jobs } = await pages.claim({ limit: JOBS, claimMs: DAY_MS });
  const workers = await Promise.all(Array.from({ length: clients }, connect));
  await server.command("CONFIG", "SET", "maxmemory", 1);
  const refused: string[] = [];
  const completeShare = async (worker: typeof q, share: number): Promise<void> => {
    for (const { claimId } of jobs.filter((_, at) => at % clients === share))
      await worker
        .queue("pages")
        .complete(claimId, { result: MIB, timeoutMs: 60_000 })
        .catch(
          (error: unknown) => (assert.ok(isQuota(error), String(error)), refused.push(claimId)),
        );
  };
  await Promise.all(workers.map(completeShare));
  return { q, pages, refused };
}

onRedis("the reserves of a full Redis", (test) => {
  test("[RED-15] when results have used up the reserve of work, locks work, and cancelAll makes room", async (scene) => {
    const { q, pages, refused } = await fillWithResults(scene, 8);
    // Each client decides by what it last saw. Redis checks that, so only one round exceeds the reserve.
    const stored = JOBS - refused.length;
    assert.ok(stored >= 12 && stored <= 15, `${stored} results of 1 MiB`);
    assert.ok((await q.lock("deploy").tryRun(() => {})).ok);
    assert.equal(await pages.cancelAll("done"), stored);
    for (const claimId of refused) assert.ok((await pages.complete(claimId, { result: MIB })).ok);
  });

  test("[RED-15] when the reserve of locks is used up too, deadlines still fire", async (scene) => {
    const server = await scene.server(VOLATILE);
    const q = await scene.client(server.url, ACCEPT);
    const { keyspace } = q.commitment;
    const { id: lease } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 });
    // Each candidate that lets the offer expire makes the job's record grow.
    const to = Array.from({ length: 64 }, (_, n) => `driver ${n}`);
    const rides = q.dispatch("rides");
    await rides.offer("ride", { to, respondMs: 2_000, waitMs: 0 });
    await server.command("CONFIG", "SET", "maxmemory", 1);
    for (let at = 0; at < 16; at++)
      await keyspace.call(put(`k/${at}`, MIB, lease), { timeoutMs: 60_000 });
    await assert.rejects(q.lock("deploy").tryAcquire(), isQuota);
    const asked = async (): Promise<number> => (await rides.get("ride"))?.asked.length ?? 0;
    const before = await asked();
    await until(
      async () => (await asked()) > before,
      () => "the next offer",
    );
  });
});
