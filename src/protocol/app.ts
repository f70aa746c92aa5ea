/**
 * The routes of the protocol, as one Hono application. It keeps no state between requests.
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
import { KEYSPACE_PATH } from "../wire/http/messages.ts";
import { type Grant, inNamespace } from "./access.ts";
import { refuseForeignOrigin, requireOrigins } from "./browsers.ts";
import { calls, runCall } from "./calls.ts";
import { compressed } from "./compression.ts";
import { describe } from "./describe.ts";
import { streamEvents } from "./events.ts";
import type { Exchange, RequestHead } from "./exchange.ts";
import { parametersOf, parseJson, validate } from "./input.ts";
import { serveKeyspace } from "./keyspace-route.ts";
import { loginInput } from "./login.ts";
import { type MeshSource, requireMeshes } from "./meshes.ts";
import { openApiDocument } from "./openapi.ts";
import { failureOf, problemResponse, withoutAddress } from "./problem.ts";
import { queries } from "./queries.ts";
import { redacting } from "./redact.ts";
import type { Transport } from "./transport.ts";
import { takePlace } from "./watch-places.ts";

/** The options that users choose. */
export interface SharedOptions {
  /** The path under which requests arrive, such as `/ops/quorate`, unless the framework removes it. */
  readonly basePath?: string | undefined;
  /** Other origins whose pages may send requests, such as `https://ops.example.com`. */
  readonly allowOrigins?: readonly string[] | undefined;
  /** Refuses every change, for every caller. */
  readonly readOnly?: boolean | undefined;
  /**
   * Reads hide the fields with these names inside payloads, results and other values of yours.
   * Error messages and logs are not changed. A caller who may write can still claim a job.
   */
  readonly redact?: readonly string[] | undefined;
  /** Members whose meshes the console shows, to callers who are not confined to a namespace. */
  readonly meshes?: readonly MeshSource[] | undefined;
}

export interface AppOptions extends SharedOptions {
  /** Throws UNAUTHENTICATED or PERMISSION_DENIED. */
  readonly grant: (request: RequestHead, transport: Transport) => Promise<Grant>;
  /** Returns a bearer token. Throws UNAUTHENTICATED. */
  readonly login?:
    | ((user: string, password: string, client?: Client) => Promise<string>)
    | undefined;
  /** Ends long polls and streams when it aborts. */
  readonly stopping: AbortSignal;
  readonly logger: CommitmentLayer["logger"];
}

type Env = { Bindings: Transport };
export type App = Hono<Env>;

/** Throws CONFIG for an invalid origin or base path. */
export function createApp(options: AppOptions): App {
  const { allowOrigins = [], redact = [], login } = options;
  requireOrigins(allowOrigins);
  requireMeshes(options.meshes ?? []);
  const app = new Hono<Env>({ strict: false }).basePath(basePathOf(options));
  const [serialize, redacts] = [redacting(redact), redact.length > 0];

  const exchangeOf = async (c: Context<Env>): Promise<Exchange> => {
    const request: RequestHead = c.req.raw;
    const given = await options.grant(request, c.env);
    const query = queryOf(request.url);
    const grant = narrowed(given, namespacesOf(query), options.readOnly === true);
    const untilGone: Exchange["untilGone"] = () =>
      grant.commitment.anySignal([c.env.signal(), options.stopping]);
    const countWatch = (ended: AbortSignal): void => takePlace(given, ended);
    return {
      request,
      query,
      grant,
      countWatch,
      serialize,
      redacts,
      json: () => json(c),
      untilGone,
    };
  };
  const route =
    (respond: (exchange: Exchange) => string | Response | Promise<string | Response>) =>
    async (c: Context<Env>): Promise<Response> => {
      const exchange = await exchangeOf(c);
      try {
        const response = await respond(exchange);
        return typeof response === "string" ? c.env.jsonResponse(response) : response;
      } catch (error) {
        const { commitment } = exchange.grant;
        return problemResponse(withoutAddress(failureOf(error, options.logger), commitment));
      }
    };

  if (allowOrigins.length > 0) app.use(cors({ origin: [...allowOrigins], credentials: true }));
  app.use(async ({ req }, next) => {
    refuseForeignOrigin(req.raw, allowOrigins);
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
  app.post(KEYSPACE_PATH, route(serveKeyspace));
  for (const [path, each] of Object.entries(queries))
    app.get(
      `/v1/${path}`,
      route(async ({ grant, query }) => {
        const input = validate(path, each.input, parametersOf(query));
        return serialize(await each.call(grant, input), each.result);
      }),
    );
  for (const call of calls)
    app.post(
      `/v1/${call.kind}/${call.name}`,
      route((exchange) => runCall(call, exchange)),
    );
  if (login !== undefined)
    app.post("/v1/login", async (c) => {
      const body = await c.env.body(STRANGER_MESSAGE_BYTES_MAX);
      const { user, password } = validate("login", loginInput, parseJson(body));
      const token = await login(user, password, c.env.client);
      return c.env.jsonResponse(JSON.stringify({ ok: true, token }));
    });
  app.notFound(({ req }) => noRoute(req.method, req.path));
  app.onError((error) => problemResponse(failureOf(error, options.logger)));
  return app;
}

const JSON_TYPE = /^application\/json\s*(;\s*charset="?utf-8"?\s*)?$/i;
const NESTING_MAX = 8;
let document: string | undefined;
const openApi = (): string => (document ??= JSON.stringify(openApiDocument()));
const json = async ({ env }: Context<Env>): Promise<unknown> => parseJson(await env.body());

/** Returns the grant inside nested namespaces. Throws INVALID for an invalid name. */
function narrowed(given: Grant, namespaces: readonly string[], readOnly: boolean): Grant {
  const commitment = inNamespace(given.commitment, namespaces);
  const isReadOnly = readOnly || commitment.keyspace.isReadOnly?.() === true;
  const meshes = namespaces.length === 0 ? given.meshes : undefined;
  return { ...given, commitment, meshes, access: isReadOnly ? "read" : given.access };
}

function basePathOf({ basePath = "/" }: SharedOptions): string {
  if (/^\/[\w./~@-]*$/.test(basePath)) return basePath.replace(/(?<=.)\/$/, "");
  const what = `${JSON.stringify(basePath)} is not a plain path`;
  throw fail("CONFIG", { object: "basePath", what, remedy: "Give a path such as /ops/quorate." });
}

/** Throws INVALID for a bad escape, which `URLSearchParams` would turn into another name. */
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

/** Throws INVALID if they are nested too deeply. */
function namespacesOf(query: URLSearchParams): readonly string[] {
  const names = query.getAll("namespace");
  if (names.length <= NESTING_MAX) return names;
  const what = `names ${names.length} nested namespaces`;
  throw fail("INVALID", { object: "request", what, remedy: `Give at most ${NESTING_MAX}.` });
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
