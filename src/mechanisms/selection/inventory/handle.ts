/** The API of an inventory: its methods, their options and their results. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Explanation } from "../../kit/methods/explanation.ts";
import type { TxOptions } from "../../kit/object/sql-transaction.ts";
import type { Refused } from "../../kit/object/object.ts";
import type { Listed, ListOptions } from "../../kit/object/list.ts";
import type { Deleted } from "../../kit/object/results.ts";
import type { HoldState, Units } from "./layout.ts";

/**
 * Unless a method says otherwise, it costs one round trip and one flush, shared by all callers of
 * this process.
 * Errors: INVALID (definite); TIMEOUT and UNAVAILABLE, which may be indefinite. After an indefinite
 * error, repeat the call: no method takes or returns stock twice.
 */
export interface InventoryHandle {
  readonly name: string;
  /**
   * Adds stock. If `units` is a list of names, adds those that were never stocked. If it is a
   * number, creates the inventory with that total.
   *
   * It is safe to call at every start-up: withdrawn units stay withdrawn, and a changed total is
   * kept. For an existing inventory, the number must equal the initial or the current total. Any
   * other number is refused with "exists", unless `overwrite` is set.
   *
   * Cost: about one round trip and flush per 256 names, or per 32 names on etcd.
   */
  stock(units: Units, options?: StockOptions): Promise<Stocked>;
  /**
   * Takes up to 32 named units out of the inventory. If any of them is not free, none is withdrawn.
   */
  withdraw(units: readonly string[], options?: CallOptions): Promise<Stocked>;
  /**
   * Reserves stock until a deadline. The call gets all requested units or none. `units` is a list
   * of names or a quantity. For a quantity, the call picks the free units that were stocked first.
   * A hold has at most 32 named units.
   *
   * If the customer already holds exactly these units or this quantity, returns that hold with
   * `duplicate: true` and takes no more stock. To get separate holds, as in a basket, give each its
   * own `line`.
   */
  hold(units: Units, options: HoldOptions): Promise<HoldResult>;
  /**
   * Moves the deadline to `holdMs` from now. The hold's total duration is capped at `maxHoldMs`.
   * Never shortens a hold.
   */
  extend(id: string, options?: InventoryExtendOptions): Promise<InventoryExtended>;
  /**
   * Turns a hold into a sale. A retry with the same `key` returns the same sale.
   *
   * A result with `ok: false` is final, so refund the payment. If the call throws, retry it
   * instead. Throws INVALID if `key` has confirmed another hold or the inventory does not exist.
   */
  confirm(id: string, options: ConfirmOptions): Promise<Confirmed>;
  /** Ends a hold and returns its stock. It never undoes a sale. */
  void(id: string, options?: CallOptions): Promise<Voided>;
  /** Undoes a sale and returns its stock, for example after a refund. */
  restock(id: string, options?: CallOptions): Promise<Restocked>;
  /** Returns a hold or sale, or undefined if the id is unknown. */
  get(id: string, options?: CallOptions): Promise<Hold | undefined>;
  /**
   * Returns the open holds of one customer, oldest first. `list` also has the sales. Cost: one round
   * trip, no flush.
   */
  holds(options: HoldsOptions): Promise<readonly Hold[]>;
  /** Yields a snapshot of all open holds and sales. Cost: one round trip per 1,000 items. */
  list(options?: ListOptions<"held" | "confirming" | "sold">): AsyncGenerator<Listed<Hold>, void>;
  /** Yields a snapshot of all named units, sorted by name. Cost: one round trip per 1,000 units. */
  units(options?: ListOptions<"free" | "held" | "sold">): AsyncGenerator<Listed<UnitState>, void>;
  /**
   * Yields all named units, then the units that change, until `signal` aborts. Continues after
   * backend restarts.
   */
  watchUnits(options?: CallOptions): AsyncGenerator<readonly UnitState[], void>;
  /**
   * Returns the state and hold of `unit`, or the totals if no unit is given. Cost: two round trips.
   */
  explain(unit: string, options?: CallOptions): Promise<UnitExplanation>;
  explain(options?: CallOptions): Promise<InventoryExplanation>;
  /** Yields the totals now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<InventoryExplanation, void>;
  /**
   * Deletes the inventory with all its holds and sales. Cost: one round trip and flush for each 90
   * keys.
   */
  delete(options?: CallOptions): Promise<Deleted>;
}

export interface StockOptions extends CallOptions {
  /**
   * Puts withdrawn units on sale again, or sets a new total. The total includes held and sold
   * units. Do not use it in start-up code.
   */
  readonly overwrite?: boolean | undefined;
}

export interface InventoryExtendOptions extends CallOptions {
  /** How long the hold lasts from now, in ms. Default: the inventory's `holdMs`. */
  readonly holdMs?: number | undefined;
}

export interface HoldOptions extends InventoryExtendOptions {
  /**
   * The customer. Calls for the same customer share holds, so give each anonymous visitor a unique
   * id.
   */
  readonly for: string;
  /** The id of a line in the customer's basket. Calls with different lines never share a hold. */
  readonly line?: string | undefined;
  /**
   * How long to wait for held stock to become free, in ms. Default: 0. Waiters are served in no
   * particular order.
   */
  readonly waitMs?: number | undefined;
}

export interface HoldsOptions extends CallOptions {
  /** The customer. */
  readonly for: string;
}

export interface ConfirmOptions extends TxOptions {
  /** The idempotency key, usually the id of the payment. */
  readonly key: string;
  /**
   * Sells only these units or this quantity. The rest of the held stock becomes free. Default: all
   * that is held.
   */
  readonly only?: Units | undefined;
  /**
   * What to do if the hold has expired. "retake" completes the sale anyway, if the stock is still
   * free and `perCustomer` allows it. Default: "refuse".
   */
  readonly onExpired?: "refuse" | "retake" | undefined;
}

/** A hold, or the sale that it became. */
export interface Hold {
  /** A random id. Any process that knows it can extend, confirm or void the hold. */
  readonly id: string;
  readonly state: HoldState;
  readonly for: string;
  /** The basket line, if `hold` was given one. */
  readonly line?: string | undefined;
  /** The names of the units. Empty if the inventory tracks only a quantity. */
  readonly units: readonly string[];
  readonly quantity: number;
  /** The deadline, by the backend's clock. The hold is expired from this instant on. */
  readonly expiresAt: Date;
  /** A fencing token, which grows with each new hold in this inventory. */
  readonly token: number;
  /** For a sale: the idempotency key. */
  readonly key?: string | undefined;
}

type Success = Hold & { readonly ok: true };
/** `duplicate` is true if an earlier call already made this change. */
type IdempotentSuccess = Success & { readonly duplicate: boolean };
/**
 * A refusal whose reason is the hold's state. "not-found" means that the id is wrong or `keepMs`
 * has passed.
 */
type NotOpen = Refused<"expired" | "voided" | "sold" | "restocked" | "not-found">;

/**
 * A refused `hold` call. The reasons are:
 *
 * - "taken": some of the named units are held or sold.
 * - "sold-out": fewer units are free than requested.
 * - "limit": the customer would have too many units or open holds.
 * - "not-found": a unit does not exist, or the inventory has not been stocked.
 */
export interface HoldRefused extends Refused<"taken" | "sold-out" | "limit" | "not-found"> {
  /** The requested units that are held or sold. */
  readonly taken: readonly string[];
  /** How many units of the inventory are free. */
  readonly free: number;
  /** The customer's latest open holds, at most 16. These holds may be the cause of the refusal. */
  readonly own: readonly Hold[];
}

/** The result of `hold`. For a duplicate, `note` explains that no more stock was taken. */
export type HoldResult = (IdempotentSuccess & { readonly note?: string | undefined }) | HoldRefused;
/**
 * The result of `extend`. `capped` is true if `maxHoldMs` made the deadline earlier than requested.
 */
export type InventoryExtended = (Success & { readonly capped: boolean }) | NotOpen;
/**
 * The result of `confirm`. The reason "sold" means that the hold was already confirmed with a
 * different idempotency key, so the customer has paid twice.
 */
export type Confirmed = IdempotentSuccess | NotOpen;
export type Voided = IdempotentSuccess | Refused<"expired" | "sold" | "restocked" | "not-found">;
export type Restocked = IdempotentSuccess | Refused<"held" | "expired" | "voided" | "not-found">;
export type Stocked =
  | { readonly ok: true; readonly total: number; readonly free: number }
  | Refused<"taken" | "not-found" | "exists">;

/** The state of a unit. It contains no customer or hold id, so it is safe to show publicly. */
export interface UnitState {
  readonly unit: string;
  /** "not-found" means that the unit was withdrawn or never stocked. */
  readonly state: "free" | "held" | "sold" | "not-found";
}

export interface UnitExplanation extends UnitState {
  readonly hold?: Hold | undefined;
  /** The number of `hold` calls that wait for this unit. */
  readonly waiting: number;
  /** One line: `A12: held for ann, 3:41 left, 2 waiting`. */
  readonly summary: string;
}

/** Holds are counted and not listed, so `holders` and `waiters` are empty. */
export interface InventoryExplanation extends Explanation<"inventory"> {
  /** Always `free + held + sold`. */
  readonly total: number;
  readonly free: number;
  readonly held: number;
  readonly sold: number;
  /** The number of `hold` calls that wait for stock. */
  readonly waiting: number;
  /** The ids of up to 16 overdue holds that keep their stock because a record is unreadable. */
  readonly unreadable?: readonly string[] | undefined;
}
