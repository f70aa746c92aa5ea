/** Tests that keys and payloads travel as parameters, and that a stalled request blocks nobody. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { mock } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import pg from "pg";
import { NEVER } from "../../../src/backends/executor/role.ts";
import { connect, type Quorate } from "../../../src/sdk/index.ts";
import { postgres, postgresParticipant } from "../../../src/sdk/postgres.ts";
import { SAMPLES } from "../../mechanisms/tables.ts";
import { until } from "../../support/until.ts";
import { contend, inFewTries } from "./checks.ts";
import { type Fixture, onPostgres, quorate, servedClient } from "./fixture.ts";
import { withPooler } from "./pooler.ts";
import { inTransaction, libraries } from "./transactions/libraries.ts";

/** Escaping leaves letters as they are. */
const MARKER = "confidentialmarker";
const ENCODED = [0, 1, 2].map((at) => btoa(MARKER.slice(at, at + 15)));
const LEAK = new RegExp([MARKER, Buffer.from(MARKER).toString("hex"), ...ENCODED].join("|"), "i");
const PATIENT = { timeoutMs: 60_000 };
const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;

/** Returns the server's log, with everything that was logged before this call. */
async function logOf({ pool, server }: Fixture): Promise<string> {
  const end = `end ${Math.random()}`;
  await pool.query(`select '${end}'`);
  return await until(
    () => {
      const log = readFileSync(join(server.data, "log/all"), "utf8");
      return log.includes(end) && log;
    },
    () => "the log is behind",
  );
}

function assertNoLeak(where: string, texts: Iterable<string>): void {
  const leak = [...texts].find((text) => LEAK.test(text));
  assert.equal(leak?.slice(0, 500), undefined, `${where} shows the marker`);
}

/** Runs `work`, and checks what a tracer, `pg_stat_activity` and the log show of it. */
async function checkHidden(fixture: Fixture, work: () => Promise<void>): Promise<string> {
  const tracer = mock.method(pg.Client.prototype, "query");
  const [active, done] = [new Set<string>(), new AbortController()];
  const sample = async (): Promise<void> => {
    for (; !done.signal.aborted; await sleep(20))
      for (const { query } of (await fixture.pool.query("select query from pg_stat_activity")).rows)
        active.add(query as string);
  };
  await Promise.all([sample(), work().finally(() => done.abort())]).finally(() =>
    tracer.mock.restore(),
  );
  const traced = tracer.mock.calls.map(({ arguments: [query] }: { arguments: unknown[] }) =>
    typeof query === "string" ? query : (query as { text: string }).text,
  );
  const log = await logOf(fixture);
  const views = { tracer: traced, pg_stat_activity: [...active], log: log.split("\n") };
  for (const [where, texts] of Object.entries(views)) {
    const calls = texts.filter((text) => text.includes(`select ${fixture.schema}.`));
    assert.notEqual(calls.length, 0, `${where} shows no call`);
    assertNoLeak(where, texts);
  }
  return log;
}

async function callWithoutTx(q: Quorate): Promise<void> {
  await q.kv.put(MARKER, MARKER, PATIENT);
  assert.equal((await q.kv.get(MARKER, PATIENT))?.value, MARKER);
  await q.queue(MARKER).add(MARKER, { id: MARKER, ...PATIENT });
  await new Promise((resolve) => q.queue(MARKER).work((job) => (resolve(job.payload), MARKER)));
  await q.once(MARKER, ONCE).run(MARKER, () => MARKER);
  await q.guard(MARKER).admit({ token: 1, holder: MARKER });
}

async function callWithTx(q: Quorate, tx: never, key: string): Promise<void> {
  await q.queue(MARKER).add(MARKER, { tx });
  await q.topic([MARKER, "tx"]).publish(MARKER, { tx });
  await q.once(MARKER, ONCE).run(MARKER + key, () => MARKER, { tx });
  await q.inbox([MARKER, "tx"]).receive(MARKER + key, () => {}, { tx });
  await q.guard(MARKER).admit({ token: 1, holder: MARKER }, { tx });
}

async function callEverything(fixture: Fixture, url: string): Promise<void> {
  const { schema } = fixture;
  const pool = new pg.Pool({ connectionString: url });
  const lazy = connect.lazy(postgres({ pool, schema }));
  await inTransaction(pool, (tx) => lazy.queue(MARKER).add(MARKER, { tx }));
  const q = await fixture.client(url);
  await Promise.all(Object.entries(SAMPLES).map(([kind, { write }]) => write(q, MARKER + kind)));
  await callWithoutTx(lazy);
  for (const [name, open] of Object.entries(libraries)) {
    await using db = await open(url.split("?")[0] as string);
    await db.transaction((tx) => callWithTx(q, tx as never, name));
  }
  const participants = { own: postgresParticipant<pg.PoolClient>(pool) };
  await q.twoPhase(MARKER, { participants }).run({ own: (db) => db.query("select $1", [MARKER]) });
  // The mover stores the error of this row, which names the procedure.
  await pool.query(`insert into ${schema}.staged (at, procedure, call) values (0, $1, $2)`, [
    MARKER,
    JSON.stringify({ procedure: MARKER, prefix: "" }),
  ]);
  await until(
    async () =>
      (await q.queue(MARKER).explain()) &&
      fixture.count(`select count(error) from ${schema}.staged`).then(Boolean),
    () => "the row is not set aside",
  );
  await Promise.all([q.close(), lazy.close()]);
  await pool.end();
}

onPostgres(
  "payloads on PostgreSQL",
  1,
  (test) => {
    test("[PG-30] no SQL text holds a key or a payload of a call or a move", async (fixture) => {
      const log = await checkHidden(fixture, async () => {
        await callEverything(fixture, fixture.url);
        const to = `${fixture.server.url}?quorate_schema=moved`;
        const moved = await quorate("migrate", "--from", fixture.url, "--to", to, "--yes");
        assert.equal(moved.code, undefined, moved.stderr);
      });
      for (const part of ["moved.move(", "insert into moved.guards", "prepare transaction"])
        assert.ok(log.includes(part), part);
    });

    test("[PG-30] no SQL text holds a key or a payload behind a pooler", (fixture) =>
      withPooler(fixture.url, async (url) => {
        await checkHidden(fixture, () => callEverything(fixture, url));
      }));

    test("[PG-30] no SQL text holds a key or a payload of a post", async (fixture) => {
      await checkHidden(fixture, async () => {
        const [, caller] = await servedClient(fixture);
        let isPosted = false;
        fixture.proxy.onSent = (text) =>
          void (isPosted ||= text.includes(".post_calls(") && LEAK.test(text));
        await until(
          async () => (await caller.queue(MARKER).add(MARKER, PATIENT)) && isPosted,
          () => "no call is posted",
        );
      });
    });

    test("[PG-30] the error of a statement does not repeat its parameters", async (fixture) => {
      const { pool, schema, server } = fixture;
      const q = await fixture.client();
      await pool.query(`create function ${schema}.full() returns trigger language plpgsql as $$
          begin raise disk_full using message = 'no room'; end $$;
        create trigger a before insert on ${schema}.staged execute function ${schema}.full();
        create trigger a before insert on ${schema}.replies execute function ${schema}.full()`);
      const check = (error: unknown): true => {
        const shown = inspect(error, { depth: 10 });
        assert.match(shown, /no room/);
        assertNoLeak("an error", [shown]);
        return true;
      };
      await assert.rejects(q.kv.put("k", MARKER), check);
      await assert.rejects(q.queue("jobs").add(MARKER), check);
      for (const open of Object.values(libraries)) {
        await using db = await open(server.url);
        await assert.rejects(
          db.transaction((tx) => q.queue("jobs").add(MARKER, { tx })),
          check,
        );
      }
      assertNoLeak("the log", (await logOf(fixture)).split("\n"));
    });

    test("[PG-30] doctor warns if the log holds parameters", async (fixture) => {
      const urlWith = (...settings: string[]): string =>
        `${fixture.url}&options=${encodeURIComponent(settings.map((each) => `-c ${each}`).join(" "))}`;
      const [all, quiet] = ["log_parameter_max_length=-1", "log_statement=none"];
      for (const [verdict, ...settings] of [
        ["ok"],
        ["ok", all, quiet],
        ["warn", all],
        ["warn", all, quiet, "log_min_duration_statement=1000"],
        ["warn", quiet, "log_parameter_max_length_on_error=64"],
      ]) {
        const { stdout } = await quorate("postgres", "doctor", "--url", urlWith(...settings));
        assert.match(stdout, new RegExp(`${verdict}\\W+logged payloads`), settings.join());
      }
      await (await fixture.client(urlWith(all))).kv.put("k", "a logged payload");
      assert.match(await logOf(fixture), /a logged payload/);
    });
  },
  {
    maxPreparedTransactions: 4,
    more: [
      "logging_collector=on",
      "log_filename=all",
      "log_statement=all",
      "log_parameter_max_length=0",
      "track_activity_query_size=32768",
    ],
  },
);

/** Returns the offsets of the middle and the end of each protocol message, except the last end. */
function stopsIn(request: Buffer): readonly number[] {
  const stops = [];
  for (let at = 0; at < request.length;) {
    const size = 1 + request.readInt32BE(at + 1);
    stops.push(at + (size >> 1), (at += size));
  }
  return stops.slice(0, -1);
}

/** Makes clients contend until they have sent a request for each pattern. Returns those requests. */
async function record({ client, proxy }: Fixture, ...patterns: RegExp[]): Promise<Buffer[]> {
  const found = new Map<RegExp, Buffer>();
  proxy.onSent = (text) => {
    for (const each of patterns) if (each.test(text)) found.set(each, Buffer.from(text, "latin1"));
  };
  const clients = await Promise.all([1, 2, 3].map(() => client(proxy.url, {}, NEVER)));
  await contend(clients, () => found.size === patterns.length);
  await Promise.all(clients.map((q) => q.close()));
  return patterns.map((each) => found.get(each) as Buffer);
}

/** Sends `before` and a part of `request`. A role that cannot end that session must still commit. */
async function checkStalls(fixture: Fixture, before: Buffer, request: Buffer): Promise<void> {
  const { pool, schema, url, count } = fixture;
  await pool.query(`create role ${schema} login; grant usage on schema ${schema} to ${schema};
    grant all on all tables in schema ${schema} to ${schema}`);
  const other = await fixture.client(url.replace("test@", `${schema}@`));
  for (const stop of stopsIn(request)) {
    const stalled = new pg.Client(url).on("error", () => {});
    await stalled.connect();
    const { pid } = (await stalled.query("select pg_backend_pid() as pid")).rows[0];
    const socket = stalled.connection.stream.removeAllListeners("data");
    using _ = { [Symbol.dispose]: () => void socket.destroy() };
    socket.write(Buffer.concat([before, request.subarray(0, stop)]));
    const isBusy = `select count(*) from pg_stat_activity where pid = ${pid}
      and (wait_event is distinct from 'ClientRead' or ${before.length > 0} and state = 'idle')`;
    await until(
      async () => (await count(isBusy)) === 0,
      () => "the server does not wait for the rest",
    );
    await other.kv.put("k", `${stop}`, { timeoutMs: 20_000 });
  }
}

onPostgres("requests with parameters", 6, (test) => {
  test("[PG-24] a client that stalls anywhere in a commit does not block another role", async (fixture) => {
    const [round] = await record(fixture, /^P.*begin transaction.*\.commit_round\(/s);
    await checkStalls(fixture, Buffer.of(), round as Buffer);
  });

  test("[PG-24] a client that stalls anywhere in its turn does not block another role", async (fixture) => {
    const [sync, round] = await record(
      fixture,
      /begin transaction.*"takesLock":true.*\.sync\(/s,
      /^(?!.*begin transaction)P.*\.commit_round\(/s,
    );
    await checkStalls(fixture, sync as Buffer, round as Buffer);
  });

  test("[PG-24] a client that keeps sending queries keeps its turn", async (fixture) => {
    const { pool, schema } = fixture;
    const q = await fixture.client();
    await inFewTries(async () => {
      const holder = await pool.connect();
      const sync = `set local search_path = ${schema}; select keep_turn(), pg_sleep(0.05)`;
      await holder.query(`begin; ${sync}`);
      let isDone = false;
      const putting = q.kv.put("k", "v", PATIENT).then(() => (isDone = true));
      await holder.query(Array.from({ length: 30 }, () => sync).join(";"));
      const hasWaited = !isDone;
      holder.release(true);
      await putting;
      return hasWaited;
    }, "another client commits during the turn");
  });

  /** Like the clients of pg-native, these have no access to the protocol. */
  class WithoutWire {
    readonly connect: unknown;
    readonly end: unknown;
    readonly query: unknown;
    readonly on: unknown;
    constructor(settings: pg.ClientConfig) {
      const client = new pg.Client(settings);
      this.connect = client.connect.bind(client);
      this.end = client.end.bind(client);
      this.query = client.query.bind(client);
      this.on = client.on.bind(client);
    }
  }
  for (const [name, settings] of [
    ["in pipeline mode", { pipeline: true }],
    ["with a query timeout", { query_timeout: 60_000 }],
    ["of clients that only have query()", { Client: WithoutWire as never }],
  ] as const)
    test(`[PG-30] a pool ${name} works, also after an error`, async (fixture) => {
      const { schema, url } = fixture;
      const options = "-c default_transaction_isolation=serializable";
      const pool = new pg.Pool({ connectionString: url, options, ...settings });
      const open = (): Promise<Quorate> => connect(postgres({ pool, schema }));
      const [a, b] = [await open(), await open()];
      await fixture.pool.query(`alter table ${schema}.keys add check (value <> 'bad')`);
      await assert.rejects(a.kv.put("k", "bad"), { outcome: "definite", message: /23514/ });
      assert.equal(await contend([a, b], (added) => added > 50), await a.counter("n").get());
      await Promise.all([a.close(), b.close()]);
      await pool.end();
    });
});
