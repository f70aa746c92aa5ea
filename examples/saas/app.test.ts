/** Tests in virtual time. They need no database. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkSaga, virtual } from "quorate/testing";
import { createApp } from "./app.ts";
import { sign } from "./auth.ts";
import { buySeats } from "./buy-seats.ts";
import type { Queries, Transact } from "./database.ts";
import { BuySeats, Invoices } from "./definitions.ts";
import { exactlyOnce } from "./exactly-once.ts";
import { work } from "./work.ts";

/** Returns an in-memory Quorate, and a database that only counts. */
async function fakes() {
  const world = await virtual();
  const books = { payments: 0, invoices: 0, reports: 0, seats: 0, cents: 0, order: "" };
  const db: Queries = {
    addPayment: async () => void books.payments++,
    addInvoice: async () => void books.invoices++,
    book: async (_tenant, _kind, _ref, cents) => void (books.cents += cents),
    addReport: async () => void books.reports++,
    addOrder: async () => void (books.order = "open"),
    findOrder: async (id) => ({ id, state: books.order }),
    endOrder: async (_id, state) => void (books.order = state),
    openOrders: async () => (books.order === "open" ? [{ id: "acme/1", state: "open" }] : []),
    failIfOpen: async () => void (books.order = "failed"),
    addSeat: async () => ++books.seats > 0,
    removeSeat: async () => void books.seats--,
  };
  const transact: Transact = (run) => world.transaction((tx) => run(db, tx));
  return { ...world, books, transact, once: exactlyOnce(world.q, transact, () => {}) };
}

test("a webhook that arrives twice is invoiced and credited once", async ({ signal }) => {
  const { q, clock, books, transact, once } = await fakes();
  const secrets = { WEBHOOK_SECRET: "right", JWT_SECRET: "unused", OPS_PASSWORD: "unused" };
  const app = createApp(q, transact, secrets, signal);
  const deliver = async (secret: string) => {
    const body = JSON.stringify({ id: "pay-1", tenant: "acme", cents: 500 });
    const now = Math.floor(Date.now() / 1_000);
    const headers = { "x-timestamp": String(now), "x-signature": sign(secret, now, body) };
    return (await app.request("/webhooks/payments", { method: "POST", headers, body })).status;
  };
  assert.equal(await deliver("wrong"), 401);
  assert.deepEqual([await deliver("right"), await deliver("right")], [202, 202]);

  void work(q, transact, once, "* * * * *", signal);
  await clock.advance(150_000);
  assert.deepEqual([books.payments, books.invoices, books.cents, books.reports], [1, 1, 500, 2]);
});

test("a tenant with a backlog gets only two handlers", async () => {
  const invoices = (await virtual()).q.queue(Invoices);
  for (const tenant of ["acme", "acme", "acme", "globex"])
    await invoices.add({ id: "pay-1", tenant, cents: 500 });
  const { jobs } = await invoices.claim({ limit: 10 });
  assert.deepEqual(jobs.map(({ payload }) => payload.tenant).sort(), ["acme", "acme", "globex"]);
});

test("an order fails if its run is cancelled before the first step", async ({ signal }) => {
  const { q, clock, books, transact, once } = await fakes();
  const [id, saga] = ["acme/1", q.saga(BuySeats)];
  await transact((db) => db.addOrder(id));
  const stop = new AbortController();
  const working = work(q, transact, once, "0 * * * *", stop.signal);
  await clock.advance(90_000);
  assert.equal(books.order, "open"); // its run may still start
  stop.abort();
  await clock.runUntil(working);
  await saga.start({ id: "1", tenant: "acme", emails: ["ann@acme.com"] }, { id });
  await saga.cancel(id);
  void work(q, transact, once, "0 * * * *", signal);
  await clock.advance(90_000);
  assert.deepEqual([books.order, books.cents], ["failed", 0]);
});

test("whatever fails, an order gets all its seats or costs nothing", async () => {
  await checkSaga(BuySeats, {
    input: { id: "1", tenant: "acme", emails: ["ann@acme.com", "bob@acme.com", "cy@acme.com"] },
    setup: async () => {
      const { books, once } = await fakes();
      return {
        steps: buySeats(once),
        invariant: ({ ok }) => {
          const expected = ok ? ["done", 3, -2_800] : ["failed", 0, 0];
          assert.deepEqual([books.order, books.seats, books.cents], expected);
        },
      };
    },
  });
});
