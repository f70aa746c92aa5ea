/** A Sentinel goes away, or names another primary, while its clients use the old one. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { until } from "../../support/until.ts";
import { programMissing, startRedis } from "./redis-process.ts";
import { ACCEPT, Scene } from "./scene.ts";
import { announce, PRIMARY_NAME, untilReplies, urlOf, VOLATILE } from "./topologies.ts";

describe("a Sentinel that goes away", { skip: programMissing("redis-sentinel") }, () => {
  test("[RDG-6] a client keeps working, and leaves the old primary when a Sentinel names another", async (t) => {
    const scene = new Scene(t);
    // No Sentinel demotes the old primary here, as when it is cut off from them.
    const [old, next] = [await scene.server(VOLATILE), await scene.server(VOLATILE)];
    const start = async (port: number) => {
      const config = [`sentinel monitor ${PRIMARY_NAME} 127.0.0.1 ${port} 1`];
      return scene.adopt(await startRedis({ program: "redis-sentinel", config }));
    };
    const [first, second] = [await start(old.port), await start(next.port)];
    const q = await scene.client(`${urlOf([first, second])}?sentinel=${PRIMARY_NAME}`, ACCEPT);
    await second.kill();
    await first.kill();
    await q.counter("n").add(1);

    await next.command("REPLICAOF", "127.0.0.1", old.port);
    await untilReplies(next, /master_link_status:up/, "INFO", "replication");
    await next.command("REPLICAOF", "NO", "ONE");
    await (await scene.client(next.url, ACCEPT)).counter("n").add(10);
    await second.restart();
    await until(
      async () => (await q.counter("n").get()) === 11,
      () => "the value on the new primary",
    );
    await q.counter("n").add(100);
    assert.equal(await (await scene.client(next.url, ACCEPT)).counter("n").get(), 111);
  });
});

describe("one address for all Sentinels", { skip: programMissing("redis-sentinel") }, () => {
  test("[RDG-6] an announced switch ends the attempt to reach the old primary", async (t) => {
    const scene = new Scene(t);
    const [old, next] = [await scene.server(VOLATILE), await scene.server(VOLATILE)];
    const config = [`sentinel monitor ${PRIMARY_NAME} 127.0.0.1 ${old.port} 1`];
    const sentinel = scene.adopt(await startRedis({ program: "redis-sentinel", config }));
    old.signal("SIGSTOP");
    // An attempt that waits for the old primary outlasts the time in which `connect` retries.
    const connecting = scene.client(`${sentinel.url}?sentinel=${PRIMARY_NAME}`, ACCEPT);
    await untilReplies(sentinel, / sub=1 /, "CLIENT", "LIST");
    await announce(sentinel, next);
    await (await connecting).counter("n").add(1);
    assert.equal(await (await scene.client(next.url, ACCEPT)).counter("n").get(), 1);
  });
});
