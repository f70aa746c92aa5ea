/** Quorate shares the application's pool. These tests use only the public API. */
import assert from "node:assert/strict";
import pg from "pg";
import { connect } from "../../../src/sdk/index.ts";
import { postgres } from "../../../src/sdk/postgres.ts";
import { until } from "../../support/until.ts";
import { onPostgres } from "./fixture.ts";

const POOL_SIZE = 10;
const REQUESTS = 30;

function poolOn(url: string, settings: pg.PoolConfig = {}): pg.Pool {
  const pool = new pg.Pool({ connectionString: url, max: POOL_SIZE, ...settings });
  pool.on("error", () => {});
  pool.on("connect", (client) => client.on("error", () => {}));
  return pool;
}

onPostgres("a pool that the application shares", 2, (test) => {
  test("[PG-8] lost connections are replaced while transactions that wait for Quorate fill the pool", async (fixture) => {
    const { url, schema } = fixture;
    const pool = poolOn(url);
    const q = await connect(postgres({ pool }));
    const lock = await q.lock("leader").acquire();
    const seats = q.inventory("seats");
    await seats.stock(REQUESTS);
    const holds = await Promise.all(
      Array.from({ length: REQUESTS }, (_, at) => seats.hold(1, { for: `buyer ${at}` })),
    );
    const cut = Promise.withResolvers<void>();
    let begun = 0;
    const requests = holds.map(async (hold) => {
      assert.ok(hold.ok);
      const tx = await pool.connect();
      try {
        await tx.query("begin; set local application_name = 'request'");
        begun++;
        await cut.promise;
        const confirmed = await seats.confirm(hold.id, { key: hold.id, tx });
        await tx.query("commit");
        return confirmed.ok;
      } finally {
        tx.release(true);
      }
    });
    try {
      await until(
        () => begun === REQUESTS - pool.waitingCount,
        () => "the transactions have not filled the pool",
      );
      const ended = await fixture.count(`select count(pg_terminate_backend(pid, 5000))
        from pg_stat_activity where application_name = '${schema}'`);
      assert.ok(ended > 0);
      await q.kv.put("after the cut", "", { timeoutMs: 8_000 });
      cut.resolve();
      assert.ok((await Promise.all(requests)).every(Boolean));
      assert.equal(lock.signal.aborted, false);
    } finally {
      cut.resolve();
      await Promise.allSettled([q.close(), ...requests]);
      await pool.end();
    }
  });

  test("[PG-8] the client takes no connection of the pool, so a pool of one is enough", async ({
    url,
  }) => {
    const pool = poolOn(url, { max: 1 });
    await using q = await connect(postgres({ pool }));
    const only = await pool.connect();
    await q.counter("n").add(1);
    only.release();
    await pool.end();
    assert.equal(await q.counter("n").get(), 1);
  });

  test("[PG-8] the client's connections are prepared by the pool's hooks", async ({
    url,
    schema,
    count,
  }) => {
    const append = (word: string): string =>
      `select set_config('application_name', current_setting('application_name') || ' ${word}', false)`;
    const pool = poolOn(url, {
      onConnect: (client) => void client.query(append("onConnect")),
      verify: (client, done) => client.query(append("verify"), (error) => done(error)),
    });
    pool.on("connect", (client) => void client.query(append("event")));
    await using q = await connect(postgres({ pool }));
    await q.counter("n").add(1);
    const named = (name: string): Promise<number> =>
      count(`select count(*) from pg_stat_activity where application_name like '${name}'`);
    assert.ok((await named(`${schema} onConnect event verify`)) > 0);
    assert.equal(await named(schema), 0);
    await q.close();
    await pool.end();
  });
});
