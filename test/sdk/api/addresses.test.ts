/** Tests what messages say about a backend's address and driver. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import pg from "pg";
import { etcd } from "../../../src/sdk/etcd.ts";
import { driverError } from "../../../src/host/driver-error.ts";
import { redactQuoted, redactUrl } from "../../../src/sdk/address.ts";
import { connect } from "../../../src/sdk/index.ts";
import { postgres } from "../../../src/sdk/postgres.ts";

test("[API-23] a redacted URL has no part of the password, whatever its form", () => {
  const passwords = "/?#@:, '\n"
    .split("")
    .flatMap((mark) => [`s3${mark}s3`, `1${mark}s3`, `s3@s3${mark}s3`]);
  for (const scheme of ["postgres", "quorates", "etcd", "https", '"postgres', "jdbc:postgresql"])
    for (const password of passwords)
      for (const rest of [
        `app:${password}@h:1/db`,
        `a@b:${password}@h`,
        `h/db?password=${password}`,
      ]) {
        assert.doesNotMatch(redactUrl(`${scheme}://${rest}`) + redactUrl(rest), /s3/);
        assert.doesNotMatch(redactQuoted(`unknown option '--ulr=${scheme}://${rest}'`), /s3/);
      }
  assert.equal(redactUrl("host=h password=s3"), "***");
  assert.equal(redactUrl("postgres://h/db;password=s3"), "postgres://h/***");
  assert.equal(redactUrl("postgres://a@b:s3@[::1]:1/db?x=y"), "postgres://a@b@[::1]:1/db");
});

test("[API-23] a malformed URL is refused without its password", async () => {
  for (const url of [
    ...["postgres", "quorate", "etcd"].map((scheme) => `${scheme}://app:s3cret/Qx+w=@h:1/db`),
    '"postgres://app:s3cret@h/db"',
    "etcd://app:s3cret@h:1",
    "quorate://app:s3cret",
    "quorate://h?password=s3cret",
  ])
    await assert.rejects(connect(url), (error: Error) => {
      assert.match(error.message, /^CONFIG/);
      assert.doesNotMatch(inspect(error), /s3cret/);
      return true;
    });
});

test("[API-23] lazy connections whose labels hide their difference stay apart", async () => {
  const open = (host: string) => connect.lazy(postgres({ url: `postgres:///db?host=${host}` }));
  await using one = open("a");
  await using other = open("b");
  assert.ok(one !== other && one === open("a"));
});

test("[API-5] lazy connections stay apart if only the pool's user or the certificate differs", async () => {
  const pooled = (user: string) => connect.lazy(postgres({ pool: new pg.Pool({ user }) }));
  const certified = (cert: string) => connect.lazy(etcd({ tls: { cert, key: cert } }));
  for (const open of [pooled, certified]) {
    await using ann = open("ann");
    await using bob = open("bob");
    assert.ok(ann !== bob && ann === open("ann"));
  }
});

test("[API-24] a driver that fails to load is not reported as missing", () => {
  const message = (cause: string): string => driverError("backend", "pg", new Error(cause)).message;
  assert.match(message('Dynamic require of "events"'), /Dynamic require.*--external:pg/s);
  assert.match(message("Cannot find module 'pg-types'"), /failed to load.*pg-types/);
  assert.match(message("Cannot find package 'pg' imported from /app"), /is not installed/);
});
