/** Tests the waiting room middleware with each adapter. */
import assert from "node:assert/strict";
import { createServer, type RequestListener } from "node:http";
import { test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import fastify from "fastify";
import { Hono } from "hono";
import * as forExpress from "../../../src/sdk/http/express.ts";
import * as forFastify from "../../../src/sdk/http/fastify.ts";
import * as forFetch from "../../../src/sdk/http/fetch.ts";
import * as forHono from "../../../src/sdk/http/hono.ts";
import { connect, type WaitingRoomHandle } from "../../../src/sdk/index.ts";
import { simulate } from "../../../src/testing/index.ts";
import { listen } from "./servers.ts";

const OPTIONS = { admit: "6/min", inside: 1, stayMs: 60_000 } as const;

const shops: Readonly<
  Record<string, (room: WaitingRoomHandle) => RequestListener | Promise<RequestListener>>
> = {
  fetch: (room) =>
    getRequestListener(
      forFetch.waitInLine(
        room,
        { visitor: ({ headers }) => headers.get("visitor") ?? undefined },
        () => new Response("shop"),
      ),
    ),
  hono: (room) => {
    const app = new Hono().onError((_error, c) => c.text("failed", 500));
    app.get("*", forHono.waitInLine(room, { visitor: (c) => c.req.header("visitor") }), (c) =>
      c.text("shop"),
    );
    return getRequestListener(app.fetch);
  },
  express: (room) => {
    const app = express().set("env", "test");
    app.use(forExpress.waitInLine(room, { visitor: (req) => req.get("visitor") }));
    return app.use((_req, res) => void res.send("shop"));
  },
  fastify: async (room) => {
    const onRequest = forFastify.waitInLine(room, {
      visitor: ({ headers }) => headers["visitor"]?.toString(),
    });
    const app = fastify().get("*", { onRequest }, () => "shop");
    await app.ready();
    return (req, res) => app.routing(req, res);
  },
};

for (const [name, shop] of Object.entries(shops))
  test(`[WAI-12] only an admitted visitor reaches the handler (${name})`, async () => {
    await using q = await connect("memory:");
    await using server = await listen(createServer(await shop(q.waitingRoom("shop", OPTIONS))));
    assert.equal(await (await fetch(server.url, { headers: { visitor: "ann" } })).text(), "shop");
    const bob = await fetch(server.url, { headers: { visitor: "bob" } });
    const { position, etaMs } = (await bob.json()) as Record<string, unknown>;
    assert.deepEqual([bob.status, position, etaMs], [429, 1, 60_000]);
    assert.deepEqual(
      ["retry-after", "refresh", "cache-control"].map((each) => bob.headers.get(each)),
      ["5", "5", "no-store"],
    );
    assert.equal((await fetch(server.url)).status, 500, "a visitor without an id is an error");
  });

test("[WAI-12] the response is 503 while the backend is unreachable", async () => {
  let status = 0;
  await simulate({ servers: 1, faults: [], faultsMs: 15_000 }, (world) => {
    world.process("web", async ({ q }) => {
      const shop = forFetch.waitInLine(
        q.waitingRoom("shop", OPTIONS),
        { visitor: () => 42 },
        () => new Response(),
      );
      world.fault.partition("web", { forMs: 12_000 });
      ({ status } = await shop(new Request("http://shop")));
    });
  });
  assert.equal(status, 503);
});
