/**
 * The results of a rate limit and their HTTP headers.
 *
 * Source: draft-ietf-httpapi-ratelimit-headers-12, and RFC 9110 for `Retry-After`.
 */
import { type Name, nameText } from "../../kit/values/name.ts";
import type { Reply } from "./admission.ts";
import type { RatedPolicy } from "./policy.ts";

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
   * "outage" means that the backend did not reply in time, has no room for a new key, or has lost
   * its data. That is not the caller's fault, so send 503 instead of 429.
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

/** Converts the replies of one limit, from the backend or decided locally, into public results. */
export class Results {
  readonly #policies: readonly RatedPolicy[];
  /** The name of each policy in a header. */
  readonly #labels: readonly string[];
  readonly #policyHeader: string;

  constructor(name: string, policies: readonly RatedPolicy[]) {
    // Strings in HTTP structured fields allow only printable ASCII.
    const ascii = name.replaceAll(/[^ !#-[\]-~]/gu, encodeURIComponent);
    this.#policies = policies;
    this.#labels = policies.map((_policy, i) => `"${ascii}${i === 0 ? "" : "/all"}"`);
    this.#policyHeader = policies
      .map(({ count, periodMs }, i) => `${this.#labels[i]};q=${count};w=${periodMs / 1_000}`)
      .join(", ");
  }

  of(key: Name, reply: Reply, outage: boolean): Admitted | NotAdmitted {
    const { ok, delayMs, refusedBy, left } = reply;
    const headers: Record<string, string> = { "RateLimit-Policy": this.#policyHeader };
    if (!outage) headers["RateLimit"] = this.#limitHeader(reply);
    const remaining = left.reduce((least, { free }) => Math.min(least, free), Infinity);
    if (ok) return { ok, remaining, outage, headers };
    headers["Retry-After"] = formatSeconds(delayMs);
    const reason = outage ? "outage" : "limited";
    const who = `${refusedBy === 0 ? "" : "the group of "}${nameText(key, "key")}`;
    const used = `${who} has used its ${this.#policies[refusedBy]?.rate}`;
    const why = `${outage ? "the backend did not answer in time, is full, is damaged, or has moved" : used}; try again in ${delayMs} ms`;
    return { ok, reason, why, retryAfterMs: delayMs, remaining, headers };
  }

  #limitHeader({ ok, delayMs, left }: Reply): string {
    return left.reduce((header, { free, resetMs }, i) => {
      const t = formatSeconds(ok ? resetMs : delayMs);
      // Draft 12 renamed the parameters r and t to a and w. Send both pairs, because clients ignore
      // unknown parameters.
      return `${header}${i === 0 ? "" : ", "}${this.#labels[i]};r=${free};t=${t};a=${free};w=${t}`;
    }, "");
  }
}
