/** Several stores in one process, on shared sockets. */
import assert from "node:assert/strict";
import { loadRedisDriver } from "../../../src/host/redis.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { startRedis, type RedisProcess } from "./redis-process.ts";
import { ACCEPT, refusal, type Scene } from "./scene.ts";
import { APP_USER, asApp, onRedis, proxyFor } from "./store.ts";
import * as servers from "./topologies.ts";

const PATIENT = { timeoutMs: 120_000 };

/** Opens the stores a, b and c, each with a worker. `url` ends where a parameter can follow. */
async function openStores(scene: Scene, url: string): Promise<[Quorate, Quorate, Quorate]> {
  const open = async (store: string): Promise<Quorate> => {
    const q = await scene.client(`${url}store=${store}`, ACCEPT);
    q.queue("jobs").work(() => {});
    return q;
  };
  return await Promise.all([open("a"), open("b"), open("c")]);
}

/** Waits until exactly the given stores get their notices from `server`, over two sockets. */
async function untilServes(server: RedisProcess, stores: string): Promise<readonly string[]> {
  let found = "";
  return await until(
    async () => {
      const channels = (await server.command("PUBSUB", "SHARDCHANNELS", "*:notices")) as string[];
      const [names, sockets] = [
        channels.map((each) => each.charAt(1)),
        await servers.socketsOf(server),
      ];
      found = `${names.sort().join("")} on ${sockets.length}`;
      return found === `${stores} on ${stores === "" ? 0 : 2}` && sockets;
    },
    () => found,
  );
}

/** A client that joins has a further socket for a moment. */
async function untilAtMost(server: RedisProcess, sockets: number): Promise<void> {
  await until(
    async () => (await servers.socketsOf(server)).length <= sockets,
    () => `at most ${sockets} sockets`,
  );
}

const count = (q: Quorate) => q.counter("n").add(1, PATIENT);

onRedis("stores that share sockets", (test) => {
  test("[RDG-14] [RDG-16] a store keeps its sockets while another closes and a third is damaged", async (scene) => {
    const server = await scene.server(servers.VOLATILE);
    const [a, b, c] = await openStores(scene, `${server.url}?`);
    const sockets = await untilServes(server, "abc");
    await a.close();
    await server.command("DEL", "{b}:rows");
    await refusal("DAMAGED", () => count(b));
    await count(c);
    assert.deepEqual(await untilServes(server, "c"), sockets);
    await Promise.all([b.close(), c.close()]);
    await untilServes(server, "");
  });

  test("[RDG-15] an open socket lends no rights to another login", async (scene) => {
    const server = await scene.server([...servers.VOLATILE, APP_USER]);
    await openStores(scene, `${server.url}?`);
    const q = await scene.client(asApp(server), ACCEPT);
    await refusal("PERMISSION_DENIED", () => scene.client(`${asApp(server)}?store=a`));
    await refusal("UNAUTHENTICATED", () => scene.client(asApp(server).replace("secret", "guess")));
    await count(q);
  });

  test("[RDG-16] stores keep working on their sockets while the slot of another moves", async (scene) => {
    const [old, next] = (await servers.startCluster(1, 1)).map((node) => scene.adopt(node));
    assert.ok(old !== undefined && next !== undefined);
    const [a, b, c] = await openStores(scene, `${old.url}?`);
    const sockets = await untilServes(old, "abc");
    let waiting: Promise<unknown> | undefined;
    await servers.moveStore("a", old, next, async () => {
      waiting = count(a);
      await servers.untilReplies(old, /errorstat_(ASK|TRYAGAIN)/, "INFO", "errorstats");
      await Promise.all([b, c].map(count));
    });
    await waiting;
    await untilServes(next, "a");
    assert.deepEqual(await untilServes(old, "bc"), sockets);
    assert.doesNotMatch(scene.warnings.join("\n"), /store=[bc]/);
    for (const q of [a, b, c]) assert.equal(await q.counter("n").get(), 1);
  });

  test("[RDG-17] stores leave a silent socket for a common new one, and each call counts once", async (scene) => {
    const server = await scene.server(servers.VOLATILE);
    const proxy = await proxyFor(scene, server);
    const stores = await openStores(scene, `${proxy.url}?`);
    await untilServes(server, "abc");
    proxy.stallReplies();
    await Promise.all(stores.map(count));
    await untilServes(server, "abc");
    for (const q of stores) assert.equal(await q.counter("n").get(), 1);
  });

  test("[RDG-6] [RDG-14] stores share their sockets to a Sentinel, and all follow its switch", async (scene) => {
    const [old, next] = [
      await scene.server(servers.VOLATILE),
      await scene.server(servers.VOLATILE),
    ];
    const config = [`sentinel monitor ${servers.PRIMARY_NAME} 127.0.0.1 ${old.port} 1`];
    const sentinel = scene.adopt(await startRedis({ program: "redis-sentinel", config }));
    const [a] = await openStores(scene, `${sentinel.url}?sentinel=${servers.PRIMARY_NAME}&`);
    await a.close();
    await untilServes(old, "bc");
    assert.equal((await servers.socketsOf(sentinel)).length, 2);
    await servers.replicate(old, next);
    await next.command("REPLICAOF", "NO", "ONE");
    await servers.announce(sentinel, next);
    await untilServes(next, "bc");
    await untilServes(old, "");
  });

  test("[RDG-20] after a password has changed, only the stores that are open go on", async (scene) => {
    const server = await scene.server([...servers.VOLATILE, APP_USER]);
    for (const [user, url] of [
      ["app", asApp(server)],
      ["default", server.url],
    ] as const) {
      const others = (await servers.socketsOf(server)).length;
      const q = await scene.client(url, ACCEPT);
      for (let more = 0; more < 4; more++) await scene.client(url, ACCEPT);
      await untilAtMost(server, others + 3);
      await server.command("ACL", "SETUSER", user, "resetpass", ">changed");
      await refusal("UNAUTHENTICATED", () => scene.client(url, ACCEPT));
      await count(q);
      await count(await scene.client(server.url.replace("//", `//${user}:changed@`), ACCEPT));
    }
  });

  for (const [how, urlOf] of [
    ["with INFO", ({ url }: { readonly url: string }) => url],
    ["without INFO", asApp],
  ] as const) {
    const config = [...servers.VOLATILE, APP_USER];

    test(`[RDG-20] ${how}, a client connects although the open socket is silent`, async (scene) => {
      const proxy = await proxyFor(scene, await scene.server(config));
      const { port, username, password } = new URL(urlOf(proxy));
      const options = { host: "127.0.0.1", port: Number(port), username, password };
      const openNode = await loadRedisDriver();
      const open = async () =>
        scene.atEnd(await openNode(options, { message() {}, broken() {} }), (each) => each.close());
      await (await open()).send("PING", []);
      proxy.stallReplies();
      assert.equal(await (await open()).send("DBSIZE", []), 0);
    });

    test(`[RDG-20] ${how}, new clients share the server that the address leads to now`, async (scene) => {
      const [old, next] = [await scene.server(config), await scene.server(config)];
      const proxy = await proxyFor(scene, old);
      await scene.client(urlOf(proxy), ACCEPT);
      await servers.untilReplies(old, /quorate/, "PUBSUB", "SHARDCHANNELS");
      proxy.port = next.port;
      for (let more = 0; more < 4; more++) await count(await scene.client(urlOf(proxy), ACCEPT));
      await untilAtMost(next, 2);
      assert.equal(await (await scene.client(next.url, ACCEPT)).counter("n").get(), 4);
    });
  }
});
