/** Tests the executor on a real PostgreSQL. Its rules are also tested in the simulator. */
import assert from "node:assert/strict";
import { describe, mock, test as plainTest } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { lockSql } from "../../../src/backends/postgres/commit-sql.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Keyspace } from "../../../src/contract/keyspace.ts";
import { procedure } from "../../../src/contract/procedure.ts";
import type { Quorate, QuorateError } from "../../../src/sdk/index.ts";
import { isFull, isLong } from "../../support/effort.ts";
import { OffThread } from "../../support/off-thread.ts";
import { CUTS } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { contend, inFewTries } from "./checks.ts";
import { runCrowd } from "./crowd/crowd.ts";
import { ALWAYS } from "./executor-mode.ts";
import { onPostgres, quorate, servedClient, untilPosted } from "./fixture.ts";
import type * as idleClient from "./idle-client.ts";
import { withPooler } from "./pooler.ts";
import { postgresMissing } from "./postgres-process.ts";
import { PostgresProxy } from "./proxy.ts";

const PATIENT = { timeoutMs: 60_000 };
const OPEN = { rate: "5/h", onOutage: "open" } as const;

const sleepersIn = (schema: string): string =>
  `from pg_stat_activity where wait_event = 'PgSleep' and query ~ '${schema}\\M'`;

const executorOf = async (q: Quorate): Promise<string | undefined> =>
  (await q.commitment.keyspace.call({ kind: "status" })).executor;

/** Increments a counter from every client until `isDone`. Returns the number of increments. */
async function contendUntil(
  clients: readonly Quorate[],
  isDone: () => Promise<boolean>,
): Promise<number> {
  let isOver = false;
  const waiting = until(isDone, () => "the contention has no effect").finally(
    () => (isOver = true),
  );
  return (await Promise.all([contend(clients, () => isOver), waiting]))[0];
}

onPostgres("the executor on PostgreSQL", 4, (test) => {
  test("[PG-20] contention elects an executor, status names it, and a quiet store has none", async ({
    client,
    url,
  }) => {
    const clients = await Promise.all([1, 2, 3].map(() => client(url, { service: "shop" })));
    const [q = assert.fail()] = clients;
    for (let call = 0; call < 100; call++) await q.counter("alone").add(1);
    assert.equal(await executorOf(q), undefined);
    // PostgreSQL has no members and no quota.
    assert.doesNotMatch((await quorate("status", "--url", url)).stdout, /member|cluster|of 0 B/);
    const added = await contendUntil(clients, async () =>
      /executor +shop@\S+ \(pid \d+\)/.test((await quorate("status", "--url", url)).stdout),
    );
    await until(
      async () => (await executorOf(q)) === undefined,
      () => "the executor stays",
    );
    assert.equal(await q.counter("n").get(), added);
  });

  // On a slow machine, a caller may give up on the executor and commit directly. These tests then
  // repeat their call.
  test("[PG-21] a post whose connection is cut takes effect once", async (fixture) => {
    const { proxy } = fixture;
    const [executor, caller] = await servedClient(fixture);
    let added = 0;
    for (const [at, cut] of CUTS.entries())
      await inFewTries(async () => {
        await untilPosted(proxy, [executor, caller]);
        proxy.onSent = (text) =>
          proxy.cuts === at && /cut.*\.post_calls\(/s.test(text) ? cut : undefined;
        assert.equal((await caller.counter("cut").add(1, PATIENT)).value, ++added);
        return proxy.cuts > at;
      }, "no post was cut");
    assert.equal(await caller.counter("cut").get(), added);
  });

  test("[PG-21] a posted call that is aborted or times out during a stall does not run later", async (fixture) => {
    const { pool, proxy, schema, count } = fixture;
    const [executor, caller] = await servedClient(fixture);
    const staller = await pool.connect();
    // A failure must not leave the lock held, or the clients could not close.
    using _ = { [Symbol.dispose]: () => staller.release(true) };
    let tries = 0;
    /** Reports whether the call was posted and then ended with `code`. */
    const stall = async (code: string): Promise<boolean> => {
      const [name, stop] = [`stalled${tries++}`, new AbortController()];
      await untilPosted(proxy, [executor, caller]);
      await staller.query(`begin; select ${lockSql(schema)}`);
      proxy.onSent = (text) =>
        void (text.includes(".post_calls(") && text.includes(name) && stop.abort());
      const options =
        code === "ABORTED" ? { signal: stop.signal, timeoutMs: 2_000 } : { timeoutMs: 100 };
      const adding = caller.counter(name).add(1, options);
      const ended = await adding.catch((error: QuorateError) => `${error.code} ${error.outcome}`);
      const wasPosted = stop.signal.aborted;
      // The post may still be on its way. The client sends its next call after the withdrawal.
      let following: Promise<unknown> | undefined;
      const hasWithdrawn = await new Promise<boolean>((resolve) => {
        proxy.onSent = (text) => void (text.includes("following") && resolve(true));
        following = caller
          .counter("following")
          .add(1, { timeoutMs: 3_000 })
          .catch(() => {})
          .finally(() => resolve(false));
      });
      const stored = await count(
        `select count(*) from ${schema}.posts where calls like '%${name}%'`,
      );
      await staller.query("commit");
      await following;
      // On a slow machine, the client may have sent a commit of its own, which waits for the lock.
      if (!wasPosted || !hasWithdrawn) return false;
      assert.equal(stored, 0);
      assert.match(JSON.stringify(ended), new RegExp(`^"(${code}|TIMEOUT) indefinite"$`));
      await untilPosted(proxy, [executor, caller]);
      assert.equal(await caller.counter(name).get(), 0);
      return ended === `${code} indefinite`;
    };
    for (const code of ["ABORTED", "TIMEOUT"])
      await inFewTries(() => stall(code), `no posted call has ended with ${code}`);
  });

  test("[PG-21] an answer that is too large for a notification is read from the table", async (fixture) => {
    const [executor, caller] = await servedClient(fixture);
    const payload = "é$$'\\\u0000".repeat(20_000);
    let [tries, hasInquired] = [0, false];
    await inFewTries(async () => {
      await untilPosted(fixture.proxy, [executor, caller]);
      fixture.proxy.onSent = (text) => void (hasInquired ||= text.includes(".inquire("));
      const queue = caller.queue(["large", tries++]);
      await queue.add(payload, PATIENT);
      const received = await new Promise((resolve) => queue.work((job) => resolve(job.payload)));
      assert.equal(received, payload);
      return hasInquired;
    }, "no answer was read from the table");
  });

  test("[PG-21] a procedure that the executor cannot know commits directly, beside posted calls", async (fixture) => {
    const [executor, caller] = await servedClient(fixture);
    const key = utf8("own");
    const increment = procedure(
      "test/increment@1",
      (tx) => tx.put(key, utf8(String(Number(tx.get(key)?.value ?? 0) + 1))),
      () => "",
    );
    const { keyspace } = caller.commitment;
    for (let round = 0; round < 20; round++)
      await Promise.all([
        keyspace.run(increment, null),
        caller.counter("n").add(1),
        executor.counter("n").add(1),
      ]);
    assert.equal((await keyspace.call({ kind: "range", key })).kvs[0]?.value, "20");
    assert.equal(await caller.counter("n").get(), 40);
  });

  test("[PG-23] [LIM-19] a limit does not open while a change of executor outlasts its timeout", async (fixture) => {
    const { pool, proxy, schema } = fixture;
    await inFewTries(async () => {
      const [executor, caller] = await servedClient(fixture);
      const checks = mock.method(caller.commitment.keyspace as Required<Keyspace>, "checkHealth");
      // This session stands for a successor that is slow, and holds the commit lock.
      const successor = await pool.connect();
      await successor.query(`begin; select ${lockSql(schema)}`);
      const posted = new Promise<void>((resolve) => {
        proxy.onSent = (text) => void (/\.(post|sync|commit_round)\(/.test(text) && resolve());
      });
      const asked = caller.limit("api", OPEN).allow("ann");
      await posted;
      await Promise.all([executor.close(), sleep(1_500)]);
      await successor.query("commit").finally(() => successor.release());
      const result = await asked;
      assert.ok(result.ok);
      if (!result.outage) return true;
      // On a busy machine, a health check can outlast the timeout. That is silence, but no check may fail.
      for (const call of checks.mock.calls) assert.equal(await call.result, true);
      return false;
    }, "the limit has opened in every try");
  });

  for (const [cause, statement] of [
    ["a commit stalls in PostgreSQL", (schema: string) => `select ${lockSql(schema)}`],
    ["an index is rebuilt", (schema: string) => `reindex table ${schema}.keys`],
  ] as const)
    test(`[LIM-19] a limit opens beside an executor while ${cause}`, async (fixture) => {
      const { pool, schema, count } = fixture;
      const [executor, caller] = await servedClient(fixture);
      const opensBeforeFault = async (): Promise<boolean> => {
        await untilPosted(fixture.proxy, [executor, caller]);
        const stall = pool.query(`${statement(schema)}; select pg_sleep(60)`).catch(() => {});
        const sleepers = sleepersIn(schema);
        await until(
          async () => (await count(`select count(*) ${sleepers}`)) > 0,
          () => "the stall does not begin",
        );
        const result = await caller.limit("api", OPEN).allow("ann", { timeoutMs: 500 });
        // After 3 s the client reports a fault. The limit must not wait for that.
        const error = caller.commitment.keyspace.status().error;
        await Promise.all([pool.query(`select pg_cancel_backend(pid) ${sleepers}`), stall]);
        assert.ok(result.ok && result.outage);
        return error === undefined;
      };
      // On a slow machine, those 3 s may pass before the limit is asked.
      await inFewTries(opensBeforeFault, "the limit waits for the fault");
    });

  test("[LIM-19] a limit opens if a session keeps the commit lock", async (fixture) => {
    const q = await fixture.client();
    const holder = await fixture.pool.connect();
    await holder.query(`begin; select ${lockSql(fixture.schema)}`);
    const asked = q.limit("api", OPEN).allow("ann");
    const result = await asked.finally(() => holder.release(true));
    assert.ok(result.ok && result.outage);
  });

  test("[LIM-19] a limit opens if its commits are lost, although reads and empty commits work", async (fixture) => {
    const q = await fixture.client(fixture.proxy.url);
    fixture.proxy.onSent = (text) => (/\.(commit_round|post)\(/.test(text) ? "before" : undefined);
    const result = await q.limit("api", OPEN).allow("ann");
    fixture.proxy.onSent = () => {};
    assert.ok(result.ok && result.outage);
  });

  test("[LIM-19] an empty commit that succeeds does not hide that rounds wait for a lock", async (fixture) => {
    const q = await fixture.client();
    const holder = await fixture.pool.connect();
    await holder.query(`begin; reindex table ${fixture.schema}.executor`);
    const asked = q.limit("api", OPEN).allow("ann", { timeoutMs: 3_000 });
    const result = await asked.finally(() => holder.release(true));
    assert.ok(result.ok && result.outage);
  });

  test("[LIM-19] a database is healthy even if the role may not see the locks", async ({
    client,
    pool,
    schema,
    url,
  }) => {
    await pool.query(`create role ${schema} login`);
    await pool.query(`create database ${schema} owner ${schema}`);
    const own = Object.assign(new URL(url), { pathname: `/${schema}` });
    const admin = new pg.Pool({ connectionString: own.href });
    await admin.query("revoke select on pg_locks from public").finally(() => admin.end());
    const { keyspace } = (await client(own.href.replace("test@", `${schema}@`))).commitment;
    assert.equal(await keyspace.checkHealth?.(), true);
  });

  test("[LIM-19] a commit that waits inside PostgreSQL is no stall just after another has committed", async (fixture) => {
    const { pool, schema, count } = fixture;
    const { keyspace } = (await fixture.client()).commitment;
    const stall = pool.query(`select ${lockSql(schema)}; select pg_sleep(60)`).catch(() => {});
    await until(
      async () => (await count(`select count(*) ${sleepersIn(schema)}`)) > 0,
      () => "the commit does not wait",
    );
    // The last commit stays recent, however slow this test is.
    await pool.query(`update ${schema}.history set at = ${Date.now() + 60_000}`);
    const isHealthy = await keyspace.checkHealth?.();
    await Promise.all([pool.query(`select pg_cancel_backend(pid) ${sleepersIn(schema)}`), stall]);
    assert.equal(isHealthy, true);
  });

  test("[LIM-19] a read-only database is not healthy", async ({ client, pool, schema, url }) => {
    await pool.query(`create role ${schema} superuser login`);
    const { keyspace } = (await client(url.replace("test@", `${schema}@`))).commitment;
    assert.equal(await keyspace.checkHealth?.(), true);
    await pool.query(`alter role ${schema} set default_transaction_read_only = on`);
    await pool.query(
      `select pg_terminate_backend(pid) from pg_stat_activity where usename = '${schema}'`,
    );
    await until(
      async () => (await keyspace.call({ kind: "status" })) && !(await keyspace.checkHealth?.()),
      () => "the check still passes",
    );
    assert.equal(await keyspace.checkHealth?.(), false);
  });

  test("[PG-22] a client without watches gets no notices, and one with a watch misses no change", async ({
    client,
    proxy,
    url,
  }) => {
    const [q, other] = [await client(proxy.url), await client(url)];
    for (const value of ["first", "second"]) {
      await until(
        () => proxy.listeners === 0,
        () => "the client still listens",
      );
      const watch = q.commitment.keyspace.watch({ key: utf8("k") });
      await watch.ready;
      await other.commitment.keyspace.call({ kind: "put", key: utf8("k"), value: utf8(value) });
      for await (const { events } of watch) {
        assert.equal(events[0]?.kv.value, value);
        await until(
          () => proxy.listeners === 1,
          () => "the client does not listen",
        );
        break;
      }
    }
  });

  test("[PG-22] a malformed notice is ignored", async ({ client, proxy, pool, schema }) => {
    const { keyspace } = (await client(proxy.url)).commitment;
    const watch = keyspace.watch({ key: utf8("k") });
    await watch.ready;
    await until(
      () => proxy.listeners === 1,
      () => "the client does not listen",
    );
    for (const payload of ["hello", "7", "[1, 2, [7]]", '["a"]'])
      await pool.query(`select pg_notify('quorate ' || id, $1) from ${schema}.meta`, [payload]);
    await keyspace.call({ kind: "put", key: utf8("k"), value: utf8("v") });
    const { value } = await watch[Symbol.asyncIterator]().next();
    assert.equal(value?.events[0]?.kv.value, "v");
  });

  test("[PG-24] a client that stops reading its reply loses the commit lock", async ({
    client,
    url,
    schema,
    count,
  }) => {
    const q = await client();
    const frozen = new pg.Client(url).on("error", () => {});
    await frozen.connect();
    frozen.connection.stream.pause();
    const stuck = frozen.query(`select ${lockSql(schema)}, repeat('x', 50000000)`).catch(() => {});
    await until(
      async () =>
        (await count(
          `select count(*) from pg_stat_activity where wait_event = 'ClientWrite' and application_name = '${schema}'`,
        )) > 0,
      () => "the reply fits into the socket",
    );
    assert.equal((await q.counter("n").add(1, PATIENT)).value, 1);
    frozen.connection.stream.destroy();
    await stuck;
  });

  test("[PG-24] doctor names a session that keeps the commit lock", async ({
    client,
    url,
    schema,
    pool,
  }) => {
    await (await client()).close();
    const holder = await pool.connect();
    await holder.query(`begin; select ${lockSql(schema)}`);
    const { rows } = await holder.query<{ pid: number }>("select pg_backend_pid() as pid");
    await until(
      async () =>
        (await quorate("postgres", "doctor", "--url", url)).stdout.includes(
          `pg_terminate_backend(${rows[0]?.pid})`,
        ),
      () => "doctor does not name the holder",
    ).finally(() => holder.release(true));
  });

  test("[PG-20] clients behind a pooler share an executor, and an idle direct client takes the role from it", (fixture) =>
    withPooler(fixture.url, async (url) => {
      const lines: string[] = [];
      const logger = { warn: (line: string) => void lines.push(line) };
      const proxy = await PostgresProxy.start(url);
      using _ = { [Symbol.dispose]: () => proxy.close() };
      const q = await fixture.client(url, { logger, service: "pooled" }, ALWAYS);
      await using caller = await fixture.client(proxy.url, { logger }, NEVER);
      /** Reports whether `service` is the executor, and has run a call of the pooled caller. */
      const isServedBy = async (service: string): Promise<boolean> => {
        if ((await executorOf(q))?.startsWith(`${service}@`) !== true) return false;
        let sent = "";
        proxy.onSent = (text) => void (sent += text);
        await caller.counter("posted").add(1, PATIENT);
        // A post ends with an answer or is withdrawn.
        return /\.post_calls\(.*\.inquire\(/s.test(sent) && !sent.includes(".withdraw(");
      };
      const pooled = [q, await fixture.client(url, { logger, service: "pooled" }, ALWAYS)];
      const hasReached = async (least: number) => (await q.counter("n").get()) >= least;
      const alone = await contendUntil(
        pooled,
        async () => (await hasReached(100)) && isServedBy("pooled"),
      );
      const direct = new OffThread<typeof idleClient>(import.meta.resolve("./idle-client.js"));
      await using _direct = {
        [Symbol.asyncDispose]: () => direct.call("close").finally(() => direct.end()),
      };
      let added = alone;
      const beside = await contendUntil(pooled, async () => {
        await direct.call("add", fixture.url, "direct");
        added++;
        return (await hasReached(alone + 300)) && isServedBy("direct");
      });
      added += beside;
      await until(
        async () =>
          (await q.counter("n").get()) === added && lines.some((line) => line.includes("pooler")),
        () => "the counter is wrong, or the log does not mention the pooler",
      );
    }));
});

describe("a crowd of processes", { skip: postgresMissing }, () => {
  plainTest(
    "[PG-23] no call is lost or applied twice while the executor is attacked and PostgreSQL crashes",
    async () => {
      const size = isLong
        ? { processes: 8, jobs: isFull ? 10_000 : 2_000 }
        : { processes: 3, jobs: 0 };
      const { violations, counts } = await runCrowd({ ...size, betweenFaultsMs: 1_500 });
      assert.deepEqual(violations, []);
      assert.ok((counts.get("add ok") ?? 0) > 100);
    },
  );
});
