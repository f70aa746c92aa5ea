/**
 * Tests the PostgreSQL backend beyond the conformance suites: against the reference model, under
 * load, and for round-trip counts.
 */
import assert from "node:assert/strict";
import pg from "pg";
import { STAGED } from "../../../src/backends/postgres/transactions/staged.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { isLong, SEED } from "../../support/effort.ts";
import { connect } from "../../../src/sdk/index.ts";
import { postgres } from "../../../src/sdk/postgres.ts";
import { lock } from "../../../src/mechanisms/selection/lock/lock.ts";
import { observed } from "../../support/observed.ts";
import { until } from "../../support/until.ts";
import { checkAgainstModel, checkContention, checkOrderOfEvents } from "./checks.ts";
import { onPostgres, quorate } from "./fixture.ts";
import { COMMIT } from "./proxy.ts";

onPostgres("the PostgreSQL backend", 2, (test) => {
  test("[FULL-7] a page does not count the rest of its range", async ({ client }) => {
    const q = await client();
    await Promise.all(Array.from({ length: 20 }, (_, at) => q.kv.put(`page/${at}`, "")));
    const read = async (limit: number, skipCount: boolean): Promise<readonly unknown[]> => {
      const range = { key: utf8("page/"), end: utf8("page0"), limit, skipCount };
      const { kvs, more, count } = await q.commitment.keyspace.call({ kind: "range", ...range });
      return [kvs.length, more, count];
    };
    assert.deepEqual(await read(5, true), [5, true, 6]);
    assert.deepEqual(await read(20, true), [20, false, 20]);
    assert.deepEqual(await read(5, false), [5, true, 20]);
  });

  test(`[PG-1] random commands match the reference model while connections are cut during commits (seed ${SEED})`, async ({
    client,
    proxy,
  }) => {
    const { keyspace } = (await client(proxy.url)).commitment;
    proxy.cutAtRandom(COMMIT, 0.05);
    await checkAgainstModel(keyspace);
  });

  test("[PG-3] a watch sees every change of 64 concurrent writers, in order", async ({
    client,
  }) => {
    const watcher = await client();
    const clients = await Promise.all(Array.from({ length: isLong ? 64 : 16 }, () => client()));
    await checkOrderOfEvents(watcher, clients);
  });

  test("[PG-20] 64 callers in 8 processes contend for one lock, rate limit or queue without errors", async ({
    url,
  }) => {
    await checkContention(url, isLong ? 15_000 : 600);
  });

  test("[PG-9] acquiring a free lock takes 1 round trip, and releasing it takes 1", async ({
    client,
    proxy,
  }) => {
    const q = await client(proxy.url);
    let trips = 0;
    proxy.onSent = (text) => void (trips += Number(text.includes("invoices")));
    const counted = [];
    for (let round = 0; round < 2; round++) {
      const held = await q.lock("invoices").acquire();
      counted.push(trips);
      await held.release();
      counted.push(trips);
    }
    assert.deepEqual(counted, [1, 2, 3, 4]);
  });

  test("[SEL-37] a waiter takes over a lock without a round trip", async ({ client, proxy }) => {
    const [first, second] = [await client(), await client(proxy.url)];
    const held = await first.lock("invoices").acquire();
    const view = observed(second);
    const waiting = lock(view, "invoices").acquire();
    // A client reads once when it starts to listen. An event on another watch shows that it has.
    await until(
      () => view.requests.includes("watch") && proxy.listeners > 0,
      () => "the waiter to listen",
    );
    const other = { key: utf8("other"), value: utf8(""), lease: 0n };
    const watch = second.commitment.keyspace.watch({ key: other.key });
    await watch.ready;
    await first.commitment.keyspace.call({ kind: "put", ...other });
    for await (const _ of watch) break;
    let trips = 0;
    proxy.onSent = (text) => void (trips += Number(text.includes("invoices")));
    await held.release();
    await waiting;
    assert.equal(trips, 0);
  });

  test("[EXE-13] a worker claims and completes 200 jobs in fewer than 60 round trips", async ({
    client,
    proxy,
  }) => {
    const queue = (await client()).queue("mails");
    await Promise.all(Array.from({ length: 200 }, (_, at) => queue.add(at)));
    let [trips, worked] = [0, 0];
    proxy.onSent = (text) => void (trips += Number(text.includes("mails")));
    const q = await client(proxy.url);
    q.queue("mails").work(() => void worked++, { concurrency: 100 });
    await until(
      () => worked === 200,
      () => `${worked} jobs`,
    );
    await q.close();
    assert.ok(trips < 60, `${trips} round trips`);
  });

  test("[PG-8] the client works when the application's pool is exhausted, and close() leaves the pool open", async ({
    server,
    schema,
  }) => {
    const options = "-c default_transaction_isolation=serializable";
    const pool = new pg.Pool({ connectionString: server.url, max: 1, options });
    const both = await Promise.all([1, 2].map(() => connect(postgres({ pool, schema }))));
    const last = await pool.connect();
    const adding = both.map(async (q) => {
      for (let round = 0; round < 20; round++) await q.counter("n").add(1);
    });
    await Promise.all(adding);
    assert.equal(await both[0]?.counter("n").get(), 40);
    for (const q of both) await q.close();
    last.release();
    assert.equal(pool.totalCount, 1);
    assert.equal((await pool.query("select 1")).rowCount, 1);
    await pool.end();
  });

  test("[PG-8] a bad configuration is rejected with a specific error that does not reveal the password", async ({
    client,
    url,
    pool,
    schema,
  }) => {
    for (const wrong of [
      {},
      null,
      { pool, url },
      { pool: new pg.Client() },
      { pool: { totalCount: 0, connect: () => pool.connect() } },
      { pool, schema: "a;b" },
      { pool, size: 1 },
    ])
      assert.throws(() => postgres(wrong as never), { code: "INVALID" });
    await assert.rejects(client(url.replace(schema, "order")), /CONFIG.*reserved word/);
    const stranger = `${url.replace("test@", "nobody:secret@")}&password=secret`;
    await assert.rejects(client(stranger), { code: "UNAUTHENTICATED", message: /^(?!.*secret)/ });
    await pool.query("create role guest login");
    await assert.rejects(
      client(url.replace("test@", "guest@")),
      /PERMISSION_DENIED.*postgres init/,
    );
    await client();
    await pool.query(`revoke execute on all functions in schema ${schema} from public;
      grant usage on schema ${schema} to guest; grant all on all tables in schema ${schema} to guest`);
    await assert.rejects(
      client(url.replace("test@", "guest@")),
      /DENIED.*EXECUTE on its functions/,
    );
    await pool.query(`grant execute on all functions in schema ${schema} to guest`);
    const { kv } = await client(url.replace("test@", "guest@"));
    const odd = "$$); select 1; --\\'$script$";
    await kv.put(odd, odd);
    assert.equal((await kv.get(odd))?.value, odd);
    await assert.rejects(kv.put("k".repeat(3_000), ""), { outcome: "definite" });
    await pool.query(`update ${schema}.meta set layout = 99, oldest_client = 99`);
    await assert.rejects(client(), { code: "LAYOUT" });
  });

  test("[PG-1] a commit changes nothing if a row that it deletes from the `staged` table is missing", async ({
    client,
  }) => {
    const { keyspace } = (await client()).commitment;
    const key = utf8("moved");
    const move = procedure(
      "test/move@1",
      (tx) => {
        tx.put(key, key);
        tx.delete(utf8(`${STAGED}7`));
      },
      () => "",
    );
    await assert.rejects(keyspace.run(move, null), { code: "KEY_NOT_FOUND", outcome: "definite" });
    assert.equal((await keyspace.call({ kind: "range", key })).count, 0);
  });

  test("[EXE-1] one round deletes a key and creates it again", async ({ client }) => {
    const [{ keyspace }, key] = [(await client()).commitment, utf8("again")];
    const toggle = procedure(
      "toggle@1",
      (tx) => (tx.get(key) ? tx.delete(key) : tx.put(key, key)),
      () => "",
    );
    await keyspace.run(toggle, null);
    const calls = await Promise.all([1, 2, 3, 4].map(() => keyspace.run(toggle, null)));
    for (const [at, { revision }] of calls.entries()) {
      const { kvs } = await keyspace.call({ kind: "range", key, revision });
      assert.equal(kvs[0]?.createRevision, at % 2 === 0 ? undefined : revision);
    }
  });

  test("[PG-10] old history and replies are deleted without resetting the revision", async ({
    client,
    pool,
    schema,
    count,
  }) => {
    const { kv, commitment } = await client();
    for (let round = 0; round < 5; round++) await kv.put("k", `${round}`);
    await pool.query(`update ${schema}.history set at = 1; update ${schema}.replies set at = 1`);
    await client();
    assert.equal(await count(`select count(*) from ${schema}.history`), 1);
    assert.equal(await count(`select count(*) from ${schema}.replies where at = 1`), 0);
    const key = utf8("k");
    await assert.rejects(commitment.keyspace.call({ kind: "range", key, revision: 5 }), {
      code: "COMPACTED",
    });
    assert.equal((await commitment.keyspace.call({ kind: "put", key, value: key })).revision, 7);
  });

  test("[PG-11] doctor detects a missing or incomplete schema, and init or its printed script fixes it", async ({
    url,
    pool,
    schema,
    client,
  }) => {
    const doctor = async (): Promise<string> => {
      const { code = 0, stdout } = await quorate("postgres", "doctor", "--url", url);
      return `${code} ${stdout}`;
    };
    assert.match(await doctor(), /^1 .*does not exist/s);
    assert.match((await quorate("postgres", "init", "--url", url)).stdout, /created/);
    const { kv } = await client();
    await kv.put("k", "kept");
    await pool.query(`drop function ${schema}.tidy`);
    assert.match(await doctor(), /^1 .*lacks tidy/s);
    await pool.query((await quorate("postgres", "init", "--print", "--schema", schema)).stdout);
    assert.match(await doctor(), /^0 .*warn\W+fsync.*ok\W+notifications/s);
    assert.equal((await kv.get("k"))?.value, "kept");
  });

  test("[UTX-10] `postgres doctor` warns about old and failed calls in the `staged` table", async ({
    url,
    pool,
    schema,
    client,
  }) => {
    await (await client()).close();
    await pool.query(`insert into ${schema}.staged (call, error) values ('{}', null), ('{}', 'bad');
      update ${schema}.staged set at = at - 1000000 where error is null`);
    const { stdout } = await quorate("postgres", "doctor", "--url", url);
    assert.match(stdout, /warn\W+staged rows\W+1 set aside.*warn\W+oldest staged row\W+1\d{3} s/s);
  });
});
