/**
 * The results of a rate limit and their HTTP headers.
 *
 * Source: draft-ietf-httpapi-ratelimit-headers-12, and RFC 9110 for `Retry-After`.
 */
import type { RatedPolicy } from "./policy.ts";
import type { Reply } from "./procedures.ts";

interface Result {
  /** The number of further calls that would be admitted now, or 0 if unknown. */
  readonly remaining: number;
  /** HTTP response headers: `RateLimit`, `RateLimit-Policy` and, for a refusal, `Retry-After`. */
  readonly headers: Readonly<Record<string, string>>;
}

export interface Admitted extends Result {
  readonly ok: true;
  /** True if the backend did not reply in time and the `onOutage` policy admitted the call. */
  readonly outage: boolean;
}

export interface NotAdmitted extends Result {
  readonly ok: false;
  /**
   * "outage" means that the backend did not reply in time, or has no room for a new key. That is not the caller's fault, so send
   * 503 instead of 429.
   */
  readonly reason: "limited" | "outage";
  readonly why: string;
  /** A retry after this delay is admitted, unless other callers come first. */
  readonly retryAfterMs: number;
}

/**
 * Returns the HTTP status and headers for a result. The status is 429 if the rate is exceeded, and
 * 503 for a refusal during an outage. If it is 200, handle the request and add the headers to the
 * response.
 */
export function httpOf(
  result: Pick<Admitted, "ok" | "headers"> | Pick<NotAdmitted, "ok" | "reason" | "headers">,
): Pick<Admitted, "headers"> & { readonly status: 200 | 429 | 503 } {
  const status = result.ok ? 200 : result.reason === "outage" ? 503 : 429;
  return { status, headers: result.headers };
}

/** Rounds up to whole seconds, at least 1, so that a client that waits this long is admitted. */
export const formatSeconds = (ms: number): string => String(Math.max(1, Math.ceil(ms / 1_000)));

/** Converts a reply, from the backend or decided locally, into the public result. */
export function resultOf(
  { name, key, outage }: { readonly name: string; readonly key: string; readonly outage: boolean },
  policies: readonly RatedPolicy[],
  { ok, delayMs, refusedBy, left }: Reply,
): Admitted | NotAdmitted {
  // Strings in HTTP structured fields allow only printable ASCII.
  const ascii = name.replaceAll(/[^ !#-[\]-~]/gu, encodeURIComponent);
  const list = (show: (policy: RatedPolicy, i: number) => string): string =>
    policies.map((each, i) => `"${ascii}${i === 0 ? "" : "/all"}";${show(each, i)}`).join(", ");
  // Draft 12 renamed the parameters r and t to a and w. Send both pairs, because clients ignore
  // unknown parameters.
  const limits = left.map(({ free, resetMs }) => {
    const t = formatSeconds(ok ? resetMs : delayMs);
    return `r=${free};t=${t};a=${free};w=${t}`;
  });
  const headers = {
    "RateLimit-Policy": list(({ count, periodMs }) => `q=${count};w=${periodMs / 1_000}`),
    ...(outage ? {} : { RateLimit: list((_policy, i) => limits[i] ?? "") }),
    ...(ok ? {} : { "Retry-After": formatSeconds(delayMs) }),
  };
  const remaining = Math.min(...left.map(({ free }) => free));
  if (ok) return { ok, remaining, outage, headers };
  const reason = outage ? "outage" : "limited";
  const who = refusedBy === 0 ? key : `the group of ${key}`;
  const used = `${who} has used its ${policies[refusedBy]?.rate}`;
  const why = `${outage ? "the backend did not answer in time, or is full" : used}; try again in ${delayMs} ms`;
  return { ok, reason, why, retryAfterMs: delayMs, remaining, headers };
}
