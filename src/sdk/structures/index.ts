/**
 * The entry point `quorate/structures`: all that needs no backend. It loads no connection code, and
 * runs in a browser.
 */
export { countMinSketch } from "../../structures/aggregation/count-min.ts";
export type { CountMinOptions, CountMinSketch } from "../../structures/aggregation/count-min.ts";
export { ddSketch } from "../../structures/aggregation/dd-sketch.ts";
export type { DdSketch, DdSketchOptions } from "../../structures/aggregation/dd-sketch.ts";
export { hyperLogLog } from "../../structures/aggregation/hyper-log-log.ts";
export type {
  HyperLogLog,
  HyperLogLogOptions,
} from "../../structures/aggregation/hyper-log-log.ts";
export { topK } from "../../structures/aggregation/top-k.ts";
export type { TopK, TopKEntry, TopKOptions } from "../../structures/aggregation/top-k.ts";
export type { Key } from "../../structures/hash.ts";
export { jumpHash } from "../../structures/assignment/jump.ts";
export type { Nodes, Placement, ReplicaPlacement } from "../../structures/assignment/nodes.ts";
export { reedSolomon } from "../../structures/assignment/reed-solomon.ts";
export type { ReedSolomon, ReedSolomonOptions } from "../../structures/assignment/reed-solomon.ts";
export { rendezvousHash } from "../../structures/assignment/rendezvous.ts";
export { boundedLoadRing, hashRing } from "../../structures/assignment/ring.ts";
export type {
  BoundedLoadOptions,
  BoundedLoadRing,
  HashRingOptions,
  NodeLoad,
} from "../../structures/assignment/ring.ts";
export { PhiAccrual, type PhiAccrualOptions } from "../../structures/membership/phi-accrual.ts";
export { bloomFilter } from "../../structures/suppression/bloom.ts";
export type { BloomFilter, FilterOptions } from "../../structures/suppression/bloom.ts";
export type { DottedVersion } from "../../structures/ordering/dotted.ts";
export type { JsonOf } from "../../contract/json-data.ts";
export type {
  BreakerSettings,
  BudgetSettings,
  BulkheadSettings,
  RetrySettings,
} from "../../structures/resilience/options.ts";
export type { Restorable } from "../../structures/stored.ts";
export * from "./convergence.ts";
export * from "./ordering.ts";
export * from "./resilience.ts";
