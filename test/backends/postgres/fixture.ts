/** A fixture that starts one PostgreSQL server per suite and gives each test its own schema. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { NEVER, type RolePolicy } from "../../../src/backends/executor/role.ts";
import type { ConnectOptions, Quorate } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { clientsIn, connectWith, EXECUTOR_MODE, ALWAYS } from "./executor-mode.ts";
import { postgresMissing, startPostgres, type PostgresProcess } from "./postgres-process.ts";
import { PostgresProxy } from "./proxy.ts";
import { CLI } from "../../support/cli.ts";

export interface Fixture {
  readonly server: PostgresProcess;
  readonly schema: string;
  readonly url: string;
  /** A fault-injecting proxy in front of `url`. */
  readonly proxy: PostgresProxy;
  readonly pool: pg.Pool;
  /** Connects a client, by default to `url`. The client is closed after the test. */
  readonly client: (
    url?: string,
    options?: ConnectOptions,
    policy?: RolePolicy,
  ) => Promise<Quorate>;
  /** Runs a query and returns its first value as a number. */
  readonly count: (sql: string) => Promise<number>;
}

/** Runs the CLI. `code` is undefined after a success. */
export async function quorate(
  ...args: string[]
): Promise<{ code?: number; stdout: string; stderr: string }> {
  return await promisify(execFile)(process.execPath, [CLI, ...args]).catch(
    (error: unknown) => error as never,
  );
}

type FixtureTest = (title: string, body: (fixture: Fixture) => Promise<void>) => void;

/** Defines a suite that runs against PostgreSQL, with up to `concurrency` tests at a time. */
export function onPostgres(
  title: string,
  concurrency: number,
  suite: (test: FixtureTest) => void,
  settings?: Parameters<typeof startPostgres>[0],
): void {
  describe(title, { skip: postgresMissing, timeout: 240_000, concurrency }, () => {
    let server: PostgresProcess;
    let stores = 0;
    before(async () => void (server = await startPostgres(settings)));
    after(() => server.stop());
    suite((name, body) => void test(name, () => withFixture(server, `store_${stores++}`, body)));
  });
}

async function withFixture(
  server: PostgresProcess,
  schema: string,
  body: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const url = `${server.url}?quorate_schema=${schema}&application_name=${schema}`;
  const proxy = await PostgresProxy.start(url);
  const pool = new pg.Pool({ connectionString: server.url }).on("error", () => {});
  const clients: Quorate[] = [];
  const mode = clientsIn(EXECUTOR_MODE, `${server.url}?quorate_schema=${schema}`);
  const client: Fixture["client"] = async (to = url, options = {}, policy) => {
    const q = await (policy ? connectWith(policy, to, options) : mode.connect(to, options));
    clients.push(q);
    return q;
  };
  const count: Fixture["count"] = async (text) =>
    Number((await pool.query({ text, rowMode: "array" })).rows[0]?.[0]);
  try {
    await body({ server, schema, url, proxy, pool, client, count });
  } finally {
    await Promise.all(clients.map((q) => q.close()));
    await mode.close();
    proxy.close();
    await pool.end();
  }
}

/** Returns an executor, and a client behind the proxy that posts its calls to it. */
export async function servedClient({
  client,
  proxy,
  url,
}: Fixture): Promise<readonly [Quorate, Quorate]> {
  const executor = await client(url, { service: "server" }, ALWAYS);
  const caller = await client(proxy.url, {}, NEVER);
  await untilPosted(proxy, [executor, caller]);
  return [executor, caller];
}

/** Makes calls until the client behind `proxy` posts one. */
export async function untilPosted(
  proxy: PostgresProxy,
  clients: readonly Quorate[],
): Promise<void> {
  let hasPosted = false;
  proxy.onSent = (text) => void (hasPosted ||= text.includes(".post_calls("));
  await until(
    async () => {
      await Promise.all(clients.map((q) => q.counter("warm").add(1, { timeoutMs: 60_000 })));
      return hasPosted;
    },
    () => "the client posts nothing",
  );
}
