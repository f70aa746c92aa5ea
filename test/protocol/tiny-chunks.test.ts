/** A chunk takes a hundred bytes of memory however short it is, so a handler must keep none. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect as connectTo } from "node:net";
import { test } from "node:test";
import { protocolHandler } from "../../src/protocol/index.ts";
import { connect } from "../../src/sdk/index.ts";

const BODY = JSON.stringify({ name: "visits", by: 7 });
const JSON_TYPE = { "content-type": "application/json" };
const authorize = () => ({ access: "write", namespace: "a" }) as const;

// Each test overwrites a chunk after it was delivered. A handler that has kept it reads no JSON.
test("a handler keeps no chunk of a body from the Fetch API", async () => {
  await using q = await connect("memory:");
  const [chunk, bytes] = [new Uint8Array(1), [...Buffer.from(BODY)]];
  const pull = (out: ReadableStreamDefaultController<Uint8Array>): void =>
    bytes.length === 0 ? out.close() : out.enqueue(chunk.fill(bytes.shift() ?? 0));
  const body = new ReadableStream({ pull }, { highWaterMark: 0 });
  const init = { method: "POST", headers: JSON_TYPE, body, duplex: "half" } as const;
  await protocolHandler(q, { authorize }).fetch(new Request("http://x/v1/counter/add", init));
  assert.equal(await q.namespace("a").counter("visits").get(), 7);
});

test("a handler keeps no chunk of a body from node:http", async (t) => {
  await using q = await connect("memory:");
  const handler = protocolHandler(q, { authorize });
  const server = createServer((request, response) => {
    // This listener follows that of the handler.
    request.once("resume", () => request.on("data", (chunk: Buffer) => chunk.fill(0)));
    void handler.node(request, response);
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const socket = connectTo((server.address() as AddressInfo).port, "127.0.0.1");
  const head = `POST /v1/counter/add HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n`;
  socket.write(`${head}${BODY.replaceAll(/./g, "1\r\n$&\r\n")}0\r\n\r\n`);
  await once(socket, "data");
  socket.destroy();
  assert.equal(await q.namespace("a").counter("visits").get(), 7);
});
