/** Tests requests that are made at the moment of a reconnect. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { connect } from "../../src/sdk/index.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { startServer } from "../../src/server/index.ts";

test("[REM-1] a request that a state listener makes on a reconnect is sent once", async () => {
  const server = await startServer({ listen: "127.0.0.1:0" });
  const sockets: Socket[] = [];
  let sent = "";
  const proxy = createServer((client) => {
    const upstream = dial(Number(new URL(server.url).port), "127.0.0.1");
    for (const socket of [client, upstream]) sockets.push(socket.on("error", () => {}));
    client.on("data", (bytes) => (sent += bytes.toString("latin1")));
    client.pipe(upstream).pipe(client);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  try {
    await using q = await connect(`quorate://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
    const { keyspace } = q.commitment;
    const read = new Promise((resolve) => {
      let wasAway = false;
      keyspace.observe((state) => {
        if (wasAway && state === "connected")
          resolve(keyspace.call({ kind: "range", key: utf8("marker") }));
        wasAway = state === "suspended";
      });
    });
    for (const socket of sockets) socket.destroy();
    await q.kv.get("other");
    await read;
    assert.equal(sent.split("marker").length - 1, 1);
  } finally {
    proxy.close();
    await server.close();
  }
});
