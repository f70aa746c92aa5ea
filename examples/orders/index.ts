/** Simulates customers and an operator, and checks the books of the three services. */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Context, Example, Outside } from "../runner.ts";
import type { Order, Outcome } from "./protocol.ts";
import { type Service, startService } from "./service.ts";

const CUSTOMERS = 32;
/** After this timeout a request is sent again, possibly to another process. */
const TIMEOUT_MS = 2_500;
const RETRY_MS = 200;

/** Every order, and what the shop has told its customer. */
type Orders = Map<Order, Outcome | undefined>;

/** Sends a request to the shop until it succeeds. */
async function post({ ports }: Context, path: string, body: object): Promise<unknown> {
  for (; ; await sleep(RETRY_MS)) {
    const port = ports[Math.floor(Math.random() * ports.length)];
    const reply = await fetch(`http://127.0.0.1:${port}${path}`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    })
      .then(async (response) => ({ ok: response.ok, body: await response.json() }))
      .catch(() => undefined);
    if (reply?.ok === true) return reply.body;
  }
}

/** Places an order, or asks for the outcome of one that was placed before. */
async function place(context: Context, orders: Orders, order: Order): Promise<void> {
  orders.set(order, (await post(context, "/orders", order)) as Outcome);
}

async function buy(context: Context, orders: Orders, stop: AbortSignal): Promise<void> {
  while (!stop.aborted) {
    const items = 1 + Math.floor(Math.random() * 5);
    const order = { id: randomUUID(), items, cents: items * 1_250 };
    orders.set(order, undefined);
    await place(context, orders, order);
  }
}

function withOutcome(orders: Orders, wanted: Outcome | undefined): Order[] {
  return [...orders].filter(([, outcome]) => outcome === wanted).map(([order]) => order);
}

/** Retries the runs that need attention until none is left. */
async function operate(context: Context, orders: Orders): Promise<void> {
  for (let stuck; (stuck = withOutcome(orders, "needs-attention")).length > 0;) {
    await post(context, "/retry", {});
    await Promise.all(stuck.map((order) => place(context, orders, order)));
  }
}

/**
 * No service may ever book an order twice. A finished order is in the books of all services if it is
 * done, and of none if it is compensated.
 */
function findViolations(services: readonly Service[], orders: Orders): readonly string[] {
  const found: string[] = [];
  for (const [order, outcome = "open"] of orders)
    for (const { name, books, amountOf } of services) {
      const [balance, whole] = [books.get(order.id) ?? 0, amountOf(order)];
      const allowed = outcome === "done" ? [whole] : outcome === "compensated" ? [0] : [0, whole];
      if (allowed.includes(balance)) continue;
      found.push(
        `order ${order.id} is ${outcome}: ${name} has ${balance}, not ${allowed.join(" or ")}`,
      );
    }
  return found;
}

const example: Example = {
  invariant: "each order is reserved, charged and shipped exactly once, or not at all",
  processes: 3,
  async begin(context): Promise<Outside> {
    const services = [
      await startService("stock", ({ items }) => items),
      await startService("payment", ({ cents }) => cents),
      await startService("shipping", () => 1),
    ];
    const orders: Orders = new Map();
    const count = (outcome: Outcome | undefined): number => withOutcome(orders, outcome).length;
    return {
      environment: Object.fromEntries(services.map(({ name, url }) => [name.toUpperCase(), url])),
      load: async (stop) => {
        stop.addEventListener("abort", () => services.forEach((each) => each.stopFaults()));
        await Promise.all(Array.from({ length: CUSTOMERS }, () => buy(context, orders, stop)));
        const stuck = count("needs-attention");
        await operate(context, orders);
        await Promise.all(services.map((each) => each.drain()));
        const refusals = services.reduce((sum, each) => sum + each.refusals(), 0);
        console.log(
          `${count("done")} done and ${count("compensated")} compensated, ${stuck} of them after an operator's retry. The guards refused ${refusals} late steps.`,
        );
      },
      operations: () => orders.size - count(undefined),
      violations: () => findViolations(services, orders),
      end: async () => void (await Promise.all(services.map((each) => each.close()))),
    };
  },
};

export default example;
