/** Adapts the Fetch API's `Request` and `Response` to the framework-independent HTTP code. */
import type { OnceHandle } from "../../mechanisms/suppression/once/once.ts";
import {
  BODY_BYTES_MAX,
  handleIdempotent,
  concatBytes,
  forgetRequest,
  isUnknown,
  UNKNOWN_HEADER,
  type HandlerRun,
  type HttpRequest,
  type HttpResponse,
  type StorageOptions,
} from "./idempotency.ts";

// Captured at import, so that fake timers in a user's tests do not affect this module.
const { setTimeout } = globalThis;

/**
 * Converts a Fetch request. `body` is passed separately, because it may have been read already.
 * `presetHeaders` are the response headers that earlier middleware has set.
 */
export function fetchRequest(
  raw: Request,
  body: ArrayBuffer,
  presetHeaders: Iterable<[string, string]> = [],
): HttpRequest {
  const { method, url, headers } = raw;
  const { pathname, search } = new URL(url);
  const header = (name: string): string | undefined => headers.get(name) ?? undefined;
  return {
    raw,
    method,
    path: pathname + search,
    header,
    body: new Uint8Array(body),
    presetHeaders: [...presetHeaders],
  };
}

/**
 * Handles a Fetch request once per idempotency key. `work` runs the handler, and its errors are
 * rethrown.
 */
export function handleFetch(
  once: OnceHandle,
  storage: StorageOptions,
  request: HttpRequest,
  work: (run: HandlerRun) => Promise<Response>,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    let sent: Response | undefined;
    const runAndRecord = async (run: HandlerRun): Promise<HttpResponse> => {
      const given = await work(run);
      // Read the headers before the body. Otherwise Hono's Node server adds no default `Content-Type`.
      const { status, headers } = given;
      const response = withOutcome(run, given);
      const [kept, live] = response.body?.tee() ?? [];
      sent = live === undefined ? response : new Response(live, response);
      const fullBody = kept === undefined ? Promise.resolve(new Uint8Array()) : readBody(kept);
      // Send a streaming response immediately. Send any other response after it has been stored.
      if (await isStreaming(fullBody)) resolve(sent);
      // On Node, a Hono handler may have written directly to the socket.
      const isKnown = !headers.has("x-hono-already-sent");
      return { status, headers: [...headers], body: isKnown ? await fullBody : undefined };
    };
    handleIdempotent(once, storage, request, runAndRecord)
      .then((replacement) => {
        if (replacement !== undefined) resolve(fetchResponse(replacement));
        else if (sent !== undefined) resolve(sent);
      })
      .catch(reject);
  });
}

/** Returns `response`, or a copy with `Idempotent-Outcome` if it leaves the outcome unknown. */
export function withOutcome(run: HandlerRun, response: Response): Response {
  if (!isUnknown(run, response.status)) return response;
  // The headers of a response from `fetch` are immutable.
  const copy = new Response(response.body, response);
  copy.headers.set(...UNKNOWN_HEADER);
  return copy;
}

/** Returns the response that refuses `request` before its handler, and frees its idempotency key. */
export function refuseFetch(request: Request, refusal: HttpResponse): Response {
  forgetRequest(request);
  return fetchResponse(refusal);
}

/** Reports whether the body is still incomplete after one event-loop turn. */
function isStreaming(fullBody: Promise<unknown>): Promise<boolean> {
  const onSettled = (): boolean => false;
  const later = new Promise<boolean>((resolve) => setTimeout(resolve, 0, true));
  return Promise.race([fullBody.then(onSettled, onSettled), later]);
}

/**
 * Reads one branch of a teed body. If the body is too large to store, cancels that branch and
 * returns undefined.
 */
async function readBody(stream: ReadableStream<Uint8Array>): Promise<Uint8Array | undefined> {
  const parts: Uint8Array[] = [];
  let size = 0;
  const reader = stream.getReader();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) return concatBytes(parts);
    size += value.length;
    parts.push(value);
    if (size <= BODY_BYTES_MAX) continue;
    void reader.cancel();
    return undefined;
  }
}

export function fetchResponse({ status, headers, body }: HttpResponse): Response {
  const isEmpty = body === undefined || body.length === 0 || [204, 205, 304].includes(status);
  const fields = headers.map(([name, value]): [string, string] => [name, value]);
  return new Response(isEmpty ? null : (body as Uint8Array<ArrayBuffer>), {
    status,
    headers: fields,
  });
}
