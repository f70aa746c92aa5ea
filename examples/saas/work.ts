/** The background work. Every instance runs all of it. */
import type { Quorate } from "quorate";
import { buySeats } from "./buy-seats.ts";
import type { Transact } from "./database.ts";
import { BuySeats, claimMs, Invoices, patience, Payments } from "./definitions.ts";
import type { Once } from "./exactly-once.ts";

/** Starts the workers. Resolves when `signal` has aborted and their handlers have ended. */
export async function work(
  q: Quorate,
  transact: Transact,
  once: Once,
  cron: string,
  signal: AbortSignal,
) {
  const invoices = q.queue(Invoices);
  const payments = q.topic(Payments);
  const reports = q.schedule("reports", {
    cron,
    misfire: "all",
    overlap: "wait",
    claimMs,
    ...patience,
  });

  // No compensation runs for a run that is cancelled before its first step.
  const closeOrders = async () => {
    for (const { id } of await transact((db) => db.openOrders())) {
      const run = await q.saga(BuySeats).get(id, { signal });
      if (run?.state === "compensated") await transact((db) => db.failIfOpen(id));
    }
  };

  const workers = [
    invoices.work(({ id }) => once.apply(`invoice/${id}`, (db) => db.addInvoice(id)), {
      concurrency: 4,
      signal,
    }),
    payments.work(
      ({ payload: { id, tenant, cents } }) =>
        once.apply(`credit/${id}`, (db) => db.book(tenant, "credit", id, cents)),
      { group: "ledger", signal },
    ),
    reports.work(
      ({ plannedAt }) =>
        once.apply(`report/${plannedAt.toISOString()}`, (db) => db.addReport(plannedAt)),
      { signal },
    ),
    q.saga(BuySeats).work(buySeats(once), { concurrency: 4, signal }),
    q.schedule("close-orders", { cron: "* * * * *", claimMs }).work(closeOrders, { signal }),
  ];
  await Promise.all(workers.map(({ done }) => done));
}
