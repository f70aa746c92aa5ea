/**
 * Defines the name and policy of an inventory as a plain value, without a connection. The stock is
 * stored in the backend.
 */
import { invalidValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { nameText, type Name } from "../../kit/values/name.ts";

export interface InventoryOptions {
  /** The duration of a hold in ms, unless the call overrides it. Default: 10 minutes. */
  readonly holdMs?: number | undefined;
  /** The maximum duration of a hold in ms, including extensions. Default: 24 hours. */
  readonly maxHoldMs?: number | undefined;
  /** The maximum number of held and sold units per customer. Default: no limit. */
  readonly perCustomer?: number | undefined;
  /**
   * The minimum time to keep an expired or voided hold, in ms. Default: 24 hours. Sales are always
   * kept.
   */
  readonly keepMs?: number | undefined;
}

export interface InventoryDefinition extends InventoryOptions {
  readonly kind: "inventory";
  readonly name: string;
  readonly holdMs: number;
  readonly maxHoldMs: number;
  readonly keepMs: number;
}

const HOLD_MS = 600_000;
const DAY_MS = 86_400_000;
export const DURATION_MS_MAX: number = 3_650 * DAY_MS;
const NAMES = { holdMs: true, maxHoldMs: true, perCustomer: true, keepMs: true };

/** Defines an inventory. Throws INVALID for an invalid name or option. */
export function defineInventory(given: Name, options: InventoryOptions = {}): InventoryDefinition {
  const name = nameText(given, "inventory");
  const object = `inventory ${name}`;
  requireKnownOptions(object, options, NAMES);
  const { maxHoldMs = DAY_MS, keepMs = DAY_MS, perCustomer } = options;
  for (const [what, value] of Object.entries({ maxHoldMs, keepMs }))
    if (!isDuration(value, DURATION_MS_MAX))
      throw invalidValue(object, what, value, "Give milliseconds, from 1 up to 10 years.");
  if (perCustomer !== undefined && !(Number.isSafeInteger(perCustomer) && perCustomer >= 1))
    throw invalidValue(object, "perCustomer", perCustomer, "Give a positive whole number.");
  const { holdMs = Math.min(HOLD_MS, maxHoldMs) } = options;
  requireHoldMs(object, holdMs, maxHoldMs);
  return { kind: "inventory", name, holdMs, maxHoldMs, perCustomer, keepMs };
}

/** Throws INVALID unless `holdMs` is between 1 and `maxHoldMs`. */
export function requireHoldMs(object: string, holdMs: unknown, maxHoldMs: number): void {
  if (isDuration(holdMs, maxHoldMs)) return;
  const remedy = `Give milliseconds from 1 to ${maxHoldMs}, or raise maxHoldMs.`;
  throw invalidValue(object, "holdMs", holdMs, remedy);
}

function isDuration(value: unknown, maxMs: number): boolean {
  return typeof value === "number" && value >= 1 && value <= maxMs;
}
