/** Tests that a PostgreSQL server that is stalled, slow, away or full gets less load. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { lockSql } from "../../../src/backends/postgres/commit-sql.ts";
import { type Bytes, utf8 } from "../../../src/base/bytes.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import { until } from "../../support/until.ts";
import { onPostgres, type Fixture } from "./fixture.ts";

/** Runs `sql` in a transaction that stays open until the result is disposed. */
async function hold({ pool }: Fixture, sql: string): Promise<AsyncDisposable> {
  const holder = await pool.connect();
  await holder.query(`begin; ${sql}`);
  return { [Symbol.asyncDispose]: () => holder.query("commit").then(() => holder.release()) };
}

const connections = ({ count, schema }: Fixture, where = "true"): Promise<number> =>
  count(`select count(*) from pg_stat_activity where application_name = '${schema}' and ${where}`);

onPostgres("PostgreSQL in trouble", 12, (test) => {
  test("[PG-12] [KS-16] during a stall of 8 s, a client keeps three connections and logs two lines", async (fixture) => {
    const lines: string[] = [];
    const q = await fixture.client(fixture.url, { logger: { warn: (line) => lines.push(line) } });
    let worked = 0;
    q.queue("emails", { claimMs: 10_000 }).work(() => void worked++);
    let adding;
    {
      await using _ = await hold(fixture, `lock table ${fixture.schema}.keys`);
      adding = [
        q.kv.put("k", "v", { timeoutMs: 60_000 }),
        q.queue("emails").add(1, { timeoutMs: 60_000 }),
      ];
      for (const end = performance.now() + 8_000; performance.now() < end; await sleep(100))
        assert.ok((await connections(fixture)) <= 3);
    }
    await Promise.all(adding);
    await until(
      () => worked === 1,
      () => "the job has not run",
    );
    const outages = lines.filter((line) => / is (un)?available/.test(line));
    assert.match(
      outages.join("\n"),
      /^.* is unavailable.*lock timeout.*\n.* is available again.*$/,
    );
  });

  test("[PG-12] a write or procedure that timed out while it waited for the commit lock does not run later", async (fixture) => {
    const q = await fixture.client();
    for (const write of [
      () => q.kv.put("late", "1", { timeoutMs: 300 }),
      () => q.counter("late").add(1, { timeoutMs: 300 }),
    ]) {
      await using _ = await hold(fixture, `select ${lockSql(fixture.schema)}`);
      await assert.rejects(write(), { code: "TIMEOUT" });
      await sleep(50);
    }
    await q.kv.put("after", "1");
    assert.deepEqual([await q.kv.get("late"), await q.counter("late").get()], [undefined, 0]);
  });

  test("[PG-12] a procedure that was aborted while its commit was queued does not run later", async (fixture) => {
    const q = await fixture.client();
    const stop = new AbortController();
    let first;
    {
      await using _ = await hold(fixture, `select ${lockSql(fixture.schema)}`);
      first = q.kv.put("first", "1");
      await until(
        async () => (await connections(fixture, "wait_event = 'advisory'")) === 1,
        () => "the put is not waiting",
      );
      const put = procedure(
        "test/put@1",
        (tx) => tx.put(utf8("aborted"), utf8("1")),
        () => "",
      );
      const adding = q.commitment.keyspace.run(put, null, { signal: stop.signal });
      // The procedure needs no read, so its commit is queued before this read returns.
      await q.kv.get("other");
      stop.abort();
      await assert.rejects(adding, { code: "ABORTED" });
    }
    await first;
    await q.kv.put("after", "1");
    assert.equal(
      (await q.commitment.keyspace.call({ kind: "range", key: utf8("aborted") })).count,
      0,
    );
  });

  test("[PG-13] a read that takes 4 s succeeds, and other reads go on meanwhile", async (fixture) => {
    const { client, pool, schema } = fixture;
    const { kv } = await client();
    await kv.put("slow", "1");
    await pool.query(`create or replace function ${schema}.bytes(escaped text) returns bytea language sql as $$
      select decode(escaped, 'escape') from pg_sleep(case escaped when 'slow' then 4 else 0 end) $$`);
    let isDone = false;
    const slow = kv.get("slow", { timeoutMs: 60_000 }).finally(() => (isDone = true));
    assert.equal(await kv.get("fast", { timeoutMs: 60_000 }), undefined);
    await until(
      async () =>
        (await connections(
          fixture,
          "wait_event = 'PgSleep' and query_start < now() - interval '1.5 s'",
        )) === 1,
      () => "the read has no more time than at first",
    );
    await kv.get("fast");
    assert.ok(!isDone && (await connections(fixture)) <= 3);
    assert.equal((await slow)?.value, "1");
  });

  test("[PG-13] a large range and a large history are read in pages, with the same result", async ({
    client,
    proxy,
  }) => {
    const { keyspace } = (await client(proxy.url)).commitment;
    const value = "x".repeat(1 << 20) as Bytes;
    const keys = Array.from({ length: 10 }, (_, at) => utf8(`big/${at}`));
    for (const key of keys) await keyspace.call({ kind: "put", key, value }, { timeoutMs: 60_000 });
    const range = { key: utf8("big/"), end: utf8("big0") };
    let pages = 0;
    proxy.onSent = (text) => void (pages += Number(text.includes('"paged"')));
    const read = async (more: object): Promise<unknown> => {
      const all = await keyspace.call({ kind: "range", ...range, ...more }, { timeoutMs: 60_000 });
      return [all.kvs.map(({ key }) => key), all.count, all.more];
    };
    assert.deepEqual([await read({}), pages], [[keys, 10, false], 3]);
    assert.deepEqual(await read({ limit: 5 }), [keys.slice(0, 5), 10, true]);
    const { revision } = await keyspace.call({ kind: "deleteRange", key: utf8("big/1") });
    assert.deepEqual(await read({ limit: 5, revision: revision - 1 }), [
      keys.slice(0, 5),
      10,
      true,
    ]);
    const sizes = [];
    for await (const { events } of keyspace.watch({ ...range, startRevision: 2 })) {
      sizes.push(events.length);
      if (events.at(-1)?.kind === "delete") break;
    }
    assert.deepEqual(sizes, [4, 4, 3]);
  });

  test("[PG-14] while logins are refused, a worker, a watch, a session and a call wait, and then go on", async ({
    client,
    pool,
    proxy,
  }) => {
    await pool.query("create role rotated login superuser");
    const q = await client(proxy.url.replace("test@", "rotated@"), { sessionTtlMs: 60_000 });
    let worked = 0;
    const worker = q.queue("emails").work(() => void worked++);
    const held = await q.lock("kept").acquire();
    const watch = q.commitment.keyspace.watch({ key: utf8("k") });
    await watch.ready;
    await pool.query("alter role rotated nologin");
    await pool.query(
      "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'rotated'",
    );
    const other = await client();
    await other.commitment.keyspace.call({ kind: "put", key: utf8("k"), value: utf8("1") });
    const adding = q.queue("emails").add(1, { timeoutMs: 60_000 });
    await assert.rejects(q.kv.get("k", { timeoutMs: 2_000 }), {
      code: "TIMEOUT",
      retry: "backoff",
      message: /not permitted to log in/,
    });
    await pool.query("alter role rotated login");
    await adding;
    await Promise.race([
      worker.done,
      until(
        () => worked === 1,
        () => "the job has not run",
      ),
    ]);
    assert.equal((await watch[Symbol.asyncIterator]().next()).value?.events.length, 1);
    assert.equal(held.signal.aborted, false);
  });

  test("[KS-16] in an outage of 20 s, a busy client tries to connect at most 40 times", async ({
    client,
    proxy,
  }) => {
    const lines: string[] = [];
    const logger = { warn: (line: string) => lines.push(line) };
    const q = await client(proxy.url, { logger, sessionTtlMs: 60_000 });
    q.queue("emails").work(() => {});
    await q.lock("kept").acquire();
    proxy.set("away");
    proxy.attempts = 0;
    for (const end = performance.now() + 20_000; performance.now() < end;)
      await Promise.allSettled([
        q.kv.put("k", "v", { timeoutMs: 100 }),
        q.kv.get("k", { timeoutMs: 100 }),
      ]);
    assert.ok(proxy.attempts <= 40, `${proxy.attempts} attempts`);
    proxy.set("up");
    await Promise.all([q.kv.put("k", "v"), q.kv.get("k")]);
    const own = lines.filter((line) => line.startsWith("postgres://"));
    assert.match(own.join("\n"), /^.* is unavailable.*\n.* is available again after 2\d s$/);
  });

  test("[PG-18] on a full disk, writes fail with a definite error, reads work, and work resumes afterwards", async ({
    client,
    pool,
    schema,
  }) => {
    const q = await client();
    let worked = 0;
    await q.queue("emails").add(1);
    const held = await q.lock("kept").acquire();
    await pool.query(`create function ${schema}.full() returns trigger language plpgsql as $$
        begin raise disk_full using message = 'could not extend file'; end $$;
      create trigger is_full before insert on ${schema}.replies execute function ${schema}.full()`);
    q.queue("emails").work(() => void worked++);
    const full = { code: "QUOTA", outcome: "definite" };
    await assert.rejects(q.kv.put("k", "v"), full);
    await assert.rejects(q.queue("emails").add(2), full);
    assert.deepEqual([await q.kv.get("k"), worked], [undefined, 0]);
    await pool.query(`drop trigger is_full on ${schema}.replies`);
    await q.queue("emails").add(3);
    await until(
      () => worked === 2,
      () => `${worked} jobs have run`,
    );
    assert.equal(held.signal.aborted, false);
  });

  test("[OPT-20] an idle client sends nothing, and its next call sees no overdue lock or staged job", async ({
    client,
    proxy,
    pool,
  }) => {
    const q = await client(proxy.url);
    await q.kv.put("k", "v");
    const stop = new AbortController();
    await q.commitment.keyspace.watch({ key: utf8("k") }, { signal: stop.signal }).ready;
    stop.abort();
    let sentAt = performance.now();
    proxy.onSent = () => void (sentAt = performance.now());
    await until(
      () => performance.now() - sentAt > 2_500,
      () => "the client keeps sending",
      30_000,
    );
    const silentSince = sentAt;
    {
      await using other = await client();
      const tx = await pool.connect();
      await tx.query("begin");
      await other.queue("emails").add(1, { tx });
      assert.ok((await other.lock("night").lease({ ttlMs: 1_000 })).ok);
      await other.close();
      await tx.query("commit");
      tx.release();
    }
    await sleep(1_100);
    assert.equal(sentAt, silentSince);
    assert.ok((await q.lock("night").lease({ ttlMs: 1_000 })).ok);
    assert.equal((await q.queue("emails").explain()).ready, 1);
  });

  test("[PG-19] a session that holds nothing ends without a loss, and one that holds a lock does not", async ({
    client,
    count,
    schema,
  }) => {
    const [holder, q] = [await client(), await client()];
    const held = await holder.lock("kept").acquire();
    let losses = 0;
    q.commitment.onLost(() => void losses++);
    await q.lock("brief").run(() => {});
    await until(
      async () => (await sleep(250), (await count(`select count(*) from ${schema}.leases`)) === 1),
      () => "the unused session goes on",
      60_000,
    );
    await q.lock("brief").run(() => {});
    assert.deepEqual([losses, held.signal.aborted], [0, false]);
  });

  test("[OPT-20] an idle client wakes for a deadline that it has seen", async ({
    client,
    count,
    schema,
  }) => {
    const lease = await (await client()).lock("night").lease({ ttlMs: 8_000 });
    assert.ok(lease.ok);
    const deleted = `select max(at) from ${schema}.history where after is null and key like '%night%'`;
    await sleep(8_000);
    const at = await until(
      async () => (await count(deleted)) || false,
      () => "the deadline has not fired",
      20_000,
    );
    assert.ok(at < Number(lease.expiresAt) + 4_000);
  });
});
