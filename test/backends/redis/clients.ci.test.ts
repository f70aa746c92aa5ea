/**
 * The ways to reach Redis: URLs, the user's client, prefixes, a Cluster and TLS.
 *
 * Source: taskforcesh/bullmq#424 and #906.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { inspect } from "node:util";
import { Cluster, Redis } from "ioredis";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { guardedHash, redis } from "../../../src/sdk/redis/index.ts";
import { Shell } from "../../cli/shell.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { freePort } from "../../support/free-ports.ts";
import { DURABLE, redisMissing } from "./redis-process.ts";
import { ACCEPT, refusal, Scene } from "./scene.ts";
import { APP_USER, asApp } from "./store.ts";
import { keysOf, startCluster, untilReplies, urlOf } from "./topologies.ts";

/** Hands a lock over, which needs a notification, and runs a job. */
async function assertWorks(q: Quorate, other: Quorate, name = "a"): Promise<void> {
  const held = await q.lock(name).acquire();
  assert.equal((await other.lock(name).tryAcquire()).ok, false);
  const waiting = other.lock(name).run(({ token }) => token);
  await held.release();
  assert.ok((await waiting) > held.token);
  await q.queue(name).add(name);
  const stop = new AbortController();
  await other.queue(name).work(() => stop.abort(), { signal: stop.signal }).done;
}

describe("reaching Redis", { skip: redisMissing, concurrency: 2 }, () => {
  test("[RDG-9] [RDG-10] the user's client gives its login, database and prefix, and stays as it was", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server([...DURABLE, "user app on >s3cret ~app:* &app:* +@all"]);
    const login = { username: "app", password: "s3cret", db: 3, keyPrefix: "app:" };
    // Each of these options would break a client that simply shared or copied the connection.
    const odd = { stringNumbers: true, enableAutoPipelining: true, commandTimeout: 60_000 };
    const client = new Redis({ port: server.port, host: "127.0.0.1", ...login, ...odd });
    scene.atEnd(client, () => client.disconnect());
    const id = await client.client("ID");
    const before = inspect([client.options, client.eventNames()]);
    const q = await scene.client(redis({ client }));
    const url = `${server.url.replace("//", "//app:s3cret@")}/3?keyPrefix=app:`;
    await assertWorks(q, await scene.client(url));
    assert.equal(q.commitment.keyspace.label, `${server.url}/3?keyPrefix=app:`);
    await q.close();
    assert.equal(await client.client("ID"), id);
    assert.equal(inspect([client.options, client.eventNames()]), before);
    assert.deepEqual(await keysOf(server), []);
  });

  test("[RDG-10] stores with another name, prefix or database share nothing", async (t) => {
    const scene = new Scene(t);
    const { url } = await scene.server();
    for (const suffix of ["", "?store=b", "?keyPrefix=b:", "/1"]) {
      const [q, other] = [await scene.client(url + suffix), await scene.client(url + suffix)];
      await assertWorks(q, other);
      assert.ok((await q.lock("kept").tryAcquire()).ok);
    }
  });

  test("[RDG-7] [RDG-10] on a Cluster, a store is in one slot, whatever braces its names have", async (t) => {
    const scene = new Scene(t);
    const nodes = (await startCluster()).map((node) => scene.adopt(node));
    const seeds = nodes.map(({ port }) => ({ host: "127.0.0.1", port }));
    for (const keyPrefix of ["app:", "{app}:", "a{", "}"]) {
      const client = new Cluster(seeds, { keyPrefix, lazyConnect: true });
      const q = await scene.client(redis({ client }), ACCEPT);
      const other = await scene.client(`${nodes[0]?.url}?keyPrefix=${keyPrefix}`, ACCEPT);
      for (const name of ["{a}", "{}", "a}b{c"]) await assertWorks(q, other, name);
      await Promise.all([q.close(), other.close()]);
      const keys = await Promise.all(nodes.map(keysOf));
      assert.equal(keys.filter((each) => each.length > 0).length, 1);
      for (const key of keys.flat()) assert.ok(key.startsWith(keyPrefix), key);
      for (const node of nodes) await node.command("FLUSHALL");
    }
    const client = new Cluster(seeds, { redisOptions: { keyPrefix: "{}" }, lazyConnect: true });
    assert.match(await refusal("INVALID", () => redis({ client })), /keyPrefix \{\}/);
    const q = await scene.client(urlOf(nodes));
    assert.match(await refusal("GUARANTEE", () => q.lock("a")), /part of a Cluster/);
  });

  test("[RDG-7] a user without INFO finds the store through any node of a Cluster", async (t) => {
    const scene = new Scene(t);
    const nodes = (await startCluster(2)).map((node) => scene.adopt(node));
    for (const node of nodes) await node.command("ACL", "SETUSER", ...APP_USER.split(" ").slice(1));
    for (const url of [urlOf(nodes), ...nodes.map((node) => node.url)])
      await (await scene.client(asApp({ url }), ACCEPT)).counter("n").add(1);
    assert.equal(await (await scene.client(urlOf(nodes), ACCEPT)).counter("n").get(), 3);
  });

  test("[RDG-9] the rights that the guide lists are enough for the full guarantee", async (t) => {
    const scene = new Scene(t);
    const guide = readFileSync(new URL("../../../../docs/guide/redis.md", import.meta.url), "utf8");
    const server = await scene.server([...DURABLE, `user ${/ACL SETUSER (.*)/.exec(guide)?.[1]}`]);
    const url = server.url.replace("//", "//app:password@");
    await assertWorks(await scene.client(url), await scene.client(url));
    assert.deepEqual([scene.warnings, await server.command("ACL", "LOG")], [[], []]);
  });

  test("[RDG-7] two unrelated servers in one URL are refused", async (t) => {
    const scene = new Scene(t);
    const url = urlOf([await scene.server(), await scene.server()]);
    assert.match(await refusal("CONFIG", () => connect(url)), /is not a Cluster/);
  });

  test("[RDG-9] a wrong password or database is refused, and no error shows a password", async (t) => {
    const scene = new Scene(t);
    const server = await scene.server([...DURABLE, "user app on >s3cret ~* &* +@all"]);
    const as = (login: string): string => server.url.replace("//", `//${login}@`);
    const wrong = await connect(as("app:s3cret2")).catch((error: unknown) => error);
    assert.match(inspect(wrong, { depth: 9 }), /UNAUTHENTICATED \(definite\)/);
    assert.doesNotMatch(inspect(wrong, { depth: 9 }), /s3cret/);
    await assert.rejects(connect(`${as("app:s3cret")}/99`), /DB index is out of range/);
    await untilReplies(server, /connected_clients:1\\r/, "INFO", "clients");
    assert.deepEqual(await keysOf(server), []);
  });

  test(
    "[RDG-9] [RDG-15] rediss:// verifies the server, and presents a certificate",
    { skip: noOpenssl() },
    async (t) => {
      const scene = new Scene(t);
      const shell = scene.atEnd(new Shell(), (each) => each.close());
      const authority = new Authority(join(shell.directory, "ca"));
      const [own, { cert, key }, port] = [
        authority.issue("redis"),
        authority.issue("app"),
        await freePort(),
      ];
      const files = [`tls-cert-file ${own.cert}`, `tls-key-file ${own.key}`];
      await scene.server([
        ...DURABLE,
        `tls-port ${port}`,
        ...files,
        `tls-ca-cert-file ${authority.cert}`,
      ]);
      const url = `rediss://127.0.0.1:${port}`;
      const tls = {
        ca: readFileSync(authority.cert),
        cert: readFileSync(cert),
        key: readFileSync(key),
      };
      const client = new Redis({ host: "127.0.0.1", port, tls, lazyConnect: true });
      const q = await scene.client(url, { tls: { ca: authority.cert, cert, key } });
      await assertWorks(q, await scene.client(redis({ client })));
      // Neither may use the open sockets.
      const strangers = [{ cert, key }, { ca: authority.cert }].map((each) =>
        refusal("UNAVAILABLE", () => connect(url, { tls: each })),
      );
      const flags = `--url ${url} --cacert ${authority.cert} --cert ${cert} --key ${key}`;
      assert.match((await shell.run(`quorate status ${flags}`)).stdout, /linearizable/);
      assert.match((await Promise.all(strangers))[0] ?? "", /certificate/);
    },
  );

  test("[RDG-11] a guarded hash accepts a higher token, and the same token only from its holder", async (t) => {
    const scene = new Scene(t);
    const { port } = await scene.server();
    const client = new Redis({ port, host: "127.0.0.1", keyPrefix: "app:" });
    scene.atEnd(client, () => client.disconnect());
    const hash = (token: number, holder: string) =>
      guardedHash(client, { key: "report", owner: { token, holder } });
    const high = Number.MAX_SAFE_INTEGER;
    assert.deepEqual(await hash(9, "a").update({ body: "x", pages: 1 }), { body: "x", pages: "1" });
    assert.deepEqual(await hash(high - 1, "b").update({ pages: null }), { body: "x" });
    await hash(high, "c").claim();
    for (const stale of [hash(9, "a"), hash(high - 1, "c"), hash(high, "b")])
      assert.match(
        await refusal("STALE_TOKEN", () => stale.update({ body: "late" })),
        new RegExp(`${high} has`),
      );
    await refusal("INVALID", () => hash(high, "c").update({ fence_token: 0 }));
    assert.deepEqual(await hash(high, "c").claim(), { body: "x" });
  });
});
