/** The background work. Every instance runs all of it. */
import type { Quorate } from "quorate";
import { buySeats } from "./buy-seats.ts";
import { BuySeats, claimMs, Invoices, patience, Payments } from "./definitions.ts";
import type { Once } from "./exactly-once.ts";

/** Starts the workers. Resolves when `signal` has aborted and their handlers have ended. */
export async function work(q: Quorate, once: Once, cron: string, signal: AbortSignal) {
  const invoices = q.queue(Invoices);
  const payments = q.topic(Payments);
  const reports = q.schedule("reports", {
    cron,
    misfire: "all",
    overlap: "wait",
    claimMs,
    ...patience,
  });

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
  ];
  await Promise.all(workers.map(({ done }) => done));
}
