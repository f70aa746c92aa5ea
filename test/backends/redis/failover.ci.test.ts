/**
 * The primary changes while clients work.
 *
 * Source: taskforcesh/bullmq#648 and OptimalBits/bull#1738.
 */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { Redis } from "ioredis";
import pg from "pg";
import type { Backend } from "../../../src/sdk/backend.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { guardColumnsSql, guardedRow } from "../../../src/sdk/postgres.ts";
import { guardedHash, redis } from "../../../src/sdk/redis/index.ts";
import { until } from "../../support/until.ts";
import { postgresMissing, startPostgres } from "../postgres/postgres-process.ts";
import { programMissing, redisMissing, type RedisProcess } from "./redis-process.ts";
import { ACCEPT, refusal, Scene } from "./scene.ts";
import { proxyFor } from "./store.ts";
import * as servers from "./topologies.ts";

const LONG_SESSION = { ...ACCEPT, sessionTtlMs: 120_000 };

async function startPair(scene: Scene): Promise<readonly [RedisProcess, RedisProcess]> {
  const [primary, replica] = [
    await scene.server(servers.VOLATILE),
    await scene.server(servers.VOLATILE),
  ];
  await servers.replicate(primary, replica);
  return [primary, replica];
}

/** Waits until `replica` has everything that `primary` has now. */
async function caughtUp(primary: RedisProcess, replica: RedisProcess): Promise<void> {
  const offset = async (server: RedisProcess): Promise<number> =>
    Number(/master_repl_offset:(\d+)/.exec(String(await server.command("INFO")))?.[1]);
  const needed = await offset(primary);
  await until(
    async () => (await offset(replica)) >= needed,
    () => "the replica",
  );
}

const YEARLY = { rate: "1/365d", burst: 100_000, onOutage: "closed" } as const;

/** Counts one call of a limit, and returns how many it has counted. */
async function countCall(q: Quorate): Promise<number> {
  const result = await q.limit("api", YEARLY).allow("ann", { timeoutMs: 120_000 });
  assert.ok(result.ok, result.ok ? "" : result.why);
  return YEARLY.burst - result.remaining;
}

/**
 * Checks that a worker, a waiter, a watcher and the callers of a limit go on after `failOver`, on the
 * new primary. Returns how many calls the limit has forgotten.
 */
async function assertContinues(
  t: TestContext,
  scene: Scene,
  targets: readonly [string | Backend, string | Backend],
  failOver: () => Promise<RedisProcess>,
): Promise<number> {
  const [q, other] = [
    await scene.client(targets[0], LONG_SESSION),
    await scene.client(targets[1], LONG_SESSION),
  ];
  const stop = scene.atEnd(new AbortController(), (each) => each.abort());
  const [done, seen] = [new Set<string>(), new Set<number>()];
  void q.queue<string>("jobs").work((job) => void done.add(job.payload), stop);
  const watching = (async () => {
    for await (const { count } of q.latch("go", { count: 5 }).watch(stop)) seen.add(count);
  })();
  const held = await other.lock("a").acquire();
  const waiting = q.lock("a").acquire();
  await other.queue("jobs").add("before");
  await until(
    async () =>
      done.has("before") && seen.has(5) && (await q.lock("a").explain()).waiters.length > 0,
    () => "the worker, the watcher and the waiter",
  );

  let calls = await countCall(q);
  const calling = Promise.all(
    [q, other].map((each) =>
      until(
        () => countCall(each).then(() => (calls++, stop.signal.aborted)),
        () => "the end of the test",
      ),
    ),
  );
  const primary = await failOver();
  const beganAt = performance.now();
  // A client that connects only now writes to the new primary, whatever the others believe.
  const fresh = await scene.client(primary.url, ACCEPT);
  await fresh.queue("jobs").add("after");
  await fresh.latch("go", { count: 5 }).countDown();
  await until(
    () => done.has("after") && seen.has(4),
    () => `a job and a change: ${[...done, ...seen].join()}`,
  );
  t.diagnostic(`a new job started after ${Math.round(performance.now() - beganAt)} ms`);
  await held.release();
  assert.ok((await waiting).token > held.token);
  await q.counter("n").add(1);
  assert.equal(await fresh.counter("n").get(), 1);
  stop.abort();
  await Promise.all([watching, calling]);
  const counted = await countCall(fresh);
  assert.deepEqual([await countCall(q), await countCall(other)], [counted + 1, counted + 2]);
  assert.ok(counted <= calls + 1, "no call counts twice");
  return calls + 1 - counted;
}

describe("a failover of Redis", { skip: redisMissing, concurrency: 2 }, () => {
  test("[RDG-6] clients continue when the roles swap behind one address", async (t) => {
    const scene = new Scene(t);
    const [old, next] = await startPair(scene);
    const proxy = await proxyFor(scene, old);
    const forgotten = await assertContinues(t, scene, [proxy.url, proxy.url], async () => {
      await old.command("FAILOVER", "TO", "127.0.0.1", next.port);
      await servers.untilReplies(next, /role:master/, "INFO", "replication");
      proxy.port = next.port;
      return next;
    });
    assert.equal(forgotten, 0);
  });

  const skip = programMissing("redis-sentinel");
  test(
    "[RDG-6] [RDG-7] clients follow SENTINEL FAILOVER, by URL and by client",
    { skip },
    async (t) => {
      const scene = new Scene(t);
      const [old, next] = await startPair(scene);
      const sentinel = scene.adopt(await servers.startSentinel(old));
      const name = servers.PRIMARY_NAME;
      assert.match(await refusal("CONFIG", () => scene.client(sentinel.url)), /\?sentinel=NAME/);
      const sentinels = [{ host: "127.0.0.1", port: sentinel.port }];
      const client = new Redis({ sentinels, name, lazyConnect: true });
      // The first Sentinel of the URL is down.
      const url = `redis://127.0.0.1:1,127.0.0.1:${sentinel.port}?sentinel=${name}`;
      await assertContinues(t, scene, [url, redis({ client })], async () => {
        await caughtUp(old, next);
        await sentinel.command("SENTINEL", "FAILOVER", name);
        const isSwitched = new RegExp(`"port","${next.port}"`);
        await servers.untilReplies(sentinel, isSwitched, "SENTINEL", "MASTER", name);
        return next;
      });
    },
  );

  test("[RDG-6] [RDG-7] clients follow a failover in a Cluster, although their only address is down", async (t) => {
    const scene = new Scene(t);
    const [old, next] = (await servers.startCluster(1, 1)).map((node) => scene.adopt(node));
    assert.ok(old !== undefined && next !== undefined);
    await next.command("CLUSTER", "REPLICATE", String(await old.command("CLUSTER", "MYID")));
    await servers.untilReplies(next, /master_link_status:up/, "INFO", "replication");
    // A Cluster lists a replica only when it has announced some data.
    await old.command("SET", "other", 1);
    await servers.untilReplies(old, new RegExp(`,${next.port},`), "CLUSTER", "SLOTS");
    await assertContinues(t, scene, [old.url, old.url], async () => {
      await caughtUp(old, next);
      await old.kill();
      await next.command("CLUSTER", "FAILOVER", "TAKEOVER");
      await servers.untilReplies(next, /cluster_state:ok/, "CLUSTER", "INFO");
      return next;
    });
  });

  test("[RDG-6] clients follow their slot to another node of a Cluster", async (t) => {
    const scene = new Scene(t);
    const [old, next] = (await servers.startCluster(1, 1)).map((node) => scene.adopt(node));
    assert.ok(old !== undefined && next !== undefined);
    const forgotten = await assertContinues(t, scene, [old.url, old.url], async () => {
      await servers.moveStore("quorate", old, next, () =>
        servers.untilReplies(old, /errorstat_(ASK|TRYAGAIN)/, "INFO", "errorstats"),
      );
      return next;
    });
    assert.equal(forgotten, 0);
  });

  const title =
    "[RDG-8] a replica that lacks writes gives a lock two holders, and a guard in PostgreSQL refuses the older";
  test(title, { skip: postgresMissing }, async (t) => {
    const scene = new Scene(t);
    const postgres = scene.atEnd(await startPostgres(), (each) => each.stop());
    const db = scene.atEnd(new pg.Pool({ connectionString: postgres.url }), (each) => each.end());
    await db.query("create table reports as select 42 as id, 'draft' as body");
    await db.query(guardColumnsSql("reports"));
    const row = (owner: { token: number; key: string }) =>
      guardedRow(db, { table: "reports", key: { id: 42 }, owner });
    const hash = ({ port }: RedisProcess, owner: { token: number; key: string }) => {
      const client = scene.atEnd(new Redis(port, "127.0.0.1"), (each) => each.disconnect());
      return guardedHash(client, { key: "report", owner });
    };

    const [old, next] = await startPair(scene);
    const q = await scene.client(old.url, LONG_SESSION);
    const first = await q.lock("report").run(({ token, key }) => ({ token, key }));
    await caughtUp(old, next);
    // A partition: the replica is promoted, while the old primary still serves its clients.
    await next.command("REPLICAOF", "NO", "ONE");
    for (let lost = 0; lost < 20; lost++) await q.lock("report").run(() => {});
    const older = await q.lock("report").acquire();
    await row(older).update({ body: "older" });
    await hash(old, older).claim();

    const newer = await (await scene.client(next.url, LONG_SESSION)).lock("report").tryAcquire();
    assert.ok(newer.ok && !older.signal.aborted, "both believe that they hold the lock");
    t.diagnostic(`two holders, with the tokens ${older.token} and ${newer.token}`);
    await row(newer).update({ body: "newer" });
    await refusal("STALE_TOKEN", () => row(older).update({ body: "late" }));
    assert.deepEqual((await db.query("select body from reports")).rows, [{ body: "newer" }]);
    // The guard in Redis has lost its state with the lock, and accepts a token that it had refused.
    await refusal("STALE_TOKEN", () => hash(old, first).claim());
    await hash(next, first).claim();
  });
});
