/**
 * The shop's customers. Each fills a cart from two devices at once, and then checks out on both. A
 * device repeats a request on another server until it is acknowledged.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Example, Outside } from "../runner.ts";
import { REPLICAS, type Order } from "./protocol.ts";

const CUSTOMERS = 10;
const DEVICES = ["phone", "laptop"];
const ITEMS_PER_DEVICE = 10;
/** A device gives up on a paused server after this time. */
const PATIENCE_MS = 3_000;

/** Sends a request to random servers until one acknowledges it, and returns the response. */
async function insist(ports: readonly number[], path: string, pauseMs: number): Promise<unknown> {
  for (;;) {
    await sleep(pauseMs);
    const port = ports[Math.floor(Math.random() * ports.length)];
    const signal = AbortSignal.timeout(PATIENCE_MS);
    const result: unknown = await fetch(`http://127.0.0.1:${port}${path}`, {
      method: "POST",
      signal,
    })
      .then((response) => (response.ok ? response.json() : undefined))
      .catch(() => undefined);
    if (result !== undefined) return result;
  }
}

function problemsOf(cart: string, added: readonly string[], orders: readonly Order[]): string[] {
  const ordered = orders.flatMap(({ items }) => items);
  const lost = added.filter((item) => !orders.every(({ items }) => items.includes(item)));
  return [
    ...lost.map((item) => `${cart}: ${item} was acknowledged, but is not in the order`),
    ...ordered
      .filter((item) => !added.includes(item))
      .map((item) => `${cart}: nobody added ${item}`),
    ...(new Set(orders.map(({ id }) => id)).size > 1 ? [`${cart} was ordered twice`] : []),
  ];
}

const example: Example = {
  invariant: "each cart becomes one order, which has every item that was acknowledged",
  processes: REPLICAS.length,
  mesh: "with-backend",
  async begin({ ports }): Promise<Outside> {
    const violations: string[] = [];
    const checkouts: Promise<void>[] = [];
    const counts = { items: 0, orders: 0 };
    let carts = 0;

    const fill = async (cart: string, device: string, stop: AbortSignal): Promise<string[]> => {
      const added: string[] = [];
      while (added.length < ITEMS_PER_DEVICE && !stop.aborted) {
        const item = `${device}-${added.length + 1}`;
        await insist(ports, `/${cart}/${item}`, 50);
        added.push(item);
        counts.items++;
      }
      return added;
    };
    const checkOut = async (cart: string, added: readonly string[]): Promise<void> => {
      const orders = await Promise.all(DEVICES.map(() => insist(ports, `/${cart}`, 300)));
      violations.push(...problemsOf(cart, added, orders as Order[]));
      counts.orders++;
    };
    const shop = async (stop: AbortSignal): Promise<void> => {
      while (!stop.aborted) {
        const cart = `cart-${++carts}`;
        const added = await Promise.all(DEVICES.map((device) => fill(cart, device, stop)));
        // A checkout waits during a partition. The customer goes on with the next cart.
        checkouts.push(checkOut(cart, added.flat()));
      }
    };

    return {
      environment: {},
      load: async (stop) => {
        await Promise.all(Array.from({ length: CUSTOMERS }, () => shop(stop)));
        await Promise.all(checkouts);
      },
      operations: () => counts.items + counts.orders,
      violations: () => violations,
      counts: () => counts,
      end: async () => {},
    };
  },
};

export default example;
