/**
 * The request and response types for the status pages and the gateway, with an adapter for HTTP/2
 * streams. HTTP/1 uses Node's own objects.
 *
 * Invariants:
 * - I1 A body counts against the limit of its connection.
 * - I2 Closing a stream closes its response.
 * - I3 A body that has piled up reaches its handler one chunk per step of the connection.
 *
 * Source: RFC 9113, §8.1. Trailers and server push are not supported.
 */
import type { IncomingMessage } from "node:http";
import { constants, type IncomingHttpHeaders } from "node:http2";
import { Readable, Writable } from "node:stream";
import { JSON_BYTES_MAX } from "../etcd/gateway-routes.ts";
import { CHUNK_OVERHEAD_BYTES, type Http2Stream } from "./http2-stream.ts";

export type HttpRequest = Readable & Pick<IncomingMessage, "headers" | "method" | "url">;

export interface HttpResponse extends Writable {
  readonly headersSent: boolean;
  writeHead(status: number, headers: Readonly<Record<string, string | number>>): unknown;
  /** Only HTTP/2 has this, because there `destroy` leaves the connection open for new requests. */
  goAway?(): void;
}

export type ServeHttp = (request: HttpRequest, response: HttpResponse) => void;

/** Input that waits for its connection's slice of time. */
export interface PendingInput {
  /** Processes one chunk. */
  step(): void;
}

/** Serves the request on `stream`. */
export function serveStream(
  stream: Http2Stream,
  headers: IncomingHttpHeaders,
  serve: ServeHttp,
  schedule: (input: PendingInput) => void,
): void {
  const request = requestOf(stream, headers);
  const response = new StreamResponse(stream);
  let keptBytes = 0;
  let unreadBytes = 0;
  /** Null ends the body. */
  const unread: (Uint8Array | null)[] = [];
  const canStep = (): boolean => unread.length > 0 && request.readableFlowing === true;
  const changed = (): void => {
    if (!stream.hold(keptBytes + unreadBytes)) stream.reset(constants.NGHTTP2_ENHANCE_YOUR_CALM);
    else if (canStep()) schedule(input);
  };
  const input: PendingInput = {
    step() {
      if (!canStep()) return;
      const part = unread.shift();
      if (part) {
        unreadBytes -= part.length + CHUNK_OVERHEAD_BYTES;
        // A handler buffers at most `JSON_BYTES_MAX` of a body.
        keptBytes = Math.min(keptBytes + part.length, JSON_BYTES_MAX);
      }
      request.push(part);
      changed();
    },
  };
  request.on("resume", changed);
  stream.listen({
    received(part) {
      unread.push(part);
      unreadBytes += part.length + CHUNK_OVERHEAD_BYTES;
      changed();
    },
    finished() {
      unread.push(null);
      changed();
    },
    drained: () => response.drained(),
    closed() {
      unread.length = unreadBytes = keptBytes = 0;
      request.destroy();
      response.destroy();
    },
  });
  serve(request, response);
}

function requestOf(stream: Http2Stream, headers: IncomingHttpHeaders): HttpRequest {
  const { ":method": method, ":path": url, ":authority": host = headers.host } = headers;
  const body = new Readable({
    // The end of the request body must not reset the stream.
    autoDestroy: false,
    read: () => {},
    destroy(error, done) {
      stream.reset(constants.NGHTTP2_CANCEL);
      done(error);
    },
  });
  return Object.assign(body, { method, url, headers: { ...headers, host } });
}

class StreamResponse extends Writable implements HttpResponse {
  readonly #stream: Http2Stream;
  /** The callback of the pending write, called when the stream drains. */
  #onDrained: (() => void) | undefined;

  constructor(stream: Http2Stream) {
    super();
    this.#stream = stream;
  }

  get headersSent(): boolean {
    return this.#stream.headersSent;
  }

  writeHead(status: number, headers: Readonly<Record<string, string | number>>): void {
    this.#stream.respond({ ...headers, ":status": status });
  }

  goAway(): void {
    this.#stream.goAway();
  }

  drained(): void {
    const callback = this.#onDrained;
    this.#onDrained = undefined;
    callback?.();
  }

  override _write(chunk: Uint8Array, _encoding: string, done: () => void): void {
    if (this.#stream.write(chunk)) done();
    else this.#onDrained = done;
  }

  override _final(done: () => void): void {
    this.#stream.end({});
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    if (!this.writableFinished) this.#stream.reset(constants.NGHTTP2_CANCEL);
    done(error);
  }
}
