/**
 * `define` creates reusable definitions of queues, sagas and other primitives. A definition is a
 * plain value and needs no connection.
 */
import { defineWindows } from "../mechanisms/aggregation/windows/definition.ts";
import { defineConfig } from "../mechanisms/agreement/config/definition.ts";
import { defineSaga } from "../mechanisms/agreement/saga/definition.ts";
import { defineGroup } from "../mechanisms/assignment/group/definition.ts";
import { defineQueue } from "../mechanisms/assignment/queue/definition.ts";
import { defineTopic } from "../mechanisms/ordering/topic/definition.ts";
import { defineShards } from "../mechanisms/assignment/shards/definition.ts";
import { defineRegistry } from "../mechanisms/membership/registry/definition.ts";
import { defineInventory } from "../mechanisms/selection/inventory/definition.ts";
import { defineOutbox } from "../mechanisms/suppression/outbox/definition.ts";

export interface Define {
  readonly queue: typeof defineQueue;
  readonly topic: typeof defineTopic;
  readonly group: typeof defineGroup;
  readonly inventory: typeof defineInventory;
  readonly shards: typeof defineShards;
  readonly config: typeof defineConfig;
  readonly registry: typeof defineRegistry;
  readonly windows: typeof defineWindows;
  readonly outbox: typeof defineOutbox;
  readonly saga: typeof defineSaga;
}

export const define: Define = {
  queue: defineQueue,
  topic: defineTopic,
  group: defineGroup,
  inventory: defineInventory,
  outbox: defineOutbox,
  shards: defineShards,
  config: defineConfig,
  registry: defineRegistry,
  windows: defineWindows,
  saga: defineSaga,
};
