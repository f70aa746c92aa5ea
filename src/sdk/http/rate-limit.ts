/** Applies a rate limit to HTTP requests, independently of any framework. */
import { requireKnownOptions } from "../../contract/call-options.ts";
import { httpOf } from "../../mechanisms/aggregation/limit/result.ts";
import type { Name } from "../../mechanisms/kit/values/name.ts";
import { exposed, problem, type HttpResponse } from "./idempotency.ts";

type Fields = Readonly<Record<string, string>>;

/** The part of `q.limit(…)` that the middleware uses. */
export interface Limit {
  allow(
    key: Name,
    options: { readonly cost: number | undefined; readonly timeoutMs: number | undefined },
  ): Promise<
    | { readonly ok: true; readonly headers: Fields }
    | {
        readonly ok: false;
        readonly reason: "limited" | "outage";
        readonly why: string;
        readonly headers: Fields;
      }
  >;
}

type Key = Name | number;

export interface RateLimitOptions<R> {
  /**
   * Returns the key that the request counts against, such as the user id. Every request needs one:
   * for a client that is not logged in, return `ipKey(address)` or a fixed key.
   */
  readonly key: (request: R) => Key | Promise<Key>;
  /** Returns true for a request that the limit ignores, such as a health check. Default: none. */
  readonly skip?: ((request: R) => boolean | Promise<boolean>) | undefined;
  /** How many calls a request counts as. Default: 1. A cost above the burst throws INVALID. */
  readonly cost?: number | ((request: R) => number | Promise<number>) | undefined;
  /** How long the backend may be silent before the `onOutage` policy applies. Default: 1 s. */
  readonly timeoutMs?: number | undefined;
}

/** Throws INVALID for an unknown option. */
export function requireLimitOptions<R>(options: RateLimitOptions<R>): void {
  requireKnownOptions("rateLimit", options, { key: true, skip: true, cost: true, timeoutMs: true });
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
export async function checkLimit<R>(
  limit: Limit,
  options: RateLimitOptions<R>,
  request: R,
): Promise<Admission> {
  if (options.skip !== undefined && (await options.skip(request)))
    return { headers: [], refusal: undefined };
  const key = await options.key(request);
  const cost = typeof options.cost === "function" ? await options.cost(request) : options.cost;
  const { timeoutMs } = options;
  const result = await limit.allow(key, { cost, timeoutMs });
  const { status, headers: fields } = httpOf(result);
  const headers = Object.entries(fields);
  if (result.ok) return { headers: exposed(headers), refusal: undefined };
  const [type, title] =
    status === 429
      ? (["rate-limited", "Too many requests"] as const)
      : (["limit-unavailable", "The rate limit cannot be checked"] as const);
  return { headers, refusal: problem(status, type, title, result.why, headers) };
}
