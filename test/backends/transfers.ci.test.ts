/** A slow transfer to or from PostgreSQL and Redis does not count as a broken connection. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { utf8 } from "../../src/base/bytes.ts";
import { procedure } from "../../src/contract/procedure.ts";
import type { ConnectOptions, Quorate } from "../../src/sdk/index.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { onPostgres } from "./postgres/fixture.ts";
import { onRedis } from "./redis/store.ts";

const VALUE = "x".repeat(1_000_000);
/** The value takes five seconds at this rate. */
const BYTES_PER_MS = 200;
const PATIENT = { timeoutMs: 60_000 };

class NarrowProxy extends TcpProxy {
  bytes = 0;

  /** Limits the rate of the open connections, and counts their bytes. */
  narrow(): void {
    for (const socket of [...this.links].flatMap(({ client, server }) => [client, server]))
      socket.on("data", ({ length }: Buffer) => {
        this.bytes += length;
        socket.pause();
        void sleep(length / BYTES_PER_MS).then(() => socket.resume());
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

onPostgres("slow transfers on PostgreSQL", 3, (test) => {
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
  for (const name of Object.keys(TRANSFERS))
    test(`[RED-41] ${name} of five seconds keeps its connection`, async (scene) =>
      check(name, (await scene.server()).url, (...all) => scene.client(...all)));
});
