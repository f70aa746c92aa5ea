/**
 * Checks at compile time that the middleware matches each framework's types, with and without
 * user-defined types.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import express from "express";
import fastify from "fastify";
import { Hono, type Context } from "hono";
import { connect } from "quorate";
import * as forExpress from "quorate/express";
import * as forFastify from "quorate/fastify";
import * as forFetch from "quorate/fetch";
import * as forHono from "quorate/hono";

interface Env {
  readonly Variables: { accountId: string };
}

test("[HTT-15] the middleware type-checks with Hono, Express, Fastify and fetch handlers", async () => {
  await using q = await connect("memory:");
  const payments = q.once("payments", { keepMs: 1_000, onUnknown: "rerun" });
  const limit: forHono.Limit = { allow: () => Promise.resolve({ ok: true, headers: {} }) };

  const hono = new Hono<Env>();
  hono.use("/api/*", forHono.rateLimit(limit, { key: (c) => c.get("accountId") }));
  hono.post(
    "/payments",
    forHono.idempotent(payments, { scope: (c) => c.get("accountId") }),
    async (c) => c.json({ effectKey: c.get("once").effectKey }, 201),
  );
  const users = new Hono<{ Variables: { user: { id: string } } }>();
  users.use(forHono.rateLimit(limit, { key: (c) => c.get("user").id }));
  users.use("/api/*", forHono.rateLimit(limit, { key: (c) => c.var.user.id }));
  users.post(
    "/teams/:team",
    forHono.idempotent(payments, { scope: (c) => `${c.var.user.id} ${c.req.param("team")}` }),
    (c) => c.json({ team: c.req.param("team").length, user: c.var.user.id }),
  );
  const own = { scope: (c: Context<Env>) => c.var.accountId };
  hono.post("/own", forHono.idempotent(payments, own), (c) => c.text(c.get("once").effectKey));
  new Hono().post("/plain", forHono.idempotent(payments, { scope: () => "all" }), (c) =>
    c.text(c.get("once").effectKey),
  );

  const app = express();
  const scope = { scope: (req: express.Request) => req.ip };
  app.use(forExpress.rateLimit(limit, { key: (req) => ["user", req.get("x-user") ?? ""] }));
  app.post("/payments", forExpress.idempotent(payments, scope), (req, res) => {
    const { cents } = req.body as { readonly cents: number };
    res.json(cents);
  });

  const server = fastify();
  const preHandler = forFastify.idempotent(payments, {
    scope: ({ headers }) => headers["x"]?.toString(),
  });
  const onRequest = forFastify.rateLimit(limit, { key: (request) => request.ip });
  server.post("/payments", { onRequest, preHandler }, () => "done");

  const POST = forFetch.idempotent(
    payments,
    { scope: (request) => request.headers.get("x-account") ?? undefined },
    (_request, { attempt }, { params }: { readonly params: { readonly id: string } }) =>
      Response.json([params.id, attempt]),
  );
  const headers = { "x-account": "ann", "idempotency-key": "k" };
  const request = new Request("http://shop/payments/7", { method: "POST", headers });
  assert.deepEqual(await (await POST(request, { params: { id: "7" } })).json(), ["7", 1]);
});
