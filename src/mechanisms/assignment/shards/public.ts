/** The public types of `q.shards`. */
export type { ShardsDefinition, ShardsOptions } from "./definition.ts";
export type { ShardMember, ShardsExplanation } from "./explanation.ts";
export type {
  NotServed,
  OwnedShard,
  PreviousOwner,
  ShardOwner,
  ShardRequest,
  ShardWorkOptions,
} from "./owner.ts";
export type { ShardRange } from "./ranges.ts";
export type { Route, ShardBounds, ShardRouter } from "./router.ts";
export type { Merged, ShardsChange, ShardsHandle, Split } from "./shards.ts";
export type { ShardInfo, ShardState } from "./view.ts";
export type { ShardsLayout } from "./map.ts";
