/** Floods, stalls and mutations that a caller without credentials can send to a server. */
import { type Bytes, utf8 } from "../../../src/base/bytes.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { toJson } from "../../../src/server/etcd/json.ts";
import { frame } from "../../../src/server/grpc/framing.ts";
import { HEALTH } from "../../../src/server/grpc/health-messages.ts";
import { FLAG } from "../../../src/server/http/http2-frames.ts";
import { AUTH } from "../../../src/wire/etcd/auth.ts";
import { CLUSTER, MAINTENANCE } from "../../../src/wire/etcd/cluster.ts";
import { ELECTION, LOCK } from "../../../src/wire/etcd/concurrency.ts";
import { METHODS } from "../../../src/wire/etcd/messages.ts";
import type { ClientMessage } from "../../../src/wire/native/messages.ts";
import type { Message } from "../../../src/wire/protobuf.ts";
import { randomMessage } from "../../server/etcd/random-messages.ts";
import * as by from "../../server/http2/frames.ts";
import { nativeStart } from "../../server/raw-connection.ts";
import { mutate } from "../../store/fuzz/inputs.ts";

export interface Attack {
  readonly connections: number;
  /** If true, the attacker does not read. */
  readonly stalls?: boolean;
  /** The bytes of one connection. */
  readonly bytes: Buffer | ((random: Prng) => Buffer);
}

const key = utf8("k");
const text = (length: number): Bytes => "a".repeat(length) as Bytes;
const times = <T>(count: number, each: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => each(at));
const repeated = (bytes: Uint8Array | string, count: number): Buffer =>
  Buffer.alloc(bytes.length * count, bytes);
const get = (path: string, more = ""): string => `GET ${path} HTTP/1.1\r\nHost: x\r\n${more}\r\n`;
const postHead = (path: string, more: string): string =>
  `POST ${path} HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n${more}\r\n\r\n`;
const post = (path: string, body: string): Buffer =>
  Buffer.from(postHead(path, `Content-Length: ${Buffer.byteLength(body)}`) + body);
const inTinyChunks = (path: string): Buffer =>
  Buffer.from(postHead(path, "Transfer-Encoding: chunked") + "1\r\n[\r\n".repeat(100_000));
const http2 = (...frames: readonly Buffer[]): Buffer =>
  Buffer.concat([by.PREFACE, by.settings([4, 0]), ...frames]);

/** Returns the frames of the gRPC call with the number `at`. */
function call(at: number, path: string, body: Uint8Array, flags = 0): Buffer {
  const parts = times(Math.ceil(body.length / 16_000), (part) =>
    by.data(2 * at + 1, body.subarray(16_000 * part, 16_000 * (part + 1))),
  );
  const end = flags === 0 ? [] : [by.data(2 * at + 1, [], flags)];
  return Buffer.concat([by.headers(2 * at + 1, by.grpcCall(path)), ...parts, ...end]);
}

const SHAPES = [METHODS, MAINTENANCE, CLUSTER, LOCK, ELECTION, AUTH].flatMap(
  (each) => Object.values(each) as { readonly path: string; readonly request: unknown }[],
) as readonly { readonly path: string; readonly request: Message<object> }[];
const JSON_ROUTES = [
  ["kv/range", METHODS.range],
  ["kv/txn", METHODS.txn],
  ["watch", METHODS.watch],
  ["lease/grant", METHODS.leaseGrant],
  ["lock/lock", LOCK.lock],
  ["cluster/member/add", CLUSTER.add],
] as readonly (readonly [string, unknown])[] as readonly (readonly [
  string,
  (typeof SHAPES)[number],
])[];
const NATIVE: readonly ClientMessage[] = [
  { kind: "hello", program: "stranger", version: "2" },
  { kind: "request", id: 1, request: { kind: "range", key, minModRevision: -1 }, forward: true },
  { kind: "request", id: 2, request: { kind: "run", procedure: "p", args: text(20_000) } },
  { kind: "request", id: 3, request: { kind: "auth", order: { kind: "disable" } } },
  { kind: "watchOpen", id: 4, request: { key } },
  { kind: "snapshotOpen", id: 5 },
  { kind: "order", id: 6, order: { kind: "remove", id: 1 } },
  { kind: "ping" },
];

function mutated(make: (random: Prng) => Buffer): Attack {
  const bytes = (random: Prng): Buffer => {
    const valid = make(random);
    if (random.chance(2, 3)) mutate(random, valid);
    return valid;
  };
  return { connections: 40, bytes };
}

/** `asset` is the path of the console's script. */
export function attacksOn(asset: string): Readonly<Record<string, Attack>> {
  const put = { kind: "put", key, value: text(4_000_000) } as const;
  const assetCall = [
    [":method", "GET"],
    [":scheme", "http"],
    [":authority", "x"],
    [":path", asset],
  ] as const;
  const guess = (random: Prng) => ({
    user: random.pick(["root", `u${random.u32()}`]),
    password: `${random.u32()}`,
  });
  return {
    "idle connections": { connections: 400, bytes: nativeStart() },
    "unfinished native frames": {
      connections: 40,
      bytes: nativeStart({ kind: "request", id: 1, request: put }).subarray(0, -1),
    },
    "native requests": {
      connections: 50,
      stalls: true,
      bytes: nativeStart(
        ...times(5_000, (id): ClientMessage => ({
          kind: "request",
          id,
          request: { kind: "range", key },
          forward: true,
        })),
      ),
    },
    "native watches": {
      connections: 20,
      bytes: nativeStart(
        ...times(200, (id): ClientMessage => ({
          kind: "watchOpen",
          id,
          request: { key: text(15_000) },
        })),
      ),
    },
    "native snapshots": {
      connections: 20,
      bytes: nativeStart(...times(20_000, (id): ClientMessage => ({ kind: "snapshotOpen", id }))),
    },
    "native logins": {
      connections: 100,
      bytes: (random) => nativeStart({ kind: "authenticate", ...guess(random) }),
    },
    "HTTP logins": {
      connections: 50,
      bytes: (random) =>
        Buffer.concat(times(5, () => post("/v1/login", JSON.stringify(guess(random))))),
    },
    "unread assets": { connections: 50, stalls: true, bytes: repeated(get(asset), 1_000) },
    "pipelined metrics": { connections: 20, bytes: repeated(get("/metrics"), 5_000) },
    "pipelined probes": { connections: 50, bytes: repeated(get("/readyz"), 5_000) },
    "pipelined tokens": {
      connections: 20,
      bytes: (random) =>
        Buffer.from(
          times(
            500,
            () =>
              get("/v1", `Authorization: Bearer ${random.u32()}\r\n`) +
              get("/v1", `Authorization: ${random.u32()}\r\n`).replace(
                "GET /v1",
                "POST /v3/kv/range",
              ),
          ).join(""),
        ),
    },
    "bad escapes": { connections: 20, bytes: repeated(get(`/?${"%ff&".repeat(4_000)}`), 10) },
    "refused requests behind an open one": {
      connections: 100,
      bytes: Buffer.concat([post("/v3/watch", "{}"), repeated(get("/", "Expect: a\r\n"), 150)]),
    },
    "unfinished headers": {
      connections: 200,
      bytes: Buffer.from(`GET / HTTP/1.1\r\nA: ${text(16_000)}`),
    },
    "tiny chunks": {
      connections: 30,
      bytes: (random) =>
        inTinyChunks(random.pick(["/v1/login", "/v3/kv/put", "/v3/watch", "/livez"])),
    },
    "large JSON": {
      connections: 20,
      bytes: post("/v3/kv/txn", `{"compare":[${"{},".repeat(900_000)}{}]}`),
    },
    "JSON watches": {
      connections: 20,
      stalls: true,
      bytes: post("/v3/watch", '{"create_request":{}}'.repeat(50_000)),
    },
    "large gRPC": {
      connections: 20,
      bytes: http2(
        call(
          0,
          METHODS.txn.path,
          frame(METHODS.txn.request, { compare: times(500_000, () => ({})) }),
          FLAG.endStream,
        ),
      ),
    },
    "unread gRPC streams": {
      connections: 30,
      stalls: true,
      bytes: http2(
        ...times(400, (at) =>
          call(at, HEALTH.watch.path, repeated(frame(HEALTH.watch.request, {}), 500)),
        ),
      ),
    },
    "gRPC keep-alives": {
      connections: 20,
      bytes: http2(
        ...times(50, (at) =>
          call(
            at,
            METHODS.leaseKeepAlive.path,
            repeated(frame(METHODS.leaseKeepAlive.request, {}), 3_000),
          ),
        ),
      ),
    },
    "unread assets over HTTP/2": {
      connections: 20,
      stalls: true,
      bytes: http2(
        ...times(400, (at) => by.headers(2 * at + 1, assetCall, FLAG.endHeaders | FLAG.endStream)),
      ),
    },
    "mutated native messages": mutated((random) =>
      nativeStart(...times(10, () => random.pick(NATIVE))),
    ),
    "mutated gRPC": mutated((random) =>
      http2(
        ...times(10, (at) => {
          const { path, request } = random.pick(SHAPES);
          return call(at, path, frame(request, randomMessage(request, random, 4)), FLAG.endStream);
        }),
      ),
    ),
    "mutated JSON": mutated((random) => {
      const [path, { request }] = random.pick(JSON_ROUTES);
      return post(
        `/v3/${path}`,
        JSON.stringify(toJson(request, randomMessage(request, random, 4))),
      );
    }),
  };
}
