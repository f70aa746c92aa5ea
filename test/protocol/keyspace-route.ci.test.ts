/** Tests `connect("http://…")` on servers that have users or tokens. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Bytes, utf8 } from "../../src/base/bytes.ts";
import { QuorateError } from "../../src/base/errors.ts";
import { connect } from "../../src/sdk/index.ts";
import { failsWith } from "../../src/conformance/keyspace/fixture.ts";
import { postgresMissing, startPostgres } from "../backends/postgres/postgres-process.ts";
import {
  gatewayWithTokens,
  SECURED,
  type Secured,
  serverWithUsers,
  withExpiringToken,
} from "./secured.ts";

/** Watches a key as the writer, ends the permission, and changes the key again. */
async function assertWatchEnds(
  server: Secured,
  prefix: string,
  end: () => Promise<unknown>,
): Promise<void> {
  await using q = await connect(server.writer.url, { token: server.token });
  const write = (value: string): Promise<unknown> =>
    server.q.commitment.keyspace.call({ kind: "put", key: utf8("ns/acme/a"), value: utf8(value) });
  const watch = q.commitment.keyspace.watch({ key: `${prefix}a` as Bytes });
  await watch.ready;
  await write("before");
  const seen: string[] = [];
  const follow = async (): Promise<void> => {
    for await (const { events } of watch) {
      seen.push(...events.map(({ kv }) => kv.value));
      if (seen.length > 1) return;
      await end();
      await write("after");
    }
  };
  const reason: unknown = await follow().catch((error: unknown) => error);
  assert.deepEqual(seen, ["before"]);
  assert.ok(QuorateError.is(reason), String(reason));
  assert.match(reason.code, /^(UNAUTHENTICATED|PERMISSION_DENIED)$/);
}

describe("the keyspace route", { concurrency: true, timeout: 120_000 }, () => {
  for (const [name, startAny] of SECURED) {
    const start: typeof startAny = (options) => startAny({ ...options, keyspace: true });
    // A user of our own server sees the whole keyspace, and its role limits it.
    const prefix = startAny === serverWithUsers ? "ns/acme/" : "";

    test(`[HTB-14] on ${name}, a watch ends when its permission is taken away`, async () => {
      for (let at = 0; at < 3; at++) {
        await using server = await start();
        await assertWatchEnds(
          server,
          prefix,
          Object.values(server.revocations)[at] ?? assert.fail(),
        );
      }
    });

    test(`[HTB-14] on ${name}, a watch ends when its token expires`, () =>
      withExpiringToken(start, (server, expire) => assertWatchEnds(server, prefix, expire)));
  }

  test(
    "[HTB-15] over PostgreSQL, a range stops at the size of a response",
    { skip: postgresMissing },
    async (t) => {
      const postgres = await startPostgres();
      t.after(() => postgres.stop());
      await using server = await gatewayWithTokens({ backend: postgres.url, keyspace: true });
      for (let at = 0; at < 48; at++)
        await server.q.namespace("acme").kv.put(`k${at}`, "x".repeat(1 << 20));
      await using q = await connect(server.writer.url, { token: server.token });
      const range = q.commitment.keyspace.call(
        { kind: "range", key: utf8("k"), end: utf8("l") },
        { timeoutMs: 60_000 },
      );
      // The error for a response that was read in full also names the limit of keys.
      await assert.rejects(range, { code: "TOO_LARGE", message: /more than 33554432 bytes/ });
    },
  );

  test("[HTB-5] [HTB-13] a user of our own server signs in with a password, and keeps its role", async () => {
    await using server = await serverWithUsers();
    const as = (userInfo: string) => connect(server.writer.url.replace("//", `//${userInfo}@`));
    await failsWith(as("writer:wrong"), "UNAUTHENTICATED");
    await using writer = await as("writer:secret");
    await using reader = await as("reader:secret");
    assert.ok(
      (
        await writer
          .namespace("acme")
          .lock("a")
          .tryRun(() => {})
      ).ok,
    );
    await failsWith(writer.namespace("shop").lock("a").tryAcquire(), "PERMISSION_DENIED");
    await using held = await server.q.namespace("shop").lock("a").acquire();
    assert.equal(
      (await reader.namespace("shop").lock("a").explain()).holders[0]?.token,
      held.token,
    );
    await failsWith(reader.namespace("acme").lock("a").explain(), "PERMISSION_DENIED");
    await failsWith(reader.namespace("shop").counter("a").add(1), "PERMISSION_DENIED");
  });
});
