/**
 * What the customers of an inventory were told, and the promises that each new result must keep.
 * The checks use only earlier results and the time.
 */
import type {
  Confirmed,
  Hold,
  HoldResult,
  InventoryOptions,
  Units,
} from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";

export interface Told {
  /** The hold as `hold` returned it. */
  readonly whole: Hold;
  readonly heldAt: number;
  /** The latest result. An open hold becomes expired without one. */
  now: Hold;
  /** When it was voided or restocked. */
  endedAt?: number | undefined;
  /** Until when its stock may stay reserved after a rollback. */
  pinnedUntil?: number | undefined;
  isRefused?: boolean | undefined;
}

export interface Request {
  readonly units: Units;
  readonly for: string;
  readonly line?: string | undefined;
}

export interface Payment {
  readonly told: Told;
  readonly key: string;
  readonly only: Units | undefined;
  readonly isRetake: boolean;
}

type Stock = Pick<Hold, "units" | "quantity">;

const sizeOf = (units: Units): number => (typeof units === "number" ? units : units.length);
const namesOf = (units: Units): readonly string[] => (typeof units === "number" ? [] : units);
const sum = (all: readonly Stock[]): number => all.reduce((n, each) => n + each.quantity, 0);
const textOf = ({ units, quantity }: Stock): string => `${quantity} ${units.toSorted().join()}`;

export class Shop {
  readonly holds: Told[] = [];
  /** The names that were stocked, in order, and whether each is on sale. */
  readonly seats = new Map<string, boolean>();
  /** The total of a counted inventory. */
  count = 0;
  /** The calls that wait for stock. They may have a hold whose result has not arrived. */
  readonly waiters = new Set<Request>();
  /** When the current step began, and whether a call was waiting then. */
  #began = { at: 0, hadWaiters: false };
  /** The hold that each key has bought. */
  #sales = new Map<string, Told>();
  /** The keys for which each hold was reported as sold. */
  #paid = new Set<string>();
  readonly #world: World;
  readonly #options: InventoryOptions & { readonly keepMs: number };

  constructor(world: World, options: InventoryOptions & { readonly keepMs: number }) {
    [this.#world, this.#options] = [world, options];
  }

  get total(): number {
    return this.count + [...this.seats.values()].filter(Boolean).length;
  }

  begin(): void {
    this.#began = { at: this.#world.now(), hadWaiters: this.waiters.size > 0 };
  }

  /** Returns a function that forgets the sales that are made from now on. */
  savepoint(): () => void {
    const [sales, paid] = [new Map(this.#sales), new Set(this.#paid)];
    const before = new Map(this.holds.map((told) => [told, told.now]));
    return () => {
      [this.#sales, this.#paid] = [sales, paid];
      for (const told of this.holds) {
        // A waiter may have got its hold during the transaction.
        const now = before.get(told) ?? told.whole;
        if (told.now !== now) [told.now, told.pinnedUntil] = [now, this.#world.now()];
      }
    };
  }

  check(promise: string, holds: boolean, ...facts: unknown[]): void {
    this.#world.check(promise, holds, () => JSON.stringify(facts));
  }

  isSurelyOpen({ now }: Told): boolean {
    return now.state === "held" && this.#world.now() + this.#skewMs < now.expiresAt.getTime();
  }

  mayHaveStock({ now, pinnedUntil = 0 }: Told): boolean {
    const until = Math.max(now.expiresAt.getTime(), pinnedUntil) + this.#world.slackMs;
    return now.state === "sold" || (now.state === "held" && this.#began.at < until);
  }

  /** "An ended hold is kept for at least `keepMs`." */
  mayBeDeleted({ now, endedAt = now.expiresAt.getTime() }: Told): boolean {
    const keptUntil = endedAt + this.#options.keepMs;
    return now.state !== "sold" && this.#world.now() + this.#skewMs >= keptUntil;
  }

  /** Returns the reasons for which a request may be refused, if `holds` have their stock. */
  shortages({ units, for: customer }: Request, holds: readonly Told[]): string[] {
    const used = holds.map(({ now }) => now);
    const has = sum(used.filter((each) => each.for === customer));
    const names = namesOf(units);
    return Object.entries({
      "not-found": names.some((name) => this.seats.get(name) !== true),
      limit: has + sizeOf(units) > (this.#options.perCustomer ?? Infinity),
      taken: used.some((each) => each.units.some((name) => names.includes(name))),
      "sold-out": names.length === 0 && sum(used) + sizeOf(units) > this.total,
    }).flatMap(([reason, applies]) => (applies ? [reason] : []));
  }

  get sure(): Told[] {
    return this.holds.filter((told) => told.now.state === "sold" || this.isSurelyOpen(told));
  }

  get possible(): Told[] {
    return this.holds.filter((told) => this.mayHaveStock(told));
  }

  held(request: Request, result: HoldResult, holdMs: number, hasWaited: boolean): void {
    const { units } = request;
    const matches = (hold: Hold): boolean =>
      hold.for === request.for &&
      hold.line === request.line &&
      hold.quantity === sizeOf(units) &&
      namesOf(units).every((name) => hold.units.includes(name));
    // The results of waiters arrive late, and in any order.
    const isAlone = !hasWaited && !this.#began.hadWaiters;
    const same = this.holds.find(
      (told) => this.isSurelyOpen(told) && told.pinnedUntil === undefined && matches(told.now),
    );
    const isDuplicate = result.ok && result.duplicate;
    if (isAlone) this.check("no-second-hold", same === undefined || isDuplicate, same, result);
    if (!result.ok) {
      const reasons = this.shortages(request, this.possible);
      return this.check("refusal-has-cause", !isAlone || reasons.includes(result.reason), result);
    }
    this.check("results-are-true", matches(result), request, result);
    const known = this.holds.find(({ now }) => now.id === result.id);
    if (isAlone) this.check("results-are-true", isDuplicate === (known !== undefined), result);
    if (known !== undefined) return;
    const heldAt = result.expiresAt.getTime() - holdMs;
    if (isAlone) {
      const got = { ...request, units: result.units.length > 0 ? result.units : units };
      this.check("never-oversold", this.shortages(got, this.sure).length === 0, result);
      this.check("hold-lasts", this.isNow(heldAt), result);
      const isNewest = this.holds.every(({ now }) => now.token < result.token);
      this.check("tokens-grow", isNewest, result);
      const used = new Set(this.possible.flatMap(({ now }) => now.units));
      const first = [...this.seats].find(([name, isOnSale]) => isOnSale && !used.has(name))?.[0];
      const order = [...this.seats.keys()];
      const isBest = order.indexOf(result.units[0] ?? "") <= order.indexOf(first ?? "");
      if (typeof units === "number" && first !== undefined)
        this.check("best-seats-first", isBest, first, result);
    }
    this.holds.push({ whole: result, now: result, heldAt: isDuplicate ? NaN : heldAt });
  }

  /** Reports whether a time of the backend lies within the current step. */
  isNow(at: number): boolean {
    return this.#began.at - this.#skewMs <= at && at <= this.#world.now() + this.#skewMs;
  }

  /** Checks that a refusal names the state of the hold. */
  refused(told: Told, reason: string): void {
    const { state } = told.now;
    const isTrue =
      reason === state ||
      (reason === "expired" && state === "held" && !this.isSurelyOpen(told)) ||
      (reason === "not-found" && this.mayBeDeleted(told));
    this.check("refusal-has-cause", isTrue, reason, told);
  }

  /** Checks that a call has changed a hold that was open. */
  changed(told: Told): void {
    const isInTime = this.#began.at < told.now.expiresAt.getTime() + this.#skewMs;
    this.check("open-holds-only", told.now.state === "held" && isInTime, told);
  }

  /** "Throws INVALID if `key` has confirmed another hold." */
  isKeyTaken({ told, key }: Payment): boolean {
    return (this.#sales.get(key) ?? told) !== told;
  }

  confirmed(payment: Payment, result: Confirmed): void {
    const { told, key, only = told.whole.quantity, isRetake } = payment;
    const { whole } = told;
    const units = typeof only === "number" ? whole.units.slice(0, only) : only;
    const request = { ...whole, units: units.length > 0 ? units : only };
    const sale = this.#sales.get(key);
    if (sale?.now.state === "sold") {
      const isSame = result.ok && result.duplicate && result.id === sale.now.id;
      this.check("same-key-same-sale", isSame, sale, result);
    } else if (!result.ok) {
      if (sale === undefined || result.reason !== "restocked") this.refused(told, result.reason);
      const others = this.possible.filter((each) => each !== told);
      const isFree = this.shortages(request, others).length === 0 && !this.#began.hadWaiters;
      // "With `onExpired: "retake"` it sells the seats if they are still free."
      if (isRetake && result.reason === "expired" && !this.mayBeDeleted(told))
        this.check("retake-sells", told.isRefused === true || !isFree, told, result);
      told.isRefused = true;
    } else {
      this.check("refusal-is-final", told.isRefused !== true, told, result);
      this.check("refund-is-final", !this.#paid.has(whole.id + key), told, result);
      this.check("one-sale-per-key", sale === undefined || this.mayBeDeleted(sale), sale, result);
      const isAsked = textOf(result) === textOf({ units, quantity: sizeOf(only) });
      this.check("sells-what-was-paid", isAsked && !result.duplicate, payment, result);
      if (!isRetake || told.now.state !== "held") this.changed(told);
      const others = this.sure.filter((each) => each !== told);
      if (!this.#began.hadWaiters)
        this.check("never-oversold", this.shortages(request, others).length === 0, result);
      told.now = { ...result, state: "sold" };
      this.#sales.set(key, told);
    }
    if (result.ok) this.#paid.add(whole.id + key);
  }

  /** Returns the first difference between the listed holds and what the customers were told. */
  differenceTo(listed: readonly Hold[]): string | undefined {
    for (const told of this.sure)
      if (!listed.some(({ id }) => id === told.now.id)) return `${told.now.id} is missing`;
    const describe = (hold: Hold): string =>
      `${hold.id} ${hold.state} ${textOf(hold)} ${hold.key} ${hold.expiresAt.getTime()}`;
    const expected = this.possible.map(({ now }) => describe(now));
    return listed.map(describe).find((each) => !expected.includes(each));
  }

  /** How far the backend's clock may be from that of the test. */
  get #skewMs(): number {
    return Math.min(this.#world.slackMs, 200);
  }
}
