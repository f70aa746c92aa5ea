/**
 * The atomic steps of an inventory. Each step makes its checks before it writes.
 *
 * Invariants:
 * - I1 A hold gets all requested units or none.
 * - I2 A step that reports a hold as expired also ends it, so a process with a slower clock cannot
 *   sell it.
 * - I3 Once a confirmation of a hold is refused, no later confirmation sells the hold.
 * - I4 No call is refused because of a hold that was overdue when the call began.
 * - I5 A hold leaves the state "confirming" only when its SQL transaction ends.
 *
 * Cost: a hold or a confirmation writes about five keys, plus up to two per named unit.
 */
import { must } from "../../../base/assert.ts";
import { fail } from "../../../base/errors.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import {
  freeOf,
  HOLDS_MAX,
  portion,
  stateOf,
  UNITS_MAX,
  type Customer,
  type Portion,
  type StoredHold,
  type Totals,
  type Units,
} from "./layout.ts";
import { Ledger } from "./ledger.ts";
import * as is from "../../kit/records/schema.ts";
import { BATCH_KEYS_MAX } from "../../../contract/procedure.ts";

export { expire, sweep } from "./ledger.ts";

/** The maximum number of the customer's holds that a refusal lists. */
const OWN_MAX = 16;

interface Repeatable {
  /** The backend's time at the first attempt of this call, in ms. */
  readonly since?: number | undefined;
}

interface TakeStep extends Repeatable {
  readonly id: string;
  readonly perCustomer?: number | undefined;
}

export interface HoldStep extends TakeStep {
  readonly do: "hold";
  readonly wanted: Units;
  readonly customer: string;
  readonly line?: string | undefined;
  readonly holdMs: number;
  readonly keepMs: number;
}

export interface ConfirmStep extends TakeStep {
  readonly do: "confirm";
  readonly key: string;
  readonly only?: Units | undefined;
  readonly retake?: boolean | undefined;
  /** The SQL transaction that must commit for the sale to happen. */
  readonly transaction?: string | undefined;
}

interface SettleStep {
  readonly do: "settle";
  readonly id: string;
  readonly transaction: string;
  /** The stock to sell. Absent if the transaction was rolled back. */
  readonly part?: Portion | undefined;
}

interface StockStep extends Repeatable {
  readonly do: "stock";
  readonly units: Units;
  readonly overwrite?: boolean | undefined;
}

interface EndStep {
  readonly do: "void" | "restock";
  readonly id: string;
}

interface ExtendStep {
  readonly do: "extend";
  readonly id: string;
  readonly holdMs: number;
  readonly maxHoldMs: number;
}

/** Reads the totals, and optionally a unit, a hold or a customer's holds. Writes nothing. */
interface LookStep {
  readonly do: "look";
  /** The idempotency key of a sale, which is returned if no hold has `id`. */
  readonly key?: string | undefined;
  readonly unit?: string | undefined;
  readonly id?: string | undefined;
  readonly customer?: string | undefined;
}

export type Step =
  | HoldStep
  | ConfirmStep
  | SettleStep
  | EndStep
  | ExtendStep
  | StockStep
  | (Repeatable & { readonly do: "withdraw"; readonly units: readonly string[] })
  | { readonly do: "wait"; readonly id: string; readonly wanted: Units; readonly forMs: number }
  | { readonly do: "remove"; readonly isFirst: boolean }
  | { readonly do: "get"; readonly id: string }
  | LookStep;

const unitNames = is.list(is.text, UNITS_MAX);
const someUnits = is.either(is.positive, unitNames);
const repeatable = { since: is.optional(is.instantMs) };
const takeFields = { ...repeatable, id: is.text, perCustomer: is.optional(is.positive) };
const stepSchema = is.variants<Step, "do">(
  "do",
  {},
  {
    hold: {
      ...takeFields,
      wanted: someUnits,
      customer: is.text,
      line: is.optional(is.text),
      holdMs: is.durationMs,
      keepMs: is.durationMs,
    },
    confirm: {
      ...takeFields,
      key: is.text,
      only: is.optional(someUnits),
      retake: is.optional(is.flag),
      transaction: is.optional(is.text),
    },
    settle: { id: is.text, transaction: is.text, part: is.optional(portion) },
    void: { id: is.text },
    restock: { id: is.text },
    extend: { id: is.text, holdMs: is.durationMs, maxHoldMs: is.durationMs },
    stock: {
      ...repeatable,
      units: is.either(is.count, is.list(is.text, BATCH_KEYS_MAX)),
      overwrite: is.optional(is.flag),
    },
    withdraw: { ...repeatable, units: is.list(is.text, BATCH_KEYS_MAX) },
    wait: { id: is.text, wanted: someUnits, forMs: is.durationMs },
    remove: { isFirst: is.flag },
    get: { id: is.text },
    look: {
      unit: is.optional(is.text),
      key: is.optional(is.text),
      id: is.optional(is.text),
      customer: is.optional(is.text),
    },
  },
);

/** The reply when the requested stock is unavailable. */
export interface Shortage {
  readonly is: "short";
  readonly reason: "taken" | "sold-out" | "limit" | "not-found";
  readonly why: string;
  readonly taken: readonly string[];
  readonly free: number;
  /** True if the request could succeed once other holds return their stock. */
  readonly canSucceedLater: boolean;
  readonly own: readonly StoredHold[];
}

export type Reply =
  | Shortage
  /**
   * "same" means that an earlier call made the change. "capped" means that the extension is shorter
   * than requested.
   */
  | { readonly is: "done" | "same" | "capped"; readonly hold: StoredHold }
  /** `stock` found a different total, and `overwrite` was not set. */
  | { readonly is: "exists"; readonly total: number }
  /** The hold does not exist, or its state does not allow the step. */
  | { readonly is: "refused"; readonly hold?: StoredHold | undefined }
  /**
   * The backend had to clean up expired holds first, and did not run the operation. The client must
   * send it again.
   */
  | { readonly is: "again"; readonly since: number }
  /**
   * An SQL transaction is confirming hold `id`. The client must retry after the transaction ends.
   */
  | { readonly is: "busy"; readonly id: string }
  | {
      readonly is: "seen";
      readonly now: number;
      readonly totals: Totals;
      readonly state?: ReturnType<typeof stateOf> | undefined;
      readonly hold?: StoredHold | undefined;
      readonly own?: readonly StoredHold[] | undefined;
    };

/** Runs a batch of inventory operations from the callers in one process. */
export const inventorySteps: BatchProcedure<readonly [prefix: string, step: Step], Reply> =
  batchProcedure(
    "selection/inventory/steps@2",
    is.tuple(is.prefix, stepSchema),
    (tx, [prefix, step]) => {
      if (!["stock", "hold", "wait"].includes(step.do)) tx.useReserve("work");
      const ledger = new Ledger(tx, prefix);
      const { removing = false } = ledger.totals;
      if (removing && step.do !== "remove") {
        if (step.do === "look" || step.do === "settle") return stateReply(ledger);
        throw invalid("is being deleted", "If that was interrupted, call delete() again.");
      }
      switch (step.do) {
        case "remove":
          // Deletion takes several requests. Stop if the inventory was recreated in between.
          if (!(step.isFirst ? ledger.exists : removing)) return { is: "refused" };
          ledger.removeSome();
          return stateReply(ledger);
        case "hold":
          return hold(ledger, step);
        case "confirm":
          return confirm(ledger, step);
        case "settle":
          return settle(ledger, step);
        case "extend":
        case "void":
        case "restock":
          return change(ledger, step);
        case "stock":
        case "withdraw": {
          const reply = step.do === "stock" ? stock(ledger, step) : withdraw(ledger, step.units);
          return reply.is === "short" ? (catchUp(ledger, step) ?? reply) : reply;
        }
        case "wait": {
          const units = typeof step.wanted === "number" ? [] : step.wanted;
          ledger.noteWaiter(step.id, { units, until: ledger.now + step.forMs });
          return stateReply(ledger);
        }
        case "get":
          return { ...stateReply(ledger), hold: expireIfOverdue(ledger, ledger.hold(step.id)) };
        case "look":
          return look(ledger, step);
      }
    },
  );

function look(ledger: Ledger, step: LookStep): Reply {
  const unit = step.unit === undefined ? undefined : ledger.unit(step.unit);
  const { id = unit?.hold, key, customer } = step;
  const byId = id === undefined ? undefined : ledger.hold(id);
  return {
    ...stateReply(ledger),
    state: unit && stateOf(unit),
    hold: byId ?? (key === undefined ? undefined : ledger.confirmedWith(key)),
    own: customer === undefined ? undefined : ledger.openHolds(ledger.customer(customer).holds),
  };
}

function hold(ledger: Ledger, step: HoldStep): Reply {
  const { id, wanted, keepMs } = step;
  if (ledger.totals.named && typeof wanted === "number" && wanted > UNITS_MAX)
    throw invalid(`was asked for ${wanted} named units`, `Hold at most ${UNITS_MAX} at once.`);
  const customer = ledger.customer(step.customer);
  const same = findDuplicateHold(ledger, customer, step);
  if (same !== undefined) return { is: "same", hold: same };
  const found = findStock(ledger, wanted, customer, step);
  if ("is" in found)
    return (
      catchUp(ledger, step) ?? { ...found, own: ledger.openHolds(customer.holds.slice(-OWN_MAX)) }
    );
  const made: StoredHold = {
    id,
    state: "held",
    customer: step.customer,
    line: step.line,
    quantity: found.quantity,
    units: found.units,
    ranks: found.ranks,
    token: ledger.nextToken(),
    heldAt: ledger.now,
    expiresAt: ledger.now + Math.ceil(step.holdMs),
    keepMs,
  };
  ledger.take(made, customer);
  return { is: "done", hold: made };
}

/**
 * Returns the customer's latest open hold with the same basket line and the same units or quantity.
 * Ignores holds that are being confirmed.
 */
function findDuplicateHold(
  ledger: Ledger,
  { holds }: Customer,
  { wanted, line }: HoldStep,
): StoredHold | undefined {
  const alike = holds.filter((each) => each.line === line && each.quantity === quantityOf(wanted));
  if (alike.length === 0) return undefined;
  const names = typeof wanted === "number" ? [] : wanted;
  const [first] = names;
  const holder = first === undefined ? undefined : ledger.unit(first)?.hold;
  const candidates = alike.filter(({ id }) => first === undefined || id === holder);
  return ledger
    .openHolds(candidates.slice(-OWN_MAX))
    .findLast(
      (each) =>
        each.state === "held" &&
        !ledger.isOverdue(each) &&
        names.every((unit) => each.units.includes(unit)),
    );
}

function findStock(
  ledger: Ledger,
  wanted: Units,
  { has, holds }: Customer,
  { perCustomer = Infinity }: TakeStep,
): Portion | Shortage {
  if (!ledger.exists)
    return shortageReply(ledger, "not-found", "there is no stock yet: call stock() first");
  const quantity = quantityOf(wanted);
  if (has + quantity > perCustomer) {
    const why = `the customer has ${has} and wants ${quantity} more; the limit is ${perCustomer}`;
    return shortageReply(ledger, "limit", why);
  }
  if (holds.length >= HOLDS_MAX)
    return shortageReply(
      ledger,
      "limit",
      `the customer has ${HOLDS_MAX} open holds, which is the limit`,
    );
  if (typeof wanted !== "number") return freeUnits(ledger, wanted);
  const [free, { held }] = [freeOf(ledger.totals), ledger.totals];
  if (wanted <= free) return ledger.firstFree(wanted);
  const why = `${wanted} wanted, but ${free} free and ${held} held`;
  return { ...shortageReply(ledger, "sold-out", why), canSucceedLater: wanted <= free + held };
}

function freeUnits(ledger: Ledger, units: readonly string[]): Portion | Shortage {
  const ranks: number[] = [];
  const taken = new Map<string, string>();
  const found = new Map(units.map((name) => [name, ledger.unit(name)]));
  for (const [name, unit] of found) {
    if (unit === undefined) return shortageReply(ledger, "not-found", `there is no unit ${name}`);
    if (unit.hold !== undefined) taken.set(name, stateOf(unit));
    ranks.push(unit.rank);
  }
  if (taken.size === 0) return { quantity: units.length, units, ranks };
  const why = [...taken].map(([name, state]) => `${name} is ${state}`).join(", ");
  const canSucceedLater = ![...taken.values()].includes("sold");
  return { ...shortageReply(ledger, "taken", why), taken: [...taken.keys()], canSucceedLater };
}

/**
 * If the expiry deadline is late, ends the overdue holds and returns a reply that tells the client to
 * retry (I4).
 */
function catchUp(ledger: Ledger, { since = ledger.now }: Repeatable): Reply | undefined {
  if ((ledger.totals.dueAt ?? Infinity) > Math.min(since, ledger.now)) return undefined;
  ledger.expireSome();
  return { is: "again", since };
}

function confirm(ledger: Ledger, step: ConfirmStep): Reply {
  // Throw, because a result with `ok: false` would make the caller refund the payment. A wrong
  // inventory name or backend must not cause refunds of valid sales.
  if (!ledger.exists)
    throw invalid("does not exist", "Do not refund yet. Check the name, namespace and URL.");
  const { key, only, transaction } = step;
  const found = expireIfOverdue(ledger, ledger.hold(step.id));
  const earlier = ledger.confirmedWith(key);
  const pinned = [earlier, found].find((each) => each?.state === "confirming");
  if (pinned !== undefined) {
    if (pinned.transaction !== transaction) return { is: "busy", id: pinned.id };
    if (pinned.id === step.id && pinned.key === key) return sellOrPin(ledger, pinned, step);
    // The call would wait for its own transaction.
    const what = `this transaction has already confirmed hold ${pinned.id} with key ${pinned.key}`;
    throw invalid(what, "Confirm each hold once, with its own key.");
  }
  if (earlier !== undefined) {
    // The requested hold may have expired, and the same payment may then have confirmed a new hold.
    // Return that sale, because a refusal would make the caller refund the payment.
    const wasReplaced =
      found === undefined ||
      (found.until !== undefined &&
        found.customer === earlier.customer &&
        found.line === earlier.line);
    const what = `key ${key} has already confirmed another hold, ${earlier.id}`;
    if (earlier.id !== step.id && !wasReplaced) throw invalid(what, "Give each hold its own key.");
    if (earlier.state === "sold") return { is: "same", hold: earlier };
    refuseForGood(ledger, found);
    return { is: "refused", hold: earlier };
  }
  if (found?.state === "held") return sellOrPin(ledger, found, step);
  if (found?.state !== "expired" || found.refused === true) return { is: "refused", hold: found };
  // After `keepMs`, the record of a restocked sale with this key may be gone.
  if (step.retake === true && ledger.now < found.expiresAt + found.keepMs) {
    const { units, quantity } = partOf(found, only);
    const customer = ledger.customer(found.customer);
    const free = findStock(ledger, units.length > 0 ? units : quantity, customer, step);
    if (!("is" in free)) return sellOrPin(ledger, ledger.retake(found, free, customer), step);
    const again = catchUp(ledger, step);
    if (again !== undefined) return again;
  }
  refuseForGood(ledger, found);
  return { is: "refused", hold: found };
}

/** Keeps later confirmations from retaking an expired hold (I3). */
function refuseForGood(ledger: Ledger, found: StoredHold | undefined): void {
  if (found?.state === "expired") ledger.store(found, { ...found, refused: true });
}

/**
 * Sells an open hold. If the sale is part of an SQL transaction, the hold is not sold yet. It is
 * only kept from expiring until that transaction ends.
 */
function sellOrPin(
  ledger: Ledger,
  open: StoredHold,
  { key, only, transaction }: ConfirmStep,
): Reply {
  const part = partOf((open.state === "confirming" && open.whole) || open, only);
  if (transaction === undefined) return { is: "done", hold: ledger.sell(open, part, key) };
  // After a rollback to a savepoint, the same SQL transaction may confirm the hold again. The
  // backend cannot see whether the first confirmation was rolled back, so both must sell the same
  // units.
  const selling = `${part.quantity}:${part.ranks.toSorted((a, b) => a - b).join()}`;
  if (open.selling !== undefined && open.selling !== selling)
    throw invalid(
      `this transaction has already confirmed a different part of hold ${open.id}`,
      "Roll it back, and name all units in one confirmation.",
    );
  const unsettled = (open.unsettled ?? 0) + 1;
  const pinned = ledger.store(open, {
    ...open,
    state: "confirming",
    key,
    transaction,
    unsettled,
    selling,
  });
  return { is: "done", hold: { ...pinned, ...part } };
}

function settle(ledger: Ledger, { id, transaction, part }: SettleStep): Reply {
  const found = ledger.hold(id);
  if (found?.state !== "confirming" || found.transaction !== transaction) return stateReply(ledger);
  const { key, unsettled = 1 } = found;
  const settled = { ...found, transaction: undefined, unsettled: undefined, selling: undefined };
  if (part !== undefined) ledger.sell(settled, part, must(key, "the key of a confirmation"));
  else if (unsettled > 1) ledger.store(found, { ...found, unsettled: unsettled - 1 });
  else expireIfOverdue(ledger, ledger.store(found, { ...settled, state: "held", key: undefined }));
  return stateReply(ledger);
}

function partOf({ quantity, units, ranks }: Portion, only: Units = quantity): Portion {
  const remedy = "Confirm only units that are part of the hold.";
  if (typeof only === "number") {
    if (only > quantity) throw invalid(`only is ${only}, but the hold has ${quantity}`, remedy);
    return { quantity: only, units: units.slice(0, only), ranks: ranks.slice(0, only) };
  }
  const kept = only.map((unit) => {
    const rank = ranks[units.indexOf(unit)];
    if (rank === undefined) throw invalid(`${unit} is not part of the hold`, remedy);
    return rank;
  });
  return { quantity: only.length, units: only, ranks: kept };
}

function change(ledger: Ledger, step: ExtendStep | EndStep): Reply {
  const found = expireIfOverdue(ledger, ledger.hold(step.id));
  if (found?.state === "confirming") return { is: "busy", id: found.id };
  if (found?.state !== (step.do === "restock" ? "sold" : "held")) {
    // The customer has cancelled, so a late payment must not take the stock again.
    if (step.do === "void") refuseForGood(ledger, found);
    return { is: "refused", hold: found };
  }
  if (step.do !== "extend")
    return { is: "done", hold: ledger.end(found, step.do === "void" ? "voided" : "restocked") };
  const wanted = ledger.now + Math.ceil(step.holdMs);
  const latest = found.heldAt + Math.ceil(step.maxHoldMs);
  const expiresAt = Math.max(found.expiresAt, Math.min(wanted, latest));
  const extended = ledger.store(found, { ...found, expiresAt });
  return { is: expiresAt < wanted ? "capped" : "done", hold: extended };
}

/** Ends `found` if it is overdue (I2). */
function expireIfOverdue<H extends StoredHold | undefined>(
  ledger: Ledger,
  found: H,
): H | StoredHold {
  return found !== undefined && ledger.isOverdue(found) ? ledger.end(found, "expired") : found;
}

function stock(ledger: Ledger, { units, overwrite = false }: StockStep): Reply {
  const { named, total, initial, held, sold } = ledger.totals;
  if (ledger.exists && named === (typeof units === "number"))
    throw named
      ? invalid("has named units, but was given a number", "Give a list of names.")
      : invalid("is counted, but was given names", "Give the total as a number.");
  if (typeof units !== "number") ledger.add(units, overwrite);
  else if (ledger.exists && !overwrite)
    return units === initial || units === total ? stateReply(ledger) : { is: "exists", total };
  else if (units >= held + sold) ledger.setTotal(units);
  else
    return shortageReply(
      ledger,
      "taken",
      `the total cannot be ${units}: ${held} held, ${sold} sold`,
    );
  return stateReply(ledger);
}

function withdraw(ledger: Ledger, units: readonly string[]): Reply {
  const found = freeUnits(ledger, units);
  if ("is" in found) return found;
  ledger.withdraw(found);
  return stateReply(ledger);
}

function quantityOf(units: Units): number {
  return typeof units === "number" ? units : units.length;
}

function stateReply({ now, totals }: Ledger): Reply & { readonly is: "seen" } {
  return { is: "seen", now, totals };
}

function shortageReply({ totals }: Ledger, reason: Shortage["reason"], why: string): Shortage {
  return {
    is: "short",
    reason,
    why,
    taken: [],
    free: freeOf(totals),
    canSucceedLater: false,
    own: [],
  };
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: "inventory", what, remedy });
}
