/**
 * Tests the PostgreSQL backend with broken and unresponsive connections, a pooler, restarts and a
 * failover.
 */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { lockSql } from "../../../src/backends/postgres/commit-sql.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Quorate } from "../../../src/sdk/index.ts";
import { CUTS } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { checkCounter, contend, inFewTries } from "./checks.ts";
import { withPooler } from "./pooler.ts";
import { onPostgres, type Fixture } from "./fixture.ts";
import { CLI } from "../../support/cli.ts";
import { COMMIT } from "./proxy.ts";

const PATIENT = { timeoutMs: 60_000 };
const LONG_SESSION = { sessionTtlMs: 60_000 };

/**
 * Starts a worker. Returns a function that adds a job, and reports whether the job started without
 * waiting for the 1 s poll. Starting takes a few round trips, so the limit grows with the time that
 * the `add` has taken.
 */
function jobTimer(producer: Quorate, consumer: Quorate): () => Promise<boolean> {
  let onStart = (): void => {};
  consumer.queue("jobs").work(() => onStart());
  return async () => {
    const started = new Promise<void>((resolve) => (onStart = resolve));
    const since = performance.now();
    await producer.queue("jobs").add(1, PATIENT);
    const addMs = performance.now() - since;
    await started;
    return performance.now() - since < 250 + 4 * addMs;
  };
}

/** Waits until three consecutive jobs start promptly. */
async function untilPrompt(timeJob: () => Promise<boolean>): Promise<void> {
  let inRow = 0;
  await until(
    async () => {
      await sleep(100);
      inRow = (await timeJob()) ? inRow + 1 : 0;
      return inRow === 3;
    },
    () => "jobs start late",
  );
}

const advisoryLocks = ({ count, schema }: Fixture): Promise<number> =>
  count(
    `select count(*) from pg_locks join pg_stat_activity using (pid) where locktype = 'advisory' and application_name = '${schema}'`,
  );

const untilUnlocked = (fixture: Fixture): Promise<unknown> =>
  until(
    async () => (await advisoryLocks(fixture)) === 0,
    () => "an advisory lock has leaked",
    10_000,
  );

onPostgres("connections to PostgreSQL", 12, (test) => {
  test("[PG-2] a commit whose connection is cut is executed once and still returns its result", async ({
    client,
    proxy,
    count,
    schema,
  }) => {
    const { keyspace } = (await client(proxy.url)).commitment;
    const key = utf8("cut");
    const cuts = CUTS.flatMap((first) => [undefined, ...CUTS].map((second) => [first, second]));
    for (const [at, fates] of cuts.entries()) {
      proxy.onSent = (text) => (text.includes('"cut"') ? fates.shift() : undefined);
      assert.equal(
        (await keyspace.call({ kind: "put", key, value: key }, PATIENT)).revision,
        at + 2,
      );
    }
    const connections = `select count(*) from pg_stat_activity where application_name = '${schema}'`;
    await until(
      async () => (await count(connections)) <= 3,
      () => "a delayed duplicate is still in flight",
    );
    assert.equal((await keyspace.call({ kind: "range", key })).kvs[0]?.version, cuts.length);
  });

  test("[PG-2] a contended counter stays exact while connections are cut during commits", async ({
    client,
    proxy,
  }) => {
    const clients = await Promise.all([1, 2, 3].map(() => client(proxy.url)));
    proxy.cutAtRandom(COMMIT, 0.1);
    await checkCounter(clients, () => proxy.cuts >= 20);
  });

  test("[PG-2] a commit with no reply throws an indefinite error, and a write queued behind it throws a definite error", async ({
    client,
    proxy,
  }) => {
    const [{ kv }, other] = [await client(proxy.url), await client()];
    proxy.onSent = (text) => (text.includes("first") ? "swallow" : undefined);
    const stop = new AbortController();
    const first = kv.put("first", "1", { ...PATIENT, signal: stop.signal });
    await until(
      () => other.kv.get("first"),
      () => "the first put was not committed",
    );
    await assert.rejects(kv.put("second", "2", { timeoutMs: 50 }), { outcome: "definite" });
    stop.abort();
    await assert.rejects(first, { outcome: "indefinite" });
    await kv.put("third", "3", PATIENT);
    assert.equal(await kv.get("second"), undefined);
  });

  for (const which of ["listeners", "all"] as const) {
    test(`[PG-4] connections that drop packets are replaced, and jobs start promptly again (${which})`, async ({
      client,
      proxy,
    }) => {
      const timeJob = jobTimer(await client(), await client(proxy.url));
      await until(
        () => proxy.listeners === 1,
        () => "the client is not listening",
      );
      proxy.swallow(which);
      await timeJob();
      await until(
        () => proxy.listeners === 1,
        () => "the client has not resumed listening",
      );
      await untilPrompt(timeJob);
    });
  }

  test("[PG-4] after pg_terminate_backend, locks are still held and jobs start promptly again", async ({
    client,
    proxy,
    pool,
    schema,
  }) => {
    const [a, b] = [await client(), await client(proxy.url, LONG_SESSION)];
    const timeJob = jobTimer(a, b);
    await b.lock("kept").acquire();
    await pool.query(
      "select pg_terminate_backend(pid) from pg_stat_activity where application_name = $1",
      [schema],
    );
    await untilPrompt(timeJob);
    await until(
      () => proxy.listeners === 1,
      () => "the client has not resumed listening",
    );
    assert.equal((await a.lock("kept").tryAcquire()).ok, false);
  });

  test("[PG-24] a client that stalls while holding the commit lock loses it, and no write is applied twice", async ({
    client,
    proxy,
  }) => {
    const clients = await Promise.all([1, 2, 3].map(() => client(proxy.url, {}, NEVER)));
    let isSilent = false;
    proxy.onSent = (text) => {
      if (isSilent || !text.includes('"takesLock":true')) return undefined;
      isSilent = true;
      return "swallow";
    };
    await checkCounter(clients, () => isSilent);
  });

  test("[PG-5] concurrent schema creation through a pooler leaks no lock, even if a process is killed", (fixture) =>
    withPooler(fixture.url, async (url) => {
      // Hold the commit lock, so that all five processes are still creating the schema when one is
      // killed.
      const gate = await fixture.pool.connect();
      await gate.query(`begin; select ${lockSql(fixture.schema)}`);
      const put = [CLI, "put", "k", "v", "--url", url, "--timeout-ms", "60000"];
      const [victim, ...others] = [1, 2, 3, 4, 5].map(() =>
        spawn(process.execPath, put, { stdio: "ignore" }),
      );
      const ends = others.map(async (child) => (await once(child, "exit"))[0] as number);
      await until(
        async () => (await advisoryLocks(fixture)) >= 5,
        () => "not all processes are waiting for the commit lock",
      );
      victim?.kill("SIGKILL");
      gate.release(true);
      assert.deepEqual(await Promise.all(ends), [0, 0, 0, 0]);
      await untilUnlocked(fixture);
    }));

  test("[PG-5] through a pooler, jobs start promptly and no setting or lock leaks into a session", (fixture) =>
    withPooler(fixture.url, async (url) => {
      const [a, b] = [await fixture.client(url), await fixture.client(url)];
      await untilPrompt(jobTimer(a, b));
      assert.equal(await contend([a, b], (added) => added > 50), await a.counter("n").get());
      await Promise.all([a.close(), b.close()]);
      await untilUnlocked(fixture);
      const pool = new pg.Pool({ connectionString: url });
      for (let turn = 0; turn < 6; turn++) {
        const { rows } = await pool.query(`select name from pg_prepared_statements
          union select name from pg_settings where setting <> reset_val and source = 'session' and name <> 'application_name'
          union select name from pg_listening_channels() name where name not like 'quorate probe %'`);
        assert.deepEqual(rows, []);
      }
      await pool.end();
    }));

  test("[OPT-18] a client without a session expires the lock lease of a disconnected client", async ({
    client,
    proxy,
    count,
    schema,
  }) => {
    // An open watch keeps the client active.
    await (await client()).commitment.keyspace.watch({ key: utf8("active") }).ready;
    let tries = 0;
    const isOnTime = async (): Promise<boolean> => {
      const name = `night${tries++}`;
      proxy.set("up");
      await using gone = await client(proxy.url);
      const lease = await gone.lock(name).lease({ ttlMs: 500 });
      assert.ok(lease.ok);
      proxy.set("away");
      const deleted = `select max(at) from ${schema}.history where after is null and key like '%/${name}/%'`;
      const at = await until(
        async () => (await count(deleted)) || false,
        () => "no client has fired the deadline",
      );
      assert.ok(at >= Number(lease.expiresAt));
      // The rule allows 900 ms. A slow machine gets a margin, and further tries.
      return at < Number(lease.expiresAt) + 4_000;
    };
    await inFewTries(isOnTime, "each deadline has fired late");
  });
});

onPostgres("the PostgreSQL server", 1, (test) => {
  test("[OPT-19] connect() processes a deadline that passed while no client was connected", async ({
    client,
  }) => {
    const program = async (name: string): Promise<boolean> => {
      await using q = await client();
      return (await q.lock(name).lease({ ttlMs: 200 })).ok;
    };
    // Try several times. `connect` spends at most a second on overdue deadlines, and a busy machine
    // may need longer.
    for (const name of ["a", "b", "c", "d"]) {
      await program(name);
      await sleep(400);
      if (await program(name)) return;
    }
    assert.fail("the first call found the expired lease");
  });

  test("[PG-6] after a server crash, no write is lost, calls resume, and leases get their full TTL again", async ({
    client,
    server,
    url,
  }) => {
    const [a, b] = [await client(url, LONG_SESSION), await client(url, LONG_SESSION)];
    const { keyspace } = a.commitment;
    const { id } = await keyspace.call({ kind: "leaseGrant", id: 0n, ttlMs: 60_000 });
    const held = await a.lock("kept").acquire();
    const waiting = b.lock("kept").acquire();
    let [isBack, startedAt] = [false, 0];
    const adding = contend([a, b], () => isBack);
    await server.restart(async () => {
      await sleep(200);
      startedAt = Date.now();
    });
    isBack = true;
    assert.equal(await adding, await a.counter("n").get());
    await held.release();
    assert.ok((await waiting).token > held.token);
    const { ttlMs } = await keyspace.call({ kind: "leaseTimeToLive", id });
    assert.ok(Date.now() + ttlMs >= startedAt + 60_000);
  });

  test("[PG-10] the keys table is rewritten during a long transaction, and readers never see it empty", async ({
    client,
    pool,
    schema,
    count,
  }) => {
    const [writer, reader] = [await client(), await client()];
    await writer.kv.put("kept", "1");
    const long = await pool.connect();
    await long.query("begin; select pg_current_xact_id()");
    const files = new Set<number>();
    const writing = async (): Promise<void> => {
      while (files.size < 4) {
        await writer.kv.put("hot", "x".repeat(1_000));
        files.add(await count(`select pg_relation_filenode('${schema}.keys')`));
      }
    };
    const reading = async (): Promise<void> => {
      while (files.size < 4) assert.equal((await reader.kv.get("kept"))?.value, "1");
    };
    await Promise.all([writing(), reading()]).finally(() => long.release(true));
  });

  test("[PG-7] a standby is refused until it is promoted, and then issues higher tokens than the old primary did", async ({
    client,
    server,
    pool,
  }) => {
    const q = await client();
    const { data } = server;
    await server.restart(() => execFileSync("cp", ["-a", data, `${data}.behind`]));
    let lost = 0;
    for (let round = 0; round < 5; round++) lost = await q.lock("a").run(({ token }) => token);
    await q.close();
    await server.restart(() => {
      rmSync(data, { recursive: true });
      renameSync(`${data}.behind`, data);
      writeFileSync(join(data, "standby.signal"), "");
    });
    await assert.rejects(client(), /CONFIG.*standby/);
    await pool.query("select pg_promote()");
    assert.ok((await (await client()).lock("a").run(({ token }) => token)) > lost);
  });
});
