/**
 * Simulates the shop's environment: a load balancer, the payment provider and the customers'
 * mailboxes. It records tickets and payments for the checks.
 */
import { once } from "node:events";
import { request, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import { BOX_OFFICE_HOLD_MS, SEATS } from "./venue.ts";

/** A reply from the shop: a hold, a refusal, or a place in line. */
export interface Reply {
  readonly ok?: boolean;
  readonly id: string;
  readonly expiresAt: string;
  readonly taken?: readonly string[];
  readonly retryAfterMs?: number;
}

const SEATS_PER_INSPECTOR = 32;
const PAGE = join(import.meta.dirname, "../../../examples/ticketing/seat-map.html");

export class Outside {
  readonly pass = crypto.randomUUID();
  readonly violations = new Set<string>();
  /** The number of hold and payment requests that the shop has replied to. */
  operations = 0;
  /** Maps each sold seat to the payment that bought it. */
  readonly tickets = new Map<string, string>();
  readonly payments = new Map<string, "open" | "tickets" | "refund">();
  /** The hold requests for each seat. */
  readonly #requests = new Map(
    SEATS.map((seat) => [seat, [] as { customer: string; repliedAt: number }[]]),
  );
  /** The seats requested from the browser. They may still be held when the run ends. */
  readonly #atBoxOffice = new Set<string>();
  /**
   * For each port whose process is down, the time until which it gets no requests. Connection
   * attempts would slow the restart.
   */
  readonly #downUntil = new Map<number, number>();
  readonly #ports: readonly number[];

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  /** Sends a request to a random process, and retries until it gets a reply. */
  async post(path: string, body: object): Promise<Reply> {
    for (let tries = 0; ; await sleep(Math.min(300, 3 ** tries++))) {
      try {
        const response = await this.#send(path, JSON.stringify(body));
        if ((response.statusCode ?? 500) < 500) return (await json(response)) as Reply;
        response.resume();
      } catch {
        // The process was killed, or has not started yet.
      }
    }
  }

  async hold(customer: string, seats: readonly string[], pass?: string): Promise<Reply> {
    const attempt = { customer, repliedAt: Infinity };
    for (const seat of seats) this.#requests.get(seat)?.push(attempt);
    const reply = await this.post("/hold", { customer, seats, pass });
    attempt.repliedAt = Date.now();
    this.operations++;
    return reply;
  }

  /** Takes a payment and reports it to the shop. One payment in five is reported twice. */
  async pay(hold: string): Promise<Reply> {
    const payment = `payment ${this.payments.size + 1}`;
    this.payments.set(payment, "open");
    if (Math.random() < 0.2) await this.post("/paid", { hold, payment });
    const reply = await this.post("/paid", { hold, payment });
    this.operations++;
    return reply;
  }

  /**
   * Checks that the seats of an unpaid hold are free 1 s after its deadline, unless another
   * customer has requested them since.
   */
  async checkExpiry({ id, expiresAt }: Reply, seats: readonly string[]): Promise<void> {
    const [deadline, customer] = [Date.parse(expiresAt), `inspector of ${id}`];
    await sleep(Math.max(0, deadline + 1_000 - Date.now()));
    const reply = await this.hold(customer, seats, this.pass);
    if (reply.ok === true) await this.post("/payment-failed", { hold: reply.id });
    for (const seat of reply.taken ?? [])
      if (
        !this.#requests
          .get(seat)
          ?.some((each) => each.customer !== customer && each.repliedAt >= deadline)
      )
        this.violations.add(`${seat} was not on sale 1 s after its hold expired`);
  }

  /**
   * Requests every seat at the end of the run. A seat must be taken if and only if it has a ticket.
   */
  async audit(): Promise<void> {
    for (const [payment, outcome] of this.payments)
      if (outcome === "open") this.violations.add(`${payment} has neither tickets nor a refund`);
    const [left, heldUntil] = [[...SEATS], Date.now() + BOX_OFFICE_HOLD_MS + 1_000];
    const inspect = async (): Promise<void> => {
      while (left.length > 0) {
        const seats = left.splice(0, SEATS_PER_INSPECTOR);
        const { taken = [] } = await this.post("/hold", {
          customer: `inspector of ${seats[0]}`,
          seats,
          pass: this.pass,
        });
        for (const seat of seats)
          if (
            taken.includes(seat) !== this.tickets.has(seat) &&
            !this.#atBoxOffice.has(seat) &&
            !(taken.includes(seat) && (await this.#becomesFree(seat, heldUntil)))
          )
            this.violations.add(
              `${seat} ${taken.includes(seat) ? "is lost" : "has a ticket but is on sale"}`,
            );
      }
    };
    await Promise.all(Array.from({ length: 16 }, inspect));
  }

  /** A request without a reply can leave a hold that nobody knows of. That hold must expire. */
  async #becomesFree(seat: string, heldUntil: number): Promise<boolean> {
    while (this.violations.size === 0 && Date.now() < heldUntil) {
      await sleep(1_000);
      if ((await this.hold(`inspector of only ${seat}`, [seat], this.pass)).ok === true)
        return true;
    }
    return false;
  }

  /** Returns the HTTP routes that the shop and the browser call. */
  routes(): express.Express {
    type Body = { customer: string; payment: string; hold: string; seats: string[] };
    const app = express().use(express.json({ type: () => true }));
    for (const outcome of ["tickets", "refund"] as const)
      app.post(`/${outcome}`, ({ body }, response) => {
        const { payment, seats } = body as Body;
        this.#record(payment, outcome, seats);
        response.end();
      });
    app.get("/", (_request, response) => response.sendFile(PAGE, { dotfiles: "allow" }));
    app.get("/live", async (_request, response) => {
      response.type("text/event-stream").write("retry: 300\n\n");
      await this.#send("/live")
        .then((live) => pipeline(live, response))
        .catch(() => response.end());
    });
    app.post("/hold", async ({ body }, response) => {
      const { customer, seats } = body as Body;
      for (const seat of seats) this.#atBoxOffice.add(seat);
      response.json(await this.hold(customer, seats, this.pass));
    });
    app.post("/pay", async ({ body }, response) =>
      response.json(await this.pay((body as Body).hold)),
    );
    return app;
  }

  #record(payment: string, outcome: "tickets" | "refund", seats: readonly string[]): void {
    const before = this.payments.get(payment);
    if (before !== "open" && before !== outcome)
      this.violations.add(`${payment} has both tickets and a refund`);
    this.payments.set(payment, outcome);
    for (const seat of seats) {
      if ((this.tickets.get(seat) ?? payment) !== payment)
        this.violations.add(`${seat} was sold twice`);
      this.tickets.set(seat, payment);
    }
  }

  async #send(path: string, body?: string): Promise<IncomingMessage> {
    const up = this.#ports.filter((each) => (this.#downUntil.get(each) ?? 0) <= Date.now());
    const port = up[Math.floor(Math.random() * up.length)];
    if (port === undefined) throw new Error("all processes are down");
    const method = body === undefined ? "GET" : "POST";
    const headers = { "content-type": "application/json" };
    const sent = request({ host: "127.0.0.1", port, path, method, headers });
    sent.on("error", () => this.#downUntil.set(port, Date.now() + 300)).end(body);
    return (await once(sent, "response"))[0] as IncomingMessage;
  }
}
