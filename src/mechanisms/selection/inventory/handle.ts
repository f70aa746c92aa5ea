/** The API of an inventory: its methods, their options and their results. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { TxOptions } from "../../kit/sql-transaction.ts";
import type { Refused } from "../../kit/object.ts";
import type { Listed, ListOptions } from "../../kit/list.ts";
import type { Deleted } from "../../kit/results.ts";
import type { HoldState, Units } from "./layout.ts";

/**
 * Unless a method says otherwise, it costs one round trip and one flush, shared by all callers of this process.
 * Errors: INVALID (definite); TIMEOUT and UNAVAILABLE, which may be indefinite. After an indefinite error, repeat the call:
 * no method takes or returns stock twice.
 */
export interface InventoryHandle {
  readonly name: string;
  /**
   * With names: adds the units that were never stocked. With a number: creates the inventory with this total.
   * Safe to repeat at each start: withdrawn units stay withdrawn, and a changed total stays as it is.
   * A number that is neither the first nor the present total is refused with "exists", unless you give `overwrite`.
   * Cost: about one round trip and flush for each 256 names; on etcd, for each 32.
   */
  stock(units: Units, options?: StockOptions): Promise<Stocked>;
  /** Takes up to 32 free named units out of the inventory, all or none. */
  withdraw(units: readonly string[], options?: CallOptions): Promise<Stocked>;
  /**
   * Reserves the named units, or any units of that quantity, until a deadline: all or none. A quantity takes the free units that
   * were stocked first. One hold has at most 32 named units.
   * If the customer already holds exactly these units or this quantity, the result is that hold, with `duplicate: true`.
   * No more stock is taken then. For separate holds, as in a basket, give each its own `line`.
   */
  hold(units: Units, options: HoldOptions): Promise<HoldResult>;
  /** Moves the deadline to `holdMs` from now, but not beyond `maxHoldMs` after the hold began. Never shortens a hold. */
  extend(id: string, options?: ExtendOptions): Promise<Extended>;
  /**
   * Turns a hold into a sale. A repetition with the same `key` returns the same sale. A refusal is final: refund the payment.
   * An error is not a refusal: repeat the call. Throws INVALID if `key` has confirmed another hold, or the inventory does not exist.
   */
  confirm(id: string, options: ConfirmOptions): Promise<Confirmed>;
  /** Ends a hold and returns its stock. It never undoes a sale. */
  void(id: string, options?: CallOptions): Promise<Voided>;
  /** Undoes a sale and returns its stock, for example after a refund. */
  restock(id: string, options?: CallOptions): Promise<Restocked>;
  /** One hold or sale. */
  get(id: string, options?: CallOptions): Promise<Hold | undefined>;
  /** All open holds and all sales, as of one instant. Cost: one round trip for each 1,000. */
  list(options?: ListOptions<"held" | "confirming" | "sold">): AsyncGenerator<Listed<Hold>, void>;
  /** All named units by name, as of one instant. Cost: one round trip for each 1,000. */
  units(options?: ListOptions<"free" | "held" | "sold">): AsyncGenerator<Listed<UnitState>, void>;
  /** First all named units, then those that have changed, until `signal` aborts. Survives restarts of the backend. */
  watchUnits(options?: CallOptions): AsyncGenerator<readonly UnitState[], void>;
  /** Who has one unit, or the totals. Cost: two round trips. */
  explain(unit: string, options?: CallOptions): Promise<UnitExplanation>;
  explain(options?: CallOptions): Promise<InventorySummary>;
  /** The totals now and after changes, at most once a second. */
  watch(options?: CallOptions): AsyncGenerator<InventorySummary, void>;
  /** Deletes the inventory with all its holds and sales. Cost: one round trip and flush for each 90 keys. */
  delete(options?: CallOptions): Promise<Deleted>;
}

export interface StockOptions extends CallOptions {
  /** Puts withdrawn units on sale again, or sets a new total, which includes what is held and sold. Not for start-up code. */
  readonly overwrite?: boolean | undefined;
}

export interface ExtendOptions extends CallOptions {
  /** How long the hold lasts from now, ms; default: `holdMs` of the definition. */
  readonly holdMs?: number | undefined;
}

export interface HoldOptions extends ExtendOptions {
  /** The customer. Give each anonymous visitor an id of their own: callers with the same name share their holds. */
  readonly for: string;
  /** The id of a line in the customer's basket. Calls with different lines never share a hold. */
  readonly line?: string | undefined;
  /** How long to wait for stock that others hold, ms; default 0. Waiters are served in no particular order. */
  readonly waitMs?: number | undefined;
}

export interface ConfirmOptions extends TxOptions {
  /** The idempotency key, usually the id of the payment. */
  readonly key: string;
  /** Sells only these units or this quantity, and returns the rest. */
  readonly only?: Units | undefined;
  /** "retake" sells an expired hold if its stock is free and `perCustomer` allows it. Default "refuse". */
  readonly onExpired?: "refuse" | "retake" | undefined;
}

/** A hold, or the sale that it became. */
export interface Hold {
  /** Random. Any process that knows it can extend, confirm or void the hold. */
  readonly id: string;
  readonly state: HoldState;
  readonly for: string;
  /** The basket line, if `hold` was given one. */
  readonly line?: string | undefined;
  /** Empty in a counted inventory. */
  readonly units: readonly string[];
  readonly quantity: number;
  /** By the backend's clock. At this instant the hold is already expired. */
  readonly expiresAt: Date;
  /** A fencing token: a later hold of this inventory has a larger one. */
  readonly token: number;
  /** Of a sale: its idempotency key. */
  readonly key?: string | undefined;
}

type Done = Hold & { readonly ok: true };
/** `duplicate`: an earlier call had already made this change. */
type Made = Done & { readonly duplicate: boolean };
/** The reason is the state of the hold. "not-found": the id is wrong, or `keepMs` is over. */
type NotOpen = Refused<"expired" | "voided" | "sold" | "restocked" | "not-found">;

/**
 * "taken": named units are held or sold. "sold-out": fewer units are free than the quantity. "limit": the customer has too many.
 * "not-found": there is no such unit, or no stock yet.
 */
export interface HoldRefused extends Refused<"taken" | "sold-out" | "limit" | "not-found"> {
  /** The wanted units that are held or sold. */
  readonly taken: readonly string[];
  /** How many units of the inventory are free. */
  readonly free: number;
  /** The customer's own open holds, up to the latest 16. They may be what is in the way. */
  readonly own: readonly Hold[];
}

/** With `duplicate`, `note` says in words that the hold existed and that no more stock was taken. */
export type HoldResult = (Made & { readonly note?: string | undefined }) | HoldRefused;
/** `capped`: the hold has reached `maxHoldMs`, and ends earlier than was asked. */
export type Extended = (Done & { readonly capped: boolean }) | NotOpen;
/** "sold": the hold was confirmed with another key, so the customer has paid twice. */
export type Confirmed = Made | NotOpen;
export type Voided = Made | Refused<"expired" | "sold" | "restocked" | "not-found">;
export type Restocked = Made | Refused<"held" | "expired" | "voided" | "not-found">;
export type Stocked =
  | { readonly ok: true; readonly total: number; readonly free: number }
  | Refused<"taken" | "not-found" | "exists">;

/** It names no customer and no hold, so it can be shown to everybody. */
export interface UnitState {
  readonly unit: string;
  /** "not-found": it was withdrawn, or never stocked. */
  readonly state: "free" | "held" | "sold" | "not-found";
}

export interface UnitExplanation extends UnitState {
  readonly object: string;
  readonly hold?: Hold | undefined;
  /** Calls of `hold` that wait for this unit. */
  readonly waiting: number;
  /** One line: `A12: held for ann, 3:41 left, 2 waiting`. */
  readonly summary: string;
}

export interface InventorySummary {
  readonly object: string;
  /** Always `free + held + sold`. */
  readonly total: number;
  readonly free: number;
  readonly held: number;
  readonly sold: number;
  /** Calls of `hold` that wait for stock. */
  readonly waiting: number;
}
