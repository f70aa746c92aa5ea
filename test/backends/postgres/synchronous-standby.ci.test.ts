/**
 * PostgreSQL commits locally before it waits for a synchronous standby. If that wait is interrupted,
 * the commit is visible, and a failover would still lose it. These tests use a real standby.
 */
import assert from "node:assert/strict";
import { after, afterEach, before, describe, test } from "node:test";
import pg from "pg";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { postgresParticipant } from "../../../src/sdk/postgres.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { until } from "../../support/until.ts";
import { ALWAYS, connectWith } from "./executor-mode.ts";
import { quorate, untilPosted } from "./fixture.ts";
import { postgresMissing, type PostgresProcess, startPostgres } from "./postgres-process.ts";
import { PostgresProxy } from "./proxy.ts";
import { makeStandby } from "./standby.ts";

const BRIEF = { timeoutMs: 2_000 };
const PATIENT = { timeoutMs: 60_000 };
const WAITING = "from pg_stat_activity where wait_event = 'SyncRep'";
const INTERRUPTIONS = ["pg_terminate_backend", "pg_cancel_backend"] as const;
type Interruption = (typeof INTERRUPTIONS)[number];

const WRITES: Readonly<Record<string, (q: Quorate) => Promise<unknown>>> = {
  "a put": (q) => q.kv.put("key", "value", BRIEF),
  "a job": (q) => q.queue("jobs").add("payload", BRIEF),
};

describe("a synchronous standby", { skip: postgresMissing, timeout: 240_000 }, () => {
  let primary: PostgresProcess;
  let standby: PostgresProcess;
  let replication: TcpProxy;
  let admin: pg.Pool;
  let stores = 0;

  const count = async (select: string): Promise<number> =>
    Number((await admin.query({ text: select, rowMode: "array" })).rows[0]?.[0]);
  const newStore = (): string => `${primary.url}?quorate_schema=store_${stores++}`;
  const untilWaiting = (): Promise<unknown> =>
    until(
      async () => (await count(`select count(*) ${WAITING}`)) > 0,
      () => "no commit waits for the standby",
    );

  /** Interrupts every wait for the standby until `call` has ended. Returns `call`. */
  async function interrupting<T>(how: Interruption, call: Promise<T>): Promise<T> {
    let hasEnded = false;
    let interrupted = 0;
    const ended = Promise.allSettled([call]).then(() => (hasEnded = true));
    await until(
      async () => {
        interrupted += await count(`select count(${how}(pid)) ${WAITING}`);
        return hasEnded;
      },
      () => "the call does not end",
    );
    await ended;
    assert.ok(interrupted > 0, "no commit has waited for the standby");
    return await call;
  }

  before(async () => {
    primary = await startPostgres({ maxPreparedTransactions: 5 });
    standby = await startPostgres({ maxPreparedTransactions: 5 });
    replication = await TcpProxy.start(primary.url);
    await makeStandby(standby, primary, replication.url);
    admin = new pg.Pool({ connectionString: primary.url });
    await admin.query("alter system set synchronous_standby_names = '*'");
    await admin.query("select pg_reload_conf()");
    await until(
      async () =>
        (await count("select count(*) from pg_stat_replication where sync_state = 'sync'")) > 0,
      () => "the standby is not synchronous",
    );
  });
  afterEach(() => replication.set("up"));
  after(async () => {
    await admin.end();
    replication.close();
    await Promise.all([primary.stop(), standby.stop()]);
  });

  /** Cuts the standby off until the end of the block, so that clients can close afterwards. */
  function cutOffStandby(): Disposable {
    replication.set("hung");
    return { [Symbol.dispose]: () => replication.set("up") };
  }

  for (const how of INTERRUPTIONS) {
    for (const [name, write] of Object.entries(WRITES))
      test(`[PG-41] ${name} is not acknowledged without the standby, despite ${how}`, async () => {
        await using q = await connect(`${newStore()}&options=-c%20client_min_messages%3Derror`);
        await q.queue("jobs").add("first", PATIENT);
        using _away = cutOffStandby();
        await assert.rejects(interrupting(how, write(q)), { outcome: "indefinite" });
      });

    test(`[PG-41] a call that another process commits is not acknowledged either, despite ${how}`, async (t) => {
      const url = newStore();
      const proxy = await PostgresProxy.start(url);
      t.after(() => proxy.close());
      await using executor = await connectWith(ALWAYS, url);
      await using caller = await connectWith(NEVER, proxy.url);
      await untilPosted(proxy, [executor, caller]);
      using _away = cutOffStandby();
      const adding = caller.counter("warm").add(1, BRIEF);
      await assert.rejects(interrupting(how, adding), { outcome: "indefinite" });
    });
  }

  test("[PG-41] an interrupted call succeeds when the standby is back, and takes effect once", async () => {
    await using q = await connect(newStore());
    await q.counter("n").add(1, PATIENT);
    replication.set("hung");
    const adding = q.counter("n").add(1, PATIENT);
    await untilWaiting();
    await admin.query(`select pg_terminate_backend(pid, 5000) ${WAITING}`);
    replication.set("up");
    await adding;
    assert.equal(await q.counter("n").get(), 2);
  });

  test("[PG-41] a step of a move is not acknowledged without the standby", async () => {
    await using q = await connect(newStore());
    using _away = cutOffStandby();
    const step = { kind: "close", id: "m", other: "redis://new" } as const;
    const closing = q.commitment.keyspace.call({ kind: "move", step }, BRIEF);
    await assert.rejects(interrupting("pg_terminate_backend", closing), { outcome: "indefinite" });
  });

  test("[TPC-15] a repeated commit of a prepared transaction waits for the standby", async (t) => {
    const pool = new pg.Pool({ connectionString: primary.url }).on("error", () => {});
    t.after(() => pool.end());
    const participant = postgresParticipant(pool);
    const call = { signal: t.signal, timeoutMs: PATIENT.timeoutMs };
    await participant.prepare("transfer", (db) => db.query("create table paid ()"), call);
    using _away = cutOffStandby();
    for (let attempt = 0; attempt < 2; attempt++)
      await assert.rejects(
        interrupting("pg_terminate_backend", participant.commit("transfer", call)),
        /terminat/,
      );
    replication.set("up");
    await participant.commit("transfer", call);
  });

  for (const setting of ["off", "local"])
    test(`[PG-42] a write waits for the standby although synchronous_commit is ${setting}`, async () => {
      await using q = await connect(`${newStore()}&options=-c%20synchronous_commit%3D${setting}`);
      using _away = cutOffStandby();
      const writes = Object.values(WRITES).map((write) => write(q));
      await Promise.all(writes.map((each) => assert.rejects(each, { code: "TIMEOUT" })));
    });

  test("[PG-42] the doctor blames the standby, and advises against ending the session", async () => {
    const url = newStore();
    await using q = await connect(url);
    replication.set("hung");
    const putting = q.kv.put("key", "value", PATIENT);
    await until(
      async () =>
        (await count(`select count(*) ${WAITING} and xact_start < now() - interval '2 s'`)) > 0,
      () => "no commit waits for the standby",
    );
    const { stdout } = await quorate("postgres", "doctor", "--url", url);
    replication.set("up");
    await putting;
    assert.match(stdout, /waits for a synchronous standby \(\*\)/);
    assert.doesNotMatch(stdout, /pg_terminate_backend/);
  });
});
