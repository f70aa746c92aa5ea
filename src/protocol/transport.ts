/** What the routes need from a transport: the Fetch API, or Node's request and response objects. */
import type { Client } from "../base/ports/network.ts";
import { type Hold, readBody } from "./input.ts";
import { JSON_HEADERS } from "./problem.ts";

/** The transport of one request. Each part is a function, because most requests need only some. */
export interface Transport {
  /** Returns the request, for a user's function. It may lack the body. */
  readonly request: () => Request;
  /** Reads the body, once. Throws INVALID, TOO_LARGE, and the error of `hold`. */
  readonly body: (hold: Hold) => Promise<Uint8Array>;
  /** Returns a signal that aborts when the caller disconnects. */
  readonly signal: () => AbortSignal;
  /** Calls `listener` when the response takes no more memory, as far as the transport knows. */
  readonly whenSent: (listener: () => void) => void;
  /** Wraps JSON in a response with status 200, in the form that this transport sends fastest. */
  readonly jsonResponse: (json: string) => Response;
  /** Known only to our own servers. */
  readonly client?: Client | undefined;
}

export function fetchTransport(request: Request): Transport {
  return {
    request: () => request,
    body: (hold) => readBody(request.body, hold),
    signal: () => request.signal,
    whenSent: (listener) => listener(),
    jsonResponse: (json) => new Response(json, { headers: JSON_HEADERS }),
  };
}
