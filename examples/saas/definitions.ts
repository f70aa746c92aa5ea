/** What the routes and the workers share: the data, the queue, the topic and the saga. */
import { define } from "quorate";
import { z } from "zod";

/** An id has no slash, so `tenant/id` cannot name the data of another tenant. */
export const Id = z.string().regex(/^[\w-]{1,64}$/);
export const Payment = z.object({ id: Id, tenant: Id, cents: z.int32().positive() });
export const Order = z.object({
  id: Id,
  tenant: Id,
  emails: z.email().max(254).array().min(1).max(100),
});
export type Payment = z.infer<typeof Payment>;
export type Order = z.infer<typeof Order>;

/** How long a duplicate is recognized. It must exceed the longest retry or repair. */
export const keepMs = 30 * 86_400_000;
/** How long the work of a dead process waits for another process. */
export const claimMs = 10_000;
/** Twenty attempts outlast a failover. The timeout ends an attempt that hangs. */
export const patience = { retry: { attempts: 20 }, timeoutMs: 30_000 };

export const Invoices = define.queue("invoices", {
  payload: Payment,
  tenant: (payment) => payment.tenant,
  perTenant: { concurrency: 2 },
  claimMs,
  ...patience,
});

export const Payments = define.topic("payments", {
  payload: Payment,
  key: (payment) => payment.tenant,
  partitions: 8,
  ...patience,
});

export const BuySeats = define.saga("buy-seats", {
  input: Order,
  tenant: (order) => order.tenant,
  perTenant: { concurrency: 4 },
  claimMs,
  ...patience,
});
