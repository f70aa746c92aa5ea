/** One PostgreSQL for a test file, and for each test a store of its own. */
import { after, before, describe, test } from "node:test";
import pg from "pg";
import type { ConnectOptions, Quorate } from "../../../src/sdk/index.ts";
import { connect } from "../../../src/sdk/index.ts";
import type { PostgresProcess } from "./postgres-process.ts";
import { postgresMissing, startPostgres } from "./postgres-process.ts";
import { PostgresProxy } from "./proxy.ts";

export interface Fixture {
  readonly server: PostgresProcess;
  readonly schema: string;
  readonly url: string;
  /** In front of `url`. */
  readonly proxy: PostgresProxy;
  readonly pool: pg.Pool;
  /** Connects, by default to `url`. It is closed after the test. */
  readonly client: (url?: string, options?: ConnectOptions) => Promise<Quorate>;
  /** The first value that a statement selects, as a number. */
  readonly count: (sql: string) => Promise<number>;
}

type StagedTest = (title: string, body: (fixture: Fixture) => Promise<void>) => void;

/** `concurrency`: tests that run beside each other. */
export function onPostgres(
  title: string,
  concurrency: number,
  suite: (test: StagedTest) => void,
): void {
  describe(title, { skip: postgresMissing, timeout: 240_000, concurrency }, () => {
    let server: PostgresProcess;
    let stores = 0;
    before(async () => void (server = await startPostgres()));
    after(() => server.stop());
    suite((name, body) => void test(name, () => staged(server, `store_${stores++}`, body)));
  });
}

async function staged(
  server: PostgresProcess,
  schema: string,
  body: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const url = `${server.url}?quorate_schema=${schema}&application_name=${schema}`;
  const proxy = await PostgresProxy.before(url);
  const pool = new pg.Pool({ connectionString: server.url }).on("error", () => {});
  const clients: Quorate[] = [];
  const client: Fixture["client"] = async (to = url, options = {}) => {
    const q = await connect(to, options);
    clients.push(q);
    return q;
  };
  const count: Fixture["count"] = async (text) =>
    Number((await pool.query({ text, rowMode: "array" })).rows[0]?.[0]);
  try {
    await body({ server, schema, url, proxy, pool, client, count });
  } finally {
    await Promise.all(clients.map((q) => q.close()));
    proxy.close();
    await pool.end();
  }
}
