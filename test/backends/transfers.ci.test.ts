/** A slow transfer to or from PostgreSQL and Redis does not count as a broken connection. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { type Bytes, utf8 } from "../../src/base/bytes.ts";
import { FIRE_DEADLINE } from "../../src/contract/deadline.ts";
import { procedure } from "../../src/contract/procedure.ts";
import type { ConnectOptions, Quorate } from "../../src/sdk/index.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
import { onPostgres } from "./postgres/fixture.ts";
import { onRedis } from "./redis/store.ts";

const VALUE = "x".repeat(1_000_000);
/** The value takes five seconds at this rate. */
const BYTES_PER_MS = 200;
const PATIENT = { timeoutMs: 60_000 };

class NarrowProxy extends TcpProxy {
  bytes = 0;

  /** Limits the rate of the open connections, and counts their bytes. */
  narrow(bytesPerMs = BYTES_PER_MS): void {
    for (const socket of [...this.links].flatMap(({ client, server }) => [client, server]))
      socket.on("data", ({ length }: Buffer) => {
        this.bytes += length;
        socket.pause();
        void sleep(length / bytesPerMs).then(() => socket.resume());
      });
  }
}

type Client = (url: string, options: ConnectOptions) => Promise<Quorate>;

const TRANSFERS: Record<string, (q: Quorate) => Promise<unknown>> = {
  "an upload": (q) => q.kv.put("new", VALUE, PATIENT),
  "a download": (q) => q.kv.get("stored", PATIENT),
  "a large job": (q) => q.queue("jobs").add(VALUE, PATIENT),
};

async function check(name: string, url: string, client: Client): Promise<void> {
  const proxy = await NarrowProxy.start(url);
  try {
    await using q = await client(proxy.url, { sessionTtlMs: 60_000 });
    await q.kv.put("stored", VALUE, PATIENT);
    const held = await q.lock("report").acquire();
    const states: string[] = [];
    q.commitment.keyspace.observe((state) => states.push(state));
    proxy.narrow();
    await TRANSFERS[name]?.(q);
    assert.deepEqual([states, held.signal.aborted], [["connected"], false]);
    assert.ok(proxy.bytes >= VALUE.length, `${proxy.bytes} bytes used the slow connections`);
  } finally {
    proxy.close();
  }
}

const CLEANUP = "[EXE-33] the cleanup of large results lets other calls pass";

async function checkCleanup(url: string, client: Client): Promise<void> {
  const proxy = await NarrowProxy.start(url);
  try {
    const writer = await client(url, {});
    const jobs = writer.queue("jobs", { keepResultMs: 10_000 });
    const added = await jobs.addMany(Array.from({ length: 8 }, () => ({ payload: 1 })));
    jobs.work(() => VALUE.slice(600_000), { concurrency: 8 });
    await Promise.all(added.map(({ id }) => jobs.result(id)));
    await writer.close();
    await using q = await client(proxy.url, { sessionTtlMs: 60_000 });
    await q.lock("active").acquire();
    proxy.narrow(500);
    let longestWait = 0;
    await until(
      async () => {
        const before = proxy.bytes;
        await q.queue("other").add(1, PATIENT);
        longestWait = Math.max(longestWait, proxy.bytes - before);
        return proxy.bytes > 3_200_000;
      },
      () => "the cleanup has not read the results",
      90_000,
    );
    assert.ok(longestWait < 1_000_000, `a call has waited for ${longestWait} bytes`);
    for (const { id } of added)
      await until(
        async () => (await q.queue("jobs").get(id, PATIENT)) === undefined,
        () => `job ${id} is still stored`,
      );
  } finally {
    proxy.close();
  }
}

const PARTS = "[EXE-33] a deadline gets the exact bytes of values that arrive in parts";

async function checkParts(url: string, client: Client): Promise<void> {
  const values = [700_000, 0, 513, 65_536, 100_000].map(
    (size) => randomBytes(size).toString("latin1") as Bytes,
  );
  const writer = (await client(url, {})).commitment.keyspace;
  for (const [at, value] of values.entries())
    await writer.call({ kind: "put", key: utf8(`k/${at}`), value });
  for (const reverse of [false, true]) {
    const { keyspace } = (await client(url, {})).commitment;
    const read = procedure(
      FIRE_DEADLINE,
      (tx): unknown =>
        tx.range(utf8("k/"), utf8("k0"), { reverse }).map(({ value }) => values.indexOf(value)),
      String,
    );
    const results = [];
    do results.push((await keyspace.run(read, null)).result);
    while (results.at(-1) === "postponed" && results.length < 200);
    assert.equal(results[0], "postponed");
    assert.deepEqual(results.at(-1), reverse ? [4, 3, 2, 1, 0] : [0, 1, 2, 3, 4]);
  }
}

onPostgres("slow transfers on PostgreSQL", 3, (test) => {
  test(PARTS, ({ url, client }) => checkParts(url, client));
  test(CLEANUP, ({ url, client }) => checkCleanup(url, client));
  for (const name of Object.keys(TRANSFERS))
    test(`[PG-32] ${name} of five seconds keeps its connection`, ({ url, client }) =>
      check(name, url, client));

  test("[WRK-3] an urgent call does not wait for the upload of a later one", async ({
    url,
    client,
  }) => {
    const proxy = await NarrowProxy.start(url);
    try {
      await using q = await client(proxy.url, { sessionTtlMs: 60_000 });
      const { keyspace } = q.commitment;
      const put = procedure(
        "test/put@1",
        (tx, value: string) => tx.put(utf8("key"), utf8(value)),
        () => "key",
      );
      await keyspace.run(put, "first");
      proxy.narrow();
      const [bytes] = await Promise.all([
        keyspace.run(put, "small", { ...PATIENT, isUrgent: true }).then(() => proxy.bytes),
        keyspace.run(put, VALUE, PATIENT),
      ]);
      assert.ok(bytes < VALUE.length, `it ended after ${bytes} bytes`);
    } finally {
      proxy.close();
    }
  });
});

onRedis("slow transfers on Redis", (test) => {
  test(PARTS, async (scene) =>
    checkParts((await scene.server()).url, (...all) => scene.client(...all)),
  );
  test(CLEANUP, async (scene) =>
    checkCleanup((await scene.server()).url, (...all) => scene.client(...all)),
  );
  for (const name of Object.keys(TRANSFERS))
    test(`[RED-41] ${name} of five seconds keeps its connection`, async (scene) =>
      check(name, (await scene.server()).url, (...all) => scene.client(...all)));
});
