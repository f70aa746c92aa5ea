/** `define`: what a user writes once about a queue, an outbox or an inventory, as a plain value without a connection. */
import { defineQueue } from "../mechanisms/assignment/queue/definition.ts";
import { defineInventory } from "../mechanisms/selection/inventory/definition.ts";
import { defineOutbox } from "../mechanisms/suppression/outbox/definition.ts";

export const define: {
  readonly queue: typeof defineQueue;
  readonly inventory: typeof defineInventory;
  readonly outbox: typeof defineOutbox;
} = { queue: defineQueue, inventory: defineInventory, outbox: defineOutbox };
