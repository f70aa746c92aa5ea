/** The payment provider and the tenants. They retry until they get status 202, and record it. */
import { randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { deliver, loginOf, request } from "./application.ts";

export const TENANTS = Array.from({ length: 20 }, (_, at) => `tenant-${at}`);
/** This user has a seat in every tenant from the start, so an order that names it must fail. */
export const OWNER = "owner@example.com";
const PAYMENTS_PER_ORDER = 4;

export const pick = <T>(items: readonly T[]): T => items[randomInt(items.length)] as T;

type Send = (port: number) => Promise<Response>;

export class Clients {
  /** The requests that were acknowledged. */
  readonly payments: { id: string; tenant: string; cents: number }[] = [];
  readonly orders: { id: string; tenant: string; emails: string[] }[] = [];
  readonly violations: string[] = [];
  readonly counts = { duplicates: 0, retries: 0, pending: 0, slowestMs: 0 };
  readonly #ports: readonly number[];

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  /** Begins requests at a steady rate, however long the earlier ones take. */
  async run(paymentsPerSecond: number, stop: AbortSignal): Promise<void> {
    for (let count = 0; !stop.aborted; count++) {
      void this.#pay(count);
      if (count % PAYMENTS_PER_ORDER === 0) void this.#order(count / PAYMENTS_PER_ORDER);
      await sleep(1_000 / paymentsPerSecond);
    }
  }

  async #pay(count: number): Promise<void> {
    const payment = { id: `pay-${count}`, tenant: pick(TENANTS), cents: randomInt(1, 10_000) };
    await this.#send(payment.id, (port) => deliver(port, payment));
    this.payments.push(payment);
  }

  async #order(count: number): Promise<void> {
    const [id, tenant] = [`order-${count}`, pick(TENANTS)];
    const emails = ["ann", "bob", "cy"].map((name) => `${name}-${count}@example.com`);
    if (count % 2 === 0) emails.push(OWNER);
    await this.#send(id, async (port) =>
      request(port, "/orders", await loginOf(tenant), { id, emails }),
    );
    this.orders.push({ id, tenant, emails });
  }

  /** Sends a third of the requests twice: at the same moment, or three seconds apart. */
  async #send(id: string, send: Send): Promise<void> {
    const delaysMs = randomInt(3) === 0 ? [0, pick([0, 3_000])] : [0];
    this.counts.duplicates += delaysMs.length - 1;
    this.counts.pending++;
    let isAcknowledged = false;
    const copies = delaysMs.map(async (delayMs) => {
      await sleep(delayMs);
      const mustBeKnown = isAcknowledged;
      const { duplicate } = await this.#retry(send);
      // Otherwise the second copy could hide the loss of the first.
      if (mustBeKnown && !duplicate) this.violations.push(`${id} was acknowledged and forgotten`);
      isAcknowledged = true;
      return duplicate;
    });
    const firsts = (await Promise.all(copies)).filter((duplicate) => !duplicate);
    if (firsts.length > 1) this.violations.push(`${id} was accepted as new twice`);
    this.counts.pending--;
  }

  async #retry(send: Send): Promise<{ duplicate: boolean }> {
    for (const startMs = Date.now(); ; this.counts.retries++) {
      const response = await send(pick(this.#ports)).catch(() => undefined);
      const body = await response?.text().catch(() => undefined);
      this.counts.slowestMs = Math.max(this.counts.slowestMs, Date.now() - startMs);
      if (response?.status === 202 && body !== undefined) return JSON.parse(body);
      await sleep(500);
    }
  }
}
