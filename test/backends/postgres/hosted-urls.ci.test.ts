/** Tests the URLs that hosted services hand out, against a server with TLS and passwords. */
import assert from "node:assert/strict";
import { chmodSync, chownSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import pg from "pg";
import { connect } from "../../../src/sdk/index.ts";
import { Authority, noOpenssl } from "../../server/authority.ts";
import { ownedDirectory, owner, postgresMissing, startPostgres } from "./postgres-process.ts";

const LOGINS = `
host all scram all scram-sha-256
host all clear all password
host all test all trust`;

test(
  "[API-26] a hosted URL connects, and channel_binding=require refuses every other login",
  { skip: postgresMissing || noOpenssl() },
  async (t) => {
    const directory = ownedDirectory();
    const authority = new Authority(join(directory, "tls"));
    const { cert, key } = authority.issue("server");
    chownSync(key, owner().uid ?? -1, -1);
    chmodSync(key, 0o600);
    const logins = join(directory, "hba");
    writeFileSync(logins, LOGINS);
    const server = await startPostgres({
      more: ["ssl=on", `ssl_cert_file=${cert}`, `ssl_key_file=${key}`, `hba_file=${logins}`],
    });
    t.after(() => server.stop().then(() => rmSync(directory, { recursive: true })));
    const pool = new pg.Pool({ connectionString: server.url });
    await pool.query(`set password_encryption = 'scram-sha-256';
    create user scram superuser password 'p'; create user clear superuser password 'p'`);
    await pool.end();
    const open = async (login: string, query: string): Promise<void> => {
      await using q = await connect(`${server.url.replace("test@", `${login}@`)}?${query}`);
      await q.kv.put("k", "v");
    };

    const tls = `sslmode=verify-full&sslrootcert=${authority.cert}`;
    await open("scram:p", `${tls}&channel_binding=require&schema=public&pgbouncer=true&supa=x`);
    await open("clear:p", `${tls}&channel_binding=prefer`);
    await Promise.all([
      assert.rejects(open("clear:p", `${tls}&channel_binding=require`), /not use channel binding/),
      assert.rejects(open("test", `${tls}&channel_binding=require`), /not use channel binding/),
      assert.rejects(open("scram:p", "channel_binding=require"), /not use channel binding/),
      assert.rejects(open("scram:p", "sslmode=verify-full"), /Set sslrootcert/),
      assert.rejects(open("scram:p", "sslmode=verify-full&sslrootcert=system"), /Set sslrootcert/),
      assert.rejects(open("scram", tls), /Add the password/),
      assert.rejects(open("test", "a=1&channel_binding=yes"), /parameters a, channel_binding/),
    ]);
  },
);
