/**
 * The barrier: no party continues until all parties have arrived. The barrier then starts a new
 * round, called a generation.
 *
 * Guarantee: the backend's consistency level applies. A party is not counted if its session ends
 * before the last party arrives. A party that dies later still counts.
 *
 * Limit: 90 parties. The last party deletes every party's key in one transaction, and a transaction
 * can write only a limited number of keys.
 *
 * Source: the ZooKeeper barrier recipe. The barrier is reusable like `CyclicBarrier` (Lea,
 * JSR-166), but has no broken state. If a party stops waiting, the others keep waiting.
 */
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Kind } from "../../kit/object/object.ts";
import type { QueueingOptions } from "../../kit/holds/sessions.ts";
import {
  explainBarrier,
  arriveAndWait,
  barrierObject,
  watchBarrier,
  type BarrierOptions,
  type BarrierChange,
  type BarrierExplanation,
  type BarrierRefused,
} from "./arrival.ts";
import type { Name } from "../../kit/values/name.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";

export const BARRIER: Kind = { name: "barrier", requires: { consistency: "linearizable" } };

/** All parties have arrived. */
export interface AllArrived {
  readonly ok: true;
  /** The number of the barrier round that has just completed, starting at 1. */
  readonly generation: number;
}

export interface BarrierHandle {
  readonly name: string;
  /**
   * Arrives and waits at most `waitMs` (default: no limit) for the other parties. Throws ABORTED
   * if `signal` aborts first. An error is indefinite if the party may have been counted.
   */
  arrive(options?: QueueingOptions): Promise<AllArrived | BarrierRefused>;
  /** Yields the current state, then each arrival, departure and completed round. */
  watch(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<BarrierChange, void>;
  /** Returns the parties that have arrived. Cost: one round trip. */
  explain(options?: CallOptions): Promise<BarrierExplanation>;
}

/**
 * Returns a handle for the barrier `name`, without I/O. Throws INVALID if the name is empty or
 * `parties` is out of range.
 */
export function barrier(on: OnCommitment, name: Name, options: BarrierOptions): BarrierHandle {
  const object = barrierObject(on, BARRIER, name, options);
  return {
    name: object.name,
    arrive: async (given) => {
      const arrival = await arriveAndWait(object, given);
      return arrival.ok ? { ok: true, generation: arrival.generation } : arrival;
    },
    watch: (given) => watchBarrier(object, given),
    explain: (given) => explainBarrier(object, given),
  };
}
