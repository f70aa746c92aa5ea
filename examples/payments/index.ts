/**
 * Simulates customers who retry their payments, and checks the processor's charges against the
 * customers' receipts.
 */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Context, Example, Outside } from "../runner.ts";
import { BURST, LATE_S, RATE_PER_SECOND } from "./limits.ts";
import { Processor, type Charge } from "./processor.ts";

const CUSTOMERS = 10;
/**
 * The number of orders that a customer pays concurrently. Without the rate limit, this exceeds the
 * agreed rate.
 */
const ORDERS_AT_ONCE = 2;
/** After this timeout a customer retries, possibly on another process. */
const TIMEOUT_MS = 2_500;
const RETRY_MS = 500;

/** The amount of an order, and its receipt. */
interface Paid {
  readonly cents: number;
  readonly receipt: Charge;
}

/** Pays for one order after another. Retries each payment until it gets a receipt. */
async function buy(
  customer: string,
  { ports }: Context,
  paid: Map<string, Paid>,
  stop: AbortSignal,
): Promise<void> {
  const sendPayment = async (order: string, cents: number): Promise<Charge | undefined> => {
    const port = ports[Math.floor(Math.random() * ports.length)];
    const response = await fetch(`http://127.0.0.1:${port}/payments`, {
      method: "POST",
      headers: { "content-type": "application/json", "idempotency-key": order, customer },
      body: JSON.stringify({ order, cents }),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    if (response.status === 201) return (await response.json()) as Charge;
    await response.body?.cancel();
    return undefined;
  };
  while (!stop.aborted) {
    const order = randomUUID();
    const cents = 100 + Math.floor(Math.random() * 9_900);
    for (;;) {
      // One customer in ten clicks twice.
      const clicks = Array.from({ length: Math.random() < 0.1 ? 2 : 1 }, () =>
        sendPayment(order, cents),
      );
      const receipts = await Promise.all(clicks.map((each) => each.catch(() => undefined)));
      const receipt = receipts.find((each) => each !== undefined);
      if (receipt !== undefined) {
        paid.set(order, { cents, receipt });
        break;
      }
      await sleep(RETRY_MS);
    }
  }
}

/** Reports orders that were charged twice, with the wrong amount, or without a receipt. */
function findWrongCharges(
  ledger: readonly Charge[],
  paid: ReadonlyMap<string, Paid>,
  isOver: boolean,
): readonly string[] {
  const found: string[] = [];
  const charged = new Map<string, Charge>();
  for (const charge of ledger) {
    if (charged.has(charge.order)) found.push(`order ${charge.order} was charged twice`);
    charged.set(charge.order, charge);
    if (isOver && !paid.has(charge.order))
      found.push(`order ${charge.order} was charged, but its customer has no receipt`);
  }
  for (const [order, { cents, receipt }] of paid) {
    const chargedCents = charged.get(order)?.cents ?? 0;
    if (chargedCents !== cents || receipt.order !== order || receipt.cents !== cents)
      found.push(
        `order ${order} of ${cents} cents: charged ${chargedCents}, receipt ${receipt.cents}`,
      );
  }
  return found;
}

/** Uses a leaky bucket to find customers who were charged faster than limits.ts allows. */
function findRateViolations(ledger: readonly Charge[]): readonly string[] {
  const found: string[] = [];
  const buckets = new Map<string, { level: number; atMs: number }>();
  for (const { customer, atMs } of ledger) {
    const before = buckets.get(customer) ?? { level: 0, atMs };
    const leaked = ((atMs - before.atMs) / 1_000) * RATE_PER_SECOND;
    const level = Math.max(0, before.level - leaked) + 1;
    buckets.set(customer, { level, atMs });
    if (level > BURST + RATE_PER_SECOND * LATE_S) found.push(`${customer} was charged too fast`);
  }
  return found;
}

const payments: Example = {
  invariant: "each order is charged exactly once, and no customer is charged faster than agreed",
  processes: 3,
  async begin(context): Promise<Outside> {
    const processor = new Processor();
    const paid = new Map<string, Paid>();
    const url = await processor.listen();
    const buyers = Array.from({ length: CUSTOMERS * ORDERS_AT_ONCE }, (_, at) => at % CUSTOMERS);
    return {
      environment: { PROCESSOR: url },
      load: async (stop) => {
        await Promise.all(buyers.map((at) => buy(`customer-${at + 1}`, context, paid, stop)));
      },
      operations: () => paid.size,
      violations: (isOver) => [
        ...findWrongCharges(processor.ledger, paid, isOver),
        ...findRateViolations(processor.ledger),
      ],
      end: async () => processor.close(),
    };
  },
};

export default payments;
