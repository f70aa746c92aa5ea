/** Tests that input which piles up on an HTTP connection is parsed a little at a time. */
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { Socket } from "node:net";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";
import { hostClock } from "../../src/host/clock.ts";
import { Http1Server } from "../../src/server/http/http1.ts";
import { serveProbes } from "../../src/server/http/probes.ts";
import { ClientConnection } from "../../src/server/net/clients.ts";
import { FairScheduler } from "../../src/store/service/fair-scheduler.ts";
import { freePort } from "../support/free-ports.ts";
import { RawConnection } from "./raw-connection.ts";

const GET = "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n";

/** Counts the HTTP/1 requests that Node parses during the test. */
function countParsed(t: TestContext): () => number {
  let count = 0;
  const add = (): void => void count++;
  subscribe("http.server.request.start", add);
  t.after(() => unsubscribe("http.server.request.start", add));
  return () => count;
}

for (const [what, fields] of [
  ["no host", ""],
  ["an unknown expectation", "Host: x\r\nExpect: a\r\n"],
])
  test(`[PRE-2] pipelined requests with ${what} count as open`, async (t) => {
    const parsed = countParsed(t);
    const scheduler = new FairScheduler({ ...hostClock, monotonicMs: () => 0 });
    const socket = new Socket();
    const input = Buffer.from(GET + `GET / HTTP/1.1\r\n${fields}\r\n`.repeat(1_000));
    new Http1Server(scheduler, 60_000, () => {}).accept(
      new ClientConnection(socket, () => true),
      input,
    );
    await setImmediate();
    await once(socket.destroy(), "close");
    assert.ok(parsed() > 1 && parsed() < 20, `${parsed()} requests were parsed`);
  });

test("[DEPLOY-2] the probe port reads one request per connection", async (t) => {
  const parsed = countParsed(t);
  const address = `127.0.0.1:${await freePort()}`;
  using _probes = await serveProbes(address, () => Promise.resolve(true));
  const connection = new RawConnection(address, GET.repeat(1_000)).read();
  await connection.closed;
  assert.deepEqual(String(connection.received).match(/HTTP.*/g), ["HTTP/1.1 200 OK"]);
  assert.ok(parsed() <= 1, `${parsed()} requests were parsed`);
});
