/**
 * Routes HTTP/1 and HTTP/2 requests to the protocol, the status pages and the JSON gateway.
 *
 * Invariants:
 * - I1 Cross-site browser requests are refused, so a web page cannot use its visitor's network
 *   access.
 * - I2 `drain` stops accepting requests, ends streaming calls, and resolves when the remaining
 *   calls have completed.
 */
import { STATUS_CODES } from "node:http";
import type { Client } from "../../base/ports/network.ts";
import { gatewayRoutes, isGateway } from "../etcd/gateway-routes.ts";
import type { MethodsFor, StreamMethod, UnaryMethod } from "../grpc/method.ts";
import type { FairScheduler } from "../../store/service/fair-scheduler.ts";
import { ETCD_API_OFF, etcdError } from "../grpc/etcd-statuses.ts";
import type { HttpRequest, HttpResponse } from "./exchange.ts";
import { sendError, serveJson, type JsonCall } from "./gateway.ts";
import type { ProtocolParts, ServeProtocol } from "./protocol.ts";
import { onDemand } from "../on-demand.ts";
import { Http1Server } from "./http1.ts";
import { senderOf } from "./identify.ts";
import { asFailure, type Failure, failure, QuorateError } from "../../base/errors.ts";
import { withoutBasePath } from "../../protocol/base-path.ts";
import { refuseForeignName } from "../../protocol/browsers.ts";
import { HEADERS, PROBLEM_TYPE, problemOf, STATUSES } from "../../protocol/problem.ts";
import { pageAt, type PageSource } from "./status-pages.ts";

const IDLE_TIMEOUT_MS = 10_000;
/** Matches the paths of the protocol, and the root, where the console is. */
const PROTOCOL_PATH = /^\/($|v1(\/|$))/;

/** Methods keyed by gateway path. */
type Routes = ReadonlyMap<string, UnaryMethod | StreamMethod>;

/** What the protocol needs. `isLoopback` is true if no other machine can reach the server. */
type Protocol = Omit<ProtocolParts, "stopping"> & {
  readonly isLoopback: boolean;
  readonly basePath: string;
};

export class HttpRouter {
  readonly #protocol: Protocol;
  readonly #loadProtocol: () => Promise<ServeProtocol>;
  readonly #stopping = new AbortController();
  readonly http1: Http1Server;
  readonly #methodsFor: MethodsFor | undefined;
  /** The cached routes for the most recently used auth token. */
  #routes: { readonly token: string | undefined; readonly of: Routes } | undefined;
  readonly #source: PageSource;
  readonly #scheduler: FairScheduler;
  readonly #calls = new Set<Pick<JsonCall, "drain">>();
  #draining = false;
  #onIdle: () => void = () => {};

  /** `methodsFor` is undefined if the etcd API is off. */
  constructor(
    methodsFor: MethodsFor | undefined,
    source: PageSource,
    scheduler: FairScheduler,
    protocol: Protocol,
  ) {
    this.#protocol = protocol;
    this.#loadProtocol = onDemand("the HTTP protocol and the console", protocol.warn, async () => {
      const { protocolServer } = await import("./protocol.ts");
      return protocolServer({ ...protocol, stopping: this.#stopping.signal });
    });
    this.#scheduler = scheduler;
    this.#methodsFor = methodsFor;
    this.#source = source;
    this.http1 = new Http1Server(scheduler, IDLE_TIMEOUT_MS, (request, response, client) => {
      if (this.#draining) response.setHeader("Connection", "close");
      this.serve(request, response, client);
    });
  }

  async drain(): Promise<void> {
    this.#draining = true;
    this.#stopping.abort();
    const idle = new Promise<void>((resolve) => (this.#onIdle = resolve));
    for (const call of this.#calls) call.drain(etcdError("stopped"));
    if (this.#calls.size === 0) this.#onIdle();
    await idle;
  }

  serve(request: HttpRequest, response: HttpResponse, client: Client): void {
    if (refuseBadEscapes(request, response)) return;
    request.url = withoutBasePath(request.url, this.#protocol.basePath);
    const [path = "", search = ""] = request.url.split("?", 2);
    const isProtocol = PROTOCOL_PATH.test(path);
    const needsToken = isProtocol && this.#protocol.byToken !== undefined;
    if (!needsToken && this.#refuseForeignName(request, response)) return;
    // An unhandled rejection would end the process.
    const onError = (error: unknown): void =>
      QuorateError.is(error) && !response.headersSent
        ? sendProblem(response, error.failure)
        : void response.destroy();
    if (isProtocol) return void this.#toProtocol(request, response, client).catch(onError);
    if (isCrossSite(request)) return sendStatus(response, 403);
    if (isGateway(path)) return this.#gateway(path, request, response, client);
    this.#page(path, search, request, response, client).catch(onError);
  }

  /** Reports whether it has refused the request. */
  #refuseForeignName({ headers }: HttpRequest, response: HttpResponse): boolean {
    const { driver, allowOrigins, isLoopback } = this.#protocol;
    if (driver.users.state.enabled) return false;
    const { host = null, origin = null } = headers;
    try {
      refuseForeignName({ host, origin }, allowOrigins, isLoopback);
      return false;
    } catch (error) {
      sendProblem(response, asFailure(error, "request"));
      return true;
    }
  }

  async #toProtocol(request: HttpRequest, response: HttpResponse, client: Client): Promise<void> {
    this.#track({ drain: () => {} }, response);
    const serveProtocol = await this.#loadProtocol();
    await serveProtocol(request, response, client);
  }

  #routesOf(methodsFor: MethodsFor, token: string | undefined): Routes {
    if (this.#routes === undefined || this.#routes.token !== token)
      this.#routes = { token, of: gatewayRoutes(methodsFor(token)) };
    return this.#routes.of;
  }

  #gateway(path: string, request: HttpRequest, response: HttpResponse, client: Client): void {
    if (this.#methodsFor === undefined) return sendError(response, ETCD_API_OFF);
    const method = this.#routesOf(this.#methodsFor, request.headers.authorization).get(path);
    if (method === undefined) return sendStatus(response, 404);
    if (request.method !== "POST") return sendStatus(response, 405, { Allow: "POST" });
    const sender = senderOf(this.#protocol.authenticator, client, request.headers.authorization);
    const needsLeader = request.headers["grpc-metadata-hasleader"] === "true";
    const guard = needsLeader ? this.#protocol.leaderGuard : undefined;
    if (guard?.refusal !== undefined) return sendError(response, guard.refusal);
    const call = serveJson(request, response, method, this.#scheduler, sender);
    this.#track(call, response);
    if (guard === undefined || method.kind === "unary") return;
    const stream = { end: call.drain.bind(call) };
    guard.add(stream);
    response.once("close", () => guard.delete(stream));
  }

  #track(call: Pick<JsonCall, "drain">, response: HttpResponse): void {
    this.#calls.add(call);
    response.once("close", () => {
      this.#calls.delete(call);
      if (this.#calls.size === 0) this.#onIdle();
    });
  }

  async #page(
    path: string,
    search: string,
    { method, headers }: HttpRequest,
    response: HttpResponse,
    client: Client,
  ): Promise<void> {
    if (method !== "GET" && method !== "HEAD")
      return sendStatus(response, 405, { Allow: "GET, HEAD" });
    const caller = { authorization: headers.authorization, client };
    const page = await pageAt(path, new URLSearchParams(search), this.#source, caller);
    if (page === undefined) return sendStatus(response, 404);
    const { status, type, body } = page;
    const length = Buffer.byteLength(body);
    response.writeHead(status, { ...HEADERS, "Content-Type": type, "Content-Length": length });
    response.end(method === "HEAD" ? undefined : body);
  }
}

/**
 * Reports whether it has refused the request. Routers and `URLSearchParams` catch an exception for
 * each bad escape, which makes one URL as costly as hundreds of requests.
 */
export function refuseBadEscapes({ url = "" }: HttpRequest, response: HttpResponse): boolean {
  try {
    decodeURIComponent(url);
    return false;
  } catch {
    const what = "has a URL that is not percent-encoded UTF-8";
    sendProblem(
      response,
      failure("INVALID", { object: "request", what, remedy: "Encode each value, and % as %25." }),
    );
    return true;
  }
}

function sendProblem(response: HttpResponse, failed: Failure): void {
  response.writeHead(STATUSES[failed.code], { ...HEADERS, "content-type": PROBLEM_TYPE });
  response.end(JSON.stringify(problemOf(failed)));
}

function sendStatus(
  response: HttpResponse,
  status: number,
  headers: Record<string, string> = {},
): void {
  const body = `${STATUS_CODES[status] ?? ""}\n`;
  response.writeHead(status, {
    ...HEADERS,
    "Content-Type": "text/plain; charset=utf-8",
    "Content-Length": body.length,
    ...headers,
  });
  response.end(body);
}

/**
 * Returns whether a browser sent the request on behalf of another site. Other clients send no
 * Origin header. An allowed origin must be an IP address or `localhost`, because an attacker can
 * point any DNS name at this machine.
 */
function isCrossSite({ headers }: HttpRequest): boolean {
  const { origin, host } = headers;
  if (origin === undefined) return headers["sec-fetch-site"] === "cross-site";
  const found = /^https?:\/\/((localhost|[\d.]+|\[[\da-f:.]+\])(:\d+)?)$/i.exec(origin);
  return found === null || found[1] !== host;
}
