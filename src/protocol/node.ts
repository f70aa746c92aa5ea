/**
 * Serves the application over Node's request and response objects, for Express, Fastify and the
 * Quorate server. It changes no globals, and accepts a body that a framework has already parsed.
 *
 * In Node, constructing a `Request` and a `Response` with a body is slower than most calls. So a
 * `Request` is constructed only for `authorize`, and JSON is sent in one write, without a stream.
 */
import { ByteWriter } from "../base/codec.ts";
import { fail, failure, QuorateError } from "../base/errors.ts";
import type { Client } from "../base/ports/network.ts";
import type { App } from "./app.ts";
import { type RequestHead, UNREAD_MS } from "./exchange.ts";
import { BODY_BYTES_MAX, bodyTooLarge, type Hold } from "./input.ts";
import { JSON_HEADERS, problemResponse } from "./problem.ts";

/** The parts of `http.IncomingMessage` that the handler uses. */
export interface NodeRequest {
  readonly method?: string | undefined;
  readonly url?: string | undefined;
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly readableEnded: boolean;
  /** Set by a framework that has read the body. */
  readonly body?: unknown;
  on(event: "data", listener: (part: Uint8Array) => void): unknown;
  once(event: "end" | "close", listener: () => void): unknown;
}

/** The parts of `http.ServerResponse` that the handler uses. */
export interface NodeResponse {
  readonly destroyed: boolean;
  writeHead(status: number, headers: Record<string, string | number>): unknown;
  write(part: Uint8Array): boolean;
  end(last?: string): unknown;
  destroy(): unknown;
  once(event: "close" | "drain", listener: () => void): unknown;
}

/** A caller that sends its body more slowly would hold memory for too long. */
const BODY_TIMEOUT_MS = 30_000;

/** Resolves when the response has been written. Never rejects. */
export async function serveNode(
  app: App,
  incoming: NodeRequest,
  outgoing: NodeResponse,
  client?: Client,
): Promise<void> {
  closeWithConnection(incoming, outgoing);
  const head = headOf(incoming);
  if (head === undefined) return await sendStream(problemResponse(MALFORMED), outgoing);
  let json: string | undefined;
  const response = await app.fetch(head as Request, {
    request: () => requestOf(head, incoming),
    body: (hold) => bodyOf(incoming, hold),
    whenSent: (listener) => (outgoing.destroyed ? listener() : outgoing.once("close", listener)),
    signal: () => signalOf(outgoing),
    // The empty response collects the headers that middleware adds.
    jsonResponse: (given) => ((json = given), new Response()),
    client,
  });
  if (json === undefined || response.body !== null) return await sendStream(response, outgoing);
  if (outgoing.destroyed) return;
  outgoing.writeHead(response.status, {
    ...JSON_HEADERS,
    ...Object.fromEntries(response.headers),
    "content-length": Buffer.byteLength(json),
  });
  outgoing.end(head.method === "HEAD" ? "" : json);
}

interface Closable {
  readonly destroyed: boolean;
  once(event: "close", listener: () => void): unknown;
}

const PIPELINED = new WeakMap<Closable, Set<() => void>>();

/**
 * Closes a pipelined response when its connection closes. Node closes only the current response, so
 * a queued response would count against the caller's limits forever.
 */
function closeWithConnection(
  { socket }: NodeRequest & { readonly socket?: Closable },
  outgoing: NodeResponse & { readonly socket?: unknown; emit?(event: "close"): unknown },
): void {
  if (outgoing.socket !== null || typeof socket?.once !== "function") return;
  const close = (): void => {
    if (outgoing.socket !== null) return;
    outgoing.destroy();
    outgoing.emit?.("close");
  };
  if (socket.destroyed) return close();
  const waiting = PIPELINED.get(socket) ?? new Set();
  if (!PIPELINED.has(socket)) socket.once("close", () => waiting.forEach((each) => each()));
  PIPELINED.set(socket, waiting.add(close));
  outgoing.once("close", () => waiting.delete(close));
}

const MALFORMED = failure("INVALID", {
  object: "request",
  what: "has an invalid method, path or header",
  remedy: "Use GET or POST.",
});

function headOf({ method = "GET", url = "/", headers }: NodeRequest): RequestHead | undefined {
  if (!url.startsWith("/")) return undefined;
  const get = (name: string): string | null => headers[name.toLowerCase()]?.toString() ?? null;
  // The Host header is untrusted, so it stays out of the URL.
  return { method, url: `http://localhost${url}`, headers: { get } };
}

function requestOf({ method, url }: RequestHead, { headers }: NodeRequest): Request {
  const fields = Object.entries(headers).flatMap(([name, value]): [string, string][] =>
    value === undefined || name.startsWith(":") ? [] : [[name, String(value)]],
  );
  try {
    return new Request(url, { method, headers: fields });
  } catch {
    throw new QuorateError(MALFORMED);
  }
}

function signalOf(outgoing: NodeResponse): AbortSignal {
  const gone = new AbortController();
  if (outgoing.destroyed) gone.abort();
  else outgoing.once("close", () => gone.abort());
  return gone.signal;
}

function bodyOf(incoming: NodeRequest, hold: Hold): Promise<Uint8Array> {
  const { body } = incoming;
  if (incoming.readableEnded) {
    const isRaw = body instanceof Uint8Array || typeof body === "string";
    const whole = Buffer.from(isRaw ? body : (JSON.stringify(body) ?? ""));
    hold(whole.length);
    return Promise.resolve(whole);
  }
  return new Promise((resolve, reject) => {
    /** Undefined once the body has been refused or has ended. */
    let whole: ByteWriter | undefined = new ByteWriter();
    const refuse = (): void => {
      clearTimeout(timer);
      if (incoming.readableEnded) return;
      whole = undefined;
      const what = "its body did not arrive in full";
      reject(fail("INVALID", { object: "request", what, remedy: "Send it again." }));
    };
    const timer = setTimeout(refuse, BODY_TIMEOUT_MS);
    incoming.on("data", (part) => {
      if (whole === undefined) return;
      try {
        if (whole.length + part.length > BODY_BYTES_MAX) throw bodyTooLarge(BODY_BYTES_MAX);
        hold(part.length);
        whole.array(part);
      } catch (error) {
        whole = undefined;
        reject(error as Error);
      }
    });
    incoming.once("end", () => {
      clearTimeout(timer);
      if (whole !== undefined) resolve(whole.view());
      whole = undefined;
    });
    incoming.once("close", refuse);
  });
}

async function sendStream(response: Response, outgoing: NodeResponse): Promise<void> {
  const headers = Object.fromEntries(response.headers);
  const reader = response.body?.getReader();
  let resume = (): void => {};
  const cancel = (): void => (resume(), void reader?.cancel().catch(() => {}));
  if (outgoing.destroyed) return cancel();
  outgoing.once("close", cancel);
  outgoing.writeHead(response.status, headers);
  for (;;) {
    const part = await reader?.read().catch(() => undefined);
    if (part === undefined || part.done || outgoing.destroyed) break;
    if (outgoing.write(part.value as Uint8Array)) continue;
    const unread = setTimeout(() => outgoing.destroy(), UNREAD_MS);
    await new Promise<void>((resolve) => outgoing.once("drain", (resume = resolve)));
    clearTimeout(unread);
  }
  outgoing.end();
}
