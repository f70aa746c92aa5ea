/** Tests idempotency keys when an error, a timeout or a disconnect interrupts a request. */
import assert from "node:assert/strict";
import { createServer, type Server } from "node:http";
import { connect as connectHttp2, constants } from "node:http2";
import { Readable } from "node:stream";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import fastify, { type FastifyReply } from "fastify";
import { Hono } from "hono";
import { HTTPException } from "hono/http-exception";
import type { OnceHandle, OnceOptions } from "../../../src/mechanisms/suppression/once/once.ts";
import { idempotent } from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import { connect } from "../../../src/sdk/index.ts";
import { gate } from "../../mechanisms/assignment/queue/fixture.ts";
import { until } from "../../support/until.ts";
import { listen, post, type TestServer } from "./servers.ts";

const hold: OnceOptions = { keepMs: 86_400_000, onUnknown: "hold" };
const ann = { scope: () => "ann" };

async function onFastify(
  once: OnceHandle,
  handler: (reply: FastifyReply) => Promise<unknown>,
  handlerTimeout = 0,
): Promise<Server> {
  const app = fastify(handlerTimeout > 0 ? { handlerTimeout } : {});
  const preHandler = forFastify.idempotent(once, ann);
  await app.post("/payments", { preHandler }, (_request, reply) => handler(reply)).ready();
  return app.server;
}

function onExpress(once: OnceHandle, handler: (res: express.Response) => unknown): Server {
  const app = express().set("env", "test").use(express.json(), idempotent(once, ann));
  return createServer(app.post("/payments", (_req, res) => handler(res)));
}

async function endedState(once: OnceHandle): Promise<string> {
  return await until(
    async () => {
      const state = (await once.get("ann/k"))?.state ?? "free";
      return state !== "running" && state;
    },
    () => "the key is still in flight",
  );
}

for (const status of [401, 429, 503] as const)
  test(`[HTT-6] a thrown error with status ${status} leaves the outcome unknown`, async () => {
    await using q = await connect("memory:");
    const once = q.once("o", hold);
    const fail = (): Promise<never> => Promise.reject(new HTTPException(status));
    const hono = new Hono().use(forHono.idempotent(once, ann)).post("/payments", fail);
    const all = [createServer(getRequestListener(hono.fetch)), await onFastify(once, fail)];
    all.push(onExpress(once, fail));
    for (const [at, each] of all.entries()) {
      await using server = await listen(each);
      assert.equal((await post(server, { key: `k${at}` })).status, status);
      assert.equal((await once.get(`ann/k${at}`))?.state, "unknown");
    }
  });

test("[HTT-20] after a timeout of Express has responded, retries do not run beside the handler", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", { ...hold, onUnknown: "rerun", inFlight: "reject" });
  const { promise: isOver, resolve: endHandler } = Promise.withResolvers<void>();
  let runs = 0;
  const app = express().use(express.json());
  let timeOut = (): void => {};
  app.use((_req, res, next) => {
    timeOut = () => void res.sendStatus(503);
    next();
  });
  app.post("/payments", idempotent(once, ann), async (_req, res) => {
    if (++runs > 1) return void res.sendStatus(201);
    timeOut();
    await isOver;
  });
  await using server = await listen(createServer(app));
  const send = async (): Promise<number> => (await post(server, { key: "k" })).status;
  assert.deepEqual([await send(), await send(), await send(), runs], [503, 409, 409, 1]);
  endHandler();
  assert.equal(await endedState(once), "unknown");
  assert.equal(await send(), 201);
});

const WITHOUT_BODY = { method: "POST", headers: { "idempotency-key": "k" } };
const WITH_BODY = {
  method: "POST",
  headers: { ...WITHOUT_BODY.headers, "content-type": "application/json" },
  body: "{}",
};

test("[HTT-6] Fastify's handlerTimeout keeps the key until the handler ends, and leaves the outcome unknown", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", hold);
  let runs = 0;
  const slow = Promise.withResolvers<never>();
  const hang = (): Promise<never> => (runs++, slow.promise);
  await using server = await listen(await onFastify(once, hang, 30));
  // On a busy machine, the timeout can come before the handler.
  await until(
    async () => {
      const { status, headers } = await fetch(server.url, WITHOUT_BODY);
      return status === 503 && headers.get("idempotent-outcome") === "unknown";
    },
    () => "the handler has not begun",
  );
  assert.partialDeepStrictEqual(await Array.fromAsync(once.list()), [{ state: "running" }]);
  slow.reject(new Error("too late"));
  assert.deepEqual([await endedState(once), runs], ["unknown", 1]);
});

test("[HTT-9] a request that is answered while it waits for its key does not run, and frees the key", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", hold);
  const other = await once.begin("ann/k", { payload: ["POST /payments"] });
  assert.ok(other.ok && !other.duplicate);
  let [runs, calls] = [0, 0];
  const run = ((...all: Parameters<OnceHandle["run"]>) =>
    once.run(...all).finally(() => calls++)) as OnceHandle["run"];
  const app = express().use((_req, res, next) => (next(), void res.sendStatus(504)));
  app.use(idempotent({ ...once, run }, ann), () => void runs++);
  await using server = await listen(createServer(app));
  assert.equal((await fetch(server.url, WITHOUT_BODY)).status, 504);
  await once.forget(other.claimId);
  await until(
    () => calls + runs > 0,
    () => "the request still waits",
  );
  assert.deepEqual([runs, await once.get("ann/k")], [0, undefined]);
});

for (const moment of ["waits for its key", "runs", "is stored"] as const)
  test(`[HTT-6] in Hono, an outer timeout tells the truth while the request ${moment}`, async () => {
    for (const hasOwnErrorHandler of [false, true]) {
      await using q = await connect("memory:");
      const once = q.once("o", hold);
      const [timeout, resumed, ended] = [gate(), gate(), gate()];
      const pauseIf = async (now: typeof moment): Promise<void> => {
        if (now === moment) await (timeout.open(), resumed.opened);
      };
      const run = (async (...all: Parameters<OnceHandle["run"]>) => {
        await pauseIf("waits for its key");
        return await once.run(...all).finally(() => pauseIf("is stored"));
      }) as OnceHandle["run"];
      const app = new Hono().use(async (_c, next) => {
        void next().finally(ended.open);
        await timeout.opened;
        throw new HTTPException(503);
      });
      if (hasOwnErrorHandler) app.onError(() => new Response(null, { status: 503 }));
      let runs = 0;
      app.post("/", forHono.idempotent({ ...once, run }, ann), async (c) => {
        runs++;
        await pauseIf("runs");
        return c.text("paid");
      });
      const { status, headers } = await app.request("/", WITHOUT_BODY);
      const outcome = headers.get("idempotent-outcome");
      resumed.open();
      await ended.opened;
      const expected = moment === "waits for its key" ? [503, null, 0] : [503, "unknown", 1];
      assert.deepEqual([status, outcome, runs], expected);
      assert.equal((await once.get("ann/k")) === undefined, runs === 0);
    }
  });

test("[HTT-7] in Hono, middleware that calls forget after a 503 makes the outcome known", async () => {
  await using q = await connect("memory:");
  const app = new Hono().use(forHono.idempotent(q.once("o", hold), ann));
  app.use((c, next) => next().then(() => c.get("once").forget()));
  const { status, headers } = await app
    .post("/", (c) => c.text("", 503))
    .request("/", WITHOUT_BODY);
  assert.deepEqual([status, headers.get("idempotent-outcome")], [503, null]);
});

test("[HTT-6] in Express, the 503 of an outer timeout says that the outcome is unknown", async () => {
  await using q = await connect("memory:");
  const begun = gate();
  const app = express().use((_req, res, next) => {
    void begun.opened.then(() => res.sendStatus(503));
    next();
  });
  app.use(idempotent(q.once("o", hold), ann), () => begun.open());
  await using server = await listen(createServer(app));
  const { status, headers } = await fetch(server.url, WITHOUT_BODY);
  assert.deepEqual([status, headers.get("idempotent-outcome")], [503, "unknown"]);
});

test("[HTT-8] a timeout that destroys the socket before the response counts as a disconnect", async () => {
  await using q = await connect("memory:");
  const [once, failed] = [q.once("o", hold), gate()];
  const handler = async (res: express.Response): Promise<void> => {
    res.req.socket.destroy();
    await failed.opened;
    res.sendStatus(201);
  };
  await using server = await listen(onExpress(once, handler));
  await assert.rejects(fetch(server.url, WITHOUT_BODY));
  failed.open();
  assert.equal(await endedState(once), "done");
  assert.equal((await fetch(server.url, WITHOUT_BODY)).status, 201);
});

type Leave = () => Promise<void>;
const AFTER_DISCONNECT: Record<
  string,
  (once: OnceHandle, leave: Leave) => Server | Promise<Server>
> = {
  "a Fastify handler that returns nothing": (once, leave) =>
    onFastify(once, async (reply) => void (await leave(), reply.code(201))),
  "an Express handler that tests its socket": (once, leave) =>
    onExpress(once, async (res) => {
      await leave();
      if (!res.req.socket.destroyed) res.sendStatus(201);
    }),
  sendFile: (once, leave) =>
    onExpress(once, async (res) => {
      await leave();
      res.status(201).sendFile("package.json", { root: "." });
    }),
  "a sendFile that has begun": (once, leave) =>
    onExpress(once, (res) => {
      res.once("pipe", (file: Readable) =>
        queueMicrotask(() => void (file.pause(), leave().then(() => file.resume()))),
      );
      res.status(201).sendFile("package.json", { root: "." });
    }),
};

for (const [name, serve] of Object.entries(AFTER_DISCONNECT))
  test(`[HTT-8] a disconnect does not lose the response of ${name}`, async () => {
    for (const init of [WITHOUT_BODY, WITH_BODY]) {
      await using q = await connect("memory:");
      const [once, leaving] = [q.once("o", hold), new AbortController()];
      const leave = async (): Promise<void> => {
        leaving.abort();
        await until(
          () => server.disconnects() > 0,
          () => "the server has not noticed the disconnect",
        );
      };
      await using server: TestServer = await listen(await serve(once, leave));
      await assert.rejects(fetch(server.url, { ...init, signal: leaving.signal }));
      assert.equal(await endedState(once), "done");
      assert.equal((await fetch(server.url, init)).status, 201);
    }
  });

test("[HTT-9] in Express, headersSent is true once the handler has responded", async () => {
  await using q = await connect("memory:");
  let seen: boolean | undefined;
  const refuse = (res: express.Response): unknown => (seen = res.status(403).json({}).headersSent);
  await using server = await listen(onExpress(q.once("o", hold), refuse));
  assert.deepEqual([(await post(server, { key: "k" })).status, seen], [403, true]);
});

test("[HTT-9] in Express, an error after the response does not keep it from the client", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", hold);
  const slowly = async <T>(result: T): Promise<T> => await turn(await turn(await turn(result)));
  const run = ((...all: Parameters<OnceHandle["run"]>) =>
    once.run(...all).then(slowly)) as OnceHandle["run"];
  const handler = (res: express.Response): never => (res.status(201).json({}), assert.fail());
  await using server = await listen(onExpress({ ...once, run }, handler));
  const response = await post(server, { key: "k" });
  assert.deepEqual([response.status, await response.text()], [201, "{}"]);
});

test("[HTT-8] an operator can resolve the key of a handler that drops its connection and returns", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", { ...hold, claimMs: 600 });
  const runs: express.Response[] = [];
  const handler = (res: express.Response): unknown =>
    runs.push(res) === 1 ? res.req.socket.destroy() : res.sendStatus(201);
  await using server = await listen(onExpress(once, handler));
  await assert.rejects(fetch(server.url, WITHOUT_BODY));
  await until(
    async () => (await once.resolve("ann/k", "rerun")).ok,
    () => "the key cannot be resolved",
  );
  assert.deepEqual([(await fetch(server.url, WITHOUT_BODY)).status, runs.length], [201, 2]);
  // Otherwise closing `q` would wait for the first response.
  runs[0]?.destroy();
});

test("[HTT-10] in Express, an endless stream without a client is interrupted", async () => {
  await using q = await connect("memory:");
  const [once, chunk] = [q.once("o", hold), Buffer.alloc(1 << 16)];
  const endless: Readable = new Readable({ read: () => void endless.push(chunk) });
  const handler = (res: express.Response): unknown => (res.req.socket.destroy(), endless.pipe(res));
  await using server = await listen(onExpress(once, handler));
  await assert.rejects(fetch(server.url, WITHOUT_BODY));
  assert.equal(await endedState(once), "unknown");
});

const INVALID_RESPONSES: Record<string, (res: express.Response) => unknown> = {
  chunk: (res) => res.end(42),
  status: (res) => Object.assign(res, { statusCode: 0 }).end("failed"),
  "status message": (res) => res.writeHead(200, "two\nlines"),
};

for (const [name, handler] of Object.entries(INVALID_RESPONSES))
  test(`[HTT-9] in Express, an invalid ${name} gives 500 and an unknown outcome`, async () => {
    await using q = await connect("memory:");
    const once = q.once("o", hold);
    await using server = await listen(onExpress(once, handler));
    const { status } = await post(server, { key: "k", signal: AbortSignal.timeout(10_000) });
    assert.deepEqual([status, await endedState(once)], [500, "unknown"]);
  });

for (const kind of ["Node", "web"])
  for (const moment of ["before", "during"])
    test(`[HTT-8] on HTTP/2, a reset ${moment} a ${kind} stream does not lose the response`, async () => {
      await using q = await connect("memory:");
      const [once, paused, left] = [q.once("o", hold), gate(), gate()];
      const pauseIf = async (now: string): Promise<void> => {
        if (now === moment) await (paused.open(), left.opened);
      };
      async function* rows(): AsyncGenerator<Uint8Array> {
        yield Buffer.from("one ");
        await pauseIf("during");
        yield Buffer.from("two");
      }
      const app = fastify({ http2: true });
      app.server.on("stream", (stream) => void stream.once("close", () => left.open()));
      app.post("/", { preHandler: forFastify.idempotent(once, ann) as never }, async () => {
        await pauseIf("before");
        return kind === "web" ? ReadableStream.from(rows()) : Readable.from(rows());
      });
      const client = connectHttp2(await app.listen({ host: "127.0.0.1", port: 0 }));
      try {
        const sent = client.request({ ":method": "POST", "idempotency-key": "k" });
        sent.on("error", () => {}).end();
        await paused.opened;
        sent.close(constants.NGHTTP2_CANCEL);
        assert.equal(await endedState(once), "done");
        assert.match(JSON.stringify(await once.get("ann/k")), /"one two"/);
      } finally {
        client.on("error", () => {}).destroy();
        await app.close();
      }
    });

test("[HTT-9] the handler runs although earlier middleware has responded with 202", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", hold);
  let runs = 0;
  const hono = new Hono().use(async (c, next) => (void next(), c.text("Accepted", 202)));
  hono.use(forHono.idempotent(once, ann)).post("/payments", (c) => c.text(String(++runs)));
  const app = express().use((_req, res, next) => (res.sendStatus(202), next()));
  app.use(idempotent(once, ann), () => void runs++);
  const all = [createServer(getRequestListener(hono.fetch)), createServer(app)];
  for (const [at, each] of all.entries()) {
    await using server = await listen(each);
    const headers = { "idempotency-key": `k${at}` };
    assert.equal(await (await fetch(server.url, { method: "POST", headers })).text(), "Accepted");
    await until(
      async () => (await once.get(`ann/k${at}`))?.state === "done",
      () => "the key is not done",
    );
    assert.equal(runs, at + 1);
  }
});

test("[HTT-3] a request that passes idempotent twice does not wait for itself", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", { ...hold, inFlight: "reject" });
  const hono = new Hono().use(forHono.idempotent(once, ann), forHono.idempotent(once, ann));
  hono.post("/payments", (c) => c.text("paid", 201));
  const app = express().use(express.json(), idempotent(once, ann), idempotent(once, ann));
  app.post("/payments", (_req, res) => void res.sendStatus(201));
  const hooked = fastify();
  const preHandler = [forFastify.idempotent(once, ann), forFastify.idempotent(once, ann)];
  await hooked.post("/payments", { preHandler }, (_req, reply) => reply.code(201).send()).ready();
  const all = [createServer(getRequestListener(hono.fetch)), createServer(app), hooked.server];
  for (const [at, each] of all.entries()) {
    await using server = await listen(each);
    for (const replayed of [null, "true"]) {
      const { status, headers } = await post(server, { key: `k${at}` });
      assert.deepEqual([at, status, headers.get("idempotent-replayed")], [at, 201, replayed]);
    }
  }
});

test("[HTT-6] in Hono, a handler that returns no response leaves the outcome unknown", async () => {
  await using q = await connect("memory:");
  const once = q.once("o", hold);
  const app = new Hono().onError((_error, c) => c.text("failed", 500));
  app.use(forHono.idempotent(once, ann), () => Promise.resolve());
  const { status, headers } = await app.request("/", WITHOUT_BODY);
  const seen = [status, headers.get("idempotent-outcome"), await endedState(once)];
  assert.deepEqual(seen, [500, "unknown", "unknown"]);
});
