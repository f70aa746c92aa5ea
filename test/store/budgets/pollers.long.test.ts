/** Tests that no stored record stops the deadlines of others where clients fire them. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import {
  DEADLINE_END,
  DEADLINE_PREFIX,
  deadlineKey,
  deadlineValue,
} from "../../../src/contract/deadline.ts";
import { scheduleSteps } from "../../../src/mechanisms/assignment/schedule/procedures.ts";
import { expire } from "../../../src/mechanisms/selection/inventory/ledger.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { etcdMissing, startEtcd } from "../../backends/etcd/etcd-process.ts";
import { postgresMissing, startPostgres } from "../../backends/postgres/postgres-process.ts";
import { redisMissing, startRedis } from "../../backends/redis/redis-process.ts";
import { until } from "../../support/until.ts";
import { SOME_HASH } from "../keyspace/auth-generators.ts";
import { b, put } from "../keyspace/head-fixture.ts";
import { forgeInventory, joinForgedShards } from "./forged.ts";

const INDEX = { key: DEADLINE_PREFIX, end: DEADLINE_END };
const STORES = [
  ["PostgreSQL", postgresMissing, startPostgres],
  ["Redis", redisMissing, startRedis],
  [
    "etcd",
    etcdMissing,
    () => startEtcd().then((etcd) => ({ ...etcd, url: `etcd://${etcd.endpoint}` })),
  ],
] as const;

/** Stores a deadline of an inventory, which writes the inventory's totals when it fires. */
const expiryOf = (atMs: number, prefix: string) =>
  put(deadlineKey(atMs, prefix), deadlineValue(expire, { prefix }, b(""), undefined));

async function runDelayedJob(q: Quorate): Promise<void> {
  const [jobs, done] = [q.namespace("b").queue("delayed"), new AbortController()];
  await jobs.add(1, { delayMs: 300 });
  await until(
    async () =>
      (await q.commitment.keyspace.call({ kind: "range", ...INDEX, keysOnly: true })).kvs.every(
        ({ key }) => !key.endsWith("ns/b/q/delayed/"),
      ),
    () => "the deadline of another namespace",
    30_000,
  );
  jobs.work(() => done.abort(), { signal: done.signal });
  await once(done.signal, "abort");
}

for (const [name, skip, start] of STORES)
  describe(`deadlines on ${name}`, { skip }, () => {
    let [q, stop]: [Quorate, () => Promise<void>] = [undefined as never, async () => {}];
    const warnings: string[] = [];
    before(async () => {
      const server = await start();
      stop = () => server.stop();
      q = await connect(server.url, { logger: { warn: (message) => warnings.push(message) } });
    });
    after(() => q.close().finally(stop));

    test("[DLN-8] a deadline has a maximum size", async () => {
      const job = { payload: 1, retry: { attempts: 1 } };
      const target = { queue: "q".repeat(300_000), schedule: "s", job };
      const plan = {
        times: { at: Date.now() + 15_000 },
        overlap: "allow",
        misfire: "all",
        attempts: 1,
        target,
      } as const;
      const steps = [{ do: "define", key: "s", plan }] as const;
      await assert.rejects(q.commitment.keyspace.run(scheduleSteps, steps), {
        code: "TOO_LARGE",
        message: /sets a deadline of more than/,
      });
    });

    test("[DLN-8] the poller passes over records that are too large to read", async () => {
      const { keyspace } = q.commitment;
      const atMs = Date.now() + 3_600_000;
      for (let at = 0; at < 14; at++)
        await keyspace.call(put(deadlineKey(atMs, `s${at}`), "x".repeat(1_300_000)));
      await runDelayedJob(q);
      await keyspace.call({ kind: "deleteRange", ...INDEX });
    });

    test("[DLN-6] a namespace does not wait for the backlog of another", async () => {
      const { keyspace } = q.commitment;
      // The records fall due together when the last of them has been stored.
      const [backlog, atMs] = [600, Date.now() + 2_000];
      await keyspace.call(expiryOf(atMs + 1, "ns/b/inv/late/"));
      for (let from = 0; from < backlog; from += 100) {
        const success = Array.from({ length: 100 }, (_, at) =>
          expiryOf(atMs, `ns/a/inv/n${from + at}/`),
        );
        await keyspace.call({ kind: "txn", compare: [], success, failure: [] });
      }
      const fired = async (key: string, end: string) =>
        (await keyspace.call({ kind: "range", key: b(key), end: b(end) })).kvs;
      const all = await until(
        () => fired("ns/a/inv/n", "ns/a/inv/o").then((kvs) => kvs.length === backlog && kvs),
        () => "the backlog",
      );
      const late = await until(
        async () => (await fired("ns/b/inv/", "ns/b/inv0"))[0],
        () => "ns/b",
      );
      const earlier = all.filter(({ modRevision }) => modRevision < late.modRevision).length;
      assert.ok(earlier < backlog / 2, `${earlier} deadlines fired first`);
    });

    test("[DLN-7] [PROC-BUDGET] forged records are refused or set aside, and other deadlines fire", async () => {
      const a = q.namespace("a");
      await assert.rejects(joinForgedShards(a), { code: "TOO_LARGE" });
      await forgeInventory(a, 100, 100);
      const troubleOf = async (): Promise<string> => (await a.explain("i"))[0]?.trouble ?? "";
      await until(
        async () => /set aside: TOO_LARGE/.test(await troubleOf()),
        () => "trouble",
      );
      assert.match(warnings.join("\n"), /deadline due\/\d+\/ns\/a\/inv\/i\/ failed/);
      await runDelayedJob(q);
      await a.kv.delete("inv/i/hx");
      await until(
        async () => !/set aside/.test(await troubleOf()),
        () => "the end of the trouble",
      );
    });
  });

test(
  "[DLN-8] PostgreSQL ends a crowd of expired leases over several commits",
  { skip: postgresMissing },
  async (t) => {
    const server = await startPostgres();
    const q = await connect(server.url);
    const sql = new pg.Client(server.url);
    t.after(() => Promise.all([q.close(), sql.end()]).finally(() => server.stop()));
    await q.kv.put("k", "");
    await sql.connect();
    const left = async (): Promise<number | null> =>
      (await sql.query("select from quorate.leases where expires = 1")).rowCount;
    await sql.query(`begin; set local search_path = quorate;
    insert into leases select id, 1000, 1 from generate_series(1, 600) id; select begin_commit(0)`);
    assert.equal(await left(), 600 - 256);
    await sql.query("commit");
    assert.equal((await q.commitment.keyspace.call({ kind: "leaseKeepAlive", id: 600n })).ttlMs, 0);
    await until(
      async () => (await left()) === 0,
      () => "the other leases",
    );
  },
);

test("[DLN-8] a client that may not read the deadlines logs that", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
  const warnings: string[] = [];
  const logger = { warn: (message: string) => warnings.push(message) };
  const q = await connect(server.url.replace("quorate:", "etcd:"), { logger });
  t.after(() => q.close().finally(() => server.close()));
  for (const order of [
    { kind: "addUser", name: "root", password: SOME_HASH },
    { kind: "grantRole", name: "root", role: "root" },
    { kind: "enable" },
  ] as const)
    await new Promise((done) => server.driver.submit({ kind: "auth", order }, undefined, done));
  await until(
    async () => {
      await q.kv.get("k").catch(() => {});
      return warnings.some((each) => each.includes("cannot read the deadlines"));
    },
    () => warnings.join(),
    30_000,
  );
});

test("[DLN-3] a data directory opens although its overdue deadlines are expensive", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-overdue-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const server = await startServer({
    listen: "127.0.0.1:0",
    dataDir: directory,
    pauseDeadlines: true,
  });
  const writer = await connect(server.url);
  await forgeInventory(writer, 100, 100);
  const { value } = expiryOf(0, "inv/i/");
  await Promise.all(
    Array.from({ length: 500 }, (_, at) =>
      writer.commitment.keyspace.call(put(deadlineKey(at, "inv/i/"), value)),
    ),
  );
  await writer.close().finally(() => server.close());
  const before = process.cpuUsage();
  const q = await connect(`file:${directory}`, { logger: { warn: () => {} } });
  const cpuMs = process.cpuUsage(before).user / 1_000;
  await q.close();
  assert.ok(cpuMs < 10_000, `${cpuMs} ms of CPU`);
});
