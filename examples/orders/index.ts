/** Simulates customers and an operator, and checks the books of the three services. */
import { randomInt, randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Context, Example, Outside } from "../runner.ts";
import type { Order, Outcome } from "./protocol.ts";
import { type Service, startService } from "./service.ts";

const CUSTOMERS = 32;
const PRODUCTS = ["lamp", "desk", "chair", "shelf"];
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
    const products = PRODUCTS.slice(randomInt(PRODUCTS.length));
    const lines = products.map((product) => ({ product, count: randomInt(1, 6) }));
    const cents = lines.reduce((sum, { count }) => sum + count * 1_250, 0);
    const order = { id: randomUUID(), lines, cents };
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
 * No service may ever book anything twice. Each line, the charge and the parcel of an order are in the
 * books if it is done, and none of them if it is compensated.
 */
function findViolations(
  [stock, payment, shipping]: readonly [Service, Service, Service],
  orders: Orders,
): readonly string[] {
  const found: string[] = [];
  for (const [{ id, lines, cents }, outcome = "open"] of orders) {
    const check = ({ name, balanceOf }: Service, what: string, amount: number): void => {
      const balance = balanceOf({ order: id, what, amount });
      const allowed = outcome === "done" ? [amount] : outcome === "compensated" ? [0] : [0, amount];
      if (allowed.includes(balance)) return;
      found.push(
        `order ${id} is ${outcome}: ${name} has ${balance} for ${what}, not ${allowed.join(" or ")}`,
      );
    };
    for (const { product, count } of lines) check(stock, product, count);
    check(payment, "cents", cents);
    check(shipping, "parcels", 1);
  }
  return found;
}

const example: Example = {
  invariant:
    "each order has all its lines reserved, and is charged and shipped, exactly once or not at all",
  processes: 3,
  async begin(context): Promise<Outside> {
    const services = [
      await startService("stock"),
      await startService("payment"),
      await startService("shipping"),
    ] as const;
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
