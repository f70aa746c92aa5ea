/** The routes. Each POST commits its row, its idempotency key and its background work together. */
import { Hono } from "hono";
import { basicAuth } from "hono/basic-auth";
import { bodyLimit } from "hono/body-limit";
import type { Quorate } from "quorate";
import { consoleHandler } from "quorate/console";
import { rateLimit } from "quorate/hono";
import { signedWith, tenantLogin } from "./auth.ts";
import type { Transact } from "./database.ts";
import { BuySeats, Invoices, keepMs, Order, Payment, Payments } from "./definitions.ts";

type Secrets = Record<"WEBHOOK_SECRET" | "JWT_SECRET" | "OPS_PASSWORD", string>;

export function createApp(q: Quorate, transact: Transact, secrets: Secrets, signal: AbortSignal) {
  const webhooks = q.once("webhooks", { keepMs, onUnknown: "rerun" });
  const orders = q.once("orders", { keepMs, onUnknown: "rerun" });
  const app = new Hono().use(bodyLimit({ maxSize: 65_536 }));

  app.post("/webhooks/payments", signedWith(secrets.WEBHOOK_SECRET), async (c) => {
    const { data: payment, error } = Payment.safeParse(
      await c.req.json<object>().catch(() => null),
    );
    if (error) return c.json({ why: error.issues }, 400);

    const result = await transact((db, tx) => {
      const accept = async () => {
        await db.addPayment(payment);
        await q.queue(Invoices).add(payment, { id: payment.id, tx });
        await q.topic(Payments).publish(payment, { tx });
      };
      return webhooks.run(payment.id, accept, { payload: payment, tx });
    });
    return c.json(result, result.ok ? 202 : 409);
  });

  const requests = q.limit("requests", { rate: "60/min", burst: 20, onOutage: "closed" });
  const login = tenantLogin(secrets.JWT_SECRET);
  const limit = rateLimit(requests, { key: (c) => c.get("tenant") });

  app.post("/orders", login, limit, async (c) => {
    const body = await c.req.json<object>().catch(() => null);
    const { data: order, error } = Order.safeParse({ ...body, tenant: c.get("tenant") });
    if (error) return c.json({ why: error.issues }, 400);

    const id = `${order.tenant}/${order.id}`;
    const result = await transact((db, tx) => {
      const accept = async () => {
        await db.addOrder(id);
        await q.saga(BuySeats).start(order, { id, tx });
      };
      return orders.run(id, accept, { payload: order, tx });
    });
    return c.json(result, result.ok ? 202 : 409);
  });

  app.get("/orders/:id", login, limit, async (c) => {
    const order = await transact((db) => db.findOrder(`${c.get("tenant")}/${c.req.param("id")}`));
    return order ? c.json({ state: order.state }) : c.json({ why: "no such order" }, 404);
  });

  const staffLogin = basicAuth({ username: "ops", password: secrets.OPS_PASSWORD });
  const ops = consoleHandler(q, {
    basePath: "/ops",
    authorize: () => ({ access: "write", user: "ops" }), // staffLogin has checked the caller
    signal,
  });
  app.all("/ops/*", staffLogin, (c) => ops.fetch(c.req.raw));

  return app;
}
