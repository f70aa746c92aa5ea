/** Builders for HTTP/2 frames, and a server connection that records its stream events. */
import { encodeBlock } from "../../../src/server/http2/hpack-encoder.ts";
import type { HeaderField } from "../../../src/server/http2/hpack-static.ts";
import { FLAG, FRAME } from "../../../src/server/http2/frames.ts";
import { Http2Connection } from "../../../src/server/http2/connection.ts";
import type { ConnectionEvents } from "../../../src/server/http2/connection.ts";
import type { RequestHead } from "../../../src/server/http2/request-head.ts";
import type { Http2Stream, StreamEvents } from "../../../src/server/http2/stream.ts";

type Octets = Uint8Array | readonly number[];

export const PREFACE: Buffer = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

/** Builds one frame. Pass `length` to put a wrong length in the frame header. */
export function frame(
  type: number,
  flags: number,
  stream: number,
  payload: Octets = [],
  length: number = payload.length,
): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, Buffer.from(payload)]);
}

export function u32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

export const POST: readonly HeaderField[] = [
  [":method", "POST"],
  [":scheme", "http"],
  [":path", "/a.B/C"],
  [":authority", "here"],
];

export function headers(
  stream: number,
  fields: readonly HeaderField[] = POST,
  flags: number = FLAG.endHeaders,
): Buffer {
  return frame(FRAME.headers, flags, stream, encodeBlock(fields));
}

export const data = (stream: number, payload: Octets, flags: number = FLAG.none): Buffer =>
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
  for (let at = 0; at < buffer.length;) {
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

/** The data and events that one stream has received. */
export interface StreamRecord {
  readonly stream: Http2Stream;
  readonly head: RequestHead;
  content: Buffer;
  finished: boolean;
  closed: number;
  drained: number;
}

/** A server-side connection that the test drives as the client. */
export class TestConnection implements ConnectionEvents {
  readonly connection: Http2Connection;
  readonly records = new Map<number, StreamRecord>();
  pings = 0;
  nowMs = 0;
  /** If true, the connection yields and processes no frames until it is resumed. */
  mustYield = false;
  /** Reports whether one more stream reset is within the client's limit. */
  countReset: () => boolean = () => true;
  /** Hooks that run after each stream event is recorded. */
  onOpened: (record: StreamRecord) => void = () => {};
  onReceived: (record: StreamRecord, part: Uint8Array) => void = () => {};
  onFinished: (record: StreamRecord) => void = () => {};
  onDrained: (record: StreamRecord) => void = () => {};

  constructor() {
    this.connection = new Http2Connection(this);
  }

  shouldYield(): boolean {
    return this.mustYield;
  }
  opened(stream: Http2Stream, head: RequestHead): StreamEvents {
    const record = {
      stream,
      head,
      content: Buffer.alloc(0),
      finished: false,
      closed: 0,
      drained: 0,
    };
    this.records.set(stream.id, record);
    this.onOpened(record);
    return {
      received: (part) => {
        record.content = Buffer.concat([record.content, part]);
        this.onReceived(record, part);
      },
      finished: () => {
        record.finished = true;
        this.onFinished(record);
      },
      drained: () => {
        record.drained++;
        this.onDrained(record);
      },
      closed: () => void record.closed++,
    };
  }
  pinged(): void {
    this.pings++;
  }
  pending(): void {}

  /** Feeds `bytes` to the connection and returns the frames that it sends back. */
  send(...bytes: readonly Uint8Array[]): Frame[] {
    this.connection.received(Uint8Array.from(Buffer.concat(bytes)), this.nowMs);
    return this.take();
  }

  take(): Frame[] {
    const all: Frame[][] = [];
    for (let bytes = this.connection.take(); bytes !== undefined; bytes = this.connection.take())
      all.push(framesOf(bytes));
    return all.flat();
  }

  /** Returns a connection on which both sides have exchanged SETTINGS. */
  static established(...pairs: readonly (readonly [number, number])[]): TestConnection {
    const served = new TestConnection();
    served.send(PREFACE, settings(...pairs));
    return served;
  }

  stream(id: number): StreamRecord {
    const record = this.records.get(id);
    if (record === undefined) throw new Error(`stream ${id} was never opened`);
    return record;
  }
}

/** Returns the errors in `frames`, each as `GOAWAY code` or `RST_STREAM id code`. */
export function errorsOf(frames: readonly Frame[]): string[] {
  return frames.flatMap(({ type, stream, payload }) => {
    if (type === FRAME.goAway) return [`GOAWAY ${payload.readUInt32BE(4)}`];
    return type === FRAME.rstStream ? [`RST_STREAM ${stream} ${payload.readUInt32BE(0)}`] : [];
  });
}
