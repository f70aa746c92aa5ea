/** Applies a rate limit to HTTP requests, independently of any framework. */
import { httpOf } from "../../mechanisms/aggregation/limit/result.ts";
import type { Name } from "../../mechanisms/kit/name.ts";
import type { HttpResponse } from "./idempotency.ts";
import { problem } from "./idempotency.ts";

type Fields = Readonly<Record<string, string>>;

/** The part of `q.limit(…)` that the middleware uses. */
export interface Limit {
  allow(key: Name): Promise<
    | { readonly ok: true; readonly headers: Fields }
    | {
        readonly ok: false;
        readonly reason: "limited" | "outage";
        readonly why: string;
        readonly headers: Fields;
      }
  >;
}

type Key = Name | number | undefined;

export interface RateLimitOptions<R> {
  /** Returns the key that the request counts against, such as the user id. */
  readonly key: (request: R) => Key | Promise<Key>;
}

export interface Admission {
  /** Headers that report the remaining quota. Add them to the handler's response too. */
  readonly headers: HttpResponse["headers"];
  /** The response to send if the request is refused. */
  readonly refusal: HttpResponse | undefined;
}

/**
 * Counts a request against the limit. Throws INVALID if `key` is undefined, because all such
 * requests would share one quota.
 */
export async function checkLimit(limit: Limit, key: Key): Promise<Admission> {
  const result = await limit.allow(typeof key === "number" ? [key] : (key as Name));
  const { status, headers: fields } = httpOf(result);
  const headers = Object.entries(fields);
  if (result.ok) return { headers, refusal: undefined };
  const [type, title] =
    status === 429
      ? (["rate-limited", "Too many requests"] as const)
      : (["limit-unavailable", "The rate limit cannot be checked"] as const);
  return { headers, refusal: problem(status, type, title, result.why, headers) };
}
