/**
 * A simulated card processor. Like a real one, it supports idempotency keys and sometimes fails to
 * respond.
 */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

export interface Charge {
  readonly id: string;
  readonly order: string;
  readonly customer: string;
  readonly cents: number;
  readonly atMs: number;
}

/**
 * The share of requests that get no response. In half of these cases, the card is still charged.
 */
const NO_RESPONSE_SHARE = 0.04;

export class Processor {
  /** All charges, oldest first. */
  readonly ledger: Charge[] = [];
  readonly #byKey = new Map<string, Charge>();
  readonly #server = createServer((request, response) => {
    // An incomplete request charges nothing, so its error is ignored.
    this.#handle(request, response).catch(() => {});
  });

  async listen(): Promise<string> {
    this.#server.listen(0, "127.0.0.1");
    await once(this.#server, "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    let body = "";
    for await (const each of request) body += String(each);
    const { until, ...details } = JSON.parse(body) as Charge & { readonly until: number };
    const roll = Math.random();
    if (roll < NO_RESPONSE_SHARE / 2) return;
    const key = String(request.headers["idempotency-key"]);
    const charge = this.#byKey.get(key) ?? { ...details, id: randomUUID(), atMs: Date.now() };
    if (!this.#byKey.has(key)) {
      if (charge.atMs > until) return void response.writeHead(410).end();
      this.#byKey.set(key, charge);
      this.ledger.push(charge);
    }
    if (roll < NO_RESPONSE_SHARE) return;
    await sleep(Math.random() * 20);
    response.setHeader("content-type", "application/json").end(JSON.stringify(charge));
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}
