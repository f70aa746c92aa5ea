/**
 * The guarantee that follows from a server's settings.
 *
 * Source: taskforcesh/bullmq#1046, #921 and #2215.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createConnection, createServer, type AddressInfo } from "node:net";
import { describe, test } from "node:test";
import { Redis } from "ioredis";
import { connect, QuorateError, type Quorate } from "../../../src/sdk/index.ts";
import { redis } from "../../../src/sdk/redis/index.ts";
import { until } from "../../support/until.ts";
import { DURABLE, redisMissing, type RedisProcess } from "./redis-process.ts";
import { ACCEPT, refusal, Scene } from "./scene.ts";
import { replicate, VOLATILE } from "./topologies.ts";

const NO_CONFIG = "user app on >s3cret ~* &* +@all -config";

function levelOf(q: Quorate): string {
  const { consistency, durability } = q.commitment.keyspace.guarantee;
  return `${consistency} ${durability}`;
}

function asApp(server: RedisProcess): string {
  return server.url.replace("//", "//app:s3cret@");
}

/** Writes 16 MB of cache entries, or as many as the server accepts. */
async function fillCache(server: RedisProcess, expiry: readonly string[]): Promise<void> {
  const client = new Redis(server.port, "127.0.0.1");
  const value = "x".repeat(4_000);
  for (let at = 0; at < 4_000; at += 20) {
    const keys = Array.from({ length: 20 }, (_, each) => `cache:${at + each}`);
    await Promise.allSettled(keys.map((key) => client.call("SET", key, value, ...expiry)));
  }
  client.disconnect();
}

describe("the guarantee on Redis", { skip: redisMissing, concurrency: 3 }, () => {
  test("[RDG-1] Dragonfly is refused by name", async (t) => {
    const { port } = await new Scene(t).server([]);
    // Both fields have the same length, so the reply stays valid.
    const renamed = (data: Buffer): string =>
      data.toString("latin1").replaceAll(/redis_git_sha1:\w{8}/g, "dragonfly_version:df-v1");
    const relay = createServer((client) => {
      const server = createConnection(port, "127.0.0.1").on("error", () => client.destroy());
      server.on("data", (data: Buffer) => client.write(renamed(data), "latin1"));
      client.on("error", () => server.destroy()).pipe(server);
    });
    await once(relay.listen(0, "127.0.0.1"), "listening");
    t.after(() => void relay.close());
    const url = `redis://127.0.0.1:${(relay.address() as AddressInfo).port}?accept=best-effort`;
    await assert.rejects(
      connect(url).then((q) => q.close()),
      { code: "CONFIG", message: /is Dragonfly.*Use Redis/s },
    );
  });

  test("[RDG-1] [RDG-2] a default server is refused with a line that makes it work", async (t) => {
    const scene = new Scene(t);
    const { url } = await scene.server([]);
    const q = await scene.client(url);
    const message = await refusal("GUARANTEE", () => q.lock("a"));
    assert.match(message, /a crash can lose writes \(appendonly is no\)/);
    assert.match(message, /set appendonly yes and appendfsync always/);
    const lazy = scene.atEnd(connect.lazy(url), (each) => each.close());
    assert.match(await refusal("GUARANTEE", () => lazy.counter("n").add(1)), /appendonly is no/);

    const pasted = url + (/\?accept=\S+/.exec(message)?.[0] ?? "");
    for (const accepting of [
      await scene.client(pasted),
      await scene.client(redis({ url: pasted })),
      await scene.client(url, ACCEPT),
      scene.atEnd(connect.lazy(pasted), (each) => each.close()),
    ])
      await accepting.counter("n").add(1);
    assert.equal(await (await scene.client(pasted)).counter("n").get(), 4);
    const named = await scene.client(`${url}?store=shop`);
    const [query] = /.accept=\S+/.exec(await refusal("GUARANTEE", () => named.lock("a"))) ?? [];
    await (await scene.client(`${url}?store=shop${query}`)).counter("n").add(1);
    const atLeast = { durability: "disk" } as const;
    assert.match(await refusal("GUARANTEE", () => connect(pasted, { atLeast })), /appendonly/);
    assert.deepEqual(scene.warnings, []);
  });

  test("[RDG-1] a durable server keeps its guarantee while it loads its log", async (t) => {
    const scene = new Scene(t);
    // Loading takes 4 s, and Redis serves its clients after every 1,024 commands.
    const server = await scene.server([...DURABLE, "key-load-delay 200"]);
    const q = await scene.client(server.url);
    await server.command("EVAL", "for i = 1, 20000 do redis.call('INCR', 'filler') end", 0);
    await server.kill();
    await Promise.all([server.restart(), q.counter("n").get({ timeoutMs: 120_000 })]);
    assert.doesNotMatch(scene.warnings.join("\n"), /has changed/);
    assert.equal(levelOf(q), "linearizable disk");
  });

  test("[RDG-1] only a single server that is known to flush each write is linearizable", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server([...DURABLE, ...VOLATILE, NO_CONFIG]);
    const assertLevel = async (level: string, reason: RegExp, url = server.url): Promise<void> => {
      const q = await scene.client(url);
      assert.equal(levelOf(q), level);
      assert.match(q.commitment.keyspace.status().shortfall?.reason ?? "none", reason);
      await q.close();
    };
    await assertLevel("linearizable disk", /^none$/);
    await assertLevel("best-effort process", /hides its persistence\)$/, asApp(server));
    await server.command("CONFIG", "SET", "no-appendfsync-on-rewrite", "yes");
    await assertLevel("best-effort process", /no-appendfsync-on-rewrite/);
    await server.command("CONFIG", "SET", "no-appendfsync-on-rewrite", "no");
    const replica = await scene.server([...DURABLE, ...VOLATILE]);
    await replicate(server, replica);
    await assertLevel("best-effort replica-async", /has a replica/);
    await replica.command("REPLICAOF", "NO", "ONE");
    await assertLevel("best-effort process", /was a replica/, replica.url);
  });

  for (const [change, reason, apply] of [
    [
      "a replica joins",
      /has a replica/,
      async (server, scene) => replicate(server, await scene.server(VOLATILE)),
    ],
    [
      "flushing is relaxed",
      /appendfsync is everysec/,
      (server) => server.command("CONFIG", "SET", "appendfsync", "everysec"),
    ],
  ] satisfies [string, RegExp, (server: RedisProcess, scene: Scene) => Promise<unknown>][])
    test(`[RDG-3] when ${change}, a connected client warns once and refuses new handles`, async (t) => {
      const scene = new Scene(t);
      const server = await scene.server([...DURABLE, ...VOLATILE]);
      const q = await scene.client(server.url);
      const held = await q.lock("a").acquire();
      const [jobs, events, pair] = [q.queue("jobs"), q.topic("events"), q.locks(["a", "c"])];
      await apply(server, scene);
      await until(
        () => scene.warnings.length > 0,
        () => "a warning",
      );
      assert.match(await refusal("GUARANTEE", () => q.lock("b")), reason);
      await refusal("GUARANTEE", () => q.group("b", { partitions: 1 }));
      await held.release();
      // Existing handles go on, also with the other objects that they use.
      await Promise.all([jobs.add("first"), events.publish("event"), pair.explain()]);
      const seen = new Set<unknown>();
      jobs.work(async ({ payload, onSuccess }) => {
        if (payload === "first") await onSuccess.add("jobs", "second");
        seen.add(payload);
      });
      events.work(({ payload }) => void seen.add(payload), { group: "g" });
      await until(
        () => seen.size === 3,
        () => `only ${[...seen].join()} ran`,
      );
      const other = await scene.client(server.url, ACCEPT);
      assert.ok((await other.lock("a").tryAcquire()).ok);
      assert.equal(scene.warnings.length, 1);
      assert.match(scene.warnings.join(), reason);
    });

  for (const policy of ["allkeys-lru", "allkeys-random"])
    test(`[RDG-4] ${policy} is refused, also without CONFIG, unless it is accepted by name`, async (t) => {
      const scene = new Scene(t);
      const limits = ["maxmemory 8mb", `maxmemory-policy ${policy}`];
      const server = await scene.server([...DURABLE, ...limits, NO_CONFIG]);
      for (const url of [server.url, asApp(server)]) {
        const message = await refusal("GUARANTEE", () => connect(url, ACCEPT));
        await refusal("GUARANTEE", () => connect(`${url}?acceptEviction=allkeys-lfu`, ACCEPT));
        const q = await scene.client(url + (/\?acceptEviction=\S+/.exec(message)?.[0] ?? ""));
        assert.equal(levelOf(q), "best-effort process");
        await q.counter("n").add(1);
      }
      await server.command("CONFIG", "SET", "maxmemory", "0");
      assert.equal(levelOf(await scene.client(server.url)), "linearizable disk");
    });

  test("[RDG-4] a hidden policy gives one warning, and is not taken as safe", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server([...DURABLE, `${NO_CONFIG} -info`]);
    const q = await scene.client(asApp(server), ACCEPT);
    await q.counter("n").add(1);
    await server.command("CLIENT", "KILL", "USER", "app");
    assert.equal(await q.counter("n").get(), 1);
    assert.equal(levelOf(q), "best-effort process");
    assert.equal(
      scene.warnings.filter((each) => /hides its maxmemory-policy/.test(each)).length,
      1,
    );
  });

  for (const [policy, expiry] of [
    ["volatile-lru", ["EX", "3600"]],
    ["volatile-ttl", []],
    ["noeviction", []],
  ] as const)
    test(`[RDG-5] a cache that fills the server costs no lock and no job with ${policy}`, async (t) => {
      const scene = new Scene(t);
      const limits = ["maxmemory 8mb", `maxmemory-policy ${policy}`];
      const server = await scene.server([...VOLATILE, ...limits, NO_CONFIG]);
      const q = await scene.client(asApp(server), { ...ACCEPT, sessionTtlMs: 120_000 });
      const [held, queue] = [await q.lock("a").acquire(), q.queue<string>("jobs")];
      const accepted = [(await queue.add("first")).id];
      assert.match(String(await server.command("INFO", "keyspace")), /expires=0,/);
      await fillCache(server, expiry);
      let refused = 0;
      for (let at = 0; at < 20; at++)
        await queue.add("x".repeat(100_000)).then(
          ({ id }) => accepted.push(id),
          (error: unknown) => {
            assert.ok(
              QuorateError.is(error, "QUOTA") && error.outcome === "definite",
              String(error),
            );
            refused++;
          },
        );
      if (expiry.length === 0) assert.ok(refused > 0, "the server was not full");
      else assert.match(String(await server.command("INFO", "stats")), /evicted_keys:[1-9]/);
      await server.command("CONFIG", "SET", "maxmemory", "0");
      const stored = [];
      for await (const { id } of queue.list()) stored.push(id);
      assert.deepEqual(stored.toSorted(), accepted.toSorted());
      assert.equal((await q.lock("a").explain()).holders[0]?.token, held.token);
    });
});
