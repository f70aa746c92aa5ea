/**
 * The hostile clients of `bench -- floods`. Each runs in its own process until it is killed. The
 * process sends `begun` to its parent before the first connection, and `established` when the flood
 * is at full strength.
 */
import { connect, type Socket } from "node:net";
import { Duplex } from "node:stream";
import { connect as connectHttp2 } from "node:http2";
import { connect as connectTls } from "node:tls";
import { toArray, type Bytes } from "../../src/base/bytes.ts";
import { connect as connectSdk } from "../../src/sdk/index.ts";
import { METHODS } from "../../src/wire/etcd/messages.ts";
import { frame } from "../../src/server/grpc/framing.ts";
import { FrameWriter } from "../../src/wire/native/framing.ts";
import {
  clientCodec,
  MAGIC,
  REQUEST_FRAME_BYTES_MAX,
  type ClientMessage,
} from "../../src/wire/native/messages.ts";

export type FloodKind =
  | "handshakes"
  | "resets"
  | "writes"
  | "unread"
  | "unread-grpc"
  | "watches"
  | "watches-grpc";
/** The parent process passes the job as JSON in the first argument. */
export interface FloodJob {
  readonly kind: FloodKind;
  readonly host: string;
  readonly port: number;
}
export type FloodState = "begun" | "established";

const HANDSHAKES = 1_000;
const RESET_CONNECTIONS = 4;
/** The number of calls that one socket write starts and resets. */
const RESETS_AT_ONCE = 100;
const UNREAD_CONNECTIONS = 10;
const WATCHES = 100_000;
/** One connection can have at most 65,536 watches. */
const WATCH_CONNECTIONS = 2;
const WRITES_PERIOD_MS = 5;
const WRITTEN_BYTES = 4 << 10;
const STREAM = "stream/";

const { kind, host, port } = JSON.parse(process.argv[2] ?? "") as FloodJob;
const reportState = (state: FloodState): void => void process.send?.(state);

function dial(): Socket {
  const socket = connect(port, host);
  socket.on("error", () => {});
  return socket;
}

/** Captures the TLS ClientHello that Node sends. */
function clientHello(): Promise<Buffer> {
  return new Promise((resolve) => {
    const recorder = new Duplex({
      read: () => {},
      write: (chunk: Buffer) => resolve(chunk),
    });
    connectTls({ socket: recorder, rejectUnauthorized: false }).on("error", () => {});
  });
}

/**
 * Starts TLS handshakes and never finishes them. Half stop in the middle of the ClientHello, and
 * half stop after the server's reply. Closed connections are reopened. The flood is established
 * when the server has replied to every complete ClientHello.
 */
async function floodHandshakes(): Promise<void> {
  const hello = await clientHello();
  const established = new Set<number>();
  const markEstablished = (at: number): void => {
    if (established.size === HANDSHAKES) return;
    if (established.add(at).size === HANDSHAKES) reportState("established");
  };
  const begin = (at: number): void => {
    const sendsFullHello = at % 2 === 0;
    const socket = dial();
    socket.resume();
    socket.once("connect", () => {
      socket.write(sendsFullHello ? hello : hello.subarray(0, hello.length >> 1));
      if (!sendsFullHello) markEstablished(at);
    });
    if (sendsFullHello) socket.once("data", () => markEstablished(at));
    socket.once("close", () => begin(at));
  };
  for (let at = 0; at < HANDSHAKES; at++) begin(at);
}

/** Encodes a header as an HPACK literal without indexing. */
function encodeLiteral(name: string, value: string): Buffer {
  const text = (each: string): Buffer =>
    Buffer.concat([Buffer.from([each.length]), Buffer.from(each)]);
  return Buffer.concat([Buffer.from([0]), text(name), text(value)]);
}

function http2Frame(type: number, flags: number, stream: number, payload: Uint8Array): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head[3] = type;
  head[4] = flags;
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, payload]);
}

/** Starts and resets calls as fast as the server reads them. Closed connections are reopened. */
function floodResets(): void {
  const [HEADERS, RST_STREAM, SETTINGS, END_HEADERS, CANCEL] = [1, 3, 4, 4, 8];
  const block = Buffer.concat(
    [
      [":method", "POST"],
      [":scheme", "http"],
      [":path", METHODS.watch.path],
      [":authority", host],
      ["content-type", "application/grpc"],
      ["te", "trailers"],
    ].map(([name = "", value = ""]) => encodeLiteral(name, value)),
  );
  const errorCode = Buffer.alloc(4);
  errorCode.writeUInt32BE(CANCEL);
  const begin = (): void => {
    const socket = dial();
    let stream = 1;
    socket.resume();
    const writeMore = (): void => {
      for (;;) {
        const parts: Buffer[] = [];
        for (let at = 0; at < RESETS_AT_ONCE; at++, stream += 2)
          parts.push(
            http2Frame(HEADERS, END_HEADERS, stream, block),
            http2Frame(RST_STREAM, 0, stream, errorCode),
          );
        if (socket.destroyed || !socket.write(Buffer.concat(parts))) return;
      }
    };
    socket.once("connect", () => {
      socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
      socket.write(http2Frame(SETTINGS, 0, 0, Buffer.alloc(0)));
      writeMore();
    });
    socket.on("drain", writeMore);
    socket.once("close", () => setImmediate(begin));
  };
  for (let at = 0; at < RESET_CONNECTIONS; at++) begin();
  reportState("established");
}

/** Writes keys at a steady rate to produce events for the watchers. This is not a flood. */
async function writeSteadily(): Promise<void> {
  const q = await connectSdk(`quorate://${host}:${port}`);
  const value = "x".repeat(WRITTEN_BYTES) as Bytes;
  let count = 0;
  setInterval(() => {
    const key = `${STREAM}${count++ % 10}` as Bytes;
    q.commitment.keyspace.call({ kind: "put", key, value }).catch(() => {});
  }, WRITES_PERIOD_MS);
  reportState("established");
}

/** Encodes the magic bytes of the native protocol, followed by `messages`. */
function encodeNative(messages: Iterable<ClientMessage>): Buffer {
  const writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
  for (const message of messages) writer.add(message);
  return Buffer.concat([toArray(MAGIC), writer.take()]);
}

/** Watches the keys that `writeSteadily` writes, and never reads from the connections. */
function openUnreadWatches(): void {
  const request = { key: STREAM as Bytes, end: "stream0" as Bytes, startRevision: 1 };
  const opening = encodeNative([{ kind: "watchOpen", id: 1, request }]);
  let connected = 0;
  for (let at = 0; at < UNREAD_CONNECTIONS; at++) {
    const socket = dial();
    socket.pause();
    socket.once("connect", () => {
      socket.write(opening);
      if (++connected === UNREAD_CONNECTIONS) reportState("established");
    });
  }
}

const WATCH_HEADERS = {
  ":method": "POST",
  ":path": METHODS.watch.path,
  "content-type": "application/grpc",
  te: "trailers",
} as const;

function openUnreadGrpcWatches(): void {
  let connected = 0;
  for (let at = 0; at < UNREAD_CONNECTIONS; at++) {
    const session = connectHttp2(`http://${host}:${port}`);
    session.on("error", () => {});
    const stream = session.request(WATCH_HEADERS);
    stream.on("error", () => {});
    const create = { key: STREAM as Bytes, rangeEnd: "stream0" as Bytes };
    stream.write(frame(METHODS.watch.request, { create }));
    // The stream is never read, so its flow-control window fills up.
    stream.once("response", () => {
      if (++connected === UNREAD_CONNECTIONS) reportState("established");
    });
  }
}

/** Opens 100,000 watches, each on a different key. */
function floodWatches(): void {
  const each = WATCHES / WATCH_CONNECTIONS;
  let replies = 0;
  for (let at = 0; at < WATCH_CONNECTIONS; at++) {
    const socket = dial();
    const opening = function* (): Generator<ClientMessage> {
      for (let id = 1; id <= each; id++)
        yield { kind: "watchOpen", id, request: { key: `watched/${at}/${id}` as Bytes } };
    };
    socket.once("connect", () => socket.write(encodeNative(opening())));
    let rest = Buffer.alloc(0);
    socket.on("data", (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      let cut = 0;
      for (; rest.length - cut >= 4 && rest.length - cut >= 4 + rest.readUInt32BE(cut);) {
        cut += 4 + rest.readUInt32BE(cut);
        // The server sends one hello per connection, then one message per watch.
        if (++replies === WATCHES + WATCH_CONNECTIONS) reportState("established");
      }
      rest = rest.subarray(cut);
    });
  }
}

/** Opens 100,000 watches on one stream of the etcd API. */
function floodGrpcWatches(): void {
  const session = connectHttp2(`http://${host}:${port}`, {
    settings: { initialWindowSize: 16 << 20 },
  });
  session.on("error", () => {});
  session.once("connect", () => session.setLocalWindowSize(16 << 20));
  const stream = session.request(WATCH_HEADERS);
  stream.on("error", () => {});
  let rest = Buffer.alloc(0);
  let replies = 0;
  stream.on("data", (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    let cut = 0;
    for (; rest.length - cut >= 5 && rest.length - cut >= 5 + rest.readUInt32BE(cut + 1);) {
      cut += 5 + rest.readUInt32BE(cut + 1);
      if (++replies === WATCHES) reportState("established");
    }
    rest = rest.subarray(cut);
  });
  let opened = 0;
  const writeMore = (): void => {
    while (opened < WATCHES) {
      const create = { key: `watched/${opened++}` as Bytes };
      if (!stream.write(frame(METHODS.watch.request, { create }))) return;
    }
  };
  stream.on("drain", writeMore);
  writeMore();
}

const FLOODS: Readonly<Record<FloodKind, () => void | Promise<void>>> = {
  handshakes: floodHandshakes,
  resets: floodResets,
  writes: writeSteadily,
  unread: openUnreadWatches,
  "unread-grpc": openUnreadGrpcWatches,
  watches: floodWatches,
  "watches-grpc": floodGrpcWatches,
};

process.on("disconnect", () => process.exit());
reportState("begun");
await FLOODS[kind]();
