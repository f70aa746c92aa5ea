/** The public types of `q.inventory`. */
export type { InventoryDefinition, InventoryOptions } from "./definition.ts";
export type {
  ConfirmOptions,
  Confirmed,
  Hold,
  HoldOptions,
  HoldRefused,
  HoldResult,
  HoldsOptions,
  InventoryExplanation,
  InventoryExtendOptions,
  InventoryExtended,
  InventoryHandle,
  Restocked,
  StockOptions,
  Stocked,
  UnitExplanation,
  UnitState,
  Voided,
} from "./handle.ts";
export type { Units } from "./layout.ts";
