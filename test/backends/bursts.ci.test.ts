/** PostgreSQL and Redis keep the replies to a topic's reader small enough for a slow link. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { Lane } from "../../src/backends/commands/lane.ts";
import { utf8 } from "../../src/base/bytes.ts";
import type { Keyspace } from "../../src/contract/keyspace.ts";
import { BURST_BYTES } from "../../src/contract/watch-stream.ts";
import { type Quorate, QuorateError } from "../../src/sdk/index.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { until } from "../support/until.ts";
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

async function checkBursts(keyspace: Keyspace): Promise<void> {
  const startRevision = await put(keyspace, "small/0", "x");
  for (const key of ["a/0", "b/0", "large/0", "large/1"])
    await put(keyspace, key, "x".repeat(0.75 * BURST_BYTES));
  const firstBatch = async (name: string, endsOnBurst = true): Promise<number | string> => {
    const watch = keyspace.watch({ ...rangeOf(name), startRevision, endsOnBurst });
    try {
      for await (const { events } of watch) return events.length;
    } catch (error) {
      if (QuorateError.is(error)) return error.code;
    }
    return assert.fail("expected a batch or an error code");
  };
  const together = await Promise.all(["large", "a", "b", "small"].map((name) => firstBatch(name)));
  assert.deepEqual(together, ["SLOW_CONSUMER", 1, "SLOW_CONSUMER", 1]);
  assert.equal(await firstBatch("b"), 1);
  assert.equal(await firstBatch("large", false), 2);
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

const MIRROR = "[PROC-BULK] a commit does not fetch the large values of other clients";
const CHECKS = [
  ["[PROC-BULK] a page ends with the value that reaches pageBytes", checkPages],
  ["[PROC-BULK] watches with endsOnBurst share the room of one reply", checkBursts],
] as const;

onPostgres("bursts on PostgreSQL", 2, (test) => {
  test(MIRROR, ({ url, client }) => checkMirror(url, client));
  for (const [title, check] of CHECKS)
    test(title, async ({ client }) => check((await client()).commitment.keyspace));
});

onRedis("bursts on Redis", (test) => {
  test(MIRROR, async (scene) => checkMirror((await scene.server()).url, (to) => scene.client(to)));
  for (const [title, check] of CHECKS)
    test(title, async (scene) => {
      const { url } = await scene.server();
      await check((await scene.client(url)).commitment.keyspace);
    });
});

// This test has its own suite, because its spy must see only one client.
onRedis("slow commits on Redis", (test) => {
  test("[PROC-BULK] a page waits for a slow commit, but only for a limited time", async (scene) => {
    const lend = scene.atEnd(mock.method(Lane.prototype, "lend"), (spy) => spy.mock.restore());
    const q = await scene.client((await scene.server()).url);
    await q.counter("c").add(1);
    const commits = lend.mock.calls.at(-1)?.this as Lane;
    await commits.lend(async () => {
      await until(
        () => commits.turnMs > 300,
        () => `the commit has taken ${commits.turnMs} ms`,
      );
      const beganAt = performance.now();
      await q.commitment.keyspace.call({ kind: "range", ...rangeOf("k"), pageBytes: 1 });
      assert.ok(performance.now() - beganAt > 900);
    });
  });
});
