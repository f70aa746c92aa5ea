/**
 * Idempotency keys of HTTP requests, as plain data: a request becomes a decision, a response becomes a record.
 *
 * Invariants:
 * I1 the handler runs at most once for each attempt that `once` allows, also if its claim is lost meanwhile.
 * I2 a response of the handler always reaches its client, also if it cannot be stored.
 * I3 the key of one scope is never the key of another.
 * Source: the IETF draft "The Idempotency-Key HTTP Header Field"; RFC 9457 for problem details.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fromArray, toArray } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import { seconds } from "../../mechanisms/aggregation/limit/result.ts";
import { nameText } from "../../mechanisms/kit/name.ts";
import type { OnceHandle, OnceAttempt } from "../../mechanisms/suppression/once/once.ts";
import { fromBase64, toBase64 } from "../../base/base64.ts";

/** Responses with a larger body are sent, but not stored. */
export const BODY_BYTES_MAX: number = 1 << 20;
/** How long a repetition waits for the first request, ms. Most proxies end a request after 60 s. */
const ATTACH_MS = 30_000;
/** When a client may ask again after the backend was away, ms. */
const OUTAGE_MS = 1_000;

export interface HttpRequest {
  readonly method: string;
  /** With its query. */
  readonly path: string;
  /** The value of a header field. */
  readonly header: (name: string) => string | undefined;
  /** The bytes, or what a parser made of them. */
  readonly body: unknown;
  /** What other middleware has set for the response, with the names in lower case. */
  readonly set: HttpResponse["headers"];
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** Undefined: larger than what is stored, or not known. */
  readonly body: Uint8Array | undefined;
}

/** How a response is stored: its body as text where that is shorter. */
interface StoredResponse {
  readonly status: number;
  readonly headers: HttpResponse["headers"];
  readonly text?: string;
  readonly base64?: string;
}

/** A non-empty string or a finite number. Undefined, for a user who is not known, is an error. */
export type Scope = string | number | undefined;

export interface IdempotentOptions<R> {
  /** Whose keys these are, for example the account: two users may choose the same key. */
  readonly scope: (request: R) => Scope | Promise<Scope>;
}

/** Whether a request has no effect to repeat, so that it needs no key. */
export function isSafe(method: string): boolean {
  return ["GET", "HEAD", "OPTIONS"].includes(method.toUpperCase());
}

/** What the handler of a safe request is given. */
export function withoutKey(): OnceAttempt {
  return {
    ...{ effectKey: crypto.randomUUID(), attempt: 1, forget: () => {} },
    get signal() {
      return new AbortController().signal;
    },
  };
}

/**
 * Handles a request under its key. `work` runs the handler, unless it was done before, and gives its response.
 * Returns what to send instead of that response; undefined: send it.
 */
export async function handle(
  once: OnceHandle,
  scope: Scope,
  request: HttpRequest,
  work: (once: OnceAttempt) => Promise<HttpResponse>,
): Promise<HttpResponse | undefined> {
  const key = keyOf(request.header("idempotency-key"));
  if (typeof key !== "string") return key;
  const name = nameText([scope as string, key], "scope of an idempotency key");
  const own: { response?: HttpResponse; hasBegun?: true } = {};
  try {
    const attempt = async (given: OnceAttempt): Promise<StoredResponse | null> => {
      own.hasBegun = true;
      // After a lost claim the response may be there already.
      const response = (own.response ??= await work(given));
      const { status } = response;
      if (status >= 500 && status !== 503) throw new Error(`the handler ended with ${status}`);
      if (status !== 429 && status !== 503) return stored(response, request.set);
      given.forget();
      return null;
    };
    const result = await once.run(name, attempt, {
      payload: payloadOf(request),
      waitMs: ATTACH_MS,
    });
    if (!result.ok) return refusal(result.reason, result.retryAfterMs);
    if (!result.duplicate) return undefined;
    const response = replayed(result.value);
    // What the handler made is replaced, with all of its fields.
    return own.hasBegun
      ? { ...response, headers: merged(request.set, response.headers) }
      : response;
  } catch (error) {
    if (own.response !== undefined) return undefined;
    if (own.hasBegun === undefined && isOutage(error)) return unavailable();
    throw error;
  }
}

function isOutage(error: unknown): boolean {
  return QuorateError.is(error) && (error.retry !== "never" || error.code === "CLOSED");
}

/** The key in the header field: a string of RFC 8941 in quotes, or bare, as many clients send it. */
function keyOf(field: string | undefined): string | HttpResponse {
  if (field === undefined || field === "") {
    const detail =
      "Send an Idempotency-Key: a text of your own for each operation, such as a UUID.";
    return problem(400, "key-missing", "The request has no Idempotency-Key", detail);
  }
  const quoted = /^"((?:[^"\\]|\\["\\])*)"$/.exec(field)?.[1];
  const key = quoted?.replaceAll(/\\(.)/g, "$1") ?? field;
  if (/^[\x21-\x7e]{1,255}$/.test(key)) return key;
  const detail = "A key has 1 to 255 visible ASCII characters, without spaces.";
  return problem(400, "key-invalid", "The Idempotency-Key is invalid", detail);
}

/** Numbers with more digits than every double has. */
const LONG_NUMBERS = /(?<![^\s:,[])-?[\d.]{16,}/g;

/** What the fingerprint covers: method, path and body; JSON by value, unless that would round its numbers. */
function payloadOf({ method, path, header, body }: HttpRequest): unknown {
  const target = `${method.toUpperCase()} ${path}`;
  if (!(body instanceof Uint8Array)) return body === undefined ? [target] : [target, body];
  const type = header("content-type") ?? "";
  if (/^application\/([^;]+\+)?json\b/i.test(type)) {
    const text = new TextDecoder().decode(body);
    try {
      const value = JSON.parse(text) as unknown;
      const isExact = (digits: string): boolean => String(Number(digits)) === digits;
      if ((text.match(LONG_NUMBERS) ?? []).every(isExact)) return [target, value];
    } catch {
      // Not JSON after all: the handler will say so.
    }
  }
  return joined([new TextEncoder().encode(`${target}\n`), withoutBoundary(body, type)]);
}

/** A form that is sent again has another boundary between its parts. */
function withoutBoundary(body: Uint8Array, type: string): Uint8Array {
  const boundary = /^multipart\/.*;\s*boundary="?([^";]+)/i.exec(type)?.[1];
  if (boundary === undefined) return body;
  // One character for each byte.
  const text = new TextDecoder("latin1").decode(body);
  return new TextEncoder().encode(text.replaceAll(boundary, ""));
}

export function joined(parts: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/** Fields of one connection or one moment. */
const NOT_STORED = new Set([
  ...["connection", "date", "keep-alive", "transfer-encoding"],
  ...["ratelimit", "ratelimit-policy"],
]);

function merged(
  set: HttpResponse["headers"],
  own: HttpResponse["headers"],
): HttpResponse["headers"] {
  const names = new Set(own.map(([name]) => name.toLowerCase()));
  return [...set.filter(([name]) => name === "set-cookie" || !names.has(name)), ...own];
}

function stored(
  { status, headers, body }: HttpResponse,
  set: HttpResponse["headers"],
): StoredResponse {
  if (body === undefined) return { status, headers: [] };
  const others = new Set(set.map((field) => field.join(":")));
  const kept = headers.filter(([name, value]) => {
    const field = name.toLowerCase();
    return !NOT_STORED.has(field) && !others.has(`${field}:${value}`);
  });
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(body);
    const { length } = new TextEncoder().encode(JSON.stringify(text));
    if (length - 2 <= (body.length * 4) / 3) return { status, headers: kept, text };
  } catch {
    // Not text.
  }
  return { status, headers: kept, base64: toBase64(fromArray(body)) };
}

function replayed(record: StoredResponse | null): HttpResponse {
  const { status, headers, text, base64 } = record ?? { status: 204, headers: [], text: "" };
  if (text === undefined && base64 === undefined) {
    const detail = `It was answered with status ${status}. That response was not stored: it was larger than ${BODY_BYTES_MAX} bytes, or the handler sent it past its framework.`;
    return problem(409, "response-not-stored", "The request was done before", detail);
  }
  const body =
    text === undefined
      ? toArray(fromBase64(base64 ?? "") as Bytes)
      : new TextEncoder().encode(text);
  return { status, headers: [...headers, ["idempotent-replayed", "true"]], body };
}

function refusal(reason: "in-flight" | "mismatch" | "unknown", retryAfterMs = 0): HttpResponse {
  if (reason === "mismatch") {
    const detail = "Use a new key for a new operation.";
    return problem(422, reason, "The Idempotency-Key was used with another request", detail);
  }
  if (reason === "in-flight") {
    const detail = "Send it again later to get its response.";
    return problem(409, reason, "The first request with this key is still running", detail, [
      retryAfter(retryAfterMs),
    ]);
  }
  const detail =
    "The first request with this key failed halfway, and may have had its effect. A person has to decide; do not send it again with a new key.";
  return problem(409, "outcome-unknown", "It is not known whether this was done", detail);
}

function unavailable(): HttpResponse {
  const detail = "Nothing has happened. Send the request again later, with the same key.";
  const title = "Idempotency keys cannot be checked at the moment";
  return problem(503, "unavailable", title, detail, [retryAfter(OUTAGE_MS)]);
}

function retryAfter(afterMs: number): readonly [string, string] {
  return ["retry-after", seconds(afterMs)];
}

/** A response that says what went wrong, after RFC 9457. */
export function problem(
  status: number,
  type: string,
  title: string,
  detail: string,
  headers: HttpResponse["headers"] = [],
  members: object = {},
): HttpResponse {
  const body = JSON.stringify({
    type: `urn:quorate:problem:${type}`,
    title,
    status,
    detail,
    ...members,
  });
  return {
    status,
    headers: [["content-type", "application/problem+json"], ...headers],
    body: new TextEncoder().encode(body),
  };
}
