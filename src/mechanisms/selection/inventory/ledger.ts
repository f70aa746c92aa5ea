/**
 * Reads and writes one inventory within a transaction. Only `take`, `sell` and `end` move stock
 * between free, held and sold. See `layout.ts` for the keys.
 *
 * Invariants:
 * - I1 The totals `held` and `sold` match the hold records (`h` keys). So does each customer's unit
 *   count.
 * - I2 A named unit is either withdrawn, in the index of free units, or linked to a hold. That hold
 *   is the only `h` record that lists the unit.
 * - I3 A hold has a deadline record (`e` key) if and only if its state is "held". An overdue hold
 *   that cannot be read loses its deadline and keeps its stock, which may have been sold.
 * - I4 `expire` is scheduled no later than the earliest of those deadlines.
 */
import { must } from "../../../base/assert.ts";
import { after, text, utf8, type Bytes } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { StoredRecord } from "../../kit/records/record.ts";
import { sweepLater, sweepProcedure } from "../../kit/records/sweep.ts";
import {
  customerRecord,
  DIGITS,
  holdRecord,
  sortable,
  totalsRecord,
  unitRecord,
  waiterRecord,
  type Customer,
  type Portion,
  type StoredHold,
  type StoredUnit,
  type Totals,
  type Waiter,
} from "./layout.ts";
import * as is from "../../kit/records/schema.ts";
import { byPrefix, deadlineProcedure, PAGE_BYTES } from "../../kit/records/procedure.ts";

/**
 * The maximum number of writes that one pass over expired holds may make. Ending a hold costs
 * `WRITES_PER_HOLD`, plus two writes per named unit. The remaining writes of the transaction are
 * left for the sweeps, which each hold can bring forward.
 */
const EXPIRY_WRITES = 72;
const WRITES_PER_HOLD = 4;
const REMOVED_AT_ONCE = 90;
const UNREADABLE_NAMED_MAX = 16;
const EMPTY = { named: false, total: 0, held: 0, sold: 0, token: 0, nextRank: 0, firstFree: 0 };

/**
 * Ends holds that are past their deadline. The backend runs it at the inventory's earliest
 * deadline.
 */
export const expire = deadlineProcedure(
  "selection/inventory/expire@1",
  is.shape({ prefix: is.prefix }),
  (tx, { prefix }): void => new Ledger(tx, prefix).expireSome(),
  byPrefix,
);

/** Deletes ended holds after `keepMs`, and the entries of waiters that died. */
export const sweep: ReturnType<typeof sweepProcedure> = sweepProcedure(
  "selection/inventory/sweep@1",
  (kv) => (holdRecord.read(kv) ?? waiterRecord.read(kv))?.until,
);

export class Ledger {
  readonly #tx: Tx;
  readonly #prefix: string;
  readonly #totals: Totals;
  readonly exists: boolean;
  /** The backend's current time, in whole ms. */
  readonly now: number;

  constructor(tx: Tx, prefix: string) {
    this.#tx = tx;
    this.#prefix = prefix;
    this.now = Math.floor(tx.now);
    const totals = this.#read("", totalsRecord);
    this.exists = totals !== undefined;
    this.#totals = totals ?? { ...EMPTY };
  }

  get totals(): Readonly<Totals> {
    return this.#totals;
  }

  /** Returns a unit, or undefined if it was withdrawn or never stocked. */
  unit(name: string): StoredUnit | undefined {
    const unit = this.#read(`u${name}`, unitRecord);
    return unit?.withdrawn === true ? undefined : unit;
  }

  hold(id: string): StoredHold | undefined {
    return this.#read(`h${id}`, holdRecord) ?? this.#read(`x/${id}`, holdRecord);
  }

  /**
   * Returns the readable holds with the listed ids. The reads are independent, so one round trip is
   * enough when the procedure runs in the client.
   */
  openHolds(listed: readonly { readonly id: string }[]): readonly StoredHold[] {
    return listed.flatMap(({ id }) => {
      const kv = this.#tx.get(this.#key(`h${id}`));
      return (kv && holdRecord.read(kv)) ?? [];
    });
  }

  customer(name: string): Customer {
    return this.#read(`c${name}`, customerRecord) ?? { has: 0, holds: [] };
  }

  /** Returns the sale of an idempotency key, also if it was restocked. */
  confirmedWith(key: string): StoredHold | undefined {
    const kv = this.#tx.get(this.#key(`k${key}`));
    return kv === undefined ? this.#read(`r/${key}`, holdRecord) : this.hold(text(kv.value));
  }

  /** Reports whether a hold is past its deadline but has not been ended yet. */
  isOverdue({ state, expiresAt }: StoredHold): boolean {
    return state === "held" && expiresAt <= this.now;
  }

  /** Returns the free units that were stocked first. At least `quantity` units must be free. */
  firstFree(quantity: number): Portion {
    if (!this.#totals.named) return { quantity, units: [], ranks: [] };
    const from = this.#freeKey(this.#totals.firstFree);
    const found = this.#tx.range(from, this.#key("g"), { limit: quantity });
    const ranks = found.map(({ key }) => parseInt(key.slice(-DIGITS), 36));
    this.#totals.firstFree = must(ranks[0], "a free unit");
    return { quantity, units: found.map(({ value }) => text(value)), ranks };
  }

  setTotal(total: number): void {
    if (!this.exists && !this.#totals.named) this.#totals.initial = total;
    this.#totals.total = total;
    this.#save();
  }

  /**
   * Adds new units. With `overwrite`, also restores withdrawn units to their original position in
   * stocking order.
   */
  add(units: readonly string[], overwrite: boolean): void {
    const fresh = units
      .map((name) => ({ name, old: this.#read(`u${name}`, unitRecord) }))
      .filter(({ old }) => old === undefined || (overwrite && old.withdrawn === true));
    if (fresh.length === 0) return;
    for (const { name, old } of fresh) this.#free(name, old?.rank ?? this.#totals.nextRank++);
    this.#totals.named = true;
    this.setTotal(this.#totals.total + fresh.length);
  }

  /** Takes free units off sale. Their records remain, so that `add` does not treat them as new. */
  withdraw(portion: Portion): void {
    for (const [unit, rank] of unitsWithRanks(portion)) {
      this.#write(`u${unit}`, unitRecord, { rank, withdrawn: true });
      this.#tx.delete(this.#freeKey(rank));
    }
    this.setTotal(this.#totals.total - portion.quantity);
  }

  /**
   * Returns the next fencing token. A token is never less than the current time in µs, so tokens
   * keep growing even if the inventory is recreated or moved to another store.
   */
  nextToken(): number {
    return Math.max(this.#totals.token + 1, this.now * 1_000);
  }

  /** Assigns free stock to a hold. `customer` is the current record of the hold's customer. */
  take(hold: StoredHold, customer: Customer): void {
    const { id, quantity, line } = hold;
    for (const [unit, rank] of unitsWithRanks(hold)) {
      this.#write(`u${unit}`, unitRecord, { rank, hold: id });
      this.#tx.delete(this.#freeKey(rank));
    }
    const holds = [...customer.holds, { id, quantity, line }];
    const has = customer.has + quantity;
    this.#write(`c${hold.customer}`, customerRecord, { ...customer, has, holds });
    this.#totals.held += quantity;
    this.#totals.token = hold.token;
    this.store(undefined, hold);
  }

  /** Reopens an expired hold with `portion`, which must be free. */
  retake(expired: StoredHold, portion: Portion, customer: Customer): StoredHold {
    const { quantity, units, ranks } = expired;
    const open = { state: "held", token: this.nextToken(), until: undefined } as const;
    const hold = { ...expired, ...portion, ...open, whole: { quantity, units, ranks } };
    this.#tx.delete(this.#holdKey(expired));
    this.take(hold, customer);
    return hold;
  }

  /** Sells `part` of an open hold and frees the rest. */
  sell(hold: StoredHold, part: Portion, key: string): StoredHold {
    this.#close(hold, hold.quantity - part.quantity);
    for (const [unit, rank] of unitsWithRanks(hold)) {
      if (!part.units.includes(unit)) this.#free(unit, rank);
      else this.#write(`u${unit}`, unitRecord, { rank, hold: hold.id, sold: true });
    }
    this.#totals.held -= hold.quantity;
    this.#totals.sold += part.quantity;
    return this.store(hold, { ...hold, ...part, state: "sold", key, whole: undefined });
  }

  /** Frees all the stock of a hold or sale. */
  end(hold: StoredHold, state: "expired" | "voided" | "restocked"): StoredHold {
    this.#close(hold, hold.quantity);
    for (const [unit, rank] of unitsWithRanks(hold)) this.#free(unit, rank);
    this.#totals[hold.state === "sold" ? "sold" : "held"] -= hold.quantity;
    const until = this.now + hold.keepMs;
    this.#tx.delete(this.#holdKey(hold));
    sweepLater(this.#tx, sweep, this.#key("x/"), until);
    const ended = { ...hold, ...hold.whole, state, until, key: undefined, whole: undefined };
    if (hold.key !== undefined) {
      this.#write(`r/${hold.key}`, holdRecord, ended);
      sweepLater(this.#tx, sweep, this.#key("r/"), until);
    }
    return this.store(hold, ended);
  }

  /** Writes a hold, with its deadline, its idempotency record and the totals. */
  store(before: StoredHold | undefined, hold: StoredHold): StoredHold {
    if (before?.state === "held") this.#tx.delete(this.#deadlineKey(before));
    if (before?.key !== undefined) this.#tx.delete(this.#key(`k${before.key}`));
    if (hold.key !== undefined) this.#tx.put(this.#key(`k${hold.key}`), utf8(hold.id));
    if (hold.state === "held") {
      this.#tx.put(this.#deadlineKey(hold), "" as Bytes);
      if (hold.expiresAt < (this.#totals.dueAt ?? Infinity)) this.#setDeadline(hold.expiresAt);
    }
    this.#tx.put(this.#holdKey(hold), holdRecord.encode(hold));
    this.#totals.unreadable &&= this.#totals.unreadable.filter((id) => id !== hold.id);
    this.#save();
    return hold;
  }

  /**
   * Ends as many overdue holds as `EXPIRY_WRITES` and `PAGE_BYTES` allow, and sets the next deadline.
   */
  expireSome(): void {
    const first = this.#key("e");
    const limit = EXPIRY_WRITES / WRITES_PER_HOLD + 1;
    const deadlines = this.#tx.range(first, this.#key("f"), { limit }).map(({ key }) => ({
      key,
      // A damaged key counts as overdue, so that it cannot block the index.
      atMs: parseInt(key.slice(first.length, first.length + DIGITS), 36) || 0,
      id: text(key.slice(first.length + DIGITS) as Bytes),
    }));
    const overdue = deadlines.filter(({ atMs }) => atMs <= this.now);
    let [writes, bytes, ended] = [0, 0, 0];
    const holds = this.openHolds(overdue).filter(({ state }) => state === "held");
    for (const { key, id } of overdue) {
      const hold = holds.find((each) => this.#deadlineKey(each) === key);
      writes += WRITES_PER_HOLD + 2 * (hold?.units.length ?? 0);
      if (writes > EXPIRY_WRITES || bytes >= PAGE_BYTES) break;
      const customer = hold && this.#tx.get(this.#key(`c${hold.customer}`));
      bytes += customer?.value.length ?? 0;
      const isReadable = customer === undefined || customerRecord.read(customer) !== undefined;
      if (hold !== undefined && isReadable) this.end(hold, "expired");
      else this.#setAside(key, id);
      ended++;
    }
    this.#setDeadline(deadlines[ended]?.atMs);
    this.#save();
  }

  #setAside(deadlineKey: Bytes, id: string): void {
    this.#tx.delete(deadlineKey);
    this.#totals.unreadable = [...(this.#totals.unreadable ?? []), id].slice(-UNREADABLE_NAMED_MAX);
  }

  /** Deletes one page of keys. The totals are deleted last. */
  removeSome(): void {
    const totals = this.#key("");
    const page = this.#tx.range(after(totals), prefixEnd(totals), { limit: REMOVED_AT_ONCE });
    for (const { key } of page) this.#tx.delete(key);
    this.#setDeadline(undefined);
    this.#totals.removing = true;
    if (page.length === REMOVED_AT_ONCE) this.#save();
    else this.#tx.delete(totals);
  }

  noteWaiter(id: string, waiter: Waiter): void {
    this.#write(`w/${id}`, waiterRecord, waiter);
    sweepLater(this.#tx, sweep, this.#key("w/"), waiter.until);
  }

  /**
   * Removes a hold from its customer's record. `returned` is the number of units that become free.
   */
  #close({ id, customer: name }: StoredHold, returned: number): void {
    const customer = this.customer(name);
    const has = customer.has - returned;
    const holds = customer.holds.filter((each) => each.id !== id);
    if (has === 0) this.#tx.delete(this.#key(`c${name}`));
    else this.#write(`c${name}`, customerRecord, { ...customer, has, holds });
  }

  #free(unit: string, rank: number): void {
    this.#write(`u${unit}`, unitRecord, { rank });
    this.#tx.put(this.#freeKey(rank), utf8(unit));
    this.#totals.firstFree = Math.min(this.#totals.firstFree, rank);
  }

  #setDeadline(atMs: number | undefined): void {
    const prefix = this.#prefix;
    if (this.#totals.dueAt !== undefined) this.#tx.cancelDeadline(this.#totals.dueAt, prefix);
    if (atMs !== undefined) this.#tx.setDeadline(atMs, prefix, expire, { prefix });
    this.#totals.dueAt = atMs;
  }

  #save(): void {
    this.#write("", totalsRecord, this.#totals);
  }

  #read<T extends object>(part: string, layout: StoredRecord<T>): T | undefined {
    const kv = this.#tx.get(this.#key(part));
    return kv === undefined ? undefined : layout.decode(kv);
  }

  #write<T extends object>(part: string, layout: StoredRecord<T>, value: T): void {
    this.#tx.put(this.#key(part), layout.encode(value));
  }

  #holdKey({ id, until }: StoredHold): Bytes {
    return this.#key(until === undefined ? `h${id}` : `x/${id}`);
  }

  #deadlineKey({ id, expiresAt }: StoredHold): Bytes {
    return this.#key(`e${sortable(expiresAt)}${id}`);
  }

  #freeKey(rank: number): Bytes {
    return this.#key(`f${sortable(rank)}`);
  }

  #key(part: string): Bytes {
    return (this.#prefix + utf8(part)) as Bytes;
  }
}

function unitsWithRanks({ units, ranks }: Portion): (readonly [unit: string, rank: number])[] {
  return units.map((unit, at) => [unit, must(ranks[at], "the rank of a unit")]);
}
