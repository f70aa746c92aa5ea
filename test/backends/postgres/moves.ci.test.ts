/** Tests a move against users' SQL transactions and the executor. */
import assert from "node:assert/strict";
import type pg from "pg";
import { LAYOUT } from "../../../src/backends/postgres/layout.ts";
import { failsWith } from "../../../src/conformance/keyspace/fixture.ts";
import { keysOf, move } from "../../conformance/keyspace/move-steps.ts";
import { until } from "../../support/until.ts";
import { ALWAYS } from "./executor-mode.ts";
import { onPostgres } from "./fixture.ts";

const CLOSE = { kind: "close", id: "m", other: "redis://new" } as const;

async function begin(
  pool: pg.Pool,
  level: string,
  work: (tx: pg.PoolClient) => Promise<unknown>,
): Promise<void> {
  const tx = await pool.connect();
  try {
    await tx.query(`begin isolation level ${level}; select 1`);
    await work(tx);
  } finally {
    await tx.query("rollback");
    tx.release();
  }
}

onPostgres("moving PostgreSQL", 1, (test) => {
  test("[MOVE-9] a close waits for an open transaction, and later ones are refused", async ({
    client,
    pool,
    count,
    schema,
  }) => {
    const [q, { keyspace }] = [await client(), (await client()).commitment];
    await begin(pool, "read committed", async (tx) => {
      await q.guard("doc").admit({ token: 7, holder: "ann" }, { tx });
      const closing = move(keyspace, CLOSE);
      const isWaiting = async (): Promise<boolean> =>
        (await count("select count(*) from pg_locks where not granted")) > 0;
      await until(isWaiting, () => "the close waits");
      await q.counter("c").add(1);
      await tx.query("commit");
      await closing;
    });
    assert.equal(await count(`select count(*) from ${schema}.guards`), 1);
    const calls = [
      (tx: pg.PoolClient) => q.queue("emails").add(1, { tx }),
      (tx: pg.PoolClient) => q.guard("doc").admit({ token: 8, holder: "bob" }, { tx }),
      (tx: pg.PoolClient) =>
        q.once("pay", { keepMs: 60_000, onUnknown: "rerun" }).run("k", () => 1, { tx }),
    ];
    for (const call of calls)
      await begin(pool, "read committed", async (tx) =>
        assert.match((await failsWith(call(tx), "MOVED")).message, /moving to redis:\/\/new/),
      );
    await failsWith(q.guard("doc").admit({ token: 8, holder: "bob" }), "MOVED");
  });

  test("[MOVE-9] a transaction whose snapshot is older than the close cannot stage a call", async ({
    client,
    pool,
    schema,
  }) => {
    const q = await client();
    const add = (tx: pg.PoolClient): Promise<unknown> => q.queue("emails").add(1, { tx });
    await begin(pool, "repeatable read", async (tx) => {
      // Commits update this row all the time. That must neither fail the transaction nor wait for it.
      const update = (): Promise<unknown> =>
        pool.query(`update ${schema}.meta set compacted = compacted`);
      await update();
      await add(tx);
      await update();
    });
    await begin(pool, "repeatable read", async (tx) => {
      await pool.query(`update ${schema}.meta set compacted = compacted`);
      await move(q.commitment.keyspace, CLOSE);
      await assert.rejects(add(tx), { code: "40001" });
    });
  });

  test("[MOVE-1] calls that were posted to an executor are stored or refused", async ({
    client,
    url,
  }) => {
    const clients = await Promise.all([1, 2, 3].map(() => client(url, {}, ALWAYS)));
    let acknowledged = 0;
    const writers = clients.map(async (q) => {
      for (; ; acknowledged++) await q.counter("c").add(1);
    });
    const refused = Promise.all(writers.map((writer) => failsWith(writer, "MOVED")));
    await until(
      () => acknowledged >= 60,
      () => "the writers are busy",
    );
    const q = await client();
    await move(q.commitment.keyspace, CLOSE);
    const view = await keysOf(q.commitment.keyspace);
    await refused;
    assert.deepEqual(await keysOf(q.commitment.keyspace), view);
    await move(q.commitment.keyspace, { kind: "reopen", id: "m" });
    assert.equal(await q.counter("c").get(), acknowledged);
  });

  test("[MOVE-8] the phase survives a restart, and the SQL functions check it", async ({
    client,
    pool,
    schema,
    server,
  }) => {
    const commit = (): Promise<unknown> =>
      pool.query(
        `select ${schema}.commit('{"layout": ${LAYOUT}, "caller": 1, "sequence": 1, "commands": []}')`,
      );
    const { keyspace } = (await client()).commitment;
    await commit();
    const closed = await move(keyspace, CLOSE);
    await server.restart();
    assert.deepEqual(await move(keyspace, { kind: "show" }), closed);
    await assert.rejects(commit(), /the store is closed .*redis:\/\/new/);
  });
});
