/** Tests the Redis backend beyond the conformance suites: with cut connections, lost scripts and limits. */
import assert from "node:assert/strict";
import { HISTORY_BYTES_MAX } from "../../../src/backends/redis/lua/rows.ts";
import { BODY, HEADERS } from "../../../src/backends/redis/lua/script.ts";
import { KEY_NAMES } from "../../../src/backends/redis/lua/state.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import type { RangeRequest } from "../../../src/contract/requests.ts";
import { redisBackend } from "../../../src/sdk/redis/backend.ts";
import { isLong, SEED } from "../../support/effort.ts";
import { CUTS } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import {
  checkAgainstModel,
  checkOrderOfEvents,
  checkCounter,
  contend,
} from "../postgres/checks.ts";
import { ALWAYS } from "../postgres/executor-mode.ts";
import { DURABLE, SCRIPT } from "./redis-process.ts";
import { ACCEPT, refusal } from "./scene.ts";
import { APP_USER, asApp, onRedis, PREFIX, proxyFor, put } from "./store.ts";
import { keysOf } from "./topologies.ts";

onRedis("the Redis backend", (test) => {
  test(`[RED-1] [RED-2] random commands match the reference model while connections are cut (seed ${SEED})`, async (scene) => {
    const proxy = await proxyFor(scene, await scene.server());
    const { keyspace } = (await scene.client(proxy.url)).commitment;
    proxy.cutAtRandom(SCRIPT, 0.03);
    await checkAgainstModel(keyspace);
  });

  test("[RED-2] a commit whose connection is cut is executed once and still returns its result", async (scene) => {
    const proxy = await proxyFor(scene, await scene.server());
    const { keyspace } = (await scene.client(proxy.url)).commitment;
    const cuts = CUTS.flatMap((first) => [undefined, ...CUTS].map((second) => [first, second]));
    for (const [at, fates] of cuts.entries()) {
      proxy.onSent = (text) => (text.includes('"cut"') ? fates.shift() : undefined);
      assert.equal(await put(keyspace, "cut"), at + 2);
    }
    assert.equal(
      (await keyspace.call({ kind: "range", key: utf8("cut") })).kvs[0]?.version,
      cuts.length,
    );
  });

  test("[RED-2] a counter stays exact while the connections of its executor and its callers are cut", async (scene) => {
    const proxy = await proxyFor(scene, await scene.server());
    const backend = redisBackend({ url: proxy.url }, {}, { policy: ALWAYS });
    const clients = await Promise.all([1, 2, 3].map(() => scene.client(backend)));
    const cut = { round: 0, post: 0 };
    proxy.onSent = (text) => {
      const op = /"op":"(round|post)"/.exec(text)?.[1] as keyof typeof cut | undefined;
      return op === undefined || Math.random() > 0.1 ? undefined : CUTS[cut[op]++ % CUTS.length];
    };
    await checkCounter(clients, () => cut.round >= 12 && cut.post >= 6);
  });

  test("[RED-3] a watch sees every change of 64 concurrent writers, in order", async (scene) => {
    const { url } = await scene.server();
    const watcher = await scene.client(url);
    await checkOrderOfEvents(watcher, await Promise.all([1, 2, 3].map(() => scene.client(url))));
  });

  test("[RED-4] a counter stays exact and no call fails while Redis keeps forgetting its scripts", async (scene) => {
    const server = await scene.server([...DURABLE, APP_USER]);
    const clients = [await scene.client(server.url), await scene.client(asApp(server), ACCEPT)];
    let flushes = 0;
    const flush = (): void =>
      void server.command("SCRIPT", "FLUSH").then(
        () => flushes++,
        () => {},
      );
    scene.atEnd(setInterval(flush, isLong ? 100 : 20), clearInterval);
    const callers = clients.flatMap((q) => Array.from({ length: 8 }, () => q));
    const added = await contend(
      callers,
      (count) => flushes >= 10 && count >= (isLong ? 10_000 : 0),
    );
    assert.equal(await clients[0]?.counter("n").get(), added);
    assert.deepEqual(
      scene.warnings.filter((line) => /unavailable/.test(line)),
      [],
    );
  });

  test("[RED-4] [RED-8] after a restart, a holder keeps its lock and a worker goes on", async (scene) => {
    const server = await scene.server();
    const q = await scene.client(server.url, { sessionTtlMs: 60_000 });
    const held = await q.lock("kept").acquire();
    const worked: number[] = [];
    q.queue<number>("jobs").work(({ payload }) => void worked.push(payload));
    await q.counter("n").add(1);
    await server.restart();
    await Promise.all([q.counter("n").add(1), q.queue("jobs").add(7)]);
    await until(
      () => worked.length > 0,
      () => "the job",
    );
    assert.deepEqual([worked, await q.counter("n").get(), held.signal.aborted], [[7], 2, false]);
    assert.equal((await q.lock("kept").explain()).holders[0]?.token, held.token);
  });

  test("[RED-5] requests on more keys than Lua can pass to one command work, or are refused whole", async (scene) => {
    const { keyspace } = (await scene.client((await scene.server()).url)).commitment;
    const { id: lease } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 });
    const keyAt = (at: number) => utf8(`k/${String(at).padStart(5, "0")}`);
    const [count, all] = [10_500, { key: keyAt(0), end: utf8("k0") }];
    // The keys are created from the last to the first.
    for (let from = count - 100; from >= 0; from -= 100) {
      const puts = Array.from(
        { length: 100 },
        (_, at) => ({ kind: "put", key: keyAt(from + at), value: utf8("v"), lease }) as const,
      );
      await keyspace.call({ kind: "txn", compare: [], success: puts, failure: [] });
    }
    const range = (more: Partial<RangeRequest>) =>
      keyspace.call({ kind: "range", ...all, ...more });
    const oldest = await range({ sort: { target: "create", order: "ascend" }, limit: 1 });
    assert.deepEqual([oldest.kvs[0]?.key, oldest.count], [keyAt(count - 100), count]);
    const success = [
      { kind: "deleteRange", key: keyAt(0) },
      { kind: "range", ...all },
    ] as const;
    await refusal("TOO_LARGE", () =>
      keyspace.call({ kind: "txn", compare: [], success, failure: [] }),
    );
    await refusal("TOO_LARGE", () => keyspace.call({ kind: "deleteRange", ...all }));
    const { deleted } = await keyspace.call({ kind: "deleteRange", ...all, end: keyAt(8_200) });
    assert.equal(deleted, 8_200);
    const { revision } = await keyspace.call({ kind: "leaseRevoke", id: lease });
    const left = await range({ countOnly: true });
    assert.deepEqual([left.count, left.revision], [0, revision + 2], "1,000 keys in each revision");
    assert.equal((await range({ revision: oldest.revision, keysOnly: true })).kvs.length, count);
  });

  test("[RED-6] the history is bounded in bytes, and a read before it fails with COMPACTED", async (scene) => {
    const server = await scene.server(['save ""']);
    const { keyspace } = (await scene.client(server.url, ACCEPT)).commitment;
    const revisions: number[] = [];
    for (let at = 0; at < 24; at++)
      revisions.push(await put(keyspace, "large", "x".repeat(1 << 20)));
    const used = Number(await server.command("MEMORY", "USAGE", `${PREFIX}history`, "SAMPLES", 0));
    assert.ok(used < 1.3 * HISTORY_BYTES_MAX, `the history takes ${used} bytes`);
    const read = (revision?: number) =>
      keyspace.call({ kind: "range", key: utf8("large"), revision });
    assert.equal((await read(revisions[20])).kvs[0]?.version, 21);
    await refusal("COMPACTED", () => read(revisions[10]));
  });

  test("[RED-7] a user with only the prefix works, also without channels, and one that lacks a command is refused", async (scene) => {
    const server = await scene.server([...DURABLE, APP_USER]);
    for (const channels of [`&${PREFIX}*`, "resetchannels"]) {
      await server.command("ACL", "SETUSER", "app", channels);
      const q = await scene.client(asApp(server), ACCEPT);
      await q.lock("a").run(() => q.queue("jobs").add(1));
      await new Promise((resolve) => q.queue("jobs").work(resolve));
      await q.close();
    }
    assert.equal(scene.warnings.filter((line) => /refuses SSUBSCRIBE/.test(line)).length, 1);
    assert.deepEqual(
      (await keysOf(server)).filter((key) => !key.startsWith(PREFIX)),
      [],
    );
    await server.command("ACL", "SETUSER", "app", "-xadd");
    assert.match(
      await refusal("PERMISSION_DENIED", () => scene.client(asApp(server), ACCEPT)),
      /XADD/,
    );
  });

  test("[RED-12] a procedure with a large read commits while plain writes keep changing its range", async (scene) => {
    const { url } = await scene.server();
    const [q, ...writers] = await Promise.all(
      [1, 2, 3].map(async () => (await scene.client(url)).commitment.keyspace),
    );
    const touch = procedure(
      "test/redis/touch@1",
      (tx) => {
        tx.put(utf8("count"), utf8(String(tx.range(utf8("k/"), utf8("k0")).length)));
        return null;
      },
      () => "count",
    );
    let [runs, puts] = [0, 0];
    const writing = writers.map(async (each) => {
      while (runs < 40 || puts < 200) await put(each, `k/${puts++ % 50}`);
    });
    for (; runs < 40 || puts < 200; runs++)
      await q?.run(touch, undefined as never, { timeoutMs: 60_000 });
    await Promise.all(writing);
  });

  test("[RED-12] the commit lock passes on if its holder or the next waiter has died", async (scene) => {
    const server = await scene.server();
    const { keyspace } = (await scene.client(server.url)).commitment;
    const { time } = await keyspace.call({ kind: "status" });
    await server.command("HSET", `${PREFIX}meta`, "lock", "holder", "lockUntil", time + 300);
    await server.command("ZADD", `${PREFIX}waiters`, time - 1, "waiter");
    await put(keyspace, "a");
    assert.ok((await keyspace.call({ kind: "status" })).time > time + 300);
  });

  test("[RED-12] an executor that waits for the commit lock keeps its term, and passes the other waiters", async (scene) => {
    const server = await scene.server();
    const q = await scene.client(redisBackend({ url: server.url }, {}, { policy: ALWAYS }));
    const [meta, waiters] = [`${PREFIX}meta`, `${PREFIX}waiters`];
    const read = async (...command: [string, ...string[]]) =>
      Number(await server.command(...command));
    let executor = "";
    await until(
      async () => {
        await q.counter("n").add(1);
        executor = String((await server.command("HGET", meta, "executor")) ?? "");
        return executor !== "";
      },
      () => "an executor",
    );
    await server.command("HSET", meta, "lock", "holder", "lockUntil", Number.MAX_SAFE_INTEGER);
    const adding = q.counter("n").add(1, { timeoutMs: 20_000 });
    let queuedAt = 0;
    await until(
      async () => {
        queuedAt = await read("ZSCORE", waiters, executor);
        return queuedAt > 0 && (await read("HGET", meta, "renewed")) > queuedAt + 100;
      },
      () => "a renewal of the term",
    );
    const others = Array.from({ length: 100 }, (_, at) => [queuedAt - 1, `waiter ${at}`]);
    await server.command("ZADD", waiters, ...others.flat());
    await server.command("HSET", meta, "lockUntil", 0);
    await adding;
    assert.ok((await read("ZCARD", waiters)) > 0);
  });

  test("[RED-12] an executor has 500 ms to use the commit lock, and renews no term by missing its turn", async (scene) => {
    const server = await scene.server();
    await (await scene.client(server.url)).close();
    const [meta, keys] = [`${PREFIX}meta`, KEY_NAMES.map((name) => PREFIX + name)];
    const read = async (field: string) => Number(await server.command("HGET", meta, field));
    const send = (client: string, request: object) => {
      const json = JSON.stringify({ client, seen: 0, earliest: 0, skips: "", ...request });
      return server.command("EVAL", HEADERS.usual + BODY, keys.length, ...keys, json);
    };
    const claim = { name: "executor", lagMs: 0, slowness: 1 };
    const ask = (client: string) =>
      send(client, { op: "sync", needsLock: true, caller: client, claim });
    const holdLock = () =>
      server.command("HSET", meta, "lock", "holder", "lockUntil", Number.MAX_SAFE_INTEGER);
    await server.command("HSET", meta, "executor", "executor", "renewed", 1);
    for (let turn = 0; turn < 2; turn++) {
      await holdLock();
      await ask("other");
      await ask("executor");
      assert.equal(await read("renewed"), 1);
      await send("holder", { op: "unlock" });
      assert.equal(await server.command("HGET", meta, "lock"), "executor");
      assert.equal((await read("lockUntil")) - (await read("time")), 500);
    }
    // Only a second request within one wait renews the term.
    await holdLock();
    await ask("executor");
    await ask("executor");
    assert.equal(await read("renewed"), await read("time"));
  });

  test("[RED-13] a free lock takes one script to acquire and one to release", async (scene) => {
    const proxy = await proxyFor(scene, await scene.server());
    const q = await scene.client(proxy.url);
    await q.lock("a").run(() => {});
    let commits = 0;
    proxy.onSent = (text) => {
      commits += text.match(/"op":"(round|commit)"[^\r]*lock\/a/g)?.length ?? 0;
    };
    await q.lock("a").run(() => {});
    assert.equal(commits, 2);
  });
});
