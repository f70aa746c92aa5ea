/** The latch opens for everybody at 0 and stays open. Source: `CountDownLatch` (Lea, JSR-166). */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import { changes, until, type WaitOptions } from "../../kit/follow.ts";
import type { Name } from "../../kit/name.ts";
import { type Kind, objectOf, type Refused } from "../../kit/object.ts";
import { type Deleted, deleted } from "../../kit/results.ts";
import { countDown, state } from "./procedures.ts";

export const LATCH: Kind = { name: "latch", requires: { consistency: "linearizable" } };

export interface LatchOptions {
  /** Where it begins. The first countdown stores the number, and the stored one counts. */
  readonly count: number;
}

/** "deleted": another process deleted the latch during the wait. */
export type Opened =
  | { readonly ok: true }
  | (Refused<"timeout" | "deleted"> & { readonly count: number });

export interface LatchExplanation {
  readonly object: string;
  /** How many countdowns are missing; 0: it is open. */
  readonly count: number;
  readonly of: number;
}

export interface LatchChange {
  readonly revision: number;
  readonly count: number;
}

export interface LatchHandle {
  readonly name: string;
  /** Counts down by `by` (default 1); returns how many are still missing. An open latch stays open. */
  countDown(options?: CallOptions & { readonly by?: number | undefined }): Promise<number>;
  /** Waits until the latch is open, at most `waitMs` (default: for ever). Aborting throws ABORTED (definite). */
  wait(options?: WaitOptions): Promise<Opened>;
  count(options?: CallOptions): Promise<number>;
  /** Deletes it, so that the name can be used again. */
  delete(options?: CallOptions): Promise<Deleted>;
  /** The count now and at each change. */
  watch(options?: CallOptions): AsyncGenerator<LatchChange, void>;
  explain(options?: CallOptions): Promise<LatchExplanation>;
}

/** The latch called `name`. No I/O. Throws INVALID for a name or count that cannot be used. */
export function latch(on: OnCommitment, name: Name, options: LatchOptions): LatchHandle {
  requireKnownOptions("latch", options, { count: true });
  const object = objectOf(on, LATCH, name);
  const { count: of } = options;
  object.requireCount("count", of);
  const key = object.key("state");
  const explain: LatchHandle["explain"] = async (options) => {
    const { kv } = await object.read(key, options);
    const { count, of: first } = kv === undefined ? { count: of, of } : state.decode(kv);
    return { object: object.object, count, of: first };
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
      const end = await until(object, key, options, (kv) => {
        // Before the first countdown there is nothing that could be deleted.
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
    delete: async (options) => deleted(object.object, await object.delete(key, options)),
    watch: (options) =>
      changes(object, key, options, ({ kv, revision }) => {
        return { revision, count: kv === undefined ? of : state.decode(kv).count };
      }),
  };
}
