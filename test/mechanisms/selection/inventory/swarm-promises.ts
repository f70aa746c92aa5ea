/**
 * What the customers of an inventory were told, and the promises that each new result must keep.
 * The checks use only earlier results and the time.
 */
import type {
  Confirmed,
  FoundItem,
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

/** A call of `hold`, and what was known when it began. */
interface Call extends Request {
  readonly askedAt: number;
  readonly earlier: readonly Told[];
  readonly token: number;
  /** For a waiter: the holds that may have had stock during its wait, and what it may have lacked. */
  readonly rivals: Set<Told>;
  readonly reasons: Set<string>;
}

export type Use = { readonly now: Pick<Hold, "units" | "quantity" | "for"> };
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
  readonly waiters = new Set<Call>();
  /** True while a change is in flight. A waiter's result may then show it before its own result. */
  isChanging = false;
  /** The refusals of waiters that `settle` has yet to check. */
  readonly #refusals = new Map<Call, string>();
  /** When the current step began. */
  #beganAt = 0;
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
    this.#beganAt = this.#world.now();
  }

  ask(request: Request, mayWait: boolean): Call {
    const [askedAt, earlier] = [this.#world.now(), [...this.holds]];
    const token = Math.max(0, ...earlier.map(({ now }) => now.token));
    const call: Call = {
      ...request,
      askedAt,
      earlier,
      token,
      rivals: new Set(),
      reasons: new Set(),
    };
    if (mayWait) this.waiters.add(call);
    this.settle();
    return call;
  }

  /** Checks all results together. Call it when only waiters are in flight. */
  settle(): void {
    this.isChanging = false;
    this.#checkStock();
    // The test cannot see at which moment of its wait a call was refused.
    for (const call of [...this.waiters, ...this.#refusals.keys()]) {
      for (const told of this.possible) call.rivals.add(told);
      const uses = [...call.rivals].map(({ whole }) => ({ now: whole }));
      for (const reason of this.shortages(call, [...uses, ...this.unreported(call)]))
        call.reasons.add(reason);
    }
    for (const [call, reason] of this.#refusals)
      this.check("refusal-has-cause", call.reasons.has(reason), call.units, reason);
    this.#refusals.clear();
  }

  #checkStock(): void {
    const { sure } = this;
    for (const [at, { now }] of sure.entries()) this.#checkFits(now, sure.slice(0, at));
  }

  #checkFits(hold: Use["now"], others: readonly Told[]): void {
    const units = hold.units.length > 0 ? hold.units : hold.quantity;
    const lacks = this.shortages({ for: hold.for, units }, others);
    this.check("never-oversold", lacks.length === 0, lacks, hold);
  }

  /** Returns the most that waiters may hold while their results are on the way. */
  unreported(except?: Call): Use[] {
    return [...this.waiters]
      .filter((call) => call !== except)
      .map(({ units, for: customer }) => {
        const names = typeof units === "number" ? [...this.seats.keys()] : units;
        return { now: { for: customer, quantity: sizeOf(units), units: names } };
      });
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
    const { slackMs, stallMs } = this.#world;
    // "If a hold's deadline passes in a transaction that rolls back, its stock is free shortly
    // afterwards."
    const until = Math.max(now.expiresAt.getTime() + this.#skewMs + stallMs, pinnedUntil + slackMs);
    return now.state === "sold" || (now.state === "held" && this.#beganAt < until);
  }

  /** `keepMs`: "The minimum time to keep an expired or voided hold. Sales are always kept." */
  mayBeDeleted({ now, endedAt = now.expiresAt.getTime() }: Told): boolean {
    const keptUntil = endedAt + this.#options.keepMs;
    return now.state !== "sold" && this.#world.now() + this.#skewMs >= keptUntil;
  }

  /** Returns the reasons for which a request may be refused, if `holds` have their stock. */
  shortages({ units, for: customer }: Request, holds: readonly Use[]): string[] {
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

  held(request: Call, result: HoldResult, holdMs: number): void {
    const hasWaited = this.waiters.delete(request);
    const { units } = request;
    const matches = (hold: Hold): boolean =>
      hold.for === request.for &&
      hold.line === request.line &&
      hold.quantity === sizeOf(units) &&
      namesOf(units).every((name) => hold.units.includes(name));
    // The holds that were surely open at the decision. A waiter's result may overtake their end.
    const older = (hasWaited && this.isChanging ? [] : this.sure).filter((told) =>
      result.ok ? told.now.token < result.token : request.earlier.includes(told),
    );
    const same = older.find(
      ({ now, pinnedUntil }) => now.state === "held" && pinnedUntil === undefined && matches(now),
    );
    this.check(
      "no-second-hold",
      same === undefined || (result.ok && result.duplicate),
      same,
      result,
    );
    const uses = [...this.possible, ...this.unreported()];
    if (!result.ok) {
      if (hasWaited) return void this.#refusals.set(request, result.reason);
      return this.check(
        "refusal-has-cause",
        this.shortages(request, uses).includes(result.reason),
        result,
      );
    }
    this.check("results-are-true", matches(result), request, result);
    // Two concurrent calls may get one hold, and the duplicate may arrive first.
    const known = this.holds.find(({ now }) => now.id === result.id);
    const hasTwin = hasWaited || [...this.waiters].some((call) => call.for === request.for);
    const isFirst = known === undefined || Number.isNaN(known.heldAt);
    this.check(
      "results-are-true",
      result.duplicate ? known !== undefined || hasTwin : isFirst,
      result,
    );
    if (known !== undefined) return;
    const heldAt = result.duplicate ? NaN : result.expiresAt.getTime() - holdMs;
    this.holds.push({ whole: result, now: result, heldAt });
    if (!hasWaited) this.#checkFits(result, older);
    if (!this.isChanging) this.#checkStock();
    if (result.duplicate) return;
    this.check("hold-lasts", this.isNow(heldAt, request.askedAt), result);
    this.check("tokens-grow", request.token < result.token, result);
    const used = new Set(uses.flatMap(({ now }) => now.units));
    const first = [...this.seats].find(([name, isOnSale]) => isOnSale && !used.has(name))?.[0];
    const order = [...this.seats.keys()];
    const isBest = order.indexOf(result.units[0] ?? "") <= order.indexOf(first ?? "");
    // The test cannot see which seats were free when a waiter was served.
    if (!hasWaited && typeof units === "number" && first !== undefined)
      this.check("best-seats-first", isBest, first, result);
  }

  /** Reports whether a time of the backend lies between `since` and now. */
  isNow(at: number, since: number = this.#beganAt): boolean {
    return since - this.#skewMs <= at && at <= this.#world.now() + this.#skewMs;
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
    const isInTime = this.#beganAt < told.now.expiresAt.getTime() + this.#skewMs;
    this.check("open-holds-only", told.now.state === "held" && isInTime, told);
  }

  /** "Throws `INVALID` if `key` has confirmed another hold" */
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
      // `restocked` means that "you have undone the sale" of this key, whichever hold the call names.
      if (sale === undefined || result.reason !== "restocked") this.refused(told, result.reason);
      const others = this.possible.filter((each) => each !== told);
      const isFree = this.shortages(request, [...others, ...this.unreported()]).length === 0;
      // A retake "sells the seats if they are still free", but "A refusal is final."
      if (isRetake && result.reason === "expired" && !this.mayBeDeleted(told))
        this.check("retake-sells", told.isRefused === true || !isFree, told, result);
      told.isRefused = true;
    } else {
      this.check("refusal-is-final", told.isRefused !== true, told, result);
      this.check("refund-is-final", !this.#paid.has(whole.id + key), told, result);
      // "A payment's key is forgotten together with its restocked sale, after `keepMs`."
      this.check("one-sale-per-key", sale === undefined || this.mayBeDeleted(sale), sale, result);
      const isAsked = textOf(result) === textOf({ units, quantity: sizeOf(only) });
      this.check("sells-what-was-paid", isAsked && !result.duplicate, payment, result);
      if (!isRetake || told.now.state !== "held") this.changed(told);
      const others = this.sure.filter((each) => each !== told);
      this.#checkFits(result, others);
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

  /** Reports whether a search for the hold's id, its sale's key or its customer is right about it. */
  isFound(told: Told, by: "id" | "key" | "for", items: readonly FoundItem[]): boolean {
    const { id, state } = told.now;
    const [own, ...repeats] = items.filter((item) => item.id === id);
    const isAlone = repeats.length === 0 && (by !== "id" || items.length === (own ? 1 : 0));
    if (!isAlone || items.some(({ kind, name }) => kind !== "inventory" || name !== "i"))
      return false;
    // A customer leads only to open holds.
    if (by === "for")
      return own === undefined
        ? !this.isSurelyOpen(told)
        : own.state === "held" && state === "held" && this.mayHaveStock(told);
    if (own === undefined) return this.mayBeDeleted(told);
    if (state !== "held") return own.state === state;
    return own.state === "held"
      ? this.mayHaveStock(told)
      : own.state === "expired" && !this.isSurelyOpen(told);
  }

  /** How far the backend's clock may be from that of the test. */
  get #skewMs(): number {
    return Math.min(this.#world.slackMs, 200);
  }
}
