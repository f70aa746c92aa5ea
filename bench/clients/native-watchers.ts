/**
 * Opens many watchers of one key over the native protocol, without the SDK. As in the etcd client,
 * messages are counted but not decoded, because real watchers would each run in their own process.
 */
import { connect, type Socket } from "node:net";
import { toArray, type Bytes } from "../../src/base/bytes.ts";
import { FrameWriter } from "../../src/wire/native/framing.ts";
import {
  clientCodec,
  MAGIC,
  REQUEST_FRAME_BYTES_MAX,
  WATCH_WINDOW,
  type ClientMessage,
} from "../../src/wire/native/messages.ts";
import { KEY, WATCH_CONNECTIONS, WATCHERS } from "../workload.ts";
import type { Job } from "./closed-loop.ts";

const PER_CONNECTION = WATCHERS / WATCH_CONNECTIONS;
/**
 * Each watcher sends an acknowledgement after this many batches of events, well before the server
 * would stop sending.
 */
const ACKNOWLEDGED_EVERY = WATCH_WINDOW / 2;

export interface Watchers {
  /** Resolves when every watcher has received one more message. */
  all(): Promise<void>;
  close(): void;
}

export async function openWatchers({ host, port }: Job): Promise<Watchers> {
  let received = 0;
  let rounds = 0;
  let onAllReceived: () => void = () => {};
  const sockets: Socket[] = [];
  const all = (): Promise<void> =>
    new Promise((done) => {
      received = 0;
      onAllReceived = done;
    });
  // The server sends one hello per connection, then one confirmation per watch.
  const opened = all();
  received = -WATCH_CONNECTIONS;
  for (let at = 0; at < WATCH_CONNECTIONS; at++) {
    const socket = connect(port, host);
    sockets.push(socket);
    countFrames(socket, () => {
      if (++received === WATCHERS) onAllReceived();
    });
    socket.write(toArray(MAGIC));
    socket.write(
      encodePerWatch((id) => ({ kind: "watchOpen", id, request: { key: KEY as Bytes } })),
    );
  }
  await opened;
  const acknowledgements = encodePerWatch((id) => ({
    kind: "watchTaken",
    id,
    batches: ACKNOWLEDGED_EVERY,
  }));
  return {
    all: () => {
      if (rounds++ % ACKNOWLEDGED_EVERY === ACKNOWLEDGED_EVERY - 1)
        for (const socket of sockets) socket.write(acknowledgements);
      return all();
    },
    close: () => sockets.forEach((socket) => socket.destroy()),
  };
}

/** Encodes one message for each watch of a connection. */
function encodePerWatch(of: (id: number) => ClientMessage): Uint8Array {
  const writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
  for (let id = 1; id <= PER_CONNECTION; id++) writer.add(of(id));
  return writer.take();
}

function countFrames(socket: Socket, each: () => void): void {
  let rest: Buffer = Buffer.alloc(0);
  socket.on("data", (chunk: Buffer) => {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    let at = 0;
    while (rest.length - at >= 4 && rest.length - at >= 4 + rest.readUInt32BE(at)) {
      at += 4 + rest.readUInt32BE(at);
      each();
    }
    rest = rest.subarray(at);
  });
}
