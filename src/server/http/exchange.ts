/**
 * A request and its response as the pages and the gateway use them, and how a stream of HTTP/2 becomes them. Over HTTP/1
 * they are Node's own.
 *
 * Invariants: I1 a body is read only as fast as it is used. I2 a stream that closes closes its response.
 * Source: RFC 9113, §8.1. Leaves out: trailers, pushed responses.
 */
import type { IncomingMessage } from "node:http";
import { Readable, Writable } from "node:stream";
import { JSON_BYTES_MAX } from "../etcd/gateway.ts";
import { CODE } from "../http2/errors.ts";
import { encodeBlock } from "../http2/hpack-encoder.ts";
import type { RequestHead } from "../http2/request-head.ts";
import type { Http2Stream, StreamEvents } from "../http2/stream.ts";
import { hangUp } from "../grpc/call.ts";

export type HttpRequest = Readable & Pick<IncomingMessage, "headers" | "method" | "url">;

export interface HttpResponse extends Writable {
  readonly headersSent: boolean;
  writeHead(status: number, headers: Readonly<Record<string, string | number>>): unknown;
}

export type ServeHttp = (request: HttpRequest, response: HttpResponse) => void;

const NO_TRAILERS = new Uint8Array(0);

/** Serves the request on `stream`. `keeps` is told of bytes that are kept, and given back; false: they are too many. */
export function serveStream(
  stream: Http2Stream,
  head: RequestHead,
  keeps: (bytes: number) => boolean,
  serve: ServeHttp,
): StreamEvents {
  const request = requestOf(stream, head);
  const response = new StreamResponse(stream);
  let kept = 0;
  serve(request, response);
  return {
    received(part) {
      // Whoever reads a body keeps at most this much of it.
      const more = Math.min(part.length, JSON_BYTES_MAX - kept);
      kept += more;
      if (!keeps(more)) return stream.reset(CODE.enhanceYourCalm);
      if (!request.push(part)) stream.pause();
    },
    finished: () => void request.push(null),
    drained: () => response.drained(),
    closed() {
      keeps(-kept);
      request.destroy();
      response.destroy();
    },
  };
}

function requestOf(stream: Http2Stream, { method, path, fields }: RequestHead): HttpRequest {
  const headers: Record<string, string> = {};
  for (const [name, value] of fields) headers[name === ":authority" ? "host" : name] ??= value;
  const body = new Readable({
    // Its end does not end the stream.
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
  /** Called when the client takes more. */
  #taken: (() => void) | undefined;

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
    const taken = this.#taken;
    this.#taken = undefined;
    taken?.();
  }

  override _write(chunk: Uint8Array, _encoding: string, done: () => void): void {
    if (this.#stream.write(chunk)) done();
    else this.#taken = done;
  }

  override _final(done: () => void): void {
    this.#stream.end(NO_TRAILERS);
    hangUp(this.#stream);
    done();
  }
}
