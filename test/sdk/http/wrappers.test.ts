/** Tests idempotency keys with code that wraps a response, pipes into it or waits for its end. */
import assert from "node:assert/strict";
import { once as event, EventEmitter } from "node:events";
import { createServer } from "node:http";
import { connect as connectTcp } from "node:net";
import { Readable, Stream } from "node:stream";
import { pipeline } from "node:stream/promises";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import express, { type RequestHandler, type Response } from "express";
import { idempotent } from "../../../src/sdk/http/express.ts";
import { connect } from "../../../src/sdk/index.ts";
import { until } from "../../support/until.ts";
import { listen, post } from "./servers.ts";

/** `outer` runs before `idempotent`. */
async function serve(handler: RequestHandler, outer = (_res: Response): void => {}) {
  const q = await connect("memory:");
  const once = q.once("o", { keepMs: 86_400_000, onUnknown: "hold" });
  const app = express().set("env", "test");
  const all: Response[] = [];
  app.use(express.json(), (_req, res, next) => (all.push(res), outer(res), next()));
  const server = await listen(
    createServer(app.use(idempotent(once, { scope: () => "ann" }), handler)),
  );
  return {
    post: () =>
      post(server, { key: "k" })
        .then(
          async (got) => [got.status, await got.text()],
          () => [],
        )
        .catch(() => []),
    sendRaw: (text: string) => {
      const socket = connectTcp(Number(new URL(server.url).port), "127.0.0.1");
      socket.on("error", () => {}).write(text);
      return socket;
    },
    reaches: (state: string, key = "k") =>
      until(
        async () => (await once.get(`ann/${key}`))?.state === state,
        () => `the key is not ${state}`,
      ),
    [Symbol.asyncDispose]: async () => {
      for (const res of all) res.destroy();
      await server[Symbol.asyncDispose]();
      await q.close();
    },
  };
}

/** Destroys the real socket. Through the request's proxy, that would interrupt the response. */
async function disconnect(res: Response): Promise<void> {
  await event(res.req.socket.ref().destroy(), "close");
}

const headOf = (key: string): string => `POST / HTTP/1.1\r\nhost: a\r\nidempotency-key: ${key}\r\n`;

test("[HTT-8] after a disconnect, a response stays ended and reaches an earlier wrapper of end", async () => {
  const seen: unknown[] = [];
  await using server = await serve(
    (_req, res) => disconnect(res).then(() => res.sendStatus(403)),
    (res) => {
      Object.assign(res, { end: () => seen.push("saved") });
      res.on("close", () => seen.push(res.writableEnded, res.headersSent));
    },
  );
  await server.post();
  await until(
    () => seen.length > 1,
    () => "the response has not closed",
  );
  assert.deepEqual(seen, ["saved", true, true]);
});

for (const moment of ["before", "at"])
  test(`[HTT-8] a response finishes once if its client disconnects ${moment} its end`, async () => {
    const seen: string[] = [];
    await using server = await serve(
      async (_req, res) => {
        for (const name of ["finish", "close"]) res.on(name, () => seen.push(name));
        if (moment === "before") await disconnect(res);
        seen.push(await pipeline(Readable.from(["ok"]), res).then(() => "piped", String));
      },
      (res) => {
        const end = res.end.bind(res);
        Object.assign(res, { end: () => (res.req.socket.destroy(), end()) });
      },
    );
    await server.post();
    await until(
      () => seen.length > 1 && seen.includes("close"),
      () => "the response has not closed",
    );
    await turn();
    assert.deepEqual(seen, ["finish", "close", "piped"]);
  });

test("[HTT-8] pipelined requests are stored after a disconnect", async () => {
  let [closed, finishes] = [undefined as Promise<void> | undefined, 0];
  await using server = await serve(
    async (_req, res) => {
      res
        .on("finish", () => finishes++)
        .set("content-length", "2")
        .write("ok");
      await (closed ??= turn().then(() => disconnect(res)));
      res.end();
    },
    (res) => {
      // Without a last chunk, Node emits its own "finish" too.
      const end = res.end.bind(res);
      Object.assign(res, { end: () => end() });
    },
  );
  server.sendRaw(`${headOf("a")}\r\n${headOf("b")}\r\n`).resume();
  for (const key of ["a", "b"]) await server.reaches("done", key);
  await turn();
  // The second response never gets the socket.
  assert.equal(finishes, 1);
});

for (const [state, size] of [
  ["done", 1],
  ["running", 100_000],
] as const)
  test(`[HTT-8] a pipelined response closes if its key is ${state} at the disconnect`, async () => {
    const [all, seen] = [[] as Response[], [] as string[]];
    await using server = await serve(async (_req, res) => {
      if (all.push(res) === 1) return;
      for (const name of ["finish", "close"]) res.on(name, () => seen.push(name));
      const source = Readable.from([Buffer.alloc(size), "end"]);
      seen.push(await pipeline(source, res).then(() => "piped", String));
    });
    const client = server.sendRaw(`${headOf("a")}\r\n${headOf("b")}\r\n`);
    await server.reaches(state, "b");
    client.destroy();
    await until(
      () => seen.length > 1,
      () => "the response has not closed",
    );
    await server.reaches("done", "b");
    all[0]?.end();
    await server.reaches("done", "a");
    assert.deepEqual(await turn(seen), ["close", "piped"]);
  });

test("[HTT-8] a disconnect resumes a source that waits behind compression", async () => {
  await using server = await serve(
    (_req, res) => turn(Readable.from(["a", "b"]).pipe(res)).then(disconnect),
    (res) => {
      const [on, zlib] = [res.on.bind(res), new EventEmitter()];
      Object.assign(res, {
        write: () => false,
        on: (name: string, listener: () => void) =>
          name === "drain" ? zlib.on(name, listener) : on(name, listener),
      });
    },
  );
  await server.post();
  await server.reaches("done");
  assert.deepEqual(await server.post(), [200, "ab"]);
});

test("[HTT-8] a source that is piped after a disconnect does not wait for the full socket", async () => {
  await using server = await serve(async (_req, res) => {
    res.write(Buffer.alloc(16 << 20));
    await disconnect(res);
    Readable.from(["a"]).pipe(res);
  });
  await server.post();
  await server.reaches("done");
});

const failing = (): Readable => new Readable().destroy(new Error("the source is gone"));

const PIPING: Record<string, (res: Response) => unknown> = {
  "a second source": (res) =>
    failing()
      .on("error", () => Readable.from(["ok"]).pipe(res))
      .pipe(res),
  "an error handler": (res) =>
    failing()
      .on("error", () => void turn().then(() => res.end("ok")))
      .pipe(res),
  "a source that resumes the body": (res) => {
    res.write("o");
    failing()
      .on("error", () => void turn().then(() => Readable.from(["k"]).pipe(res)))
      .pipe(res);
  },
  "the handler of a legacy stream": async (res) => {
    const source = new Stream();
    source.pipe(res, { end: false });
    for (const name of ["data", "end", "close"]) source.emit(name, "ok");
    (await turn(res)).end();
  },
};

for (const [name, handler] of Object.entries(PIPING))
  test(`[HTT-9] ${name} can complete a response whose source has closed`, async () => {
    await using server = await serve((_req, res) => handler(res));
    assert.deepEqual(await server.post(), [200, "ok"]);
    await server.reaches("done");
  });

for (const moment of ["before", "after"])
  test(`[HTT-9] an ignored error of a source ${moment} a disconnect leaves the outcome unknown`, async () => {
    await using server = await serve(async (_req, res) => {
      if (moment === "after") await disconnect(res);
      await turn(
        failing()
          .on("error", () => {})
          .pipe(res),
      );
      res.req.socket.destroy();
    });
    await server.post();
    await server.reaches("unknown");
  });

test("[HTT-9] a heartbeat after a failed source does not keep the key running without a client", async () => {
  await using server = await serve(async (_req, res) => {
    const source = failing().on("error", () => {});
    await turn(source.pipe(res));
    res.write(" ");
    await disconnect(res);
  });
  await server.post();
  await server.reaches("unknown");
});

test("[HTT-2] an empty chunked body counts as read", async () => {
  await using server = await serve((_req, res) => res.sendStatus(201));
  const rest = "content-type: application/json\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n";
  assert.match(String(await event(server.sendRaw(headOf("k") + rest), "data")), /^HTTP\/1.1 201/);
});
