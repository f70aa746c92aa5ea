/** Checks that PostgreSQL, Redis and etcd serve only the programs of one release. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { LAYOUT } from "../../../src/backends/postgres/layout.ts";
import { schemaSql } from "../../../src/backends/postgres/schema.ts";
import { LAYOUT as REDIS_LAYOUT } from "../../../src/backends/redis/lua/state.ts";
import { DATA_FORMAT } from "../../../src/contract/formats.ts";
import { connect } from "../../../src/sdk/index.ts";
import { quorate } from "../../backends/postgres/fixture.ts";
import { programPath, startPostgres } from "../../backends/postgres/postgres-process.ts";
import * as fixture from "./fixture.ts";
import { onEtcd, onPostgres, onRedis } from "./stores.ts";
import { checkTransactions } from "./transactions.ts";

/** A dump has a clock of its own in `wall_ms`. */
const DEFINITIONS = `select proname, prosrc, proconfig from pg_proc where pronamespace = 'quorate'::regnamespace and proname <> 'wall_ms' order by 1, 2;
  select table_name, column_name, udt_name, column_default, is_nullable from information_schema.columns where table_schema = 'quorate' order by 1, 2;
  select indexdef from pg_indexes where schemaname = 'quorate' order by 1;`;

function psql(url: string, input: string | Buffer): string {
  const args = ["-XqAt", "-v", "ON_ERROR_STOP=1", url];
  return execFileSync(programPath("psql"), args, { input, encoding: "utf8", stdio: "pipe" });
}

/** Starts a server, and returns a function that creates a database with the dump of `format`. */
async function databases(t: TestContext): Promise<(format?: number) => string> {
  const server = await startPostgres();
  t.after(() => server.stop());
  let count = 0;
  return (format) => {
    const name = `db${count++}`;
    psql(server.url, `create database ${name}`);
    const url = server.url.replace(/postgres$/, name);
    psql(
      url,
      format === undefined ? schemaSql("quorate") : fixture.readFile(format, onPostgres.file),
    );
    return url;
  };
}

describe("PostgreSQL", { skip: onPostgres.skip }, () => {
  test("[PG-16] init gives the dump of each format the schema of a new store", async (t) => {
    const create = await databases(t);
    const fresh = psql(create(), DEFINITIONS);
    for (const format of fixture.frozenFormats()) {
      const url = create(format);
      if (format < DATA_FORMAT)
        await assert.rejects(connect(url), /LAYOUT.*Run quorate postgres init/);
      const { stdout } = await quorate("postgres", "init", "--url", url);
      assert.match(stdout, format < DATA_FORMAT ? /upgraded from layout/ : /is up to date/);
      assert.equal(psql(url, DEFINITIONS), fresh, "a change of the SQL needs a new layout");
      assert.equal(psql(url, "select data_format from quorate.meta"), `${DATA_FORMAT}\n`);
    }
  });

  test("[PG-16] the first client after the printed script upgrades the keys, unless it may only read", async (t) => {
    const url = (await databases(t))(1);
    psql(
      url,
      `${schemaSql("quorate")} create role reader login; grant usage on schema quorate to reader;
      grant select on all tables in schema quorate to reader`,
    );
    await assert.rejects(connect(url.replace("test@", "reader@")), /LAYOUT.*may not upgrade/);
    await using q = await connect(url);
    assert.equal(
      (
        await q
          .namespace(fixture.NAMESPACE)
          .once("once keys", { keepMs: 1, onUnknown: "hold" })
          .get("unknown")
      )?.state,
      "unknown",
    );
  });

  test("[UPG-4] the rows in an export of format 1 are imported", async (t) => {
    const url = (await databases(t))();
    const directory = fixture.temporaryDirectory();
    t.after(() => rmSync(directory, { recursive: true }));
    const path = join(directory, "postgres.export");
    writeFileSync(path, fixture.readFile(1, "postgres.export"));
    await fixture.quorateAt(Date.now(), "import", path, "--url", url, "--yes");
    await using q = await connect(url);
    await checkTransactions(q, url);
  });

  test("[UPG-7] init refuses a schema that is too old or is being moved, and changes nothing", async (t) => {
    const create = await databases(t);
    for (const [change, why] of [
      ["alter table quorate.staged drop column refused_by", /LAYOUT.*older than data format 1/],
      ["update quorate.meta set move_phase = 'closed'", /LAYOUT.*takes part in a move/],
    ] as const) {
      const url = create(1);
      psql(url, change);
      const before = psql(url, DEFINITIONS);
      assert.match((await quorate("postgres", "init", "--url", url)).stderr, why);
      assert.equal(psql(url, DEFINITIONS), before);
    }
  });

  test("[UPG-8] the writes of layout 1 fail, and a later layout is refused", async (t) => {
    const url = (await databases(t))();
    const store = "(select id || current_database() from quorate.meta)";
    for (const call of [`commit('{"commands": []}')`, `remember(${store}, 'id', '1')`])
      assert.throws(() => psql(url, `select quorate.${call}`), /too new for this release/);
    psql(url, `update quorate.meta set layout = ${LAYOUT + 1}`);
    await assert.rejects(connect(url), /LAYOUT.*Upgrade Quorate/);
  });
});

test(
  "[UPG-8] Redis gets the new layout only from a program, and a later one is refused",
  { skip: onRedis.skip },
  async (t) => {
    const store = await onRedis.start(fixture.readFile(1, onRedis.file));
    t.after(() => store.stop());
    const redis = (...args: readonly string[]): string =>
      execFileSync("redis-cli", ["-p", new URL(store.url).port, ...args], {
        encoding: "utf8",
      }).trim();
    const meta = redis("KEYS", "*meta");
    assert.match((await quorate("get", "key", "--url", store.url)).stderr, /LAYOUT/);
    assert.equal(redis("HGET", meta, "layout"), "1");
    await using q = await connect(store.url, { logger: { warn: () => {} } });
    assert.equal(redis("HGET", meta, "layout"), String(REDIS_LAYOUT));
    redis("HSET", meta, "layout", String(REDIS_LAYOUT + 1));
    await assert.rejects(q.kv.put("key", "value"), /LAYOUT.*Upgrade Quorate/);
    await assert.rejects(connect(store.url), /LAYOUT.*Upgrade Quorate/);
  },
);

test(
  "[UPG-8] etcd gets a key that stops earlier releases, and a later format is refused",
  { skip: onEtcd.skip },
  async (t) => {
    const store = await onEtcd.start();
    t.after(() => store.stop());
    const etcdctl = (...args: readonly string[]): string =>
      execFileSync("etcdctl", [`--endpoints=${new URL(store.url).host}`, ...args], {
        encoding: "utf8",
      }).trim();
    await using q = await connect(store.url, { logger: { warn: () => {} } });
    assert.equal(etcdctl("get", "quorate/closed", "--print-value-only"), `format ${DATA_FORMAT}`);
    etcdctl("put", "quorate/closed", `format ${DATA_FORMAT + 1}`);
    await assert.rejects(q.kv.put("key", "value"), /LAYOUT.*Upgrade Quorate/);
    await assert.rejects(connect(store.url), /LAYOUT.*Upgrade Quorate/);
    etcdctl("put", "quorate/closed", '{"phase":"closed","id":"a","other":"b"}');
    await assert.rejects(connect(store.url), /LAYOUT.*takes part in a move/);
  },
);
