/** Adapts the Fetch API's `Request` and `Response` to the framework-independent HTTP code. */
import type { OnceHandle } from "../../mechanisms/suppression/once/once.ts";
import {
  BODY_BYTES_MAX,
  handleIdempotent,
  concatBytes,
  EXPOSE,
  forgetRequest,
  isUnknown,
  UNKNOWN_HEADER,
  UNSENT_BYTES_MAX,
  type HandlerRun,
  type HttpRequest,
  type HttpResponse,
  type StorageOptions,
} from "./idempotency.ts";

// Captured at import, so that fake timers in a user's tests do not affect this module.
const { setTimeout } = globalThis;
/** After a disconnect, yield after this many chunks, so that the event loop is not blocked. */
const UNSENT_CHUNKS_PER_TURN = 256;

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
      const recording = response.body === null ? undefined : recordBody(response.body, run);
      sent = recording === undefined ? response : new Response(recording.live, response);
      const fullBody = recording?.fullBody ?? Promise.resolve(new Uint8Array());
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
  if (copy.headers.get(EXPOSE)?.includes(UNKNOWN_HEADER[0]) !== true)
    copy.headers.append(EXPOSE, UNKNOWN_HEADER[0]);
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

interface Recording {
  /** The body for the client. */
  readonly live: ReadableStream<Uint8Array>;
  /** Resolves when the body has ended, with undefined if it is too large to store. */
  readonly fullBody: Promise<Uint8Array | undefined>;
}

/**
 * Reads `source` to its end, even after a disconnect, because the handler's work may run in the
 * stream. Beyond `BODY_BYTES_MAX`, it reads at the client's pace. If the client is gone by then, it
 * cancels `source` and fails after `UNSENT_BYTES_MAX`, or when the attempt's signal aborts.
 */
function recordBody(source: ReadableStream<Uint8Array | string>, run: HandlerRun): Recording {
  let client: ReadableStreamDefaultController<Uint8Array> | undefined;
  let resume = (): void => {};
  const live = new ReadableStream<Uint8Array>({
    start: (controller) => void (client = controller),
    pull: () => resume(),
    cancel: () => {
      client = undefined;
      run.allowResolve();
      resume();
    },
  });
  const untilPulled = (): Promise<void> => new Promise((resolve) => void (resume = resolve));
  const reader = source.getReader();
  const unsent = { bytes: 0, chunks: 0 };
  const discard = async (part: Uint8Array): Promise<void> => {
    unsent.bytes += part.length;
    if (unsent.bytes > UNSENT_BYTES_MAX || run.once.signal.aborted) {
      reader.cancel().catch(() => {});
      throw new Error("the response was interrupted");
    }
    if (++unsent.chunks % UNSENT_CHUNKS_PER_TURN === 0)
      await new Promise((resolve) => setTimeout(resolve, 0));
  };
  const read = async (): Promise<Uint8Array | undefined> => {
    const parts: Uint8Array[] = [];
    let size = 0;
    for (;;) {
      const { done, value } = await reader.read();
      if (done) break;
      if (size > BODY_BYTES_MAX && (client?.desiredSize ?? 1) <= 0) {
        // Outer middleware may have dropped the response, so that nobody reads it.
        run.allowResolve();
        await untilPulled();
      }
      // Hono's Node server also accepts strings.
      const part = typeof value === "string" ? new TextEncoder().encode(value) : value;
      size += part.length;
      if (size <= BODY_BYTES_MAX) parts.push(new Uint8Array(part));
      else parts.length = 0;
      if (client !== undefined) client.enqueue(part);
      else if (size > BODY_BYTES_MAX) await discard(part);
    }
    client?.close();
    return size <= BODY_BYTES_MAX ? concatBytes(parts) : undefined;
  };
  const fullBody = read();
  fullBody.catch((error: unknown) => client?.error(error));
  return { live, fullBody };
}

export function fetchResponse({ status, headers, body }: HttpResponse): Response {
  const isEmpty = body === undefined || body.length === 0 || [204, 205, 304].includes(status);
  const fields = headers.map(([name, value]): [string, string] => [name, value]);
  return new Response(isEmpty ? null : (body as Uint8Array<ArrayBuffer>), {
    status,
    headers: fields,
  });
}
