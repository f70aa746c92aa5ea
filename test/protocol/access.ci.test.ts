import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { protocolHandler, type HandlerOptions } from "../../src/protocol/index.ts";
import { connect } from "../../src/sdk/index.ts";
import { startServer } from "../../src/server/index.ts";
import { startGateway } from "../../src/server/gateway.ts";
import { until } from "../support/until.ts";
import { Caller, SECURED, type Secured, serverWithUsers, withExpiringToken } from "./secured.ts";

const REVOCATIONS = 3;
/** A short number could also occur in a token, an id or a time. */
const SALES = 471_147_114_711;

/** Opens the stream of a counter, and returns all that it delivers after `revoke`. */
async function streamAfter(
  { q, writer }: Secured,
  revoke: () => Promise<unknown>,
): Promise<string> {
  const response = await writer.fetch("events?kind=counter&name=sales");
  assert.equal(response.status, 200);
  await revoke();
  await q.namespace("acme").counter("sales").add(SALES);
  return await response.text();
}

const ENDED = /event: end\ndata: .*"code":"(UNAUTHENTICATED|PERMISSION_DENIED|AUTH_STALE)".*\n\n$/;

for (const [title, start] of SECURED)
  describe(title, { concurrency: true }, () => {
    test("[PRO-8] no route responds without valid credentials", async () => {
      await using secured = await start();
      for (const caller of [
        new Caller(secured.writer.url),
        new Caller(secured.writer.url, "wrong"),
      ]) {
        for (const path of ["", "openapi.json", "objects", "events?kind=lock&name=a"])
          assert.equal((await caller.send(path)).status, 401, path);
        const { status, headers } = await caller.post("counter/add", { name: "a", by: 1 });
        assert.deepEqual([status, headers.get("www-authenticate")], [401, "Bearer"]);
      }
    });

    test("[PRO-9] a caller cannot leave its namespace by naming another", async () => {
      await using secured = await start();
      const shop = secured.q.namespace("shop").counter("sales");
      await shop.add(SALES);
      const caller = new Caller(secured.writer.url, secured.token, "namespace=shop");
      await caller.post("counter/add", { name: "sales", by: 1 });
      for (const path of ["counter?name=sales", "objects"])
        assert.doesNotMatch((await caller.send(path)).text, new RegExp(`${SALES}`));
      assert.equal(await shop.get(), SALES);
    });

    test("[PRO-10] a caller who may only read sees the state, and is refused a change", async () => {
      await using secured = await start();
      await secured.q.namespace("shop").counter("sales").add(7);
      const { reader } = secured;
      assert.equal((await reader.send("")).body["access"], "read");
      assert.equal((await reader.post("counter/get", { name: "sales" })).body["value"], 7);
      const { status, body } = await reader.post("counter/add", { name: "sales", by: 1 });
      assert.deepEqual([status, body["outcome"]], [403, "definite"]);
    });

    for (let at = 0; at < REVOCATIONS; at++)
      test(`[PRO-11] a stream and a long poll deliver no later change after revocation ${at + 1}`, async (t) => {
        await using secured = await start();
        const [why, revoke] = Object.entries(secured.revocations)[at] ?? assert.fail();
        t.diagnostic(why);
        const acme = secured.q.namespace("acme");
        const held = await acme.lock("a").acquire();
        const poll = secured.writer.post("lock/lease", { name: "a", ttlMs: 1_000, waitMs: 60_000 });
        await until(
          async () => (await acme.lock("a").explain()).waiters.length > 0,
          () => "a waiter",
        );
        const delivered = await streamAfter(secured, revoke);
        assert.doesNotMatch(delivered, new RegExp(`${SALES}`));
        assert.match(delivered, ENDED);
        await held.release();
        assert.match(String((await poll).status), /40[13]/);
      });

    test("[PRO-11] a stream ends when its token has expired", () =>
      withExpiringToken(start, async (secured, expire) => {
        const delivered = await streamAfter(secured, expire);
        assert.doesNotMatch(delivered, new RegExp(`${SALES}`));
        assert.match(delivered, ENDED);
      }));
  });

test("[PRO-8] our server accepts a user's password in each request, until it changes", async () => {
  await using secured = await serverWithUsers();
  const statusWith = async (password: string): Promise<number> => {
    const headers = { authorization: `Basic ${btoa(`writer:${password}`)}` };
    return (await new Caller(secured.writer.url).send("objects?namespace=acme", { headers }))
      .status;
  };
  assert.deepEqual([await statusWith("secret"), await statusWith("guess")], [200, 401]);
  await secured.revocations["its user is deleted"]?.();
  assert.equal(await statusWith("secret"), 401);
});

test("[PRO-8] [PRO-15] [PRO-25] our server takes the tokens of a file, with and without users", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-tokens-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const [tokenFile, tenant, service] = [join(directory, "tokens"), "t".repeat(16), "s".repeat(16)];
  const entry = { token: tenant, access: "write", namespace: "acme" };
  writeFileSync(tokenFile, JSON.stringify([{ ...entry, namespace: undefined, namepsace: "acme" }]));
  await assert.rejects(startServer({ listen: "127.0.0.1:0", tokenFile }), /namepsace/);
  writeFileSync(tokenFile, JSON.stringify([entry, { ...entry, token: service, keyspace: true }]));
  await using secured = await serverWithUsers({ tokenFile });
  const warnings: string[] = [];
  const open = await startServer({
    listen: "127.0.0.1:0",
    tokenFile,
    warn: (line) => warnings.push(line),
  });
  t.after(() => open.close());
  assert.match(warnings.join(), /can add the first user/);
  for (const url of [secured.writer.url, open.clientUrls[0] ?? ""]) {
    const add = { name: "sales", by: 1 };
    for (const token of [undefined, "wrong"])
      assert.equal((await new Caller(url, token).post("counter/add", add)).status, 401);
    assert.equal((await new Caller(url, tenant).post("counter/add", add)).body["value"], 1);
    await assert.rejects(connect(url, { token: tenant }), /keyspace: true/);
    await using q = await connect(url, { token: service });
    assert.equal(await q.counter("sales").get(), 1);
  }
  assert.equal((await secured.writer.post("counter/get", { name: "sales" })).body["value"], 1);

  const gateway = await startGateway(secured.q, {
    listen: "127.0.0.1:0",
    tokenFile,
    warn: () => {},
  });
  t.after(() => gateway.close());
  const writer = new Caller(secured.writer.url, tenant);
  const delivered = await streamAfter({ ...secured, writer }, () => writeFile(tokenFile, "broken"));
  assert.doesNotMatch(delivered, new RegExp(`${SALES + 1}`));
  assert.match(delivered, /event: end\n.*"UNAVAILABLE"/);
  for (const url of [writer.url, open.clientUrls[0] ?? "", gateway.url])
    assert.equal((await new Caller(url, tenant).send("objects")).status, 503);
  assert.equal((await secured.writer.send("objects")).status, 200);
  const headers = { authorization: `Bearer ${tenant}` };
  assert.equal((await fetch(`${gateway.url}/metrics`, { headers })).status, 200);
});

test("[PRO-8] nothing is open by default, except on loopback", async () => {
  await using q = await connect("memory:");
  assert.throws(() => protocolHandler(q, {} as HandlerOptions), /needs the option authorize/);
  await assert.rejects(startGateway(q, { listen: "0.0.0.0:0", warn: assert.fail }), {
    code: "CONFIG",
  });
});

test("[PRO-9] a namespace that is undefined or empty gives no access to the whole store", async () => {
  await using q = await connect("memory:");
  await q.counter("sales").add(SALES);
  for (const namespace of [undefined, "", null, []]) {
    const { fetch } = protocolHandler(q, {
      authorize: () => ({ access: "read", namespace }) as never,
    });
    const response = await fetch(new Request("http://localhost/v1/objects"));
    assert.equal(response.status, 503);
  }
});

test("[PRO-13] redact hides a field of a payload in every read, and readOnly refuses a claim", async () => {
  await using q = await connect("memory:");
  const payload = { to: "ann", billing: [{ Card: "sesame", state: "CA" }] };
  await q.queue("emails").add(payload, { id: "a" });
  await q.config("flags").set(payload);
  await q.queue("claimed").add(payload);
  await protocolHandler(q, { authorize: () => ({ access: "write" }) }).fetch(
    new Request("http://localhost/v1/queue/claim", {
      method: "POST",
      headers: { "content-type": "application/json", "idempotency-key": "k" },
      body: '{"name":"claimed"}',
    }),
  );
  const options = {
    readOnly: true,
    redact: ["card", "state"],
    listen: "127.0.0.1:0",
    warn: assert.fail,
  };
  const gateway = await startGateway(q, options);
  try {
    const caller = new Caller(gateway.url);
    const job = await caller.post("queue/get", { name: "emails", id: "a" });
    assert.match(job.text, /"state":"ready"/);
    for (const { text } of [
      job,
      await caller.post("queue/list", { name: "emails" }),
      await caller.post("config/get", { name: "flags" }),
      await caller.post("config/history", { name: "flags" }),
      await caller.send("config?name=flags"),
      await caller.send("objects"),
      await caller.post("once/get", { name: "idempotency-keys", key: "k" }),
      await caller.post("once/list", { name: "idempotency-keys" }),
    ]) {
      assert.doesNotMatch(text, /sesame|"CA"/);
      assert.match(text, /"to":"ann"/);
    }
    assert.equal((await caller.post("queue/list", { name: "emails", search: "ses" })).status, 403);
    assert.equal((await caller.post("queue/claim", { name: "emails" })).status, 403);
  } finally {
    await gateway.close();
  }
});
