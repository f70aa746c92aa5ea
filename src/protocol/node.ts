/**
 * Serves the application to Node's request and response objects, as Express, Fastify and our own
 * server have them. It changes no globals, and accepts a body that a framework has already parsed.
 */
import { fail, failure } from "../base/errors.ts";
import type { App } from "./app.ts";
import { BODY_BYTES_MAX, bodyTooLarge } from "./input.ts";
import { problemResponse } from "./problem.ts";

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
  end(last?: Uint8Array): unknown;
  once(event: "close" | "drain", listener: () => void): unknown;
}

/** A caller that sends its body more slowly would hold memory for too long. */
const BODY_TIMEOUT_MS = 30_000;

/** Resolves when the response has been written. Never rejects. */
export async function serveNode(
  app: App,
  incoming: NodeRequest,
  outgoing: NodeResponse,
  peerName?: string,
): Promise<void> {
  const signal = (): AbortSignal => {
    const gone = new AbortController();
    if (outgoing.destroyed) gone.abort();
    else outgoing.once("close", () => gone.abort());
    return gone.signal;
  };
  const request = requestOf(incoming);
  const response =
    request === undefined
      ? problemResponse(MALFORMED)
      : await app.fetch(request, { body: () => bodyOf(incoming), signal, peerName });
  await send(response, outgoing);
}

const MALFORMED = failure("INVALID", {
  object: "request",
  what: "has an invalid method, path or header",
  remedy: "Use GET or POST.",
});

function requestOf({ method = "GET", url = "/", headers }: NodeRequest): Request | undefined {
  const fields = Object.entries(headers).flatMap(([name, value]): [string, string][] =>
    value === undefined || name.startsWith(":") ? [] : [[name, String(value)]],
  );
  try {
    // The Host header is untrusted, so it stays out of the URL.
    return url.startsWith("/")
      ? new Request(`http://localhost${url}`, { method, headers: fields })
      : undefined;
  } catch {
    return undefined;
  }
}

function bodyOf(incoming: NodeRequest): Promise<Uint8Array> {
  const { body } = incoming;
  if (incoming.readableEnded) {
    if (body instanceof Uint8Array) return Promise.resolve(body);
    return Promise.resolve(
      Buffer.from(typeof body === "string" ? body : (JSON.stringify(body) ?? "")),
    );
  }
  return new Promise((resolve, reject) => {
    const parts: Uint8Array[] = [];
    let length = 0;
    const refuse = (): void => {
      clearTimeout(timer);
      if (incoming.readableEnded) return;
      const what = "its body did not arrive in full";
      reject(fail("INVALID", { object: "request", what, remedy: "Send it again." }));
    };
    const timer = setTimeout(refuse, BODY_TIMEOUT_MS);
    incoming.on("data", (part) => {
      if ((length += part.length) <= BODY_BYTES_MAX) return void parts.push(part);
      if (parts.splice(0).length > 0 || length === part.length) reject(bodyTooLarge());
    });
    incoming.once("end", () => (clearTimeout(timer), resolve(Buffer.concat(parts))));
    incoming.once("close", refuse);
  });
}

async function send(response: Response, outgoing: NodeResponse): Promise<void> {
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
    if (!outgoing.write(part.value as Uint8Array))
      await new Promise<void>((resolve) => outgoing.once("drain", (resume = resolve)));
  }
  outgoing.end();
}
