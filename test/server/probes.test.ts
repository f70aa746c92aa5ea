/** Tests the port of `--probe-listen`, and the probes of a store that a move has closed. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { connect as connectSdk } from "../../src/sdk/index.ts";
import { startGateway } from "../../src/server/gateway.ts";
import { serveProbes } from "../../src/server/http/probes.ts";
import { startServer } from "../../src/server/index.ts";
import { freePort } from "../support/free-ports.ts";

test("[DEPLOY-2] the probe port gives only its two verdicts, and idle connections do not block it", async () => {
  const port = await freePort();
  let isReady = false;
  using _probes = await serveProbes(`127.0.0.1:${port}`, () => Promise.resolve(isReady));
  const statusOf = async (path: string): Promise<number> =>
    (await fetch(`http://127.0.0.1:${port}${path}`)).status;
  const paths = ["/livez", "/readyz", "/metrics", "/v1/objects"];
  assert.deepEqual(await Promise.all(paths.map(statusOf)), [200, 503, 404, 404]);
  for (let idle = 0; idle < 100; idle++)
    await once(
      connect(port, "127.0.0.1")
        .on("error", () => {})
        .resume(),
      "connect",
    );
  isReady = true;
  assert.equal(await statusOf("/readyz"), 200);
});

test("[DEPLOY-4] [MOVE-2] while a move has closed the store, servers are alive but not ready, and list their members", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
  const q = await connectSdk(server.url);
  const stateless = await startGateway(q, { listen: "127.0.0.1:0", warn: () => {} });
  t.after(async () => {
    for (const each of [stateless, q, server]) await each.close();
  });
  const pages = [server.clientUrls[0], stateless.url].flatMap((url) => [
    `${url}/livez`,
    `${url}/readyz`,
  ]);
  const statuses = (): Promise<number[]> =>
    Promise.all(pages.map(async (page) => (await fetch(page)).status));
  const { keyspace } = q.commitment;

  await keyspace.call({ kind: "move", step: { kind: "close", id: "m", other: "new:" } });
  assert.deepEqual(await statuses(), [200, 503, 200, 503]);
  const body = JSON.stringify({ linearizable: true });
  const members = await fetch(`${server.clientUrls[0]}/v3/cluster/member/list`, {
    method: "POST",
    body,
  });
  assert.equal(members.status, 200, await members.text());

  await keyspace.call({ kind: "move", step: { kind: "reopen", id: "m" } });
  assert.deepEqual(await statuses(), [200, 200, 200, 200]);
});

test("[CLS-15] a member that waits for a snapshot is live but not ready", async (t) => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  t.after(() => server.close());
  const statusOf = async (path: string): Promise<number> =>
    (await fetch(`http://${new URL(server.url).host}${path}`, { method: "HEAD" })).status;
  assert.equal(await statusOf("/readyz"), 200);
  const state = { ...server.driver.memberState(), awaitsSnapshot: true };
  t.mock.method(server.driver, "memberState", () => state);
  assert.deepEqual([await statusOf("/livez"), await statusOf("/readyz")], [200, 503]);
});
