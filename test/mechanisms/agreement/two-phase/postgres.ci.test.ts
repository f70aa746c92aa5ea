/** Tests the PostgreSQL participant of two-phase commit. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { connect } from "../../../../src/sdk/index.ts";
import { postgresParticipant } from "../../../../src/sdk/postgres.ts";
import {
  postgresMissing,
  startPostgres,
  type PostgresProcess,
} from "../../../backends/postgres/postgres-process.ts";
import { Recipe } from "../../../docs/guide/recipe.ts";
import { until } from "../../../support/until.ts";
import { BALANCE, type Bank, column, openBank, SCHEMA, transfer } from "./bank.ts";
import { transfersTest } from "./transfers.ts";

const PREPARED = "select gid from pg_prepared_xacts";

describe("two databases of one server", { skip: postgresMissing, timeout: 120_000 }, () => {
  let server: PostgresProcess;
  let urls: { readonly east: string; readonly west: string };
  before(async () => {
    server = await startPostgres({ maxPreparedTransactions: 20 });
    urls = { east: server.url, west: server.url.replace(/postgres$/, "west") };
    for (const [url, statement] of [
      [urls.east, "create database west"],
      [urls.east, SCHEMA],
      [urls.west, SCHEMA],
    ] as const) {
      const client = new pg.Client(url);
      await client.connect();
      await client.query(statement).finally(() => client.end());
    }
  });
  after(() => server.stop());

  async function assertBalances({ pools }: Bank, account: number, moved: number): Promise<void> {
    const balance = `select balance from accounts where id = ${account}`;
    assert.deepEqual(await column(pools.east, PREPARED), []);
    assert.deepEqual(
      [await column(pools.east, balance), await column(pools.west, balance)],
      [[BALANCE - moved], [BALANCE + moved]],
    );
  }

  test("[TPC-10] transfers on one row commit, although they outnumber the connections", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls, 2);
    const runs = Array.from({ length: 8 }, (_, at) => opened.bank.run(transfer(`a${at}`, 0, 0, 1)));
    for (const result of await Promise.all(runs))
      assert.deepEqual(result.ok && result.waitingFor, []);
    await assertBalances(opened, 0, 8);
  });

  test("[TPC-10] a failed statement refuses the transaction, even if the work catches its error", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls, 1);
    for (const [west, why] of [
      [(db: pg.PoolClient) => db.query("select 1/0"), /division by zero/],
      [(db: pg.PoolClient) => db.query("select 1/0").catch(() => {}), /a statement had failed/],
      [
        async (db: pg.PoolClient) => (await transfer("b", 1, 1, 5).west(db), db.query("commit")),
        /must not commit/,
      ],
      [(db: pg.PoolClient) => db.query("select pg_terminate_backend(pg_backend_pid())"), /termin/],
    ] as const) {
      const result = await opened.bank.run({ ...transfer("b", 1, 1, 5), west });
      assert.match(result.ok ? "" : result.why, why);
      await assertBalances(opened, 1, 0);
    }
    const west = (db: pg.PoolClient): unknown => db.query("rollback");
    const escaped = opened.bank.run({ ...transfer("b", 1, 1, 5), west });
    await assert.rejects(escaped, { code: "INVALID", outcome: "indefinite" });
    await assertBalances(opened, 1, 0);
  });

  test("[TPC-10] the work can set its isolation level, and still cannot commit", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls, 1);
    const show =
      "select current_setting('transaction_isolation') as level, current_setting('statement_timeout') <> '0' as timed";
    for (const [first, level] of [
      ["set transaction isolation level serializable", "serializable"],
      [
        { text: "SET TRANSACTION READ WRITE, ISOLATION LEVEL\nREPEATABLE READ; select 1" },
        "repeatable read",
      ],
      ["begin isolation level serializable", "serializable"],
      ["select 1", "read committed"],
    ] as const) {
      const east = async (db: pg.PoolClient): Promise<void> => {
        await db.query(first);
        assert.deepEqual((await db.query(show)).rows, [{ level, timed: true }]);
      };
      const result = await opened.bank.run({ east });
      assert.equal(result.ok || result.why, true);
      const refused = await opened.bank.run({
        east: (db) => east(db).then(() => db.query("commit")),
      });
      assert.match(refused.ok ? "" : refused.why, /must not commit/);
    }
  });

  test("[TPC-10] a statement that follows the failure of its work is refused", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls, 1);
    const work = transfer("late", 1, 1, 5);
    let lent: pg.PoolClient | undefined;
    const west = (db: pg.PoolClient): never => ((lent = db), assert.fail("refused"));
    assert.equal((await opened.bank.run({ ...work, west })).ok, false);
    await assert.rejects(
      async () => await work.west(lent as pg.PoolClient),
      /after its work had ended/,
    );
    await assertBalances(opened, 1, 0);
  });

  test("[TPC-10] PostgreSQL ends a statement whose transaction has timed out", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls, 1);
    const work = transfer("slow", 1, 1, 0);
    const west = async (db: pg.PoolClient): Promise<unknown> => (
      await work.west(db),
      db.query("select pg_sleep(600)")
    );
    await opened.bank.run({ ...work, west }, { timeoutMs: 500 }).catch(() => {});
    assert.ok((await opened.bank.run(transfer("next", 1, 1, 0))).ok);
  });

  test("[TPC-10] work that hangs loses its connection and its locks", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls, 1);
    const [work, stop] = [transfer("c", 2, 2, 5), new AbortController()];
    const west = async (db: pg.PoolClient): Promise<void> => {
      await work.west(db);
      stop.abort();
      await new Promise(() => {});
    };
    const hanging = opened.bank.run({ ...work, west }, { signal: stop.signal });
    await assert.rejects(hanging, { code: "ABORTED", outcome: "definite" });
    assert.ok((await opened.bank.run(work)).ok);
    await assertBalances(opened, 2, 5);
  });

  test("[TPC-5] [TPC-7] recovery finishes after a crash of PostgreSQL, and leaves foreign work", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls);
    const { bank, pools } = opened;
    await pools.east.query("begin; prepare transaction 'foreign.east'");
    const work = transfer("d", 3, 3, 5);
    const west = async (db: pg.PoolClient): Promise<void> => {
      await work.west(db);
      // This ends the connection on which the east has prepared.
      await db.query(`select pg_terminate_backend(pid, 5000) from pg_stat_activity
        where datname = 'postgres' and backend_type = 'client backend'`);
    };
    const result = await bank.run({ ...work, west });
    assert.deepEqual(result.ok && result.waitingFor, ["east"]);
    await server.restart();
    await until(
      () => bank.recover().then(Boolean, () => false),
      () => "recovery fails",
    );
    await pools.east.query("rollback prepared 'foreign.east'");
    await assertBalances(opened, 3, 5);
  });

  test("[TPC-10] many sessions can commit one transaction at the same time", async () => {
    await using q = await connect("memory:");
    await using opened = openBank(q, urls);
    const east = postgresParticipant(opened.pools.east);
    const call = { signal: new AbortController().signal, timeoutMs: 10_000 };
    for (let round = 0; round < 30; round++) {
      await opened.pools.east.query("begin; prepare transaction 'raced'");
      await Promise.all(Array.from({ length: 5 }, () => east.commit("raced", call)));
    }
    await assertBalances(opened, 4, 0);
  });

  test("[TPC-10] the program in two-phase-commit.md moves money", async () => {
    using recipe = new Recipe("two-phase-commit");
    const env = { QUORATE_URL: server.url, EAST_URL: urls.east, WEST_URL: urls.west };
    assert.equal(await recipe.run("transfer.ts", env).waitForExit(), "committed\n");
    await using q = await connect("memory:");
    await using opened = openBank(q, urls);
    await assertBalances(opened, 7, 30);
  });
});

test(
  "[TPC-10] if max_prepared_transactions is 0, the error says what to set",
  { skip: postgresMissing },
  async (t) => {
    const server = await startPostgres();
    t.after(() => server.stop());
    await using q = await connect("memory:");
    await using opened = openBank(q, { east: server.url, west: server.url });
    await assert.rejects(opened.bank.run({ east: () => {} }), {
      code: "CONFIG",
      outcome: "definite",
      message: /Set max_prepared_transactions to/,
    });
    assert.equal((await opened.bank.explain()).oldest, undefined);
  },
);

transfersTest(50, 4);
