/** Simulates a city with riders and drivers, and checks that each ride gets exactly one driver. */
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { Offer, OfferResult, TakerResult } from "quorate";
import type { Example, Outside } from "../runner.ts";

const DRIVERS = 30;
const RIDERS = 20;
const CANDIDATES = 5;
/** The time to drive from one side of the city to the other. */
const CROSSING_MS = 200;
/** A distracted driver responds after this delay, when the offer has already expired. */
const DISTRACTED_MS = 1_550;
/** After this timeout an app retries, possibly on another process. */
const TIMEOUT_MS = 2_500;
const RETRY_MS = 100;

type Point = readonly [x: number, y: number];

interface Driver {
  readonly name: string;
  at: Point;
  /** The unfinished rides whose riders were told that this driver is coming. */
  readonly expected: Set<string>;
}

interface Ride {
  readonly from: Point;
  readonly to: Point;
  /** The drivers who came for this ride. */
  readonly drivers: Set<string>;
  hasArrived: boolean;
}

const randomPoint = (): Point => [Math.random(), Math.random()];
const distance = (a: Point, b: Point): number => Math.hypot(a[0] - b[0], a[1] - b[1]);
const chance = (share: number): boolean => Math.random() < share;

class City implements Outside {
  readonly environment: Outside["environment"] = {};
  readonly #ports: readonly number[];
  readonly #drivers: readonly Driver[] = Array.from({ length: DRIVERS }, (_, i) => ({
    name: `driver-${i + 1}-${randomUUID().slice(0, 4)}`,
    at: randomPoint(),
    expected: new Set<string>(),
  }));
  readonly #rides = new Map<string, Ride>();
  readonly #violations: string[] = [];
  #arrivals = 0;

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  async load(stop: AbortSignal): Promise<void> {
    for (const driver of this.#drivers) void this.#work(driver);
    const rider = async (): Promise<void> => {
      while (!stop.aborted) await this.#travel(this.#drivers);
    };
    await Promise.all(Array.from({ length: RIDERS }, rider));
    // Book one last ride with each driver. This hangs if a driver is stuck as busy without a ride.
    await Promise.all(this.#drivers.map((driver) => this.#travel([driver])));
  }

  operations(): number {
    return this.#arrivals;
  }

  violations(): readonly string[] {
    return this.#violations;
  }

  async end(): Promise<void> {}

  /** Simulates one ride. The rider retries until one of `drivers` accepts, then waits to arrive. */
  async #travel(drivers: readonly Driver[]): Promise<void> {
    const id = randomUUID();
    const ride: Ride = {
      from: randomPoint(),
      to: randomPoint(),
      drivers: new Set(),
      hasArrived: false,
    };
    this.#rides.set(id, ride);
    const requestRide = async (): Promise<Driver> => {
      for (; ; await sleep(RETRY_MS)) {
        const nearest = drivers
          .toSorted((a, b) => distance(a.at, ride.from) - distance(b.at, ride.from))
          .slice(0, CANDIDATES)
          .map(({ name }) => name);
        const result = await this.#post<OfferResult>(`rides/${id}`, { nearest });
        const driver = drivers.find(({ name }) => result.ok && name === result.taker);
        if (driver !== undefined) return driver;
      }
    };
    // Some riders tap twice.
    const promised = await Promise.all(
      chance(0.3) ? [requestRide(), sleep(5).then(requestRide)] : [requestRide()],
    );
    for (const { name, expected } of promised)
      if (!ride.hasArrived && expected.add(id).size > 1)
        this.#violations.push(`${name} was promised to two riders at once`);
    while (!ride.hasArrived) await sleep(20);
    for (const { name } of promised)
      if (!ride.drivers.has(name)) this.#violations.push(`${name} never came for ride ${id}`);
    this.#arrivals++;
  }

  /** Simulates one driver's app until the example ends. */
  async #work(driver: Driver): Promise<void> {
    const path = `drivers/${driver.name}`;
    for (;;) {
      const offer = await this.#post<Pick<Offer, "job" | "accepted">>(`${path}/next`, {});
      if (!offer.accepted) {
        if (chance(0.02)) await sleep(DISTRACTED_MS);
        const action = chance(0.1) ? "decline" : "accept";
        const { ok } = await this.#post<TakerResult>(`${path}/${action}`, offer);
        // Sometimes simulate an app that crashes before it shows the accepted ride to the driver.
        if (!ok || action === "decline" || chance(0.05)) continue;
      }
      await this.#drive(driver, offer.job);
      await this.#post(`${path}/complete`, offer);
    }
  }

  async #drive(driver: Driver, id: string): Promise<void> {
    const ride = this.#rides.get(id);
    if (ride === undefined) throw new Error(`ride ${id} was never requested`);
    if (ride.drivers.size > 0)
      this.#violations.push(`${[...ride.drivers, driver.name].join(" and ")} came for ride ${id}`);
    ride.drivers.add(driver.name);
    for (const stop of [ride.from, ride.to]) {
      await sleep(distance(driver.at, stop) * CROSSING_MS);
      driver.at = stop;
    }
    ride.hasArrived = true;
    driver.expected.delete(id);
  }

  /** Sends a request to a random process, and retries until it succeeds. */
  async #post<T>(path: string, body: object): Promise<T> {
    for (; ; await sleep(RETRY_MS)) {
      const port = this.#ports[Math.floor(Math.random() * this.#ports.length)];
      try {
        const response = await fetch(`http://127.0.0.1:${port}/${path}`, {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify(body),
          signal: AbortSignal.timeout(TIMEOUT_MS),
        });
        if (response.ok) return (await response.json()) as T;
        await response.body?.cancel();
      } catch {
        // The process was killed, or the request timed out.
      }
    }
  }
}

const rides: Example = {
  invariant: "each ride gets exactly one driver, and no driver has two rides at once",
  processes: 3,
  begin: async ({ ports }) => new City(ports),
};

export default rides;
