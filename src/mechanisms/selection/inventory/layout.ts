/**
 * The records of an inventory. The key `inv/<name>/` holds the totals, and is the prefix of these
 * keys:
 *
 * - `u<unit>`: a named unit and the id of its hold. The record remains if the unit is withdrawn.
 * - `f<rank>`: the name of a free unit. The rank is its position in stocking order.
 * - `h<id>`: a hold in the state held, confirming or sold.
 * - `e<instant><id>`: the deadline of a hold.
 * - `c<customer>`: a customer's unit count and open holds.
 * - `k<key>`: the id of the hold that was confirmed with this idempotency key.
 * - `r/<key>`: the restocked sale of an idempotency key. It is kept for `keepMs`.
 * - `x/<id>`: a hold that has returned its stock. It is kept for `keepMs`.
 * - `w/<id>`: a call that waits for stock. Only `explain` reads it.
 */
import { record, type StoredRecord } from "../../kit/records/record.ts";
import {
  count,
  durationMs,
  flag,
  integer,
  list,
  number,
  oneOf,
  optional,
  shape,
  text,
  where,
  type Schema,
} from "../../kit/records/schema.ts";

/**
 * The maximum number of named units per step. Each unit costs two writes, and a step must fit in
 * one etcd transaction.
 */
export const UNITS_MAX = 32;
/** The maximum number of open holds per customer. One record lists them all. */
export const HOLDS_MAX = 100;
/**
 * The number of digits that a key uses for a timestamp, or for a unit's position in stocking order.
 */
export const DIGITS = 9;

/** Names of units, or a quantity. */
export type Units = readonly string[] | number;

export interface Totals {
  named: boolean;
  total: number;
  /** The quantity with which the inventory was created. Not used for named units. */
  initial?: number | undefined;
  held: number;
  sold: number;
  /** The token of the latest hold. */
  token: number;
  nextRank: number;
  /**
   * Where the search for free units starts, as a position in stocking order. No unit before it is
   * free.
   */
  firstFree: number;
  /** When `expire` is scheduled to run, in ms. No hold expires earlier. */
  dueAt?: number | undefined;
  /** True while the inventory is being deleted. Its other records may then be inconsistent. */
  removing?: boolean | undefined;
  /** The ids of the latest holds that could not expire, because a record was unreadable. */
  unreadable?: readonly string[] | undefined;
}

export interface StoredUnit {
  readonly rank: number;
  readonly hold?: string | undefined;
  readonly sold?: boolean | undefined;
  readonly withdrawn?: boolean | undefined;
}

/**
 * The state of a hold. "confirming" means that the sale depends on an open SQL transaction.
 * "restocked" means that the sale was undone.
 */
export type HoldState = "held" | "confirming" | "sold" | "expired" | "voided" | "restocked";

/**
 * A part of the stock. `ranks` holds each unit's position in stocking order. `units` and `ranks`
 * are empty if the inventory tracks only a quantity.
 */
export interface Portion {
  readonly quantity: number;
  readonly units: readonly string[];
  readonly ranks: readonly number[];
}

export interface StoredHold extends Portion {
  readonly id: string;
  readonly state: HoldState;
  readonly customer: string;
  readonly line?: string | undefined;
  readonly token: number;
  readonly heldAt: number;
  readonly expiresAt: number;
  readonly keepMs: number;
  /** The idempotency key of the confirmation. */
  readonly key?: string | undefined;
  /**
   * The id of the SQL transaction that is confirming the hold. Set only in the state "confirming".
   * `unsettled` counts the transaction's `confirm` calls that still await their commit or rollback.
   */
  readonly transaction?: string | undefined;
  readonly unsettled?: number | undefined;
  /**
   * Identifies which of the held units the SQL transaction sells. Set only in the state
   * "confirming".
   */
  readonly selling?: string | undefined;
  /** For a hold that was retaken: the stock that it had when it expired. */
  readonly whole?: Portion | undefined;
  /**
   * True if `confirm` or `void` was refused after the deadline. The payment may have been refunded,
   * so later confirmations must fail.
   */
  readonly refused?: boolean | undefined;
  /** When the record of an ended hold is deleted, ms. */
  readonly until?: number | undefined;
}

export interface Customer {
  /** The number of units that the customer holds or has bought. */
  readonly has: number;
  /** Open holds, the oldest first. */
  readonly holds: readonly Pick<StoredHold, "id" | "quantity" | "line">[];
}

export interface Waiter {
  readonly units: readonly string[];
  readonly until: number;
}

const inventoryRecord = <T extends object>(schema: Schema<T>): StoredRecord<T> =>
  record("inventory", schema);

export const totalsRecord: StoredRecord<Totals> = inventoryRecord(
  shape({
    named: flag,
    total: integer,
    initial: optional(integer),
    held: integer,
    sold: integer,
    token: integer,
    nextRank: integer,
    firstFree: integer,
    removing: optional(flag),
    unreadable: optional(list(text)),
    dueAt: optional(integer),
  }),
);

export const unitRecord: StoredRecord<StoredUnit> = inventoryRecord(
  shape({ rank: count, hold: optional(text), sold: optional(flag), withdrawn: optional(flag) }),
);

const portionFields = {
  quantity: count,
  units: list(text, UNITS_MAX),
  ranks: list(count, UNITS_MAX),
};
export const portion: Schema<Portion> = shape(portionFields);

export const holdRecord: StoredRecord<StoredHold> = inventoryRecord(
  where(
    shape({
      id: text,
      state: oneOf("held", "confirming", "sold", "expired", "voided", "restocked"),
      customer: text,
      line: optional(text),
      ...portionFields,
      token: integer,
      heldAt: integer,
      expiresAt: integer,
      keepMs: durationMs,
      key: optional(text),
      transaction: optional(text),
      unsettled: optional(integer),
      selling: optional(text),
      whole: optional(portion),
      refused: optional(flag),
      until: optional(number),
    }),
    "a hold with one rank for each unit",
    ({ units, ranks }) => units.length === ranks.length,
  ),
);

export const customerRecord: StoredRecord<Customer> = inventoryRecord(
  shape({
    has: integer,
    holds: list(shape({ id: text, quantity: count, line: optional(text) }), HOLDS_MAX),
  }),
);

export const waiterRecord: StoredRecord<Waiter> = inventoryRecord(
  shape({ units: list(text), until: number }),
);

/** Encodes an integer as a string that sorts in numeric order. */
export function sortable(value: number): string {
  return value.toString(36).padStart(DIGITS, "0");
}

export function freeOf({ total, held, sold }: Pick<Totals, "total" | "held" | "sold">): number {
  return total - held - sold;
}

export function stateOf({ hold, sold }: StoredUnit): "free" | "held" | "sold" {
  if (hold === undefined) return "free";
  return sold === true ? "sold" : "held";
}
