/**
 * The request and response types for the status pages and the gateway, with an adapter for HTTP/2
 * streams. HTTP/1 uses Node's own objects.
 *
 * Invariants:
 * - I1 A body is read only as fast as the handler consumes it.
 * - I2 Closing a stream closes its response.
 *
 * Source: RFC 9113, §8.1. Trailers and server push are not supported.
 */
import type { IncomingMessage } from "node:http";
import { Readable, Writable } from "node:stream";
import { JSON_BYTES_MAX } from "../etcd/gateway-routes.ts";
import { CODE } from "../http2/errors.ts";
import { encodeBlock } from "../http2/hpack-encoder.ts";
import type { RequestHead } from "../http2/request-head.ts";
import type { Http2Stream, StreamEvents } from "../http2/stream.ts";
import { stopReceiving } from "../grpc/call.ts";

export type HttpRequest = Readable & Pick<IncomingMessage, "headers" | "method" | "url">;

export interface HttpResponse extends Writable {
  readonly headersSent: boolean;
  writeHead(status: number, headers: Readonly<Record<string, string | number>>): unknown;
}

export type ServeHttp = (request: HttpRequest, response: HttpResponse) => void;

const NO_TRAILERS = new Uint8Array(0);

/**
 * Serves the request on `stream`. Calls `trackBuffered` whenever the number of buffered body bytes
 * changes. That callback returns false if the connection is over its buffer limit.
 */
export function serveStream(
  stream: Http2Stream,
  head: RequestHead,
  trackBuffered: (bytes: number) => boolean,
  serve: ServeHttp,
): StreamEvents {
  const request = requestOf(stream, head);
  const response = new StreamResponse(stream);
  let kept = 0;
  serve(request, response);
  return {
    received(part) {
      // A handler buffers at most `JSON_BYTES_MAX` of a body.
      const more = Math.min(part.length, JSON_BYTES_MAX - kept);
      kept += more;
      if (!trackBuffered(more)) return stream.reset(CODE.enhanceYourCalm);
      if (!request.push(part)) stream.pause();
    },
    finished: () => void request.push(null),
    drained: () => response.drained(),
    closed() {
      trackBuffered(-kept);
      request.destroy();
      response.destroy();
    },
  };
}

function requestOf(stream: Http2Stream, { method, path, fields }: RequestHead): HttpRequest {
  const headers: Record<string, string> = {};
  for (const [name, value] of fields) headers[name === ":authority" ? "host" : name] ??= value;
  const body = new Readable({
    // The end of the request body must not reset the stream.
    autoDestroy: false,
    read: () => stream.resume(),
    destroy(error, done) {
      stream.reset(CODE.cancel);
      done(error);
    },
  });
  return Object.assign(body, { method, url: path, headers });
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
    return this.#stream.headSent;
  }

  writeHead(status: number, headers: Readonly<Record<string, string | number>>): void {
    const fields = Object.entries(headers).map(
      ([name, value]) => [name.toLowerCase(), String(value)] as const,
    );
    this.#stream.respond(encodeBlock([[":status", String(status)], ...fields]), false);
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
    this.#stream.end(NO_TRAILERS);
    stopReceiving(this.#stream);
    done();
  }
}
