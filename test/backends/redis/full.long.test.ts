/** Fills a Redis through each primitive, and checks that it can still drain. */
import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/bytes.ts";
import { FILLERS } from "../../mechanisms/tables.ts";
import { idOf } from "../../store/capacity/fillers.ts";
import { fill, forEach, isQuota } from "../../store/capacity/small-store.ts";
import { upTo } from "../../support/shorthands.ts";
import type { RedisProcess } from "./redis-process.ts";
import { ACCEPT } from "./scene.ts";
import { onRedis, put } from "./store.ts";
import { VOLATILE } from "./topologies.ts";

/** Gives the server `bytes` more than it uses. */
async function limitMemory(server: RedisProcess, bytes: number): Promise<void> {
  const used = Number(
    /used_memory:(\d+)/.exec(String(await server.command("INFO", "memory")))?.[1],
  );
  await server.command("CONFIG", "SET", "maxmemory", used + bytes);
}

/** These fillers need virtual time, or take the reserve. */
const isOmitted = (name: string): boolean =>
  FILLERS[name]?.isLock === true || /barrier|snowflake/.test(name);

onRedis("a full Redis", (test) => {
  for (const [name, filler] of Object.entries(FILLERS).filter(([each]) => !isOmitted(each)))
    test(`[RED-15] when ${name} has filled Redis, locks work, work finishes and data can be deleted`, async (scene) => {
      const server = await scene.server(VOLATILE);
      const q = await scene.client(server.url, { ...ACCEPT, sessionTtlMs: 60_000 });
      const held = await q.lock("held").acquire();
      const addItem = (item: number) => filler.add(q, idOf(item), undefined as never);
      // `finish` needs the first three items, and Redis may refuse any call of the first wave.
      for (const item of [0, 1, 2]) await addItem(item);
      await limitMemory(server, 100_000);
      const items = await fill(async (item) => item <= 2 || (await addItem(item)));
      // The buffers of Redis come and go, so it is only now certain to stay full.
      await server.command("CONFIG", "SET", "maxmemory", 1);
      await assert.rejects(q.kv.put("new", "x"), isQuota);
      await held.release();
      assert.ok((await q.lock("held").tryRun(() => {})).ok);
      await filler.finish?.(q, items);
      const { remove } = filler;
      if (remove !== undefined)
        await forEach(items, async (item) => assert.ok(await remove(q, idOf(item))));
      await server.command("CONFIG", "SET", "maxmemory", 0);
      // The first call may join a round that has just found Redis full.
      const add = () => q.counter("new").add(1);
      await add().catch((error: unknown) => (isQuota(error) ? add() : Promise.reject(error)));
    });

  test("[RED-15] a call gets QUOTA if Redis has room for small requests, but not for this one", async (scene) => {
    const server = await scene.server(VOLATILE);
    const q = await scene.client(server.url, ACCEPT);
    const add = () => q.queue("jobs").add("x".repeat(25_000));
    await add();
    await server.command("CONFIG", "SET", "maxmemory", 1);
    await assert.rejects(add(), isQuota);
    // Redis counts the request that it reads. Its other buffers vary, so try many limits.
    for (let room = -64_000; room <= 64_000; room += 4_000) {
      await limitMemory(server, room);
      await add().catch((error: unknown) => assert.ok(isQuota(error), String(error)));
    }
  });

  test("[HIS-8] a full Redis drops the history of an idle queue, even if its client leaves at once", async (scene) => {
    const server = await scene.server(VOLATILE);
    const q = await scene.client(server.url, ACCEPT);
    const idle = q.namespace("acme").queue("idle");
    await idle.cancel((await idle.add(0)).id);
    assert.equal((await idle.lastEnded()).length, 1);
    // These come first, so the search needs several pages.
    await forEach(upTo(200), (at) => q.namespace("a").queue(`${at}`).add(0));
    await server.command("CONFIG", "SET", "maxmemory", 1);
    const brief = await scene.client(server.url, ACCEPT);
    await assert.rejects(brief.kv.put("new", "x"), isQuota);
    await brief.close();
    assert.deepEqual(await idle.lastEnded(), []);
  });

  test("[RED-15] the history is trimmed before a write is refused", async (scene) => {
    const server = await scene.server(VOLATILE);
    const q = await scene.client(server.url, ACCEPT);
    await limitMemory(server, 3 << 20);
    for (let at = 0; at < 100; at++) await q.kv.put("large", String(at).padEnd(50_000));
  });

  test("[RED-15] after one large deletion, the next write has room, and watches go on", async (scene) => {
    const server = await scene.server(VOLATILE);
    const q = await scene.client(server.url, ACCEPT);
    const { keyspace } = q.commitment;
    const { id: lease } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 });
    await limitMemory(server, 2 << 20);
    // Keys with a lease may use the reserve, so Redis ends up well above its limit.
    for (let at = 0; at < 40; at++) await put(keyspace, `k/${at}`, "x".repeat(100_000), lease);
    await assert.rejects(q.kv.put("new", "x"), isQuota);
    const { revision } = await keyspace.call({ kind: "leaseRevoke", id: lease });
    await q.kv.put("new", "y");
    for await (const change of q.kv.watch("new", { fromRevision: revision + 1 })) {
      assert.equal(change.kind === "put" && change.value, "y");
      break;
    }
  });

  test("[RED-15] the reserve of a full Redis is bounded, and is free again after a deletion", async (scene) => {
    const server = await scene.server(VOLATILE);
    const { keyspace } = (await scene.client(server.url, ACCEPT)).commitment;
    await server.command("CONFIG", "SET", "maxmemory", 1);
    const { id: lease } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 600_000 });
    const value = utf8("x".repeat(1 << 20));
    const put = (at: number) => keyspace.call({ kind: "put", key: utf8(`k/${at}`), value, lease });
    for (let at = 0; at < 16; at++) await put(at);
    await assert.rejects(put(16), isQuota);
    await keyspace.call({ kind: "deleteRange", key: utf8("k/0") });
    await put(16);
  });
});
