/** Tests a server that does not offer the etcd API. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { startServer } from "../../../src/server/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { RawClient } from "./grpc-client.ts";

test("[SRV-6] by default, etcd clients get an error that names the flag, and others are served", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const { host } = new URL(server.url);
  const raw = new RawClient(host);
  t.after(() => (raw.close(), server.close()));

  for (const { path } of [METHODS.put, METHODS.watch]) {
    const { headers } = await raw.request(path, {}, Buffer.alloc(5));
    assert.equal(headers["grpc-status"], "12");
    assert.match(String(headers["grpc-message"]), /--etcd-api/);
  }
  const json = await fetch(`http://${host}/v3/kv/put`, { method: "POST", body: '{"key":"YQ=="}' });
  assert.equal(json.status, 501);
  assert.match(await json.text(), /--etcd-api/);
  await using q = await connect(`etcd://${host}`);
  await assert.rejects(q.kv.get("a"), /--etcd-api/);

  const page = raw.session.request({ ":path": "/readyz" });
  assert.equal((await page.toArray()).join(""), "ok\n");
});
