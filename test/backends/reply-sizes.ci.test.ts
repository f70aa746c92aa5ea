/** PostgreSQL and Redis send no more values than a client has asked for. */
import assert from "node:assert/strict";
import { utf8 } from "../../src/base/bytes.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { Quorate } from "../../src/sdk/index.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { onPostgres } from "./postgres/fixture.ts";
import { onRedis, put } from "./redis/store.ts";

const rangeOf = (name: string) => ({ key: utf8(`${name}/`), end: utf8(`${name}0`) });

async function checkPages(keyspace: Keyspace): Promise<void> {
  for (const [at, size] of [1, 1, 600_000, 600_000, 10, 10].entries())
    await put(keyspace, `k/${at}`, "x".repeat(size));
  const range = { kind: "range", ...rangeOf("k"), limit: 10 } as const;
  for (const [at, pageBytes] of [0, 2, 3, 1_200_002, 1_200_003, 1_200_022].entries()) {
    for (const skipCount of [true, false]) {
      const { kvs, more, count } = await keyspace.call({ ...range, pageBytes, skipCount });
      assert.deepEqual([kvs.length, more], [at + 1, at < 5]);
      if (!skipCount) assert.equal(count, 6);
    }
  }
}

class CountingProxy extends TcpProxy {
  get receivedBytes(): number {
    return [...this.links].reduce((sum, { server }) => sum + server.bytesRead, 0);
  }
}

async function checkMirror(url: string, client: (url: string) => Promise<Quorate>): Promise<void> {
  const proxy = await CountingProxy.start(url);
  try {
    await using q = await client(proxy.url);
    const other = await client(url);
    await q.counter("c").add(1);
    for (const key of ["a", "b"]) await put(other.commitment.keyspace, key, "x".repeat(100_000));
    await q.counter("c").add(1);
    assert.ok(proxy.receivedBytes < 100_000, `received ${proxy.receivedBytes} bytes`);
    // The mirror knows that the next job's key is absent, until a snapshot omits the job's value.
    const payloads = ["small", "x".repeat(50_000)];
    await q.queue("w").add("small");
    await other.queue("w").add(payloads[1] as string);
    const seen: unknown[] = [];
    await new Promise<void>((resolve) => {
      q.queue("w").work(({ payload }) => (seen.push(payload) === 2 ? resolve() : undefined));
    });
    assert.deepEqual(seen, payloads);
    // An omitted value must not make the client fetch other values again.
    await q.queue("large").add("x".repeat(200_000), { id: "job" });
    await q.queue("large").add("", { id: "job" });
    await q.queue("large").add("", { id: "job" });
    const before = proxy.receivedBytes;
    await put(other.commitment.keyspace, "a", "x".repeat(40_000));
    await q.queue("large").add("", { id: "job" });
    assert.ok(proxy.receivedBytes - before < 100_000, `${proxy.receivedBytes - before} bytes`);
  } finally {
    proxy.close();
  }
}

const MIRROR = "[EXE-16] a commit does not fetch the large values of other clients";
const PAGES = "[TOP-7] a page ends with the value that reaches pageBytes";

onPostgres("the size of replies on PostgreSQL", 2, (test) => {
  test(MIRROR, ({ url, client }) => checkMirror(url, client));
  test(PAGES, async ({ client }) => checkPages((await client()).commitment.keyspace));
});

onRedis("the size of replies on Redis", (test) => {
  test(MIRROR, async (scene) => checkMirror((await scene.server()).url, (to) => scene.client(to)));
  test(PAGES, async (scene) => {
    const { url } = await scene.server();
    await checkPages((await scene.client(url)).commitment.keyspace);
  });
});
