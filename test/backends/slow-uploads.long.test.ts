/** On real backends, an upload that outlasts the session's TTL is stored, and costs no running work. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/sdk/index.ts";
import { etcdMissing, startEtcd } from "./etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "./postgres/postgres-process.ts";
import { redisMissing, startRedis } from "./redis/redis-process.ts";

const RESULT = "x".repeat(1_200_000);
const PACKET = { bytes: 2_000, ms: 20 };
const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const JOBS = { keepResultMs: 600_000, claimMs: 10_000 };
const QUIET = { logger: { warn: () => {} } };

/** Starts a proxy whose connections share an uplink of 100 kB/s in turn. */
async function slowUplink(backendUrl: string): Promise<{ url: string } & Disposable> {
  const url = new URL(backendUrl);
  const [port, sockets] = [Number(url.port), new Set<Socket>()];
  let free = Promise.resolve();
  const forward = async (client: Socket, server: Socket): Promise<void> => {
    for await (const bytes of client as AsyncIterable<Buffer>)
      for (let at = 0; at < bytes.length && !client.destroyed; at += PACKET.bytes) {
        const packet = bytes.subarray(at, at + PACKET.bytes);
        await (free = free.then(() => sleep((PACKET.ms * packet.length) / PACKET.bytes)));
        server.write(packet);
      }
  };
  const proxy = createServer({ noDelay: true }, (client) => {
    const server = dial({ port, host: "127.0.0.1", noDelay: true });
    for (const each of [client, server]) sockets.add(each.on("error", () => {}));
    server.pipe(client);
    const end = (): void => void server.destroy();
    forward(client, server).then(end, end);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  url.port = String((proxy.address() as AddressInfo).port);
  const close = (): void => {
    for (const socket of sockets) socket.destroy();
    proxy.close();
  };
  return { url: url.href, [Symbol.dispose]: close };
}

async function check(url: string): Promise<void> {
  using link = await slowUplink(url);
  await using near = await connect(url, QUIET);
  await using far = await connect(link.url, QUIET);
  const done = new AbortController();
  const signals: AbortSignal[] = [];
  const hold = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    signals.push(signal);
    if (!done.signal.aborted) await once(done.signal, "abort");
  };
  let runs = 0;
  const large = (): string => (runs++, RESULT);
  try {
    const lock = await far.lock("l").acquire();
    signals.push(lock.signal);
    void far
      .once("o", ONCE)
      .run("long", hold)
      .catch(() => {});
    await near.queue("long", JOBS).add(0);
    far.queue("long", JOBS).work(hold);
    while (signals.length < 3) await sleep(10);
    await far.once("o", ONCE).run("large", large);
    const { id } = await near.queue("large", JOBS).add(0);
    far.queue("large", JOBS).work(large);
    assert.ok((await near.queue("large", JOBS).result(id, { waitMs: 180_000 })).ok);
    assert.equal((await near.once("o", ONCE).get("large"))?.state, "done");
    assert.deepEqual([runs, ...signals.map(({ aborted }) => aborted)], [2, false, false, false]);
  } finally {
    done.abort();
  }
}

/** Without a session, the first request of the spare connection is a procedure. */
async function checkLease(url: string): Promise<void> {
  using link = await slowUplink(url);
  await using near = await connect(url, QUIET);
  await using far = await connect(link.url, QUIET);
  const lease = await far.lock("leased").lease({ ttlMs: 4_000 });
  assert.ok(lease.ok);
  const timeoutMs = 60_000;
  const upload = far.kv.put("k", RESULT.slice(0, 700_000), { timeoutMs });
  await sleep(300);
  const extended = far.lock("leased").extendLease(lease.id, 60_000, { timeoutMs });
  await sleep(5_000);
  assert.equal((await near.lock("leased").lease({ ttlMs: 1_000, waitMs: 0 })).ok, false);
  assert.ok((await Promise.all([extended, upload]))[0].ok);
}

/** The outcome is small, but its commit writes the payload again. */
async function checkKeptPayload(url: string): Promise<void> {
  using link = await slowUplink(url);
  await using near = await connect(url, QUIET);
  await using far = await connect(link.url, QUIET);
  const { id } = await near.queue("kept", JOBS).add(RESULT.slice(0, 900_000));
  far.queue("kept", JOBS).work(() => 1);
  assert.ok((await near.queue("kept", JOBS).result(id, { waitMs: 120_000 })).ok);
}

const BACKENDS = [
  ["PostgreSQL", postgresMissing, startPostgres],
  ["Redis", redisMissing, startRedis],
  ["etcd", etcdMissing, startEtcd],
] as const;

describe("slow uploads", { concurrency: true, timeout: 400_000 }, () => {
  for (const [name, skip, start] of BACKENDS)
    test(
      `[PROC-SPARE] on ${name}, a result that takes 12 s costs no lock or claim`,
      { skip },
      async (t) => {
        const server = await start();
        t.after(() => server.stop());
        const url = "url" in server ? server.url : `etcd://${server.endpoint}`;
        await checkLease(url);
        await checkKeptPayload(url);
        await check(url);
      },
    );
});
