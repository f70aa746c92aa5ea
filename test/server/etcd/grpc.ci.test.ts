/**
 * Tests gRPC framing, statuses and limits, and that gRPC shares the server's port with the other
 * protocols.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectSocket } from "node:net";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/sdk/index.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import type { Bytes } from "../../../src/base/bytes.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { HEALTH } from "../../../src/server/grpc/health-messages.ts";
import { GrpcClient, RawClient } from "./grpc-client.ts";

const SERVING = { status: 1 };
const EMPTY_MESSAGE = Buffer.from([0, 0, 0, 0, 0]);

function endpointOf(server: RunningServer): string {
  return server.url.replace("quorate://", "");
}

describe("gRPC API", { timeout: 240_000 }, () => {
  let server: RunningServer;
  let client: GrpcClient;
  let raw: RawClient;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    client = new GrpcClient(endpointOf(server));
    raw = new RawClient(endpointOf(server));
  });
  after(async () => {
    client.close();
    raw.close();
    await server.close();
  });

  /** Sends an HTTP/2 request and returns the reply's status, content type and body. */
  async function http2(
    headers: Record<string, string>,
    body = "",
  ): Promise<{ status: unknown; type: unknown; text: string }> {
    const stream = raw.session.request(headers, { endStream: false });
    stream.end(body);
    const [answer] = (await once(stream, "response")) as [Record<string, unknown>];
    const parts: Buffer[] = [];
    for await (const part of stream) parts.push(part as Buffer);
    const text = Buffer.concat(parts).toString();
    return { status: answer[":status"], type: answer["content-type"], text };
  }

  test("[GRPC-1] gRPC, native and HTTP/1 clients share one port", async () => {
    assert.deepEqual(await client.call(HEALTH.check, {}), SERVING);
    const q = await connect(server.url);
    await q.lock("beside").acquire();
    await q.close();
    const page = await fetch(`http://${endpointOf(server)}/readyz`);
    assert.equal(await page.text(), "ok\n");
    assert.deepEqual(await client.call(HEALTH.check, {}), SERVING);
  });

  test("[GRPC-1] the server detects an HTTP/2 preface that arrives byte by byte", async () => {
    const socket = connectSocket(Number(server.url.split(":").at(-1)), "127.0.0.1");
    await once(socket, "connect");
    socket.setNoDelay(true);
    const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
    for (const byte of preface) {
      await new Promise<void>((sent) => socket.write(Buffer.from([byte]), () => sent()));
    }
    socket.write(Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]));
    const [first] = (await once(socket, "data")) as [Buffer];
    assert.equal(first[3], 4, "expected a SETTINGS frame");
    socket.destroy();
  });

  test("[H2-10] a connection may have a URL as its authority, as etcd 3.4's Go client sends it", async (t) => {
    for (const url of ["http://127.0.0.1:2379", "https://127.0.0.1:2379", "https://member:2379"]) {
      const own = new RawClient(endpointOf(server));
      t.after(() => own.close());
      for (let call = 0; call < 2; call++) {
        const { trailers } = await own.request(
          HEALTH.check.path,
          { ":authority": url },
          EMPTY_MESSAGE,
        );
        assert.equal(trailers["grpc-status"], "0", url);
      }
    }
  });

  test("[GRPC-2] an unknown method or service fails with UNIMPLEMENTED, and the message names it", async () => {
    const unknown = (path: string): Promise<unknown> =>
      client.expectError({ ...HEALTH.check, path }, {});
    assert.deepEqual(await unknown("/grpc.health.v1.Health/List"), {
      code: 12,
      details: "unknown method List for service grpc.health.v1.Health",
    });
    assert.deepEqual(await unknown("/nobody.Here/Speaks"), {
      code: 12,
      details: "unknown service nobody.Here",
    });
  });

  test("[GRPC-2] the client receives an error's code and message", async () => {
    assert.deepEqual(await client.expectError(HEALTH.check, { service: "other" }), {
      code: 5,
      details: "unknown service",
    });
  });

  test("[GRPC-3] a compressed request is rejected with UNIMPLEMENTED", async () => {
    const named = await raw.request(HEALTH.check.path, { "grpc-encoding": "gzip" }, EMPTY_MESSAGE);
    assert.equal(named.headers["grpc-status"], "12");
    assert.match(String(named.headers["grpc-message"]), /gzip/);
    const flagged = await raw.request(HEALTH.check.path, {}, Buffer.from([1, 0, 0, 0, 0]));
    assert.equal(flagged.headers["grpc-status"], "12");
  });

  test("[GRPC-4] a message over 2 MiB is rejected as soon as its length prefix arrives", async () => {
    const stream = raw.open(HEALTH.check.path);
    stream.write(Buffer.from([0, 0, 0x20, 0, 1]));
    const [headers] = (await once(stream, "response")) as [Record<string, string>];
    assert.equal(headers["grpc-status"], "8");
    assert.match(String(headers["grpc-message"]), /larger than max \(2097153 vs\. 2097152\)/);
    stream.close();
  });

  test("[GRPC-4] a message sent byte by byte is reassembled", async () => {
    const stream = raw.open(HEALTH.check.path);
    const body = Buffer.concat([Buffer.from([0, 0, 0, 0, 6, 10, 4]), Buffer.from("nope")]);
    const answered = once(stream, "response");
    for (const byte of body) {
      await new Promise<void>((sent) => stream.write(Buffer.from([byte]), () => sent()));
    }
    const [headers] = (await answered) as [Record<string, string>];
    assert.equal(headers["grpc-status"], "5");
    stream.close();
  });

  test("[GRPC-5] a gRPC request with the wrong content subtype or HTTP method gets 415 or 405", async () => {
    const statusFor = async (method: string, type: string): Promise<unknown> => {
      const { path } = HEALTH.check;
      return (await http2({ ":method": method, ":path": path, "content-type": type })).status;
    };
    assert.equal(await statusFor("POST", "application/grpc+json"), 415);
    assert.equal(await statusFor("GET", "application/grpc"), 405);
  });

  test("[GW-11] the health endpoints and the JSON gateway also work over HTTP/2", async () => {
    for (const path of ["/health", "/readyz?verbose", "/nothing"]) {
      const before = await fetch(`http://${endpointOf(server)}${path}`);
      const { status, type, text } = await http2({ ":path": path });
      assert.deepEqual([status, text], [before.status, await before.text()]);
      assert.equal(type, before.headers.get("content-type"));
    }
    const head = await http2({ ":path": "/version", ":method": "HEAD" });
    assert.deepEqual([head.status, head.text], [200, ""]);
    assert.equal((await http2({ ":path": "/health", origin: "http://other.example" })).status, 403);

    const post = (path: string, body: object): ReturnType<typeof http2> =>
      http2({ ":path": path, ":method": "POST" }, JSON.stringify(body));
    const [key, value] = ["YQ==", "A".repeat(1 << 20)];
    assert.equal((await post("/v3/kv/put", { key, value })).status, 200);
    const { text } = await post("/v3/kv/range", { key });
    assert.equal((JSON.parse(text) as { kvs: { value: string }[] }).kvs[0]?.value, value);
    assert.equal((await post("/v3/kv/range", {})).status, 400);
  });

  test("[GRPC-5] a call with a missing, truncated or malformed message fails with INTERNAL", async () => {
    for (const body of [Buffer.alloc(0), Buffer.from([0, 0, 0, 0, 9, 1])]) {
      const { headers } = await raw.request(HEALTH.check.path, {}, body);
      assert.equal(headers["grpc-status"], "13");
    }
    const bad = await raw.request(HEALTH.check.path, {}, Buffer.from([0, 0, 0, 0, 2, 10, 9]));
    assert.equal(bad.headers["grpc-status"], "13");
  });

  test("[GRPC-6] the server ends a call with DEADLINE_EXCEEDED when its deadline passes", async () => {
    const { headers, trailers } = await raw.request(
      HEALTH.watch.path,
      { "grpc-timeout": "50m" },
      EMPTY_MESSAGE,
    );
    assert.equal(headers[":status"], 200);
    assert.equal(trailers["grpc-status"], "4");
    const malformed = await raw.request(
      HEALTH.check.path,
      { "grpc-timeout": "soon" },
      EMPTY_MESSAGE,
    );
    assert.equal(malformed.headers["grpc-status"], "13");
  });

  test("[GRPC-7] frequent pings disconnect an idle client but not an active client", async () => {
    const busy = new RawClient(endpointOf(server));
    const ping = (of: RawClient): Promise<unknown> =>
      new Promise((resolve) => of.session.ping((error) => resolve(error)));
    for (let round = 0; round < 6; round++) {
      await busy.request(HEALTH.check.path, {}, EMPTY_MESSAGE);
      assert.equal(await ping(busy), null);
    }
    const idle = new RawClient(endpointOf(server));
    await once(idle.session, "connect");
    const ended = once(idle.session, "goaway") as Promise<[number, number, Buffer]>;
    for (let round = 0; round < 4; round++) void ping(idle);
    const [code, , text] = await ended;
    assert.equal(code, 11);
    assert.equal(String(text), "too_many_pings");
    busy.close();
    idle.close();
  });

  test("[GRPC-8] on shutdown, the server ends open streams with UNAVAILABLE", async () => {
    const closing = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    const other = new GrpcClient(endpointOf(closing));
    const watch = other.openStream(HEALTH.watch);
    watch.send({});
    assert.deepEqual(await watch.next(), SERVING);
    const ended = watch.end();
    await closing.close();
    assert.deepEqual(await ended, { code: 14, details: "etcdserver: server stopped" });
    other.close();
  });

  test("[GRPC-10] calls are counted by method and code under etcd's metric names", async () => {
    const own = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    const other = new GrpcClient(endpointOf(own));
    const page = async (): Promise<string> =>
      (await fetch(`http://${endpointOf(own)}/metrics`)).text();
    await other.call(METHODS.range, { key: "a" as Bytes });
    await other.expectError(METHODS.range, {});
    const watch = other.openStream(HEALTH.watch);
    watch.send({});
    await watch.next();
    const range = 'grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"';
    const first = await page();
    for (const line of [
      `grpc_server_started_total{${range}} 2`,
      `grpc_server_handled_total{grpc_code="OK",${range}} 1`,
      `grpc_server_handled_total{grpc_code="InvalidArgument",${range}} 1`,
      'grpc_server_started_total{grpc_method="Watch",grpc_service="grpc.health.v1.Health",grpc_type="server_stream"} 1',
      "etcd_server_leader_changes_seen_total 1",
      "etcd_server_has_leader 1",
    ])
      assert.ok(first.includes(`${line}\n`), line);
    const bytes = (text: string): number =>
      Number(/^etcd_network_client_grpc_received_bytes_total (\d+)$/m.exec(text)?.[1]);
    assert.ok(bytes(first) > 100, first);
    watch.cancel();
    const cancelled = /grpc_code="Canceled",grpc_method="Watch",[^\n]* 1$/m;
    while (!cancelled.test(await page()));
    other.close();
    while (/^quorate_grpc_connections [^0]/m.test(await page()));
    assert.ok(bytes(await page()) >= bytes(first));
    // Prometheus rejects the output if a metric has more than one TYPE line.
    const described = [...(await page()).matchAll(/^# TYPE (\S+)/gm)].map(([, name]) => name);
    assert.equal(new Set(described).size, described.length);
    await own.close();
  });
});
