/** Tests what operators do to PostgreSQL: replication, dumps, migrations, restores and clocks. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { openPostgres } from "../../../src/backends/postgres/postgres.ts";
import { schemaSql } from "../../../src/backends/postgres/schema.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { procedure, procedureSet } from "../../../src/contract/procedure.ts";
import { hostClock } from "../../../src/host/clock.ts";
import { hostEntropy } from "../../../src/host/entropy.ts";
import { fromUrl } from "../../../src/host/postgres.ts";
import { allProcedures } from "../../../src/mechanisms/procedures.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { type Fixture, onPostgres, quorate } from "./fixture.ts";
import { withPooler } from "./pooler.ts";
import { programPath } from "./postgres-process.ts";
import { inTransaction } from "./transactions/libraries.ts";

const HOUR_MS = 3_600_000;
const FOREVER_MS = 100 * 365 * 24 * HOUR_MS;

/** Creates a database and returns its URL. */
async function createDatabase({ pool, server }: Fixture, name: string): Promise<string> {
  await pool.query(`create database ${name}`);
  return server.url.replace(/postgres$/, name);
}

const psql = (url: string, input: string): string =>
  execFileSync(programPath("psql"), ["-XqAt", "-v", "ON_ERROR_STOP=1", url], {
    input,
    encoding: "utf8",
  });

const payments = (q: Quorate, name = "payments", keepMs = FOREVER_MS) =>
  q.once(name, { keepMs, onUnknown: "rerun" });

onPostgres(
  "operating PostgreSQL",
  1,
  (test) => {
    test("[PG-15] a subscriber keeps up with a publication that leaves out truncate", async (fixture) => {
      const [from, to] = [
        await createDatabase(fixture, "shop"),
        await createDatabase(fixture, "copy"),
      ];
      const q = await fixture.client(from);
      const orders = "create table orders (id int primary key);";
      psql(
        from,
        `${orders} create publication p for all tables with (publish = 'insert, update, delete');
        select pg_create_logical_replication_slot('s', 'pgoutput');`,
      );
      psql(
        to,
        `${schemaSql("quorate")} truncate quorate.meta, quorate.keys, quorate.history; ${orders}
        create subscription s connection '${from}' publication p with (create_slot = false);`,
      );
      const untilAtSubscriber = async (select: string): Promise<void> => {
        for (let tries = 0; psql(to, select) !== "t\n"; await sleep(200))
          assert.ok(tries++ < 100, select);
      };
      try {
        await untilAtSubscriber("select bool_and(srsubstate = 'r') from pg_subscription_rel");
        const file = (): string => psql(from, "select pg_relation_filenode('quorate.keys')");
        const before = file();
        await inTransaction(fixture.pool, async (report) => {
          await report.query("select pg_current_xact_id()");
          for (let round = 0; round < 500; round++) await q.kv.put("hot", "x".repeat(1_000));
        });
        assert.equal(file(), before);
        psql(from, "insert into orders values (1)");
        await untilAtSubscriber("select count(*) = 1 from orders");
      } finally {
        psql(to, "drop subscription s");
      }
    });

    test("[UTX-5] a staged call that an old release has set aside is run by a new release", async ({
      client,
      url,
      pool,
      schema,
      count,
    }) => {
      const old = await client();
      const key = utf8("moved");
      const added = procedure(
        "test/added@1",
        (tx) => tx.put(key, key),
        () => "",
      );
      const call = JSON.stringify({ procedure: added.name, args: null, prefix: "" });
      await pool.query(
        `insert into ${schema}.staged (at, object, procedure, call) values (0, 'queue%20any', $1, $2)`,
        [added.name, call],
      );
      await old.queue("any").explain();
      assert.equal(await count(`select count(error) from ${schema}.staged`), 1);
      const newer = await openPostgres({
        ...{ connect: await fromUrl(url), schema, createsSchema: false, label: "db" },
        ...{ clock: hostClock, entropy: hostEntropy, policy: NEVER, clientName: "newer" },
        procedures: procedureSet([...allProcedures, added]),
      });
      await newer.setPolling?.(true).finally(() => newer.close());
      assert.equal((await old.commitment.keyspace.call({ kind: "range", key })).count, 1);
      assert.equal(await count(`select count(*) from ${schema}.staged`), 0);
    });

    test("[UTX-5] a new release does not run a staged call that its procedure has refused", async ({
      client,
      url,
      pool,
      schema,
      count,
    }) => {
      const saga = (await client()).saga("orders");
      const tx = await pool.connect();
      await tx.query("begin");
      await saga.start(900, { id: "a", tx });
      await saga.start(500, { id: "a" });
      await tx.query("commit").finally(() => tx.release());
      await saga.cancel("a");
      assert.ok((await saga.delete("a")).ok);
      const added = procedure(
        "test/added@1",
        () => {},
        () => "",
      );
      const newer = await openPostgres({
        ...{ connect: await fromUrl(url), schema, createsSchema: false, label: "db" },
        ...{ clock: hostClock, entropy: hostEntropy, policy: NEVER, clientName: "newer" },
        procedures: procedureSet([...allProcedures, added]),
      });
      await newer.setPolling?.(true).finally(() => newer.close());
      assert.equal(await saga.get("a"), undefined);
      assert.equal(await count(`select count(error) from ${schema}.staged`), 1);
    });

    test("[PG-11] a command that only reads creates no schema and no data directory", async ({
      url,
      schema,
      count,
    }) => {
      const parent = mkdtempSync(join(tmpdir(), "quorate-typo-"));
      for (const command of [
        ["explain", "--url", url],
        ["status", "--url", url],
        ["counter", "n", "get", "--url", url],
        ["explain", "--url", `file:${parent}/data`],
      ])
        assert.match((await quorate(...command)).stderr, /CONFIG.*does not exist/);
      assert.equal(existsSync(`${parent}/data`), false);
      rmSync(parent, { recursive: true });
      const schemas = `select count(*) from pg_namespace where nspname = '${schema}'`;
      assert.equal(await count(schemas), 0);
      await quorate("counter", "n", "add", "1", "--url", url);
      assert.equal(await count(schemas), 1);
    });

    for (const jumps of [[-1], [1, 0]])
      test(`[PG-17] time keeps running after the server's clock is moved to ${jumps.join(" and ")} hours`, async ({
        client,
        url,
        pool,
        schema,
      }) => {
        const q = await client();
        const time = async (): Promise<number> =>
          (await q.commitment.keyspace.call({ kind: "status" })).time;
        for (const hours of jumps) {
          const before = await time();
          await pool.query(`create or replace function ${schema}.wall_ms() returns bigint language sql as $$
            select (date_part('epoch', clock_timestamp()) * 1000)::bigint + ${hours * HOUR_MS} $$`);
          await q.kv.put("k", "v");
          assert.ok((await time()) >= before - 1_000);
        }
        assert.ok((await q.lock("night").lease({ ttlMs: 300 })).ok);
        await (await client()).lock("night").run(() => {}, { signal: AbortSignal.timeout(20_000) });
        const { stdout } = await quorate("postgres", "doctor", "--url", url);
        assert.match(stdout, /ok\W+clock.*warn\W+store time\W+3[56]\d\d s ahead/s);
      });

    test("[UTX-9] list and explain of a queue and an outbox see what a transaction has just committed", async ({
      client,
      pool,
    }) => {
      const q = await client();
      for (let round = 1; round <= 4; round++) {
        await inTransaction(pool, (tx) => q.queue("emails").add(round, { tx }));
        const listed = [];
        for await (const job of q.queue("emails").list()) listed.push(job);
        await inTransaction(pool, (tx) => q.outbox("hooks").publish(round, { tx }));
        assert.deepEqual(
          [listed.length, (await q.outbox("hooks").explain()).ready],
          [round, round],
        );
      }
    });

    test("[UTX-11] a key that is used with and without tx runs once, in any order", async ({
      client,
      pool,
    }) => {
      const [a, b] = [await client(), await client()];
      const attempt = async (name: string, ...ways: readonly (readonly string[])[]) => {
        let runs = 0;
        const work = (): number => ++runs;
        const run = (way: string): Promise<unknown> =>
          way === "tx"
            ? inTransaction(pool, (tx) => payments(a, name).run("order", work, { tx }))
            : payments(b, name).run("order", work);
        for (const together of ways) await Promise.all(together.map(run));
        assert.equal(runs, 1);
      };
      await attempt("first", ["tx"], ["plain"]);
      await attempt("second", ["plain"], ["tx"]);
      for (let round = 0; round < 10; round++) await attempt(`race-${round}`, ["tx", "plain"]);
      assert.equal((await payments(a, "first").explain()).keys, 1);
      assert.equal((await payments(a, "first").list().next()).value?.key, "order");
    });

    test("[UTX-1] [UTX-7] [RES-1] calls with tx work behind a transaction pooler", (fixture) =>
      withPooler(fixture.url, async (url) => {
        const [q, pool] = [await fixture.client(url), new pg.Pool({ connectionString: url })];
        let runs = 0;
        const checkout = (order: number, fails = false): Promise<unknown> =>
          inTransaction(pool, async (tx) => {
            await q.guard(`order-${order}`).admit({ token: 1, holder: "a" }, { tx });
            const work = async (): Promise<void> => {
              runs++;
              await q.queue("receipts").add(order, { tx });
            };
            await payments(q).run(`order-${order}`, work, { tx });
            if (fails) throw new Error("changed my mind");
          });
        await assert.rejects(checkout(0, true), /changed my mind/);
        await Promise.all([1, 1, 2].map((order) => checkout(order)));
        const receipts: unknown[] = [];
        assert.deepEqual([runs, (await q.queue("receipts").explain()).ready], [3, 2]);
        q.queue("receipts").work(({ payload }) => void receipts.push(payload));
        await until(
          () => receipts.length === 2,
          () => "jobs are missing",
        );
        assert.deepEqual(new Set(receipts), new Set([1, 2]));
        await Promise.all([q.close(), pool.end()]);
      }));

    test("[PG-7] after a disk snapshot is restored, tokens do not repeat, and raise-tokens raises them again", async ({
      client,
      server,
      url,
    }) => {
      const token = async (): Promise<number> => {
        await using q = await client();
        return await q.lock("a").run((held) => held.token);
      };
      const { data } = server;
      await token();
      await server.restart(() => execFileSync("cp", ["-a", data, `${data}.snapshot`]));
      await token();
      const lost = await token();
      await server.restart(() => {
        rmSync(data, { recursive: true });
        renameSync(`${data}.snapshot`, data);
      });
      const restored = await token();
      assert.ok(restored > lost);
      assert.equal((await quorate("postgres", "raise-tokens", "--url", url)).code, undefined);
      assert.ok((await token()) > restored + 1_000);
    });
  },
  { walLevel: "logical" },
);
