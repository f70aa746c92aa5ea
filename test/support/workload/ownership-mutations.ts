/**
 * Edits to a valid history that violate mutual exclusion, token order or fencing. The checker must
 * detect each edit.
 */
import type { HistoryEvent, Observed } from "../../../src/testing/checker/history/history.ts";
import {
  withResult,
  moveAfter,
  pickOne,
  type Pair,
  pairs,
  replaceEvent,
  pickPair,
} from "./edit.ts";
import type { Mutation } from "./mutations.ts";

/** Greater than every token in a history. */
const UNUSED_TOKEN = 1_000_000;

type Owner = Pair<"acquire" | "campaign">;

function owners(events: readonly HistoryEvent[]): readonly Owner[] {
  return pairs(events, "acquire", "campaign").filter(({ answer }) => answer.token !== null);
}

function sameName(a: Owner, b: Owner): boolean {
  const { call } = a.invoke;
  return call.kind === b.invoke.call.kind && call.name === b.invoke.call.name;
}

function guarded(events: readonly HistoryEvent[], accepted: boolean): readonly Pair<"guarded">[] {
  return pairs(events, "guarded").filter(({ answer }) => answer.accepted === accepted);
}

export const OWNERSHIP_MUTATIONS: readonly Mutation[] = [
  {
    name: "two owners at one time",
    check: "lock",
    apply(events, chance) {
      const all = owners(events);
      const releases = pairs(events, "release", "resign").filter(({ answer }) => answer.held);
      const candidates = releases.flatMap((release) => {
        const owner = all.find(
          ({ answer, invoke }) =>
            answer.token === release.invoke.call.token &&
            invoke.call.name === release.invoke.call.name,
        );
        const next = owner && all.find((each) => sameName(each, owner) && each.to > release.to);
        return next === undefined ? [] : [{ release, next }];
      });
      const found = pickOne(candidates, chance);
      return found && moveAfter(events, [found.release.from, found.release.to], found.next.to);
    },
  },
  {
    name: "tokens that decrease",
    check: "lock",
    apply(events, chance) {
      const found = pickPair(owners(events), chance, (a, b) => sameName(a, b) && a.to < b.from);
      if (found === undefined) return undefined;
      const [a, b] = found;
      const swapped = withResult(events, a, { token: b.answer.token });
      return withResult(swapped, b, { token: a.answer.token });
    },
  },
  {
    name: "one token for two owners",
    check: "lock",
    apply(events, chance) {
      const found = pickPair(owners(events), chance, sameName);
      return found && withResult(events, found[1], { token: found[0].answer.token });
    },
  },
  {
    name: "a release of a token that nobody got",
    check: "lock",
    apply(events, chance) {
      const candidates = pairs(events, "release", "resign").filter(({ answer }) => answer.held);
      const found = pickOne(candidates, chance);
      if (found === undefined) return undefined;
      const { invoke, from } = found;
      return replaceEvent(events, from, {
        ...invoke,
        call: { ...invoke.call, token: UNUSED_TOKEN },
      });
    },
  },
  {
    name: "an owner out of turn",
    check: "lock",
    apply(events, chance) {
      const found = pickPair(owners(events), chance, sameName);
      if (found === undefined) return undefined;
      const [a, b] = found;
      const swapped = withResult(events, a, { ...a.answer, place: b.answer.place });
      return withResult(swapped, b, { ...b.answer, place: a.answer.place });
    },
  },
  {
    name: "a refusal of an uncontended lock",
    check: "lock",
    apply(events) {
      const { at } = events.at(-1) as HistoryEvent;
      const op = events.length + 1;
      const call = { kind: "acquire", name: "wanted by nobody" } as const;
      return [
        ...events,
        { type: "invoke", at, process: "l1", op, call },
        { type: "answer", at, op, answer: { token: null } },
      ];
    },
  },
  {
    name: "leaders observed in the wrong order",
    check: "lock",
    apply(events, chance) {
      const seen = events.filter(
        (event): event is Observed => event.type === "observed" && event.token !== null,
      );
      const found = pickPair(
        seen,
        chance,
        (a, b) => a.stream === b.stream && (a.token as number) < (b.token as number),
      );
      if (found === undefined) return undefined;
      const [a, b] = found;
      const once = replaceEvent(events, events.indexOf(a), { ...a, token: b.token });
      return replaceEvent(once, events.indexOf(b), { ...b, token: a.token });
    },
  },
  {
    name: "a resource that accepts an old token",
    check: "resource",
    apply(events, chance) {
      const high = guarded(events, true);
      const candidates = guarded(events, false).filter(({ invoke, from }) =>
        high.some(
          (other) =>
            other.to < from &&
            other.invoke.call.resource === invoke.call.resource &&
            other.invoke.call.token > invoke.call.token,
        ),
      );
      const found = pickOne(candidates, chance);
      return found && withResult(events, found, { accepted: true });
    },
  },
  {
    name: "a resource that accepts one token from two holders",
    check: "resource",
    apply(events, chance) {
      const found = pickPair(
        guarded(events, true),
        chance,
        (a, b) =>
          a.invoke.call.resource === b.invoke.call.resource &&
          a.invoke.call.token === b.invoke.call.token,
      );
      if (found === undefined) return undefined;
      const { invoke, from } = found[1];
      return replaceEvent(events, from, { ...invoke, call: { ...invoke.call, holder: "another" } });
    },
  },
  {
    name: "a resource that rejects the highest token",
    check: "resource",
    apply(events, chance) {
      const all = pairs(events, "guarded");
      const highest = (resource: string): number =>
        Math.max(
          ...events.flatMap((event) =>
            event.type === "invoke" &&
            event.call.kind === "guarded" &&
            event.call.resource === resource
              ? [event.call.token]
              : [],
          ),
        );
      const candidates = all.filter(
        ({ invoke: { call }, answer }) => answer.accepted && call.token === highest(call.resource),
      );
      const found = pickOne(candidates, chance);
      return found && withResult(events, found, { accepted: false });
    },
  },
];
