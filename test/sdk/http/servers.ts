/** Serves the same handler through each adapter, on an ephemeral port. */
import { once as event } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { Readable } from "node:stream";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import fastify from "fastify";
import { Hono } from "hono";
import type { OnceHandle, OnceAttempt } from "../../../src/mechanisms/suppression/once/once.ts";
import * as forExpress from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import * as forFetch from "../../../src/sdk/http/fetch.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import type { Limit } from "../../../src/sdk/http/rate-limit.ts";

export interface Reply {
  readonly status?: number;
  readonly headers?: Readonly<Record<string, string | string[]>>;
  /** An async iterable is streamed, and a plain object is sent as JSON. */
  readonly body?: object | Uint8Array | AsyncIterable<Uint8Array>;
}
export type Handler = (once: OnceAttempt) => Promise<Reply> | Reply;

export interface TestServer extends AsyncDisposable {
  readonly url: string;
  /** Returns the number of connections that have closed. */
  disconnects(): number;
}
/**
 * Starts a server with two routes. `/payments` uses idempotency keys, and then `limit`. `/limited`
 * applies the limit `all` and then `limit`.
 *
 * Every adapter except `fetch` also has an outer middleware. It sets `x-outer`, and echoes the
 * request's `x-session` as a header and a cookie.
 */
type Serve = (once: OnceHandle, handler: Handler, limit?: Limit) => Promise<TestServer>;

const unlimited: Limit = { allow: () => Promise.resolve({ ok: true, headers: {} }) };

const all: Limit = {
  allow: () => Promise.resolve({ ok: true, headers: { RateLimit: '"all";r=9;t=1' } }),
};

const ACCOUNT = "x-account";
const everybody = { key: () => "all" };
const replayHeaders = ["X-Api-Key"];

function sessionOf(session: unknown): readonly (readonly [string, string])[] {
  if (typeof session !== "string") return [];
  return [
    ["x-session", session],
    ["set-cookie", `session=${session}`],
  ];
}

export async function listen(server: Server): Promise<TestServer> {
  let disconnects = 0;
  server.on("connection", (socket) => socket.on("close", () => disconnects++));
  server.listen(0, "127.0.0.1");
  await event(server, "listening");
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}/payments`,
    disconnects: () => disconnects,
    [Symbol.asyncDispose]: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}

const isBytes = (body: Reply["body"]): body is Uint8Array => body instanceof Uint8Array;
const isStream = (body: Reply["body"]): body is AsyncIterable<Uint8Array> =>
  body !== undefined && Symbol.asyncIterator in body;

function toResponse({ status = 200, headers = {}, body }: Reply): Response {
  const fields = new Headers();
  for (const [name, value] of Object.entries(headers))
    for (const each of [value].flat()) fields.append(name, each);
  const init = { status, headers: fields };
  if (isStream(body)) return new Response(ReadableStream.from(body), init);
  if (isBytes(body)) return new Response(body as Uint8Array<ArrayBuffer>, init);
  return Response.json(body ?? {}, init);
}

export const servers: Readonly<Record<string, Serve>> = {
  fetch: (once, handler, limit = unlimited) => {
    const scope = (request: Request): string | undefined => request.headers.get(ACCOUNT) ?? "ann";
    const served = forFetch.idempotent(
      once,
      { scope, replayHeaders },
      forFetch.rateLimit(limit, everybody, async (_request, given: OnceAttempt) =>
        toResponse(await handler(given)),
      ),
    );
    const key = (request: Request) => (request.headers.get(ACCOUNT) ?? undefined) as string;
    const inner = forFetch.rateLimit(limit, { key }, () => Response.json({}));
    const limited = forFetch.rateLimit(all, { key }, inner);
    const route = (request: Request): Promise<Response> =>
      (request.url.endsWith("/limited") ? limited : served)(request).catch(
        () => new Response("failed", { status: 500 }),
      );
    return listen(createServer(getRequestListener(route)));
  },
  hono: (once, handler, limit = unlimited) => {
    const app = new Hono();
    app.onError((_error, c) => c.text("failed", 500));
    app.use(async (c, next) => {
      c.header("x-outer", "yes");
      for (const [field, value] of sessionOf(c.req.header("x-session"))) c.header(field, value);
      await next();
    });
    const key = { key: (c: forHono.ScopeContext) => c.req.header(ACCOUNT) as string };
    app.get("/limited", forHono.rateLimit(all, key), forHono.rateLimit(limit, key), (c) =>
      c.json({}),
    );
    const scope = {
      scope: (c: { req: { header(name: string): string | undefined } }) =>
        c.req.header(ACCOUNT) ?? "ann",
    };
    app.all(
      "/payments",
      forHono.idempotent(once, { ...scope, replayHeaders }),
      forHono.rateLimit(limit, everybody),
      async (c) => {
        const made = toResponse(await handler(c.get("once")));
        return c.newResponse(made.body, made);
      },
    );
    return listen(createServer(getRequestListener(app.fetch)));
  },
  express: (once, handler, limit = unlimited) => {
    const app = express();
    // Stops Express from printing errors.
    app.set("env", "test");
    app.use((req, res, next) => {
      res.set("x-outer", "yes");
      for (const [field, value] of sessionOf(req.get("x-session"))) res.set(field, value);
      next();
    });
    const key = { key: (req: express.Request) => req.get(ACCOUNT) as string };
    app.get(
      "/limited",
      forExpress.rateLimit(all, key),
      forExpress.rateLimit(limit, key),
      (_req, res) => void res.json({}),
    );
    app.use(express.json(), express.raw({ type: ["application/octet-stream", "multipart/*"] }));
    const scope = { scope: (req: express.Request) => req.get(ACCOUNT) ?? "ann" };
    app.all(
      "/payments",
      forExpress.idempotent(once, { ...scope, replayHeaders }),
      forExpress.rateLimit(limit, everybody),
      async (_req, res) => {
        const {
          status = 200,
          headers = {},
          body,
        } = await handler(res.locals["once"] as OnceAttempt);
        res.status(status);
        for (const [field, value] of Object.entries(headers)) res.append(field, value);
        // After an error, `pipe` leaves the response open.
        if (isStream(body))
          Readable.from(body)
            .on("error", () => res.destroy())
            .pipe(res);
        else if (isBytes(body)) res.end(body);
        else res.json(body ?? {});
      },
    );
    return listen(createServer(app));
  },
  fastify: async (once, handler, limit = unlimited) => {
    const app = fastify();
    app.addHook("onRequest", ({ headers }, reply, done) => {
      reply.header("x-outer", "yes");
      for (const [field, value] of sessionOf(headers["x-session"])) reply.header(field, value);
      done();
    });
    const key = {
      key: ({ headers }: forFastify.FastifyRequest) => headers[ACCOUNT]?.toString() as string,
    };
    const onRequest = [forFastify.rateLimit(all, key), forFastify.rateLimit(limit, key)];
    app.get("/limited", { onRequest }, () => ({}));
    app.addContentTypeParser("*", { parseAs: "buffer" }, (_request, body, done) =>
      done(null, body),
    );
    const preHandler = forFastify.idempotent(once, {
      replayHeaders,
      scope: ({ headers }) => headers[ACCOUNT]?.toString() ?? "ann",
    });
    app.route({
      method: ["GET", "POST"],
      url: "/payments",
      preHandler: [preHandler, forFastify.rateLimit(limit, everybody)],
      handler: async (request, reply) => {
        const { once: given } = request as unknown as { readonly once: OnceAttempt };
        const { status = 200, headers = {}, body } = await handler(given);
        reply.code(status).headers(headers);
        return isStream(body) ? Readable.from(body, { objectMode: false }) : (body ?? {});
      },
    });
    await app.ready();
    return await listen(app.server);
  },
};

interface PostOptions {
  readonly key?: string;
  readonly body?: object | string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

export function post(
  { url }: Pick<TestServer, "url">,
  { key, body = { cents: 1 }, headers, signal }: PostOptions = {},
): Promise<Response> {
  const isBytes = body instanceof Uint8Array;
  return fetch(url, {
    method: "POST",
    body: isBytes || typeof body === "string" ? (body as string) : JSON.stringify(body),
    headers: {
      "content-type": isBytes ? "application/octet-stream" : "application/json",
      ...(key === undefined ? {} : { "idempotency-key": key }),
      ...headers,
    },
    ...(signal === undefined ? {} : { signal }),
  });
}
