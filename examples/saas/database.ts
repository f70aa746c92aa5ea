/** All SQL of the application. The other files see only `Transact`, which a test can replace. */
import { and, eq } from "drizzle-orm";
import { drizzle, type NodePgDatabase } from "drizzle-orm/node-postgres";
import { integer, pgTable, text, timestamp } from "drizzle-orm/pg-core";
import type { Pool } from "pg";
import type { SqlTransaction } from "quorate";
import type { Payment } from "./definitions.ts";

const payments = pgTable("payments", { id: text(), tenant: text(), cents: integer() });
const invoices = pgTable("invoices", { payment: text() });
const ledger = pgTable("ledger", { tenant: text(), kind: text(), ref: text(), cents: integer() });
const reports = pgTable("reports", {
  plannedAt: timestamp("planned_at", { withTimezone: true }),
  seats: integer(),
});
const orders = pgTable("orders", { id: text().notNull(), state: text() });
const seats = pgTable("seats", { tenant: text(), email: text() });

const queriesIn = (tx: NodePgDatabase) => ({
  async addPayment(payment: Payment) {
    await tx.insert(payments).values(payment);
  },
  async addInvoice(payment: string) {
    await tx.insert(invoices).values({ payment });
  },
  async book(tenant: string, kind: string, ref: string, cents: number) {
    await tx.insert(ledger).values({ tenant, kind, ref, cents });
  },
  async addReport(plannedAt: Date) {
    await tx.insert(reports).values({ plannedAt, seats: await tx.$count(seats) });
  },
  async addOrder(id: string) {
    await tx.insert(orders).values({ id, state: "open" });
  },
  async findOrder(id: string) {
    return (await tx.select().from(orders).where(eq(orders.id, id))).at(0);
  },
  async endOrder(id: string, state: "done" | "failed") {
    await tx.update(orders).set({ state }).where(eq(orders.id, id));
  },
  async openOrders() {
    return await tx.select().from(orders).where(eq(orders.state, "open"));
  },
  async failIfOpen(id: string) {
    const isOpen = and(eq(orders.id, id), eq(orders.state, "open"));
    await tx.update(orders).set({ state: "failed" }).where(isOpen);
  },
  /** Returns false if the user already has a seat. */
  async addSeat(tenant: string, email: string) {
    const { rowCount } = await tx.insert(seats).values({ tenant, email }).onConflictDoNothing();
    return rowCount === 1;
  },
  async removeSeat(tenant: string, email: string) {
    await tx.delete(seats).where(and(eq(seats.tenant, tenant), eq(seats.email, email)));
  },
});

export type Queries = ReturnType<typeof queriesIn>;
/** Runs `work` in one transaction. The queries of `db` and the calls with `tx` commit together. */
export type Transact = <T>(work: (db: Queries, tx: SqlTransaction) => Promise<T>) => Promise<T>;

export function transactOn(pool: Pool): Transact {
  return async (work) => {
    // If Drizzle takes the connection from the pool, it never releases it after a failed `begin`.
    const client = await pool.connect();
    return await drizzle(client)
      .transaction((tx) => work(queriesIn(tx), tx))
      .finally(() => client.release());
  };
}
