/**
 * The routes of the protocol, as one Hono application. Any instance can take the next request.
 *
 * Invariants:
 * - I1 Origin, content type and permission are checked before the body is parsed.
 * - I2 A name is never part of a path, because clients and proxies rewrite paths.
 * - I3 `c.req.raw` may be only a `RequestHead`. The rest of a request comes from its `Transport`.
 */
import { type Context, Hono } from "hono";
import { cors } from "hono/cors";
import { fail, failure } from "../base/errors.ts";
import { type Client, STRANGER_MESSAGE_BYTES_MAX } from "../base/ports/network.ts";
import type { CommitmentLayer } from "../contract/layer.ts";
import { WORD_LENGTH_MAX } from "../mechanisms/kit/methods/method-schemas.ts";
import { KEYSPACE_PATH } from "../wire/http/messages.ts";
import { type Grant, inNamespace } from "./access.ts";
import { parseBasePath } from "./base-path.ts";
import { refuseForeignOrigin, requireOrigins } from "./browsers.ts";
import { calls, runCall } from "./calls.ts";
import { runCheck } from "./check.ts";
import { compressed } from "./compression.ts";
import { describe } from "./describe.ts";
import { streamEvents } from "./events.ts";
import type { Exchange, LogAction, RequestHead } from "./exchange.ts";
import { type Hold, holdAtMost, parametersOf, parseJson, validate } from "./input.ts";
import { serveKeyspace } from "./keyspace-route.ts";
import { Load } from "./load.ts";
import { loginInput } from "./login.ts";
import { type MeshSource, requireMeshes } from "./meshes.ts";
import { openApiDocument } from "./openapi.ts";
import { failureFor, failureOf, problemResponse } from "./problem.ts";
import { queries } from "./queries.ts";
import { redacting } from "./redact.ts";
import type { Transport } from "./transport.ts";

/** The options that users choose. */
export interface SharedOptions {
  /** The path under which requests arrive, such as `/ops/quorate`, unless the framework removes it. */
  readonly basePath?: string | undefined;
  /** Other origins whose pages may send requests, such as `https://ops.example.com`. */
  readonly allowOrigins?: readonly string[] | undefined;
  /** Refuses every change, for every caller. */
  readonly readOnly?: boolean | undefined;
  /**
   * The names of fields that reads hide inside your payloads, results and other values. If the list
   * is not empty, reads also hide the keys of rate limits. Error messages and logs are not
   * redacted. A caller with write access can still see a payload by claiming its job.
   */
  readonly redact?: readonly string[] | undefined;
  /** Members whose meshes the console shows, to callers who are not confined to a namespace. */
  readonly meshes?: readonly MeshSource[] | undefined;
  /**
   * Abort it when your server begins to stop. Streams and long polls then end with SHUTDOWN. Other
   * requests still work, and each response closes its HTTP connection.
   */
  readonly signal?: AbortSignal | undefined;
}

export interface AppOptions extends SharedOptions {
  /** Throws UNAUTHENTICATED or PERMISSION_DENIED. */
  readonly grant: (request: RequestHead, transport: Transport) => Promise<Grant>;
  /** Returns a bearer token. Throws UNAUTHENTICATED. */
  readonly login?:
    | ((user: string, password: string, client?: Client) => Promise<string>)
    | undefined;
  /** Ends long polls, streams and calls of the keyspace when it aborts. */
  readonly stopping: AbortSignal;
  readonly logger: CommitmentLayer["logger"];
  readonly logAction: LogAction | undefined;
}

type Env = { Bindings: Transport };
export type App = Hono<Env>;

/** Throws CONFIG for an invalid origin or base path. */
export function createApp(options: AppOptions): App {
  const { allowOrigins = [], redact = [], login, signal } = options;
  requireOrigins(allowOrigins);
  requireMeshes(options.meshes ?? []);
  const root = parseBasePath(options.basePath) || "/";
  const app = new Hono<Env>({ strict: false }).basePath(root);
  const [serialize, redacts] = [redacting(redact), redact.length > 0];
  const route = (respond: Respond): Route => routeOf(options, { serialize, redacts }, respond);

  if (signal !== undefined)
    app.use(async (c, next) => {
      await next();
      // A closed server still serves its open connections, so a caller that polls would keep it alive.
      if (signal.aborted) c.res.headers.set("connection", "close");
    });
  if (allowOrigins.length > 0) app.use(cors({ origin: [...allowOrigins], credentials: true }));
  app.use(async ({ req }, next) => {
    // Exempt the console's public files, because a browser sends Origin when it loads the script.
    if (req.path !== root) refuseForeignOrigin(req.raw, allowOrigins);
    if (req.method !== "POST" || JSON_TYPE.test(req.header("content-type") ?? ""))
      return await next();
    const remedy = "Send the header Content-Type: application/json.";
    return problemResponse(
      failure("INVALID", { object: "request", what: "is not JSON", remedy }),
      415,
    );
  });
  app.get(
    "/v1",
    route((exchange) => compressed(exchange, describe(exchange.grant, redact))),
  );
  app.get("/v1/openapi.json", route(openApi));
  app.get("/v1/events", route(streamEvents));
  app.post("/v1/check", route(runCheck));
  app.post(KEYSPACE_PATH, route(serveKeyspace));
  for (const [path, each] of Object.entries(queries))
    app.get(
      `/v1/${path}`,
      route(async ({ grant, query, load }) => {
        const input = validate(path, each.input, parametersOf(query));
        return serialize(await each.call(load.reading(grant), input, load.ledger), each.result);
      }),
    );
  for (const call of calls)
    app.post(
      `/v1/${call.kind}/${call.name}`,
      route((exchange) => runCall(call, exchange)),
    );
  if (login !== undefined)
    app.post("/v1/login", async (c) => {
      const given = parseJson(await c.env.body(holdAtMost(STRANGER_MESSAGE_BYTES_MAX)), () => {});
      const { user, password } = validate("login", loginInput, given);
      const token = await login(user, password, c.env.client);
      return c.env.jsonResponse(JSON.stringify({ ok: true, token }));
    });
  app.notFound(({ req }) => noRoute(req.method, req.path));
  app.onError((error) => problemResponse(failureOf(error, options.logger)));
  return app;
}

type Respond = (exchange: Exchange) => string | Response | Promise<string | Response>;
type Route = (c: Context<Env>) => Promise<Response>;

/** Returns a route that calls `respond` with the caller's grant, and within the caller's bounds. */
function routeOf(
  options: AppOptions,
  redaction: Pick<Exchange, "serialize" | "redacts">,
  respond: Respond,
): Route {
  return async ({ req, env }) => {
    const request: RequestHead = req.raw;
    const load = new Load(await options.grant(request, env));
    let isStream = false;
    try {
      const query = queryOf(request.url);
      const grant = narrowed(load.grant, namespacesOf(query), options.readOnly === true);
      const hold: Hold = (bytes) => load.hold(bytes);
      if (request.method !== "POST") await load.turn();
      const response = await respond({
        ...{ request, query, grant, load, logAction: options.logAction },
        ...redaction,
        countWatch(ended) {
          if (ended.aborted) return;
          load.beginStream();
          isStream = true;
          ended.addEventListener("abort", () => load.end(), { once: true });
        },
        async json() {
          const body = await env.body(hold);
          if (grant.tenant) await load.turn();
          return parseJson(body, hold);
        },
        untilGone: ({ waits }) =>
          grant.commitment.anySignal([
            env.signal(),
            options.stopping,
            waits ? options.signal : undefined,
          ]),
      });
      if (typeof response !== "string") return response;
      load.holdOnly(response.length);
      return env.jsonResponse(response);
    } catch (error) {
      return problemResponse(failureFor(load.grant, error, options.logger));
    } finally {
      if (!isStream) env.whenSent(() => load.end());
    }
  };
}

const JSON_TYPE = /^application\/json\s*(;\s*charset="?utf-8"?\s*)?$/i;
const NESTING_MAX = 8;
let document: string | undefined;
const openApi = (): string => (document ??= JSON.stringify(openApiDocument()));

/** Returns the grant inside nested namespaces. Throws INVALID for an invalid name. */
function narrowed(given: Grant, namespaces: readonly string[], readOnly: boolean): Grant {
  const commitment = inNamespace(given.commitment, namespaces);
  const isReadOnly = readOnly || commitment.keyspace.status().isReadOnly === true;
  const meshes = namespaces.length === 0 ? given.meshes : undefined;
  return { ...given, commitment, meshes, access: isReadOnly ? "read" : given.access };
}

/** Throws INVALID for a bad % escape, which `URLSearchParams` would turn into another name. */
function queryOf(url: string): URLSearchParams {
  const at = url.indexOf("?");
  const search = at < 0 ? "" : url.slice(at);
  try {
    decodeURIComponent(search);
  } catch {
    const what = "has a query that is not percent-encoded UTF-8";
    throw fail("INVALID", { object: "request", what, remedy: "Encode each value, and % as %25." });
  }
  return new URLSearchParams(search);
}

/** Returns the query's namespaces. Throws INVALID if they are nested too deeply or too long. */
function namespacesOf(query: URLSearchParams): readonly string[] {
  const names = query.getAll("namespace");
  const { length } = names.join("");
  if (names.length <= NESTING_MAX && length <= WORD_LENGTH_MAX) return names;
  const what = `names ${names.length} nested namespaces, with ${length} characters`;
  const remedy = `Give at most ${NESTING_MAX}, with at most ${WORD_LENGTH_MAX} characters together.`;
  throw fail("INVALID", { object: "request", what, remedy });
}

function noRoute(verb: string, path: string): Response {
  const [, kind] = /\/v1\/([^/]+)/.exec(path) ?? [];
  const methods = calls.filter((call) => call.kind === kind).map(({ name }) => name);
  const remedy =
    methods.length > 0
      ? `Use GET /v1/${kind}?name=NAME, or POST /v1/${kind}/METHOD with one of ${methods.join(", ")}.`
      : "GET /v1 lists the primitives. If the handler is mounted under a path, set basePath.";
  const what = "is not a route of this server";
  return problemResponse(failure("INVALID", { object: `${verb} ${path}`, what, remedy }), 404);
}
