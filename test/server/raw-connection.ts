/** A TCP connection that sends any bytes, from any loopback address. */
import { connect, type Socket } from "node:net";
import { toArray } from "../../src/base/bytes.ts";
import { FrameReader, FrameWriter } from "../../src/wire/native/framing.ts";
import {
  clientCodec,
  type ClientMessage,
  MAGIC,
  serverCodec,
  type ServerMessage,
} from "../../src/wire/native/messages.ts";

/** Other systems have only the address 127.0.0.1. */
export const oneAddress: string | false = process.platform !== "linux" && "needs Linux";

export function nativeFrames(...messages: readonly ClientMessage[]): Buffer {
  const writer = new FrameWriter(clientCodec, Infinity);
  for (const message of messages) writer.add(message);
  return Buffer.from(writer.take());
}

export function nativeStart(...messages: readonly ClientMessage[]): Buffer {
  return Buffer.concat([toArray(MAGIC), nativeFrames(...messages)]);
}

export class RawConnection {
  readonly socket: Socket;
  readonly closed: Promise<void>;
  readonly #parts: Buffer[] = [];

  /** `server` is `HOST:PORT`. The connection reads nothing until `read` is called. */
  constructor(server: string, bytes: Uint8Array | string, localAddress = "127.0.0.1") {
    const port = Number(server.split(":").at(-1));
    this.socket = connect({ port, host: "127.0.0.1", localAddress, noDelay: true });
    this.closed = new Promise((resolve) => this.socket.once("close", () => resolve()));
    this.socket.on("error", () => {}).write(bytes);
  }

  read(): this {
    this.socket.on("data", (part: Buffer) => this.#parts.push(part));
    return this;
  }

  get received(): Buffer {
    return Buffer.concat(this.#parts);
  }

  /** Returns the received messages of the native protocol that have this kind. */
  messages<K extends ServerMessage["kind"]>(kind: K): Extract<ServerMessage, { kind: K }>[] {
    const all: ServerMessage[] = [];
    const reader = new FrameReader(serverCodec, Infinity);
    reader.push(this.received);
    reader.take((message) => all.push(message) > 0);
    return all.filter((each): each is Extract<ServerMessage, { kind: K }> => each.kind === kind);
  }
}
