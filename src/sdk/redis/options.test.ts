/** Tests the URLs and options of the Redis backend, which need no server. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkServerIdentity, type ConnectionOptions, type PeerCertificate } from "node:tls";
import { inspect } from "node:util";
import { Cluster, Redis } from "ioredis";
import { requireTarget } from "../options.ts";
import { redisTarget } from "./options.ts";

test("[RDG-9] a URL gives the addresses, the login and the store, and its label has no password", async () => {
  const url = "rediss://app:s3%2Fs3@a,[::1]:7/2?sentinel=main&sentinelPassword=s3&store=jobs";
  const { label, prefix, route } = redisTarget({ url });
  assert.equal(label, "rediss://a,[::1]:7/2?sentinel=main&store=jobs");
  assert.match(prefix, /^\{jobs\}:/);
  const [first, second] = [
    { host: "a", port: 26379 },
    { host: "::1", port: 7 },
  ];
  assert.deepEqual(route.seeds, [first, second]);
  const reach = { ...first, tls: { servername: "a" }, family: 0 };
  assert.deepEqual(await route.optionsOf(first), {
    ...reach,
    username: "app",
    password: "s3/s3",
    db: 2,
  });
  assert.deepEqual(await route.sentinel?.optionsOf(first), { ...reach, password: "s3" });
});

test("[RDG-9] a URL with two readings is refused without its password", () => {
  for (const rest of [
    ":s3/s3@h",
    "app:s3",
    "h/db",
    "h?password=s3",
    "h?stor=a",
    "h?store=a&store=b",
    "h?accept=s3",
    "h:0",
  ])
    assert.throws(
      () => redisTarget({ url: `redis://${rest}` }),
      (error: Error) => error.message.startsWith("CONFIG") && !/s3/.test(inspect(error)),
      rest,
    );
});

test("[RDG-9] each connection takes the client's current password, and its address map", async () => {
  const natMap = { "10.0.0.1:7000": { host: "outside", port: 1 } };
  const client = new Redis({ password: "old", lazyConnect: true });
  const { route } = redisTarget({ client });
  client.options.password = "new";
  assert.equal((await route.optionsOf({ host: "localhost", port: 6379 }))["password"], "new");
  const cluster = redisTarget({
    client: new Cluster([7000, "redis://:s3@b:7001"], { natMap, lazyConnect: true }),
  });
  assert.equal(cluster.label, "redis://127.0.0.1:7000,b:7001");
  assert.equal((await cluster.route.optionsOf({ host: "b", port: 7001 }))["password"], "s3");
  assert.equal(cluster.route.translate({ host: "10.0.0.1", port: 7000 }).host, "outside");
});

test("[RDG-9] a client or accept in the wrong place is refused with the right call", () => {
  const client = new Redis({ lazyConnect: true });
  assert.throws(() => requireTarget(client), /Give redis\(\{ client \}\)/);
  assert.throws(() => redisTarget(client as never), /Use redis\(\{ client \}\)/);
  const accepting = { client, accept: "best-effort" };
  assert.throws(() => redisTarget(accepting), /Use connect\(.*\{ accept \}\)/);
});

test("[RDG-9] a node that is announced by its IP address may have the certificate of the URL's name", async () => {
  const { route } = redisTarget({ url: "rediss://cache.example" });
  const accepts = async (host: string, subjectaltname: string): Promise<boolean> => {
    const { tls } = await route.optionsOf({ host, port: 7000 });
    const check = (tls as ConnectionOptions).checkServerIdentity ?? checkServerIdentity;
    return check(host, { subjectaltname, subject: {} } as PeerCertificate) === undefined;
  };
  assert.equal(await accepts("10.0.0.7", "DNS:cache.example"), true);
  assert.equal(await accepts("10.0.0.7", "IP Address:10.0.0.7"), true);
  assert.equal(await accepts("10.0.0.7", "DNS:other.example"), false);
  assert.equal(await accepts("other.example", "DNS:cache.example"), false);
});

test("[RDG-9] acceptEviction may name the policy of a hosted service", () => {
  const accepting = (policy: string) => () =>
    redisTarget({ url: `redis://a?acceptEviction=${policy}` });
  assert.doesNotThrow(accepting("optimistic-volatile"));
  assert.throws(accepting("true"), { code: "INVALID" });
});
