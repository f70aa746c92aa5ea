/**
 * Sends malicious input. The server must reply, reject or disconnect, and keep serving other
 * clients.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as dialHttp2 } from "node:http2";
import { connect as dial } from "node:net";
import { after, before, describe, test } from "node:test";
import { SEED } from "../../support/effort.ts";
import { toArray, type Bytes } from "../../../src/base/bytes.ts";
import { prng, type Prng } from "../../../src/base/prng.ts";
import { startServer, type RunningServer } from "../../../src/server/index.ts";
import { MAINTENANCE, CLUSTER } from "../../../src/wire/etcd/cluster.ts";
import { ELECTION, LOCK } from "../../../src/wire/etcd/concurrency.ts";
import { toJson } from "../../../src/server/etcd/json.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import { frame } from "../../../src/server/grpc/framing.ts";
import { MAGIC } from "../../../src/wire/native/messages.ts";
import type { Message } from "../../../src/wire/protobuf.ts";
import * as by from "../http2/frames.ts";
import { until } from "../../support/until.ts";
import { GrpcClient, RawClient } from "./grpc-client.ts";
import { randomMessage } from "./random-messages.ts";

const SHAPES = [METHODS, MAINTENANCE, CLUSTER, LOCK, ELECTION].flatMap((each) =>
  Object.values(each),
);
/** A sample of gateway paths, plus one that does not exist. */
const PATHS = [
  ...["kv/range", "kv/put", "kv/txn", "kv/deleterange", "watch", "lease/keepalive", "lease/grant"],
  ...["maintenance/alarm", "election/observe", "maintenance/status", "none", "cluster/member/add"],
];

describe("Hostile clients", { timeout: 480_000 }, () => {
  let server: RunningServer;
  let client: GrpcClient;
  let endpoint: string;
  before(async () => {
    server = await startServer({ listen: "127.0.0.1:0", etcdApi: true, quotaBytes: 8 << 20 });
    endpoint = server.url.replace("quorate://", "");
    client = new GrpcClient(endpoint);
  });
  after(async () => {
    client.close();
    await server.close();
  });

  /** Asserts that the server still serves a well-behaved client. */
  async function assertServing(what: string): Promise<void> {
    const { kvs } = await client.call(METHODS.range, { key: "alive" as Bytes });
    assert.deepEqual(kvs, [], what);
  }

  test(`[HST-1] gRPC calls with random or corrupt messages end with a status (seed ${SEED})`, async () => {
    const random = prng(SEED);
    const raw = new RawClient(endpoint);
    for (let round = 0; round < 600; round++) {
      const shape = SHAPES[random.below(SHAPES.length)] as (typeof SHAPES)[number];
      const request = shape.request as unknown as Message<object>;
      const body = Buffer.from(frame(request, randomMessage(request, random, 4)));
      if (random.chance(1, 2)) corrupt(body, random);
      const stream = raw.open(shape.path, { "grpc-timeout": "20m" });
      stream.on("error", () => {});
      stream.resume();
      stream.end(body);
      await once(stream, "close");
    }
    raw.close();
    await assertServing("random messages");
  });

  test(`[HST-2] requests with random or corrupt JSON get an HTTP status (seed ${SEED})`, async () => {
    const random = prng(SEED);
    for (let round = 0; round < 300; round++) {
      const shape = SHAPES[random.below(SHAPES.length)] as (typeof SHAPES)[number];
      const request = shape.request as unknown as Message<object>;
      const body = Buffer.from(JSON.stringify(toJson(request, randomMessage(request, random, 4))));
      if (random.chance(1, 2) && body.length > 0) corrupt(body, random);
      const answer = await fetch(`http://${endpoint}/v3/${PATHS[random.below(PATHS.length)]}`, {
        method: "POST",
        headers: { "grpc-timeout": "20m" },
        body,
      });
      assert.ok([200, 400, 403, 404, 412, 429, 500, 501, 504].includes(answer.status));
      await answer.text();
    }
    await assertServing("random JSON");
  });

  test(
    "[HST-2] an unterminated JSON string is refused in linear time",
    { timeout: 30_000 },
    async () => {
      const body = `[1111111111111111,"${'\\"'.repeat(1_000_000)}`;
      const answer = await fetch(`http://${endpoint}/v3/kv/range`, { method: "POST", body });
      assert.equal(answer.status, 400);
    },
  );

  test("[HST-3] a path that names a property of every object is not found", async () => {
    const session = dialHttp2(`http://${endpoint}`);
    for (const path of ["__proto__", "constructor", "toString"]) {
      // With the scheme `http`, Node itself refuses a path that does not start with a slash.
      const stream = session.request({ ":scheme": "other", ":path": path }).resume();
      const [headers] = (await once(stream, "response")) as [Record<string, unknown>];
      assert.equal(headers[":status"], 404, path);
    }
    session.close();
  });

  test(`[HST-3] the server survives connections that send garbage or close mid-request (seed ${SEED})`, async () => {
    const random = prng(SEED);
    const starts = [
      "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
      "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 50\r\n\r\n",
      "POST /v3/watch HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n",
      "GET /metrics HTTP/1.1\r\n\r\n",
      "GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
      "CONNECT a:1 HTTP/1.1\r\n\r\n",
      "\0",
      "",
    ];
    for (let round = 0; round < 200; round++) {
      const socket = dial(Number(endpoint.split(":")[1]), "127.0.0.1");
      socket.on("error", () => {});
      await once(socket, "connect");
      socket.resume();
      const noise = Buffer.from(Array.from({ length: random.below(200) }, () => random.below(256)));
      socket.write(Buffer.concat([Buffer.from(starts[random.below(starts.length)] ?? ""), noise]));
      await new Promise((resolve) => setImmediate(resolve));
      if (random.chance(1, 2)) socket.destroy();
      else socket.end();
    }
    await assertServing("nonsense");
  });

  /**
   * Returns the path and message of a gRPC call. The call is a watch if `at` is even, and a lock
   * request otherwise.
   */
  function callFor(at: number): readonly [path: string, message: Uint8Array] {
    const key = `reset/${at}` as Bytes;
    return at % 2 === 0
      ? [METHODS.watch.path, frame(METHODS.watch.request, { create: { key } })]
      : [LOCK.lock.path, frame(LOCK.lock.request, { name: key })];
  }

  test("[HST-4] calls that are reset immediately leave no watches behind", async () => {
    for (let round = 0; round < 2; round++) {
      const raw = new RawClient(endpoint);
      for (let at = 0; at < 500; at++) {
        const [path, message] = callFor(at);
        const stream = raw.open(path);
        stream.on("error", () => {});
        stream.write(message);
        stream.close(8);
        if (at % 100 === 0) await new Promise((resolve) => setImmediate(resolve));
      }
      await assertServing("resets");
      assert.equal(raw.session.destroyed, false);
      raw.close();
    }
    while (server.driver.status().watchers > 0) await assertServing("watches are gone");
  });

  test("[HST-4] the server closes a connection that floods it with stream resets", async () => {
    const socket = dial(Number(endpoint.split(":")[1]), "127.0.0.1");
    socket.on("error", () => {});
    const parts: Buffer[] = [];
    socket.on("data", (part: Buffer) => parts.push(part));
    socket.write(Buffer.concat([by.PREFACE, by.settings()]));
    for (let at = 0; at < 30_000 && !socket.destroyed; at++) {
      const [path, message] = callFor(at);
      const id = 2 * at + 1;
      socket.write(
        Buffer.concat([
          by.headers(id, by.grpcCall(path)),
          by.data(id, message),
          by.rstStream(id, 8),
        ]),
      );
      if (at % 1_000 === 0) await assertServing("a flood of resets");
    }
    if (!socket.destroyed) await new Promise((resolve) => socket.once("close", resolve));
    const last = by.framesOf(Buffer.concat(parts)).at(-1);
    assert.equal(last?.type, 7);
    assert.equal(last?.payload.readUInt32BE(4), 11);
    assert.equal(String(last?.payload.subarray(8)), "too many stream resets");
    while (server.driver.status().watchers > 0) await assertServing("watches are gone");
  });

  test("[HST-7] a client cannot evade the limit on stream resets by reconnecting", async () => {
    const own = await startServer({ listen: "127.0.0.1:0", etcdApi: true });
    const [path] = callFor(0);
    let reset = 0;
    const began = performance.now();
    /**
     * Resets 1,000 calls, which one connection may do. Reports whether the server closed the
     * connection.
     */
    const flood = async (): Promise<boolean> => {
      const socket = dial(Number(new URL(own.url).port), "127.0.0.1");
      socket.on("error", () => {});
      const parts: Buffer[] = [];
      socket.on("data", (part: Buffer) => parts.push(part));
      socket.write(Buffer.concat([by.PREFACE, by.settings()]));
      for (let at = 0; at < 10 && !socket.destroyed; at++) {
        const calls = Array.from({ length: 100 }, (_, call) => {
          const id = 2 * (100 * at + call) + 1;
          const head = by.headers(id, by.grpcCall(path));
          return Buffer.concat([head, by.rstStream(id, 8)]);
        });
        reset += calls.length;
        socket.write(Buffer.concat(calls));
        await new Promise((resolve) => setImmediate(resolve));
      }
      socket.write(by.ping());
      const isAnswered = (): boolean =>
        by.framesOf(Buffer.concat(parts)).some(({ type, flags }) => type === 6 && flags === 1);
      await until(
        () => socket.destroyed || isAnswered(),
        () => "the server neither acknowledged the ping nor closed the connection",
      );
      const ended = socket.destroyed;
      socket.destroy();
      return ended;
    };
    const ended: boolean[] = [];
    for (let at = 0; at < 50 && !ended.includes(true); at++) ended.push(await flood());
    const regained = (2 * (performance.now() - began)) | 0;
    assert.ok(!ended.slice(0, 20).includes(true));
    // The server's allowance for stream resets refills over time. On a slow machine, the client may
    // never use it up.
    if (reset > 20_000 + regained) assert.ok(ended.includes(true), `${reset} resets`);
    await own.close();
  });

  test("[HST-6] a connection buffers at most 64 MiB of incomplete messages", async () => {
    const raw = new RawClient(endpoint);
    const begun = Buffer.alloc((1 << 20) + 5);
    begun.writeUInt32BE((1 << 20) + 100, 1);
    const statuses: string[] = [];
    const streams = Array.from({ length: 70 }, () => {
      const stream = raw.open(METHODS.put.path);
      stream.on("error", () => {});
      stream.on("response", (headers) => statuses.push(String(headers["grpc-status"])));
      stream.write(begun);
      return stream;
    });
    while (statuses.length < 6) await assertServing("unfinished messages");
    assert.deepEqual(new Set(statuses), new Set(["8"]));
    for (const stream of streams) stream.close(8);
    const stream = raw.open(METHODS.range.path);
    stream.end(Buffer.from(frame(METHODS.range.request, { key: "alive" as Bytes })));
    const [trailers] = (await once(stream.resume(), "trailers")) as [Record<string, string>];
    assert.equal(trailers["grpc-status"], "0", "cancelled calls must not count toward the limit");
    raw.close();
  });

  test("[GRPC-12] a burst of 2,500 watch requests is processed over several event-loop turns", async () => {
    const total = 2_500;
    const { path, request } = METHODS.watch;
    const creates = Array.from({ length: total }, (_, at) =>
      frame(request, { create: { key: `k${at}` as Bytes } }),
    );
    const raw = new RawClient(endpoint);
    const stream = raw.open(path);
    stream.on("error", () => {});
    stream.resume();
    const before = server.driver.status().watchers;
    stream.write(Buffer.concat(creates));
    // The number of open watches after each event-loop turn.
    const seen = new Set<number>();
    for (let opened = 0; opened < total;) {
      await new Promise((resolve) => setImmediate(resolve));
      opened = server.driver.status().watchers - before;
      seen.add(opened);
    }
    assert.ok(seen.size > 3, `only ${[...seen].join(", ")} were seen`);
    raw.close();
    await assertServing("many watches at once");
  });

  for (const [protocol, invalidBytes] of [
    ["HTTP/2", Buffer.concat([by.PREFACE, by.settings(), by.data(0, [1])])],
    ["native", Buffer.concat([toArray(MAGIC), Buffer.alloc(8, 0xff)])],
  ] as const)
    test(`[HST-8] if a client keeps sending after a protocol error, the server stops reading and disconnects (${protocol})`, async () => {
      const port = Number(endpoint.split(":")[1]);
      const socket = dial({ port, host: "127.0.0.1", allowHalfOpen: true });
      socket.on("error", () => {});
      socket.resume();
      socket.write(invalidBytes);
      await once(socket, "end");
      let taken = 0;
      const mebibyte = Buffer.alloc(1 << 20);
      for (let at = 0; at < 128; at++)
        socket.write(mebibyte, (error) => {
          if (error === undefined || error === null) taken++;
        });
      await new Promise((resolve) => socket.once("close", resolve));
      // The kernel's socket buffers hold a few tens of MiB at most.
      assert.ok(taken < 64, `${taken} MiB were accepted`);
      await assertServing("after the end");
    });

  test("[HST-5] 500 connections that stall during protocol detection do not block other clients", async () => {
    const sockets = Array.from({ length: 500 }, (_, at) => {
      const socket = dial(Number(endpoint.split(":")[1]), "127.0.0.1");
      socket.on("error", () => {});
      if (at % 2 === 0) socket.write("P");
      return socket;
    });
    await Promise.all(sockets.map((socket) => once(socket, "connect")));
    for (let at = 0; at < 50; at++) await assertServing("silent connections");
    for (const socket of sockets) socket.destroy();
  });
});

/** Overwrites up to four random bytes. */
function corrupt(bytes: Buffer, random: Prng): void {
  for (let times = 1 + random.below(4); times > 0; times--)
    bytes[random.below(bytes.length)] = random.below(256);
}
