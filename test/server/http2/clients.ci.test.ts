/**
 * Tests HTTP/2 over real sockets with large messages, small windows, slow readers, many streams and
 * third-party clients.
 */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect as connectHttp2, type ClientHttp2Stream } from "node:http2";
import { connect as dial, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import type { Bytes } from "../../../src/base/bytes.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { frame as message, MessageReader } from "../../../src/server/grpc/framing.ts";
import { HEALTH } from "../../../src/server/grpc/health-messages.ts";
import { FLAG, FRAME } from "../../../src/server/http/http2-frames.ts";
import { GrpcClient, RawClient } from "../etcd/grpc-client.ts";
import * as by from "./frames.ts";
import { framesOf } from "./frames.ts";

const run = promisify(execFile);
const missing = (program: string, needs: RegExp, ...args: readonly string[]): string | false =>
  needs.test(String(spawnSync(program, args).stdout))
    ? false
    : `${program} with HTTP/2 support is not installed`;
const noCurl = missing("curl", /HTTP2/, "--version");
const noH2load = missing("h2load", /nghttp2/, "--version");
const noNghttp = missing("nghttp", /nghttp2/, "--version");

const LONG = "v".repeat(1_400_000) as Bytes;
const COUNT = 8;
const HEALTHY = Buffer.from(message(HEALTH.check.response, { status: 1 }));

describe("HTTP/2 with real clients", { timeout: 480_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-http2-"));
  const body = join(directory, "body");
  let server: RunningServer;
  let endpoint: string;
  let client: GrpcClient;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    endpoint = server.url.replace("quorate://", "");
    client = new GrpcClient(endpoint);
    writeFileSync(body, message(HEALTH.check.request, {}));
    for (let at = 0; at < COUNT; at++)
      await client.call(METHODS.put, { key: `long/${at}` as Bytes, value: LONG });
  });
  after(async () => {
    client.close();
    await server.close();
    rmSync(directory, { recursive: true, force: true });
  });

  const everything = { key: "long/" as Bytes, rangeEnd: "long0" as Bytes };
  /**
   * Decodes a range reply into one string per key. The key is followed by "whole" if its value is
   * intact, and by the value's length otherwise.
   */
  function longKeys(answer: Buffer): readonly string[] {
    const keys: string[] = [];
    new MessageReader(1 << 30).push(answer, (bytes) => {
      for (const { key, value } of METHODS.range.response.decode(bytes).kvs)
        keys.push(`${key} ${value === LONG ? "whole" : value.length}`);
    });
    return keys;
  }
  const WHOLE = Array.from({ length: COUNT }, (_, at) => `long/${at} whole`);

  function port(): number {
    return Number(endpoint.split(":")[1]);
  }

  async function raw(...bytes: readonly Uint8Array[]): Promise<Socket> {
    const socket = dial(port(), "127.0.0.1");
    await once(socket, "connect");
    socket.on("error", () => {});
    socket.write(Buffer.concat([by.PREFACE, ...bytes]));
    return socket;
  }

  test("[H2-10] grpc-js can put 1.4 MB values and read an 11 MB range", async () => {
    const { kvs } = await client.call(METHODS.range, everything);
    assert.deepEqual(
      kvs.map(({ key, value }) => `${key} ${value === LONG ? "whole" : value.length}`),
      WHOLE,
    );
  });

  test("[H2-10] replies arrive complete through flow-control windows of 1 and 100 bytes", async () => {
    for (const [initialWindowSize, request] of [
      [1, { ...everything, keysOnly: true }],
      [100, { ...everything, limit: 1 }],
    ] as const) {
      const session = connectHttp2(`http://${endpoint}`, { settings: { initialWindowSize } });
      const stream = session.request({
        ":method": "POST",
        ":path": METHODS.range.path,
        "content-type": "application/grpc",
      });
      stream.end(Buffer.from(message(METHODS.range.request, request)));
      const parts: Buffer[] = [];
      stream.on("data", (part: Buffer) => parts.push(part));
      const [trailers] = (await once(stream, "trailers")) as [Record<string, string>];
      assert.equal(trailers["grpc-status"], "0");
      assert.ok(longKeys(Buffer.concat(parts)).length > 0);
      session.destroy();
    }
  });

  test("[H2-4] a paused stream does not block other streams and completes when resumed", async () => {
    const slow = new RawClient(endpoint);
    const stream = slow.open(METHODS.range.path);
    stream.end(Buffer.from(message(METHODS.range.request, everything)));
    await once(stream, "response");
    const parts: Buffer[] = [];
    stream.once("data", (part: Buffer) => {
      parts.push(part);
      stream.pause();
    });
    await once(stream, "pause");
    for (let at = 0; at < 20; at++) {
      const { body: answer } = await slow.request(HEALTH.check.path, {}, Buffer.alloc(5));
      assert.deepEqual(answer, HEALTHY);
    }
    stream.on("data", (part: Buffer) => parts.push(part));
    stream.resume();
    await once(stream, "end");
    assert.deepEqual(longKeys(Buffer.concat(parts)), WHOLE);
    slow.close();
  });

  test("[H2-10] memory stays bounded when a client requests 2,000 large ranges and never reads", async () => {
    const request = message(METHODS.range.request, everything);
    const rangeCall = (at: number): Buffer =>
      Buffer.concat([
        by.headers(2 * at + 1, by.grpcCall(METHODS.range.path)),
        by.data(2 * at + 1, request, FLAG.endStream),
      ]);
    const socket = await raw(by.settings([4, 0x7fff_ffff]), by.windowUpdate(0, 0x7fff_0000));
    socket.pause();
    const before = process.memoryUsage().arrayBuffers;
    for (let at = 0; at < 2_000 && !socket.destroyed; at++) socket.write(rangeCall(at));
    for (let at = 0; at < 200; at++) {
      await client.call(HEALTH.check, {});
      const held = process.memoryUsage().arrayBuffers - before;
      assert.ok(held < 700 << 20, `${held >> 20} MiB are held`);
    }
    socket.destroy();
  });

  test("[H2-10] one connection serves 5,000 concurrent streams", async () => {
    const many = new RawClient(endpoint);
    const streams: ClientHttp2Stream[] = [];
    for (let at = 0; at < 5_000; at++) {
      const stream = many.open(HEALTH.watch.path);
      stream.write(Buffer.from(message(HEALTH.watch.request, {})));
      streams.push(stream);
    }
    for (const stream of streams) {
      // The client emits partial frames, so collect data until the message is complete.
      let received = Buffer.alloc(0);
      stream.on("data", (part: Buffer) => (received = Buffer.concat([received, part])));
      while (received.length < HEALTHY.length) await once(stream, "data");
      assert.deepEqual(received, HEALTHY);
    }
    const closed = Promise.all(streams.map((stream) => once(stream, "close")));
    for (const stream of streams) stream.close(8);
    await closed;
    const { body: answer } = await many.request(HEALTH.check.path, {}, Buffer.alloc(5));
    assert.deepEqual(answer, HEALTHY);
    many.close();
  });

  test("[H2-8] a request sent one byte at a time gets its reply", async () => {
    const socket = await raw();
    socket.setNoDelay(true);
    const received: Buffer[] = [];
    socket.on("data", (part: Buffer) => received.push(part));
    const request = Buffer.concat([
      by.settings(),
      by.headers(1, by.grpcCall(HEALTH.check.path)),
      by.data(1, Buffer.alloc(5), FLAG.endStream),
    ]);
    for (const byte of request)
      await new Promise<void>((sent) => socket.write(Buffer.from([byte]), () => sent()));
    const answered = (): boolean =>
      framesOf(Buffer.concat(received)).some(
        ({ type, flags }) => type === FRAME.headers && (flags & FLAG.endStream) !== 0,
      );
    while (!answered()) await once(socket, "data");
    const content = framesOf(Buffer.concat(received)).find(({ type }) => type === FRAME.data);
    assert.deepEqual(content?.payload, HEALTHY);
    socket.destroy();
  });

  test("[H2-3] on a protocol error, the server sends GOAWAY before it closes the connection", async () => {
    const socket = await raw(by.settings(), by.data(0, [1]));
    const parts: Buffer[] = [];
    socket.on("data", (part: Buffer) => parts.push(part));
    await once(socket, "close");
    const last = framesOf(Buffer.concat(parts)).at(-1);
    assert.equal(last?.type, FRAME.goAway);
    assert.equal(last?.payload.readUInt32BE(4), 1);
  });

  test("[H2-10] curl can make a call with --http2-prior-knowledge", { skip: noCurl }, async () => {
    const { stdout } = await run(
      "curl",
      [
        ...["-sS", "--http2-prior-knowledge", "-i", "--data-binary", `@${body}`],
        ...["-H", "content-type: application/grpc", "-H", "te: trailers", "--max-time", "20"],
        `http://${endpoint}${HEALTH.check.path}`,
      ],
      { encoding: "latin1", timeout: 120_000 },
    );
    assert.match(stdout, /^HTTP\/2 200 \r\ncontent-type: application\/grpc\r\n/);
    assert.ok(stdout.includes(HEALTHY.toString("latin1")), JSON.stringify(stdout));
    assert.match(stdout, /grpc-status: 0\r\n/);
  });

  test(
    "[H2-10] nghttp can make a call with priorities, padding and a header table of size 0",
    { skip: noNghttp },
    async () => {
      const { stdout } = await run(
        "nghttp",
        [
          ...["-v", "--padding=100", "--header-table-size=0", "-d", body, "-t", "20"],
          ...["-H", "content-type: application/grpc", "-H", "te: trailers"],
          `http://${endpoint}${HEALTH.check.path}`,
        ],
        { encoding: "latin1", timeout: 120_000 },
      );
      assert.match(stdout, /:status: 200/);
      assert.match(stdout, /grpc-status: 0/);
      assert.doesNotMatch(stdout, /(?<!NO_)ERROR|RST_STREAM/);
    },
  );

  test(
    "[H2-10] all 4,000 calls from h2load succeed (4 connections, 100 concurrent streams each)",
    { skip: noH2load },
    async () => {
      const { stdout } = await run(
        "h2load",
        [
          ...["-n", "4000", "-c", "4", "-m", "100", "-d", body],
          ...["-H", "content-type: application/grpc", "-H", "te: trailers"],
          `http://${endpoint}${HEALTH.check.path}`,
        ],
        { timeout: 240_000 },
      );
      assert.match(stdout, /4000 done, 4000 succeeded, 0 failed, 0 errored, 0 timeout/);
    },
  );
});
