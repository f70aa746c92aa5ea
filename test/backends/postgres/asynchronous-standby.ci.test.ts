/** A failover to an asynchronous standby can lose acknowledged writes. These tests use a real standby. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { quorate } from "./fixture.ts";
import {
  postgresMissing,
  type PostgresProcess,
  programPath,
  startPostgres,
} from "./postgres-process.ts";
import { makeStandby } from "./standby.ts";

const atLeast = { consistency: "linearizable" } as const;

describe("an asynchronous standby", { skip: postgresMissing, timeout: 240_000 }, () => {
  let primary: PostgresProcess;
  let standby: PostgresProcess;

  async function query(text: string): Promise<readonly unknown[]> {
    const client = new pg.Client({ connectionString: primary.url });
    await client.connect();
    return (await client.query(text).finally(() => client.end())).rows;
  }

  const untilSender = (where: string): Promise<unknown> =>
    until(
      async () => (await query(`select from pg_stat_replication where ${where}`)).length > 0,
      () => `no sender with ${where}`,
    );

  async function warningsOfConnect(url = primary.url): Promise<readonly string[]> {
    const warnings: string[] = [];
    const logger = { ...console, info() {}, warn: (text: string) => void warnings.push(text) };
    await using q = await connect(url, { logger });
    assert.equal((await q.lock("report").tryRun(() => {})).ok, true);
    return warnings;
  }

  const doctor = async (url = primary.url): Promise<string> =>
    (await quorate("postgres", "doctor", "--url", url)).stdout;

  before(async () => {
    primary = await startPostgres({ walLevel: "logical" });
    standby = await startPostgres({ walLevel: "logical" });
  });
  after(() => Promise.all([primary.stop(), standby.stop()]));

  test("[PG-43] a client of logical replication is no standby", async (t) => {
    await query("select pg_create_logical_replication_slot('changes', 'pgoutput')");
    const options = ["-o", "proto_version=1", "-o", "publication_names=none"];
    await query("create publication none");
    const args = ["-d", primary.url, "-S", "changes", "--start", "-f", "-", ...options];
    const reader = spawn(programPath("pg_recvlogical"), args, { stdio: "ignore" });
    t.after(() => void reader.kill("SIGKILL"));
    await untilSender("application_name = 'pg_recvlogical'");
    assert.deepEqual(await warningsOfConnect(), []);
    await (await connect(primary.url, { atLeast })).close();
    assert.match(await doctor(), /ok\W+standbys/);
  });

  test("[PG-43] it costs one line in the log, and only atLeast refuses it", async () => {
    await makeStandby(standby, primary);
    await untilSender("application_name = 'walreceiver'");
    const [warning, ...others] = await warningsOfConnect();
    assert.match(warning ?? "", /failover can lose acknowledged writes.*synchronous_standby_names/);
    assert.deepEqual(others, []);
    await assert.rejects(connect(primary.url, { atLeast }), {
      code: "GUARANTEE",
      message: /no standby is synchronous.*synchronous_standby_names/s,
    });
    await (await connect(primary.url, { atLeast: { fencing: "monotonic" } })).close();
    assert.match(await doctor(), /warn\W+standbys/);
    assert.match((await quorate("status", "--url", primary.url)).stdout, /failover can lose/);
  });

  test("[PG-43] a role without the statistics can connect, and the doctor makes the other checks", async () => {
    await query(`create role app login; grant create on database postgres to app;
      revoke select on pg_stat_activity, pg_stat_replication from public`);
    const url = new URL(`${primary.url}?quorate_schema=app`);
    url.username = "app";
    assert.deepEqual(await warningsOfConnect(url.href), []);
    assert.match(await doctor(url.href), /warn\W+standbys\W+not checked.*ok\W+schema/s);
  });

  test("[PG-43] with a synchronous standby, atLeast accepts the server", async () => {
    await query("alter system set synchronous_standby_names = '*'");
    await query("select pg_reload_conf()");
    await untilSender("sync_state = 'sync'");
    assert.deepEqual(await warningsOfConnect(), []);
    await (await connect(primary.url, { atLeast })).close();
  });
});
