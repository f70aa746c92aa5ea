/** Tests that topic events and slow cleanups travel on a second connection, where they cannot delay renewals. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { utf8 } from "../../../src/base/bytes.ts";
import { connect } from "../../../src/sdk/index.ts";
import { type Link, TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { etcdMissing, startEtcd } from "./etcd-process.ts";

const OPTIONS = { skip: etcdMissing, timeout: 60_000 };
const PAYLOAD = "the payload";

class ReplyRecorder extends TcpProxy {
  readonly replies = new Map<Link, Buffer[]>();

  protected override inspect(link: Link): void {
    if (this.replies.has(link)) return;
    this.replies.set(link, []);
    link.server.on("data", (bytes: Buffer) => this.replies.get(link)?.push(bytes));
  }
}

/** Reads one event from a page and one from a watch. Reports which connections carried events. */
async function readEvents(t: TestContext, second?: "away" | "hung"): Promise<boolean[]> {
  const server = await startEtcd();
  t.after(() => server.stop());
  const proxy = await ReplyRecorder.start(`etcd://${server.endpoint}`);
  t.after(() => proxy.close());
  await using publisher = await connect(`etcd://${server.endpoint}`);
  await using consumer = await connect(proxy.url);
  await consumer.lock("report").acquire();
  assert.equal(proxy.attempts, 1);
  const detour = await TcpProxy.start(`etcd://${server.endpoint}`);
  t.after(() => detour.close());
  detour.set(second ?? "up");
  proxy.port = Number(new URL(detour.url).port);
  let handled = 0;
  await publisher.topic("orders").publish(PAYLOAD);
  consumer.topic("orders").work(() => void handled++, { group: "billing" });
  await until(
    () => handled === 1,
    () => `${handled} events were handled`,
  );
  await publisher.topic("orders").publish(PAYLOAD);
  await until(
    () => handled === 2,
    () => `${handled} events were handled`,
  );
  return [...proxy.replies.values()].map((chunks) => Buffer.concat(chunks).includes(PAYLOAD));
}

test("[ETCD-14] topic events use only a second connection", OPTIONS, async (t) => {
  assert.deepEqual(await readEvents(t), [false, true]);
});

test("[ETCD-14] topic events use the first connection if a second fails", OPTIONS, async (t) => {
  assert.equal((await readEvents(t, "away"))[0], true);
});

test("[ETCD-14] topic events use the first connection if a second hangs", OPTIONS, async (t) => {
  assert.equal((await readEvents(t, "hung"))[0], true);
});

class NarrowProxy extends TcpProxy {
  readonly #narrowed = new Set<Link>();

  protected override inspect(link: Link): void {
    if (this.#narrowed.has(link)) return;
    this.#narrowed.add(link);
    link.server.on("data", ({ length }: Buffer) => {
      link.server.pause();
      void sleep(length / 200).then(() => link.server.resume());
    });
  }
}

test(
  "[OPT-21] a cleanup that reads for longer than a timeout lets other deadlines pass, and finishes",
  { ...OPTIONS, timeout: 180_000 },
  async (t) => {
    const server = await startEtcd();
    t.after(() => server.stop());
    const proxy = await NarrowProxy.start(`etcd://${server.endpoint}`);
    t.after(() => proxy.close());
    await using writer = await connect(`etcd://${server.endpoint}`);
    const once = writer.once("large", { keepMs: 5_000, onUnknown: "rerun" });
    for (const key of ["a", "b", "c"]) await once.run(key, () => "x".repeat(800_000));
    await writer.close();
    await using q = await connect(proxy.url);
    const held = await q.lock("active").acquire();
    const records = {
      kind: "range",
      key: utf8("o/large/a"),
      end: utf8("o/large/d"),
      keysOnly: true,
    } as const;
    const count = async (): Promise<number> =>
      (await q.commitment.keyspace.call(records)).kvs.length;
    const jobs = q.queue("small", { keepResultMs: 60_000 });
    jobs.work(count);
    const { id } = await jobs.add(1, { delayMs: 8_000 });
    assert.deepEqual(await jobs.result(id, { timeoutMs: 60_000 }), { ok: true, value: 3 });
    await until(
      async () => (await count()) === 0,
      () => "the results are still stored",
      90_000,
    );
    assert.equal(held.signal.aborted, false);
  },
);
