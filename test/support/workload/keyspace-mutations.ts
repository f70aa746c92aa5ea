/**
 * Edits to a valid history that make it non-linearizable, or make the members' states differ. The
 * checker must detect each edit.
 */
import { utf8 } from "../../../src/base/bytes.ts";
import type { HistoryEvent, StateHash } from "../../../src/testing/checker/history/history.ts";
import { withResult, pickOne, type Pair, pairs, replaceEvent, pickPair } from "./edit.ts";
import type { Mutation } from "./mutations.ts";

const NEVER = utf8("never written");

/** Returns the highest revision that any client saw before the event at `index`. */
function revisionBefore(events: readonly HistoryEvent[], index: number): number {
  let highest = 0;
  for (const event of events.slice(0, index)) {
    if (event.type === "batch" || event.type === "watching")
      highest = Math.max(highest, event.revision);
    if (event.type !== "answer") continue;
    highest = Math.max(highest, (event.answer as { readonly revision?: number }).revision ?? 0);
  }
  return highest;
}

function isLinearizable({ invoke: { call } }: Pair<"range">): boolean {
  return call.consistency !== "serializable" && (call.revision ?? 0) === 0;
}

/** Returns the writes that created a revision. This excludes deletes that matched no key. */
function writes(events: readonly HistoryEvent[]): readonly Pair<"put" | "deleteRange">[] {
  return pairs(events, "put", "deleteRange").filter(
    ({ answer }) => !("deleted" in answer) || answer.deleted > 0,
  );
}

export const KEYSPACE_MUTATIONS: readonly Mutation[] = [
  {
    name: "a read at a stale revision",
    check: "keyspace",
    apply(events, chance) {
      const stale = pairs(events, "range").filter(
        (each) => isLinearizable(each) && revisionBefore(events, each.from) > 2,
      );
      const read = pickOne(stale, chance);
      if (read === undefined) return undefined;
      return withResult(events, read, {
        ...read.answer,
        revision: revisionBefore(events, read.from) - 1,
      });
    },
  },
  {
    name: "a read of a value that nobody wrote",
    check: "keyspace",
    apply(events, chance) {
      const read = pickOne(
        pairs(events, "range").filter(
          ({ invoke, answer }) => answer.kvs.length > 0 && invoke.call.keysOnly !== true,
        ),
        chance,
      );
      if (read === undefined) return undefined;
      const [first, ...others] = read.answer.kvs;
      const kvs = [{ ...(first as NonNullable<typeof first>), value: NEVER }, ...others];
      return withResult(events, read, { ...read.answer, kvs });
    },
  },
  {
    name: "a read that lacks a key",
    check: "keyspace",
    apply(events, chance) {
      const isComplete = ({ invoke: { call }, answer }: Pair<"range">): boolean =>
        answer.count > 0 && answer.kvs.length === answer.count && call.keysOnly !== true;
      const read = pickOne(
        pairs(events, "range").filter((each) => isComplete(each) && isKnown(events, each)),
        chance,
      );
      if (read === undefined) return undefined;
      const { kvs, count } = read.answer;
      return withResult(events, read, { ...read.answer, kvs: kvs.slice(1), count: count - 1 });
    },
  },
  {
    name: "a write that is missing from the history",
    check: "keyspace",
    apply(events, chance) {
      const seen = pairs(events, "put").filter(({ invoke, answer }) =>
        valueSeen(events, String(invoke.call.value), answer.revision),
      );
      const lost = pickOne(seen, chance);
      return lost && events.filter((_, index) => index !== lost.from && index !== lost.to);
    },
  },
  {
    name: "two writes that violate real-time order",
    check: "keyspace",
    apply(events, chance) {
      const found = pickPair(writes(events), chance, (a, b) => a.to < b.from);
      if (found === undefined) return undefined;
      const [a, b] = found;
      const once = withResult(events, a, { ...a.answer, revision: b.answer.revision });
      return withResult(once, b, { ...b.answer, revision: a.answer.revision });
    },
  },
  {
    name: "two writes at one revision",
    check: "keyspace",
    apply(events, chance) {
      const found = pickPair(writes(events), chance, () => true);
      return (
        found &&
        withResult(events, found[1], { ...found[1].answer, revision: found[0].answer.revision })
      );
    },
  },
  {
    name: "a put with a wrong previous value",
    check: "keyspace",
    apply(events, chance) {
      const put = pickOne(
        pairs(events, "put").filter(({ answer }) => answer.prevKv !== undefined),
        chance,
      );
      if (put?.answer.prevKv === undefined) return undefined;
      const prevKv = { ...put.answer.prevKv, value: NEVER };
      return withResult(events, put, { ...put.answer, prevKv });
    },
  },
  {
    name: "a transaction that took the other branch",
    check: "keyspace",
    apply(events, chance) {
      const kinds = (operations: readonly { readonly kind: string }[]): string =>
        operations.map(({ kind }) => kind).join();
      const txn = pickOne(
        pairs(events, "txn").filter(
          ({ invoke: { call } }) => kinds(call.success) !== kinds(call.failure),
        ),
        chance,
      );
      if (txn === undefined) return undefined;
      return withResult(events, txn, { ...txn.answer, succeeded: !txn.answer.succeeded });
    },
  },
  {
    name: "a read of a register's value that nobody wrote",
    check: "register",
    apply(events, chance) {
      const read = pickOne(pairs(events, "read"), chance);
      return read && withResult(events, read, { value: String(NEVER) });
    },
  },
  {
    name: "members with two states at one revision",
    check: "state",
    apply(events, chance) {
      const states = events.filter((event): event is StateHash => event.type === "state");
      const found = pickPair(
        states,
        chance,
        (a, b) => a.revision === b.revision && a.compactRevision === b.compactRevision,
      );
      if (found === undefined) return undefined;
      return replaceEvent(events, events.indexOf(found[1]), { ...found[1], hash: "another" });
    },
  },
];

/**
 * Reports whether the history proves the existence of the first key in a read's result. A proof
 * requires that every operation has a known outcome.
 */
function isKnown(events: readonly HistoryEvent[], { answer }: Pair<"range">): boolean {
  const { modRevision } = answer.kvs[0] as (typeof answer.kvs)[number];
  const lossless = !events.some(
    (event) =>
      event.type === "indefinite" || (event.type === "invoke" && !returns(events, event.op)),
  );
  return lossless && modRevision > 0;
}

function returns(events: readonly HistoryEvent[], op: number): boolean {
  return events.some((event) => "op" in event && event.op === op && event.type !== "invoke");
}

/**
 * Reports whether exactly one operation wrote `value`, and a client saw that value at `revision`.
 */
function valueSeen(events: readonly HistoryEvent[], value: string, revision: number): boolean {
  const once = events.filter(
    (event) =>
      event.type === "invoke" && JSON.stringify(withoutBigints(event.call)).includes(`"${value}"`),
  );
  if (once.length !== 1) return false;
  return events.some((event) => {
    if (event.type === "batch")
      return event.events.some(({ kv }) => kv.value === value && kv.modRevision === revision);
    if (event.type !== "answer" || !("kvs" in event.answer)) return false;
    return event.answer.kvs.some((kv) => kv.value === value && kv.modRevision === revision);
  });
}

/** Returns a copy of `call` with each bigint replaced by 0, because JSON has no bigints. */
function withoutBigints(call: object): unknown {
  return JSON.parse(
    JSON.stringify(call, (_, each: unknown) => (typeof each === "bigint" ? 0 : each)),
  );
}
