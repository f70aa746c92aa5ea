/** Builds and parses HTTP/2 frames, for tests that no real client would run. */
import { FLAG, FRAME } from "../../../src/server/http/http2-frames.ts";

type HeaderField = readonly [name: string, value: string];
type Octets = Uint8Array | readonly number[];

export const PREFACE: Buffer = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

export function frame(type: number, flags: number, stream: number, payload: Octets = []): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, Buffer.from(payload)]);
}

function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export const grpcCall = (path: string): readonly HeaderField[] => [
  [":method", "POST"],
  [":scheme", "http"],
  [":path", path],
  [":authority", "localhost"],
  ["content-type", "application/grpc"],
];

/** Encodes fields as HPACK literals. Names and values must be shorter than 127 bytes. */
export function encodeBlock(fields: readonly HeaderField[]): Buffer {
  const literal = (text: string): string => String.fromCharCode(text.length) + text;
  return Buffer.from(fields.map(([name, value]) => `\0${literal(name)}${literal(value)}`).join(""));
}

export function headers(
  stream: number,
  fields: readonly HeaderField[],
  flags: number = FLAG.endHeaders,
): Buffer {
  return frame(FRAME.headers, flags, stream, encodeBlock(fields));
}

export const data = (stream: number, payload: Octets, flags = 0): Buffer =>
  frame(FRAME.data, flags, stream, payload);
export const settings = (...pairs: readonly (readonly [number, number])[]): Buffer =>
  frame(
    FRAME.settings,
    0,
    0,
    Buffer.concat(pairs.map(([id, value]) => Buffer.from([id >>> 8, id, ...u32(value)]))),
  );
export const windowUpdate = (stream: number, by: number): Buffer =>
  frame(FRAME.windowUpdate, 0, stream, u32(by));
export const rstStream = (stream: number, code: number): Buffer =>
  frame(FRAME.rstStream, 0, stream, u32(code));
export const ping = (): Buffer => frame(FRAME.ping, 0, 0, Buffer.alloc(8, 7));

/** Parses `bytes` into frames. */
export function framesOf(bytes: Uint8Array): Frame[] {
  const frames: Frame[] = [];
  const buffer = Buffer.from(bytes);
  for (let at = 0; at + 9 <= buffer.length;) {
    const end = at + 9 + buffer.readUIntBE(at, 3);
    frames.push({
      type: buffer.readUInt8(at + 3),
      flags: buffer.readUInt8(at + 4),
      stream: buffer.readUInt32BE(at + 5),
      payload: buffer.subarray(at + 9, end),
    });
    at = end;
  }
  return frames;
}
