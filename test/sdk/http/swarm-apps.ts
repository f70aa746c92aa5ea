/** Ordinary applications on each framework, with middleware that works as common packages do. */
import { createServer, type Server } from "node:http";
import { Readable } from "node:stream";
import { setImmediate as turn } from "node:timers/promises";
import { createGzip, gzipSync } from "node:zlib";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import fastify, {
  type FastifyReply,
  type onRequestHookHandler,
  type RouteShorthandOptions,
} from "fastify";
import { type Context, Hono, type MiddlewareHandler } from "hono";
import { compress } from "hono/compress";
import { setCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { HTTPException } from "hono/http-exception";
import type { OnceHandle } from "../../../src/mechanisms/suppression/once/once.ts";
import * as forExpress from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import type { Limit } from "../../../src/sdk/http/rate-limit.ts";

export const MIDDLEWARE = [
  ...["cors", "vary", "late-header", "late-cookie", "compress", "envelope", "session"],
  ...["read-body", "rate-limit", "helmet"],
] as const;
export const HANDLERS = [
  ...["json", "declined", "empty", "redirect", "links", "bytes", "stream", "reused-buffer"],
  ...["throw", "throw-after-chunk", "throw-busy"],
] as const;
export type Kind = (typeof MIDDLEWARE)[number];

export interface App {
  /** The middleware before and after `idempotent`. */
  readonly before: readonly Kind[];
  readonly after: readonly Kind[];
  readonly handler: (typeof HANDLERS)[number];
  /** Without it, the application has no `idempotent`. */
  readonly once: OnceHandle | undefined;
  readonly onRun: () => void;
}

const scope = { scope: () => "ann" };
const key = { key: () => "ann" };
const limit: Limit = {
  allow: () => Promise.resolve({ ok: true, headers: { RateLimit: '"l";r=9;t=1' } }),
};
const LINKS = ["</a>; rel=next", "</b>; rel=last"];
/** As the error of an HTTP client whose server is overloaded. */
const BUSY = new HTTPException(503);
const BYTES = Uint8Array.of(0, 255, 128, 10);

async function* rows(fails: boolean): AsyncGenerator<Uint8Array> {
  yield Buffer.from("row 1\n");
  await turn();
  if (fails) throw new Error("the query failed");
  yield Buffer.from("row 2\n");
}

/** As the package `on-headers`. */
function onHeaders(res: express.Response, listener: () => void): void {
  const writeHead = res.writeHead.bind(res) as (...args: unknown[]) => unknown;
  Object.assign(res, { writeHead: (...args: unknown[]) => (listener(), writeHead(...args)) });
}

const IN_EXPRESS: Record<Kind, (res: express.Response) => unknown> = {
  cors: (res) => res.set("access-control-allow-origin", "*").append("vary", "Origin"),
  vary: (res) => res.append("vary", "Accept"),
  "late-header": (res) => onHeaders(res, () => res.set("x-response-time", "1ms")),
  "late-cookie": (res) => onHeaders(res, () => res.append("set-cookie", "cart=1")),
  compress: (res) => {
    const [write, end, gzip] = [res.write.bind(res), res.end.bind(res), createGzip()];
    let isOn = false;
    onHeaders(res, () => {
      isOn = !res.hasHeader("content-encoding") && res.statusCode !== 204;
      if (isOn) res.set("content-encoding", "gzip").removeHeader("content-length");
    });
    gzip.on("data", (part) => write(part)).on("end", () => end());
    const begin = (): boolean => (res.headersSent || res.writeHead(res.statusCode), isOn);
    Object.assign(res, {
      write: (part: string, done?: () => void) =>
        begin() ? gzip.write(part, done) : write(part, done),
      end: (part?: string) => (begin() ? gzip.end(part) : end(part)),
    });
  },
  envelope: (res) => {
    const json = res.json.bind(res);
    res.json = (data) => json({ data });
  },
  session: (res) => {
    const end = res.end.bind(res);
    Object.assign(res, { end: (part?: string) => void setImmediate(() => end(part)) });
  },
  helmet: (res) => res.removeHeader("x-powered-by"),
  "read-body": () => {},
  "rate-limit": () => {},
};

function onExpress({ before, after, handler, once, onRun }: App): Server {
  const use = (kind: Kind): express.RequestHandler =>
    kind === "rate-limit"
      ? forExpress.rateLimit(limit, key)
      : (_req, res, next) => (IN_EXPRESS[kind](res), next());
  const app = express().set("env", "test");
  app.use(express.json(), express.urlencoded(), express.raw({ type: "multipart/*" }));
  const ours = once ? [forExpress.idempotent(once, scope)] : [];
  app.post("/payments", ...before.map(use), ...ours, ...after.map(use), async (_req, res) => {
    onRun();
    if (handler === "throw-busy") throw BUSY;
    if (handler === "throw") throw "failed";
    if (handler === "empty") res.status(204).end();
    else if (handler === "redirect") res.redirect(303, "/paid");
    else if (handler === "bytes") res.end(BYTES);
    else if (handler === "stream") Readable.from(rows(false)).pipe(res);
    else if (handler === "throw-after-chunk") for await (const row of rows(true)) res.write(row);
    else if (handler === "reused-buffer") {
      const buffer = Buffer.alloc(4);
      for (const letter of "ab") await new Promise((done) => res.write(buffer.fill(letter), done));
      res.end();
    } else {
      if (handler === "links") res.set("link", LINKS);
      res.status(handler === "declined" ? 402 : 201).json({ paid: true });
    }
  });
  return createServer(app);
}

type OnSend = (reply: FastifyReply, payload: unknown) => unknown;
const isWhole = (payload: unknown): payload is string | Uint8Array =>
  typeof payload === "string" || payload instanceof Uint8Array;

const ON_SEND: Partial<Record<Kind, OnSend>> = {
  "late-header": (reply, payload) => (reply.header("x-response-time", "1ms"), payload),
  "late-cookie": (reply, payload) => (reply.header("set-cookie", "cart=1"), payload),
  compress: (reply, payload) =>
    !isWhole(payload) || reply.hasHeader("content-encoding")
      ? payload
      : (reply.header("content-encoding", "gzip"), gzipSync(payload)),
  envelope: (reply, payload) =>
    isWhole(payload) && !reply.hasHeader("content-encoding")
      ? `{"data":${Buffer.from(payload).toString()}}`
      : payload,
  session: (_reply, payload) => turn(payload),
};

async function onFastify({ before, after, handler, once, onRun }: App): Promise<Server> {
  const use = (kind: Kind): onRequestHookHandler =>
    kind === "rate-limit"
      ? forFastify.rateLimit(limit, key)
      : (_request, reply, done) => {
          if (kind === "cors") reply.header("access-control-allow-origin", "*");
          if (kind === "vary") reply.header("vary", "Accept");
          if (kind === "helmet") reply.removeHeader("vary");
          done();
        };
  const app = fastify();
  app.addContentTypeParser("*", { parseAs: "buffer" }, (_request, body, done) => done(null, body));
  for (const hook of [...before, ...after].flatMap((kind) => ON_SEND[kind] ?? []))
    app.addHook("onSend", async (_request, reply, payload) => await hook(reply, payload));
  const ours = once ? [forFastify.idempotent(once, scope)] : [];
  const hooks: RouteShorthandOptions = {
    onRequest: before.map(use),
    preHandler: [...ours, ...after.map(use)],
  };
  app.post("/payments", hooks, async (_request, reply) => {
    onRun();
    if (handler === "throw-busy") throw BUSY;
    if (handler === "throw") throw new Error("failed");
    if (handler === "empty") return await reply.code(204).send();
    if (handler === "redirect") return await reply.redirect("/paid", 303);
    if (handler === "bytes") return BYTES;
    if (handler === "stream" || handler === "throw-after-chunk")
      return Readable.from(rows(handler !== "stream"), { objectMode: false });
    if (handler === "links") reply.header("link", LINKS);
    reply.code(handler === "declined" ? 402 : 201);
    return { paid: true };
  });
  await app.ready();
  return app.server;
}

const afterwards =
  (change: (c: Context) => unknown): MiddlewareHandler =>
  async (c, next) =>
    void (await next(), await change(c));

const IN_HONO: Record<Kind, MiddlewareHandler> = {
  cors: cors({ origin: "https://shop.example" }),
  vary: (c, next) => (c.header("vary", "Accept", { append: true }), next()),
  "late-header": afterwards((c) => c.header("x-response-time", "1ms")),
  "late-cookie": afterwards((c) => setCookie(c, "cart", "1")),
  compress: compress({ threshold: 0 }),
  envelope: afterwards(async (c) => {
    if (c.res.status !== 201 || c.res.headers.has("content-encoding")) return;
    c.res = new Response(`{"data":${await c.res.text()}}`, c.res);
  }),
  session: afterwards(() => turn()),
  "read-body": async (c, next) => {
    await (/form/.test(c.req.header("content-type") ?? "") ? c.req.formData() : c.req.text());
    await next();
  },
  helmet: (c, next) => (c.header("vary", undefined), next()),
  "rate-limit": forHono.rateLimit(limit, key),
};

function onHono({ before, after, handler, once, onRun }: App): Server {
  const app = new Hono().onError((error, c) => c.text("failed", error === BUSY ? 503 : 500));
  for (const kind of before) app.use(IN_HONO[kind]);
  if (once) app.use(forHono.idempotent(once, scope));
  // "On Hono's Node server, a response without a `Content-Type` gets the default one, as behind any
  // middleware that reads the headers."
  else app.use(afterwards((c) => void c.res.headers));
  for (const kind of after) app.use(IN_HONO[kind]);
  app.post("/payments", (c) => {
    onRun();
    if (handler === "throw-busy") throw BUSY;
    if (handler === "throw" || handler === "throw-after-chunk") throw new Error("failed");
    if (handler === "empty") return c.body(null, 204);
    if (handler === "redirect") return c.redirect("/paid", 303);
    if (handler === "bytes") return c.body(BYTES);
    if (handler === "stream") return c.body(ReadableStream.from(rows(false)));
    if (handler === "links") for (const link of LINKS) c.header("link", link, { append: true });
    return c.json({ paid: true }, handler === "declined" ? 402 : 201);
  });
  return createServer(getRequestListener(app.fetch));
}

export const FRAMEWORKS: Record<string, (app: App) => Server | Promise<Server>> = {
  express: onExpress,
  fastify: onFastify,
  hono: onHono,
};
