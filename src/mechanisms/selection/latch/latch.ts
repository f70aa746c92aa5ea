/**
 * The latch: opens when its count reaches 0, and stays open. Source: `CountDownLatch` (Lea,
 * JSR-166).
 */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { type Explanation, explanationOf } from "../../kit/methods/explanation.ts";
import { watchKey, waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import type { Name } from "../../kit/values/name.ts";
import { type Kind, objectOf, type Refused } from "../../kit/object/object.ts";
import { type Deleted, deleteResult } from "../../kit/object/results.ts";
import { countDown, state } from "./procedures.ts";

export const LATCH: Kind = { name: "latch", requires: { consistency: "linearizable" } };

export interface LatchOptions {
  /** The initial count. The first countdown stores it, and later calls use the stored count. */
  readonly count: number;
}

/** The result of `wait`. The reason "deleted" means that the latch was deleted during the wait. */
export type Opened =
  | { readonly ok: true }
  | (Refused<"timeout" | "deleted"> & { readonly count: number });

export interface LatchExplanation extends Explanation<"latch"> {
  /** The remaining count. The latch is open at 0. */
  readonly count: number;
  readonly of: number;
}

export interface LatchChange {
  readonly revision: number;
  readonly count: number;
}

export interface LatchHandle {
  readonly name: string;
  /** Subtracts `by` and returns the remaining count. An open latch stays open. */
  countDown(
    options?: CallOptions & {
      /** How much to subtract. Default: 1. */
      readonly by?: number | undefined;
    },
  ): Promise<number>;
  /**
   * Waits at most `waitMs` (default: no limit) for the latch to open. Throws ABORTED (definite) if
   * `signal` aborts first.
   */
  wait(options?: WaitOptions): Promise<Opened>;
  /** Returns how many countdowns remain. */
  count(options?: CallOptions): Promise<number>;
  /** Deletes the latch, so that its name can be reused. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** Yields the current count, then each change. */
  watch(options?: CallOptions): AsyncGenerator<LatchChange, void>;
  /** Returns the remaining and the initial count. Cost: one round trip. */
  explain(options?: CallOptions): Promise<LatchExplanation>;
}

/**
 * Returns a handle for the latch `name`, without I/O. Throws INVALID for an invalid name or count.
 */
export function latch(on: OnCommitment, name: Name, options: LatchOptions): LatchHandle {
  requireKnownOptions("latch", options, { count: true });
  const object = objectOf(on, LATCH, name);
  const { count: of } = options;
  object.requireCount("count", of);
  const key = object.key("state");
  const explain: LatchHandle["explain"] = async (options) => {
    const { kv } = await object.read(key, options);
    const { count, of: first } = kv === undefined ? { count: of, of } : state.decode(kv);
    const summary = count === 0 ? "open" : `closed, ${count} of ${first} are missing`;
    return { ...explanationOf("latch", object, summary), count, of: first };
  };
  return {
    name: object.name,
    explain,
    countDown: async ({ by = 1, ...options } = {}) => {
      object.requireCount("by", by);
      return (await object.run(countDown, { key, count: of, by }, options)).count;
    },
    wait: async (options) => {
      let [begun, count] = [false, of];
      const end = await waitForKey(object, key, options, (kv) => {
        // The key does not exist before the first countdown, so a missing key is not always a
        // deletion.
        if (kv === undefined) return begun ? "deleted" : undefined;
        begun = true;
        ({ count } = state.decode(kv));
        return count === 0 ? "open" : undefined;
      });
      if (end === "open") return { ok: true };
      const why = end === "deleted" ? "was deleted" : `${count} still missing`;
      return { ok: false, reason: end ?? "timeout", why, count };
    },
    count: async (options) => (await explain(options)).count,
    delete: async (options) => deleteResult(object.object, await object.delete(key, options)),
    watch: (options) =>
      watchKey(object, key, options, ({ kv, revision }) => {
        return { revision, count: kv === undefined ? of : state.decode(kv).count };
      }),
  };
}
