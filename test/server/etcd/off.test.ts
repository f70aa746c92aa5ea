/** Tests a server that does not offer the etcd API. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { RawClient } from "./grpc-client.ts";

test("[SRV-6] by default, etcd clients get an error that names the flag, and others are served", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const { host } = new URL(server.url);
  t.after(() => server.close());

  for (const { path } of [METHODS.put, METHODS.watch]) {
    const raw = new RawClient(host);
    t.after(() => raw.close());
    const { headers } = await raw.request(path, {}, Buffer.alloc(5));
    assert.equal(headers["grpc-status"], "12");
    assert.match(String(headers["grpc-message"]), /--etcd-api/);
  }
  const json = await fetch(`http://${host}/v3/kv/put`, { method: "POST", body: '{"key":"YQ=="}' });
  assert.equal(json.status, 501);
  assert.match(await json.text(), /--etcd-api/);
  await using q = await connect(`etcd://${host}`);
  await assert.rejects(q.kv.get("a"), { code: "CONFIG", message: /--etcd-api.*quorate:\/\//s });
  assert.equal(await (await fetch(`http://${host}/readyz`)).text(), "ok\n");
});

test("[SRV-6] by default, any HTTP/2 request gets status 505, and its connection ends", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const raw = new RawClient(new URL(server.url).host);
  t.after(() => (raw.close(), server.close()));
  const closed = once(raw.session, "close");
  const page = raw.session.request({ ":path": "/readyz" }).resume();
  const [headers] = (await once(page, "response")) as [Record<string, unknown>];
  assert.equal(headers[":status"], 505);
  await closed;
});
