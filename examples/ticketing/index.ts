/**
 * Simulates a crowd of 20,000 people. They wait in line, pick the best seats that look free, and
 * pay on time, late or never.
 */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import type { Example } from "../runner.ts";
import { Outside } from "./outside.ts";
import { distanceOf, SEATS } from "./venue.ts";

const PEOPLE = 20_000;
/**
 * The number of concurrent loops that send people to the waiting room. Each sends at most one
 * request per 100 ms.
 */
const ARRIVAL_LOOPS = 100;
const BEST_FIRST = SEATS.toSorted((a, b) => distanceOf(a) - distanceOf(b));

class Crowd {
  readonly #outside: Outside;
  readonly #stop: AbortSignal;
  /**
   * The seats that are known to be taken. People who choose at the same moment can still collide.
   */
  readonly #taken = new Set<string>();
  readonly #retrying: string[] = [];
  readonly #visits: Promise<void>[] = [];

  constructor(outside: Outside, stop: AbortSignal) {
    this.#outside = outside;
    this.#stop = stop;
  }

  /** Simulates the crowd and returns the number of people who arrived. */
  async run(): Promise<number> {
    let people = 0;
    const arrivalLoop = async (): Promise<void> => {
      while (!this.#stop.aborted) {
        const customer =
          this.#retrying.shift() ?? (people < PEOPLE ? `person ${++people}` : undefined);
        await (customer === undefined
          ? sleep(100)
          : Promise.all([sleep(100), this.#tryToEnter(customer)]));
      }
    };
    await Promise.all(Array.from({ length: ARRIVAL_LOOPS }, arrivalLoop));
    await Promise.all(this.#visits);
    return people;
  }

  async #tryToEnter(customer: string): Promise<void> {
    const { ok, retryAfterMs = 0 } = await this.#outside.post("/enter", { customer });
    // Poll half as often as allowed, so that a laptop can simulate the whole crowd.
    if (ok !== true) setTimeout(() => this.#retrying.push(customer), 2 * retryAfterMs);
    else this.#visits.push(this.#visit(customer));
  }

  async #visit(customer: string): Promise<void> {
    for (let tries = 0; tries < (this.#stop.aborted ? 1 : 5); tries++)
      if (await this.#buy(customer)) break;
    void this.#outside.post("/leave", { customer });
  }

  /**
   * Picks up to three adjacent seats. Half of the people want the best free seat. If no seat looks
   * free, they try A1.
   */
  #choose(): readonly string[] {
    const free = BEST_FIRST.filter((seat) => !this.#taken.has(seat));
    const at = Math.random() < 0.5 ? 0 : Math.floor(Math.random() ** 3 * free.length * 0.7);
    const first = free[at] ?? "A1";
    const neighbours = SEATS.slice(SEATS.indexOf(first) + 1).slice(
      0,
      Math.floor(Math.random() * 3),
    );
    return [first, ...neighbours.filter((seat) => !this.#taken.has(seat))];
  }

  /** Tries to buy seats. Returns false if the hold is refused. */
  async #buy(customer: string): Promise<boolean> {
    const outside = this.#outside;
    const seats = this.#choose();
    const hold = await outside.hold(customer, seats);
    for (const seat of seats)
      if (hold.ok === true || outside.tickets.has(seat)) this.#taken.add(seat);
    if (hold.ok !== true) return false;
    const roll = Math.random();
    if (this.#stop.aborted) {
      await outside.pay(hold.id);
    } else if (roll < 0.7) {
      await sleep(Math.random() * 1_200);
      await outside.pay(hold.id);
    } else if (roll < 0.8) {
      // The card is declined, and the payment provider reports that twice.
      await Promise.all([1, 2].map(() => outside.post("/payment-failed", { hold: hold.id })));
    } else if (roll < 0.9) {
      await outside.checkExpiry(hold, seats);
    } else {
      // The payment arrives around the deadline, possibly after others have taken the seats.
      await sleep(Math.max(0, Date.parse(hold.expiresAt) - Date.now() - 50));
      for (const seat of seats) this.#taken.delete(seat);
      await sleep(Math.random() ** 2 * 1_000);
      await outside.pay(hold.id);
      return true;
    }
    for (const seat of seats) if (!outside.tickets.has(seat)) this.#taken.delete(seat);
    return true;
  }
}

const ticketing: Example = {
  invariant:
    "no seat is sold twice or lost, each payment gets tickets or a refund, and seats of expired holds are back on sale within 1 s",
  processes: 3,
  async begin({ ports }) {
    const outside = new Outside(ports);
    const server = outside.routes().listen(0, "127.0.0.1");
    await once(server, "listening");
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    console.log(`Watch the seats sell, and buy one: ${url}/`);
    return {
      environment: { OUTSIDE: url, PASS: outside.pass },
      load: async (stop) => {
        const people = await new Crowd(outside, stop).run();
        await outside.audit();
        const refunds = [...outside.payments.values()].filter((each) => each === "refund").length;
        console.log(
          `${people} people came, ${outside.tickets.size} seats were sold, ${refunds} late payments were refunded`,
        );
      },
      operations: () => outside.operations,
      violations: () => [...outside.violations],
      end: async () => server.close().closeAllConnections(),
    };
  },
};

export default ticketing;
