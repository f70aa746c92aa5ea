/** What a route gets for one request. */
import type { CommitmentLayer } from "../contract/layer.ts";
import type { Grant } from "./access.ts";
import type { Load } from "./load.ts";
import type { Serialize } from "./redact.ts";

/** A stream ends if its reader takes nothing for this long. */
export const UNREAD_MS = 60_000;

/** The part of a `Request` that the routes read. A whole one is slow to construct in Node. */
export interface RequestHead {
  readonly method: string;
  readonly url: string;
  readonly headers: Pick<Headers, "get">;
}

/** Receives an action of an operator. `line` has the same facts as `fields`. */
export type LogAction = (line: string, fields: Record<string, string | number>) => void;

export interface Exchange {
  readonly request: RequestHead;
  readonly query: URLSearchParams;
  /** The store as the caller sees it, inside the namespace that the query names. */
  readonly grant: Grant;
  /** Returns the JSON of a result, without the fields that `redact` names. */
  readonly serialize: Serialize;
  /** True if `redact` names any field. */
  readonly redacts: boolean;
  readonly load: Load;
  readonly logAction: LogAction | undefined;
  /** Counts the request as a stream until `ended` aborts. Throws OVERLOADED. */
  readonly countWatch: (ended: AbortSignal) => void;
  /** Reads the body, once. Throws INVALID, TOO_LARGE or OVERLOADED. */
  json(): Promise<unknown>;
  /**
   * Returns a signal that aborts when the caller disconnects or the server stops. If `waits` is
   * true, it also aborts when the handler's `options.signal` does.
   */
  untilGone(request: { readonly waits: boolean }): ReturnType<CommitmentLayer["anySignal"]>;
}
