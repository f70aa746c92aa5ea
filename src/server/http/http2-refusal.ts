/**
 * Refuses HTTP/2 on a server whose etcd API is off. Only gRPC needs HTTP/2, and Node's parser for it
 * is native code that any caller could reach.
 *
 * Invariants:
 * - I1 No input reaches `node:http2`. The first request gets a fixed reply, and the connection ends.
 * - I2 A gRPC client gets UNIMPLEMENTED, with the name of the flag. Any other client gets status 505.
 *
 * Source: RFC 9113, §3.4 and §6; RFC 7541, §6.2.2.
 */
import type { Socket } from "node:net";
import { ETCD_API_OFF } from "../grpc/etcd-statuses.ts";
import { FLAG, FRAME, FrameScanner, PREFACE_BYTES } from "./http2-frames.ts";

/** How long a client may take to send its request and read the reply. */
const LIFETIME_MS = 10_000;
/** Further input is not read, because reading it would take time outside the fair scheduler. */
const INPUT_BYTES_MAX: number = 64 << 10;

/** Takes over `socket`. `first` holds the bytes already read from it. */
export function refuseHttp2(socket: Socket, first: Buffer): void {
  const timer = setTimeout(() => socket.destroy(), LIFETIME_MS).unref();
  socket.once("close", () => clearTimeout(timer));
  const scanner = new FrameScanner(PREFACE_BYTES, ({ type, streamId }) => {
    if (type === FRAME.headers) socket.end(refusalOf(streamId));
  });
  const onData = (chunk: Buffer): void => {
    if (!socket.writableEnded) scanner.scan(chunk);
    if (socket.bytesRead > INPUT_BYTES_MAX) socket.pause();
  };
  socket.write(frame(FRAME.settings, 0, 0, Buffer.alloc(0)));
  socket.on("data", onData);
  onData(first);
}

function refusalOf(streamId: number): Buffer {
  const fields = [
    [":status", "505"],
    ["content-type", "application/grpc"],
    ["grpc-status", String(ETCD_API_OFF.code)],
    ["grpc-message", ETCD_API_OFF.message],
  ];
  // Each field is a zero byte and two literals. Each literal is shorter than 127 bytes.
  const literal = (text: string): string => String.fromCharCode(text.length) + text;
  const block = fields.map((field) => `\0${field.map(literal).join("")}`).join("");
  const goAway = Buffer.alloc(8);
  goAway.writeUInt32BE(streamId);
  return Buffer.concat([
    frame(FRAME.headers, FLAG.endStream | FLAG.endHeaders, streamId, Buffer.from(block, "latin1")),
    frame(FRAME.goAway, 0, 0, goAway),
  ]);
}

function frame(type: number, flags: number, streamId: number, payload: Buffer): Buffer {
  const header = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, 0]);
  header.writeUIntBE(payload.length, 0, 3);
  header.writeUInt32BE(streamId, 5);
  return Buffer.concat([header, payload]);
}
