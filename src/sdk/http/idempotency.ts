/**
 * Implements HTTP idempotency keys, independently of any framework. Decides whether the handler
 * runs, and stores and replays its response.
 *
 * Invariants:
 * - I1 Only `forget` frees a key. No status does, because frameworks also turn errors and timeouts
 *   into statuses.
 * - I2 The handler's response always reaches the client, even if it cannot be stored.
 * - I3 Keys in different scopes never collide.
 * - I4 Cookies and credentials in headers are not stored, unless the user names them.
 * - I5 No timer ends a run without a response, because a slow handler looks like one that will never
 *   respond.
 * - I6 If a timeout responds while the handler runs, the key stays claimed. So no retry runs beside it.
 *
 * Source: the IETF draft "The Idempotency-Key HTTP Header Field"; RFC 9457 for problem details.
 */
import { fromArray, toArray, type Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { formatSeconds } from "../../mechanisms/aggregation/limit/result.ts";
import { nameText } from "../../mechanisms/kit/values/name.ts";
import { isTemporary } from "../../mechanisms/kit/object/retry-waiting.ts";
import type { OnceHandle, OnceAttempt } from "../../mechanisms/suppression/once/once.ts";
import type { Resolvable } from "../../mechanisms/suppression/once/attempt.ts";
import { fromBase64, toBase64 } from "../../base/base64.ts";
import type { RunningHandlers } from "./running-handlers.ts";

/** Responses with a larger body are sent, but not stored. */
export const BODY_BYTES_MAX: number = 1 << 20;
/** A body may be endless, so it is interrupted after this many bytes without a client. */
export const UNSENT_BYTES_MAX: number = 64 << 20;
/**
 * How long a repeated request waits for the first request to finish. Most proxies time out after 60
 * s.
 */
const DUPLICATE_WAIT_MS = 30_000;
/** The `Retry-After` delay while the backend is unavailable. */
const OUTAGE_RETRY_MS = 1_000;

export interface HttpRequest {
  /** The request object that all middleware shares. */
  readonly raw: object;
  readonly method: string;
  /** The path, including the query string. */
  readonly path: string;
  /** Returns the value of a request header. */
  readonly header: (name: string) => string | undefined;
  /** The raw bytes or the parsed body. */
  readonly body: unknown;
  /** The response headers that earlier middleware has set, with lower-case names. */
  readonly presetHeaders: HttpResponse["headers"];
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** Undefined if the body is unknown or too large to store. */
  readonly body: Uint8Array | undefined;
  /** A replay has all its headers, including those that earlier middleware has set. */
  readonly isReplay?: true;
}

/** A stored response. The body is stored as text or as base64, whichever is shorter. */
interface StoredResponse {
  readonly status: number;
  readonly headers?: HttpResponse["headers"];
  /** The body was unknown or too large. */
  readonly isBodyMissing?: true;
  /** The headers of earlier middleware that the response did not have. */
  readonly removedHeaders?: readonly string[];
  readonly text?: string;
  readonly base64?: string;
}

/**
 * A non-empty string or a finite number. An undefined scope, for example for an unknown user,
 * throws INVALID.
 */
type Scope = string | number | undefined;

export interface IdempotentOptions<R> {
  /**
   * Returns the owner of the request's key, such as the account id. The scope separates users who
   * choose the same key.
   */
  readonly scope: (request: R) => Scope | Promise<Scope>;
  /**
   * Response headers to store and replay although they carry credentials, such as `["set-cookie"]`.
   * Anyone who can read the backend can then read them. Default: none.
   */
  readonly replayHeaders?: readonly string[] | undefined;
}

/** The options of `idempotent`, with the scope of one request. */
export interface StorageOptions extends Pick<IdempotentOptions<never>, "replayHeaders"> {
  readonly scope: Scope;
}

/** Reports whether the HTTP method has no side effects, and therefore needs no idempotency key. */
export function isSafe(method: string): boolean {
  return ["GET", "HEAD", "OPTIONS", "QUERY"].includes(method.toUpperCase());
}

/**
 * Returns a placeholder for the handler's `once` value, for a request that needs no idempotency
 * key.
 */
export function attemptWithoutKey(): OnceAttempt {
  return {
    ...{ effectKey: crypto.randomUUID(), attempt: 1, forget: () => {} },
    get signal() {
      return new AbortController().signal;
    },
  };
}

/** One run of a handler. */
export interface HandlerRun {
  readonly once: OnceAttempt;
  isForgotten: boolean;
  /** Set if the framework makes the response from an error. */
  hasThrown: boolean;
  /** Absent where the middleware itself awaits the handler. */
  handlers?: RunningHandlers;
  /** Lets an operator resolve the running key, because the response may never end. */
  readonly allowResolve: () => void;
}

const runs = new WeakMap<object, HandlerRun>();

/** Returns the run of a request whose handler has begun. */
export function runOf(raw: object): HandlerRun | undefined {
  return runs.get(raw);
}

/** Holds the attempt of a request, once its handler has begun. */
interface Slot {
  attempt?: OnceAttempt;
}

const slots = new WeakMap<object, Map<string, Slot>>();

/**
 * Returns the slot for a request's attempt. A request that passes `idempotent` twice reuses that
 * attempt instead of waiting for its own key. `context` must belong to one pass through the
 * application. A Fetch `Request` does not, because it can be sent twice.
 */
export function slotOf(context: object, once: OnceHandle, scope: Scope): Slot {
  const id = JSON.stringify([once.name, String(scope)]);
  const all = slots.get(context) ?? new Map<string, Slot>();
  const slot = all.get(id) ?? {};
  slots.set(context, all.set(id, slot));
  return slot;
}

/** Frees the key of a request that is refused before its handler, if `idempotent` has claimed one. */
export function forgetRequest(raw: object): void {
  runs.get(raw)?.once.forget();
}

/** Tells a client that the request may have taken effect, although its status may suggest otherwise. */
export const UNKNOWN_HEADER = ["idempotent-outcome", "unknown"] as const;

export const EXPOSE = "access-control-expose-headers";

/** Adds the header without which a script from another origin cannot read `headers`. */
export function exposed(headers: HttpResponse["headers"]): HttpResponse["headers"] {
  if (headers.length === 0) return headers;
  return [...headers, [EXPOSE, headers.map(([name]) => name).join(", ")]];
}

/** Reports whether a header of the middleware adds to the values that other middleware has set. */
export function isAppended(name: string): boolean {
  return /^(ratelimit(-policy)?|access-control-expose-headers)$/i.test(name);
}

/** Reports whether a response with `status` leaves the outcome of `run` unknown. */
export function isUnknown({ isForgotten, hasThrown }: HandlerRun, status: number): boolean {
  return !isForgotten && (hasThrown || status >= 500 || status === 408 || status === 429);
}

/**
 * Handles a request once per idempotency key. `work` runs the handler and returns its response, and
 * is skipped for a repeated request.
 *
 * Returns undefined if the caller should send the handler's response. Otherwise returns the
 * response to send instead.
 */
export async function handleIdempotent(
  once: OnceHandle,
  { scope, replayHeaders = [] }: StorageOptions,
  request: HttpRequest,
  work: (run: HandlerRun) => Promise<HttpResponse>,
): Promise<HttpResponse | undefined> {
  const key = parseKey(request.header("idempotency-key"));
  if (typeof key !== "string") return key;
  const name = nameText([scope as string, key], "scope of an idempotency key");
  const named = new Set(replayHeaders.map((each) => each.toLowerCase()));
  const own: { response?: HttpResponse; hasBegun?: true } = {};
  // It rejects if the request must end before its claim does.
  const early = Promise.withResolvers<never>();
  try {
    const attempt = async (given: OnceAttempt & Resolvable): Promise<StoredResponse | null> => {
      own.hasBegun = true;
      const forget = (): void => {
        run.isForgotten = true;
        given.forget();
      };
      const run: HandlerRun = {
        once: { ...given, forget },
        isForgotten: false,
        hasThrown: false,
        allowResolve: () => void (given.isResolvable = true),
      };
      runs.set(request.raw, run);
      try {
        const response = (own.response = await work(run));
        const { status } = response;
        if (isUnknown(run, status)) throw new Error(`the handler ended with ${status}`);
        return run.isForgotten ? null : toStoredResponse(response, request.presetHeaders, named);
      } catch (error) {
        if (run.handlers !== undefined && (await run.handlers.outlastResponse())) {
          early.reject(error);
          run.allowResolve();
          await run.handlers.ended(given.signal);
        }
        throw error;
      }
    };
    const options = { payload: payloadOf(request), waitMs: DUPLICATE_WAIT_MS };
    const result = await Promise.race([once.run(name, attempt, options), early.promise]);
    // If the handler has run, send its response. A refusal would say that nothing has happened.
    if (!result.ok)
      return own.hasBegun ? undefined : refusalResponse(result.reason, result.retryAfterMs);
    return result.duplicate ? replayResponse(result.value, request.presetHeaders) : undefined;
  } catch (error) {
    if (own.response !== undefined) return undefined;
    if (own.hasBegun === undefined && isOutage(error)) return unavailableResponse();
    throw error;
  }
}

/** Reports whether a request that failed with `error` may succeed later, or in another process. */
export function isOutage(error: unknown): boolean {
  return isTemporary(error) || QuorateError.is(error, "CLOSED");
}

/**
 * Parses the `Idempotency-Key` header, or returns an error response. Accepts a quoted string (RFC
 * 8941), and also the unquoted form that many clients send.
 */
function parseKey(field: string | undefined): string | HttpResponse {
  if (field === undefined || field === "") {
    const detail =
      "Send an Idempotency-Key header with a unique value for each operation, such as a UUID.";
    return problem(400, "key-missing", "The request has no Idempotency-Key", detail);
  }
  // Parameters may follow a quoted string. They are not part of the key.
  const quoted = /^"((?:[^"\\]|\\["\\])*)"(?:;.*)?$/.exec(field)?.[1];
  const key = quoted?.replaceAll(/\\(.)/g, "$1") ?? field;
  // An unquoted space is what remains of two headers that a server has joined.
  const form = quoted === undefined ? /^[\x21-\x7e]{1,255}$/ : /^[\x20-\x7e]{1,255}$/;
  if (form.test(key)) return key;
  const detail = "A key has 1 to 255 visible ASCII characters. Spaces need quotes.";
  return problem(400, "key-invalid", "The Idempotency-Key is invalid", detail);
}

/** Matches numbers that may have too many digits for a double. */
const LONG_NUMBERS = /(?<![^\s:,[])-?[\d.]{16,}/g;

/**
 * Returns the data for the request's fingerprint: the method, path and body. A JSON body is
 * compared by value, unless parsing would round its numbers.
 */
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
      // Invalid JSON is compared as bytes. The handler reports the syntax error.
    }
  }
  return concatBytes([new TextEncoder().encode(`${target}\n`), withoutBoundary(body, type)]);
}

/** Removes the multipart boundary, which changes each time that a form is sent. */
function withoutBoundary(body: Uint8Array, type: string): Uint8Array {
  if (!/^(multipart\/|application\/x-www-form-urlencoded)/i.test(type)) return body;
  // Latin-1 maps each byte to one character.
  const text = new TextDecoder("latin1").decode(body);
  // Prefer the boundary in the body. Hono re-encodes a parsed form with a new boundary.
  const boundary =
    /^--([^\r\n]{1,70}?)(--)?\r\n/.exec(text)?.[1] ?? /;\s*boundary="?([^";]+)/i.exec(type)?.[1];
  if (boundary === undefined) return body;
  return new TextEncoder().encode(`\r\n${text}`.replaceAll(`\r\n--${boundary}`, "\r\n--"));
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const result = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    result.set(part, at);
    at += part.length;
  }
  return result;
}

/**
 * Headers that are not stored for replay, because they apply only to one connection or one point in
 * time.
 */
const NOT_STORED = new Set([
  ...["connection", "date", "keep-alive", "transfer-encoding"],
  ...["ratelimit", "ratelimit-policy"],
]);

/** Matches the names of headers that carry credentials, with any prefix such as `x-` or `set-`. */
const CREDENTIALS =
  /(^|-)(cookie2?|authorization|authentication-info|api-?key|secret|jwt|session-id|(access|auth|[cx]srf|id|refresh|security|session)-?token)$/;

function toStoredResponse(
  { status, headers, body }: HttpResponse,
  presetHeaders: HttpResponse["headers"],
  named: ReadonlySet<string>,
): StoredResponse {
  if (body === undefined) return { status, isBodyMissing: true };
  const valuesOf = (fields: HttpResponse["headers"], name: string): readonly string[] =>
    fields.filter(([each]) => each.toLowerCase() === name).map(([, value]) => value);
  const isStored = (name: string): boolean =>
    !NOT_STORED.has(name) && (!CREDENTIALS.test(name) || named.has(name));
  const kept = headers.filter(([field, value]) => {
    const name = field.toLowerCase();
    const preset = valuesOf(presetHeaders, name);
    if (!isStored(name)) return false;
    // A replay adds its cookies to those of earlier middleware. Any other header replaces theirs.
    if (name === "set-cookie") return !preset.includes(value);
    return preset.length === 0 || preset.join() !== valuesOf(headers, name).join();
  });
  const removedHeaders = presetHeaders
    .map(([name]) => name)
    .filter((name) => isStored(name) && valuesOf(headers, name).length === 0);
  const head = { status, headers: kept, ...(removedHeaders.length > 0 && { removedHeaders }) };
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(body);
    const { length } = new TextEncoder().encode(JSON.stringify(text));
    if (length - 2 <= (body.length * 4) / 3) return { ...head, text };
  } catch {
    // The body is not valid UTF-8, so store it as base64.
  }
  return { ...head, base64: toBase64(fromArray(body)) };
}

const isText = (value: unknown): boolean => typeof value === "string";
const isList = (value: unknown, isItem: (item: unknown) => boolean): value is unknown[] =>
  Array.isArray(value) && value.every(isItem);

const STORED_FIELDS = new Map<string, (value: unknown) => boolean>([
  ["status", (value) => Number.isInteger(value) && Number(value) >= 200 && Number(value) < 600],
  ["headers", (value) => isList(value, (pair) => isList(pair, isText) && pair.length === 2)],
  ["removedHeaders", (value) => isList(value, isText)],
  ["isBodyMissing", (value) => value === true],
  ["text", isText],
  ["base64", isText],
]);

/** An operator can store any result with `resolve`. One that is not a response becomes a JSON body. */
function responseIn(result: unknown): StoredResponse {
  if (result === null || result === undefined) return { status: 204 };
  const isResponse =
    Object.hasOwn(result, "status") &&
    Object.entries(result).every(([name, value]) => STORED_FIELDS.get(name)?.(value));
  if (isResponse) return result as StoredResponse;
  const headers = [["content-type", "application/json"]] as const;
  return { status: 200, headers, text: JSON.stringify(result) };
}

function replayResponse(result: unknown, presetHeaders: HttpResponse["headers"]): HttpResponse {
  const {
    status,
    headers = [],
    removedHeaders = [],
    isBodyMissing,
    text,
    base64,
  } = responseIn(result);
  if (isBodyMissing) {
    const detail = `The first request was answered with status ${status}. That response was not stored, because it was larger than ${BODY_BYTES_MAX} bytes or the handler bypassed its framework.`;
    return problem(409, "response-not-stored", "The request has already been processed", detail);
  }
  for (const [name, value] of headers) {
    if (/^[\w!#$%&'*+.^`|~-]+$/.test(name) && /^[\t\x20-\x7e\x80-\xff]*$/.test(value)) continue;
    const what = `the stored header ${JSON.stringify(name)} has a character that HTTP does not allow`;
    const remedy =
      "The key is done, so do not send the request again. In later calls of resolve, percent-encode such characters.";
    throw fail("INVALID", { object: "idempotent", what, remedy });
  }
  const body =
    text === undefined
      ? toArray(fromBase64(base64 ?? "") as Bytes)
      : new TextEncoder().encode(text);
  const own = new Set([...headers.map(([name]) => name), ...removedHeaders]);
  const preset = presetHeaders.filter(([name]) => name === "set-cookie" || !own.has(name));
  // With a wrong length from `resolve`, the client would wait for the rest of the body.
  const kept = headers.filter(
    ([name, value]) => !/^content-length$/i.test(name) || Number(value) === body.length,
  );
  const all = [...preset, ...kept, ...exposed([["idempotent-replayed", "true"]])];
  return { status, headers: all, body, isReplay: true };
}

function refusalResponse(
  reason: "in-flight" | "mismatch" | "unknown",
  retryAfterMs = 0,
): HttpResponse {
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
    "The first request with this key failed partway and may have taken effect. An operator has to resolve it. Do not send it again with a new key.";
  return problem(409, "outcome-unknown", "The outcome of the request is unknown", detail);
}

function unavailableResponse(): HttpResponse {
  const detail = "Nothing has happened. Send the request again later, with the same key.";
  const title = "Idempotency keys cannot be checked at the moment";
  return problem(503, "unavailable", title, detail, [retryAfter(OUTAGE_RETRY_MS)]);
}

function retryAfter(afterMs: number): readonly [string, string] {
  return ["retry-after", formatSeconds(afterMs)];
}

/** Returns an error response with problem details (RFC 9457). */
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
    headers: [["content-type", "application/problem+json"], ...exposed(headers)],
    body: new TextEncoder().encode(body),
  };
}
