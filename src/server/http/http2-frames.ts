/**
 * Finds the frames in one direction of an HTTP/2 connection, so that they can be counted. It
 * neither validates nor changes them: `node:http2` implements the protocol.
 *
 * Source: RFC 9113, §4.1 and §6.
 */
export const FRAME = {
  data: 0,
  headers: 1,
  priority: 2,
  rstStream: 3,
  settings: 4,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;
export const FLAG = { endStream: 1, endHeaders: 4, padded: 8 } as const;

export const PREFACE_BYTES = 24;
const HEADER_BYTES = 9;
/** The header, and enough of the payload for an error code. */
const HEAD_BYTES = HEADER_BYTES + 8;

export interface FrameHead {
  readonly type: number;
  readonly streamId: number;
  /** Valid for RST_STREAM and GOAWAY. */
  readonly errorCode: number;
  /** True for DATA that has no content and does not end its stream. */
  readonly isEmptyData: boolean;
}

export class FrameScanner {
  readonly #onFrame: (frame: FrameHead) => void;
  readonly #head = Buffer.alloc(HEAD_BYTES);
  #filled = 0;
  #skip: number;
  #isAfterHeaders = false;

  /** The first frame starts after `prefaceBytes`. */
  constructor(prefaceBytes: number, onFrame: (frame: FrameHead) => void) {
    this.#skip = prefaceBytes;
    this.#onFrame = onFrame;
  }

  /** Scans up to the end of the next frame that carries headers. Returns the bytes scanned. */
  scan(chunk: Uint8Array): number {
    let at = this.#skip;
    if (at === 0) this.#isAfterHeaders = false;
    while (at < chunk.length && !this.#isAfterHeaders) {
      this.#head[this.#filled++] = chunk[at++] as number;
      if (this.#filled < HEADER_BYTES) continue;
      const length = this.#head.readUIntBE(0, 3);
      const left = HEADER_BYTES + length - this.#filled;
      if (left > 0 && this.#filled < HEAD_BYTES) continue;
      at += left;
      this.#filled = 0;
      const frame = parseHead(this.#head, length);
      this.#isAfterHeaders = frame.type === FRAME.headers || frame.type === FRAME.continuation;
      this.#onFrame(frame);
    }
    const scanned = Math.min(at, chunk.length);
    this.#skip = at - scanned;
    return scanned;
  }
}

function parseHead(head: Buffer, length: number): FrameHead {
  const type = head.readUInt8(3);
  const flags = head.readUInt8(4);
  const padding = (flags & FLAG.padded) === 0 ? 0 : 1 + head.readUInt8(HEADER_BYTES);
  return {
    type,
    streamId: head.readUInt32BE(5),
    errorCode: head.readUInt32BE(HEADER_BYTES + (type === FRAME.goAway ? 4 : 0)),
    isEmptyData: type === FRAME.data && length <= padding && (flags & FLAG.endStream) === 0,
  };
}
