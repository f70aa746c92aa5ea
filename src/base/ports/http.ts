/** The HTTP client port. It posts JSON to one address, and neither retries nor follows redirects. */

/**
 * A client closes a connection that has been idle for this long. Many servers do so after 5 s, and
 * each connection that has died unnoticed would cost a call its timeout.
 */
export const IDLE_MS = 4_000;

/** A request that got no response, or a response that was cut. */
export class HttpFault extends Error {
  override readonly name = "HttpFault";
  /** True if the request certainly did not reach any server. */
  readonly unsent: boolean;
  constructor(message: string, unsent: boolean) {
    super(message);
    this.unsent = unsent;
  }
}

export interface HttpResponse {
  readonly status: number;
  /** The media type, in lower case and without parameters. */
  readonly type: string;
  /** Throws `HttpFault` if the connection breaks. */
  readonly body: AsyncIterable<string>;
}

/** Rejects with `HttpFault`. Aborting `signal` frees the connection, unless the body has ended. */
export type HttpPost = (json: string, signal: AbortSignal) => Promise<HttpResponse>;

/** Returns the `type` of a response that has this Content-Type header. */
export function mediaType(header: string | null | undefined): string {
  return (header ?? "").replace(/;.*/, "").trim().toLowerCase();
}
