/** How the fault table drives each primitive whose members own a unit. Each run has one unit. */
import assert from "node:assert/strict";
import { define, type Quorate, type Work } from "../../../src/sdk/index.ts";
import { untilAborted } from "../assignment/group/ledger.ts";
import { payloadsOf } from "../ordering/topic/topics.ts";
import type { RowKind } from "./rows.ts";

/** The user's code. Only a callback gets an ownership. The functions of a windows job get none. */
export type Code = (owned?: { readonly token: number; readonly signal: AbortSignal }) => unknown;

export interface Member extends Work {
  /** Asks the backend, through `q`, what this member has made of the unit. */
  outcome(q: Quorate): Promise<"served" | "failed" | undefined>;
}

export interface Owner {
  /** Starts a member that runs `code` when it has the unit, and then keeps the unit. */
  join(q: Quorate, code: Code, options: Options): Member;
  /** Gives the owner of the unit something to run `code` on, if it needs that. */
  feed?(q: Quorate): Promise<unknown>;
  /** True if `code` has no effects, so that a member need not wait for it or call it again. */
  readonly isPure: boolean;
  /** The rows that have no meaning for this primitive, each with the reason. */
  readonly without: Partial<Record<RowKind, string>>;
}

interface Options {
  readonly signal: AbortSignal;
  readonly onError: (error: unknown) => void;
}

const CALLBACK = {
  isPure: false,
  without: {
    result: "what a callback returns is not stored",
    cancel: "a unit is never finished, so it cannot be cancelled; GRP-7 covers a revocation",
  },
};
let lastAddress = 0;

const sourceWith = (code: Code) => {
  const validate = async (): Promise<{ value: unknown }> => ({ value: await code() });
  const payload = { "~standard": { version: 1, vendor: "test", validate } } as const;
  return define.topic("source", { payload, partitions: 1 });
};

export const OWNERS: Readonly<Record<string, Owner>> = {
  group: {
    ...CALLBACK,
    join: (q, code, options) => {
      let serving: Parameters<Code>[0];
      const { done } = q.group("it", { partitions: 1 }).work(async (owned) => {
        await code(owned);
        serving = owned;
        await untilAborted(owned.signal);
      }, options);
      const outcome: Member["outcome"] = async (other) => {
        const [{ token } = {}] = (await other.group("it").explain()).assignment;
        return serving?.signal.aborted === false && serving.token === token ? "served" : undefined;
      };
      return { done, outcome };
    },
  },
  shards: {
    ...CALLBACK,
    join: (q, code, options) => {
      const address = `member-${++lastAddress}`;
      const owner = q.shards("it", { by: "key" }).work(
        async (owned) => {
          await code(owned);
          await owned.serve();
        },
        { ...options, address },
      );
      const outcome: Member["outcome"] = async (other) => {
        const { address: routedTo, epoch = 0 } = (await other.shards("it").locate("k")) ?? {};
        return routedTo === address && owner.check({ key: "k", epoch }).ok ? "served" : undefined;
      };
      return { done: owner.done, outcome };
    },
  },
  // The code runs as the schema of the source, and what it returns is the event's key.
  windows: {
    isPure: true,
    without: { cancel: "a published event cannot be cancelled" },
    feed: (q) => q.topic("source", { partitions: 1 }).publish(1),
    join: (q, code, options) => {
      const job = define.windows("it", {
        source: sourceWith(code),
        window: { type: "tumbling", sizeMs: 100 },
        key: (returned) => (returned ?? "key") as string,
        aggregate: ({ count }) => ({ events: count() }),
      });
      const outcome: Member["outcome"] = async (other) => {
        const results = await payloadsOf(other.topic(job.results));
        const failures = await payloadsOf(other.topic(job.failed));
        const counted = results.reduce((sum, { value }) => sum + value.events, failures.length);
        assert.ok(counted <= 1, `the event has counted ${counted} times`);
        if (counted === 0) return undefined;
        return failures.length > 0 ? "failed" : "served";
      };
      return { done: q.windows(job).work(options).done, outcome };
    },
  },
};
