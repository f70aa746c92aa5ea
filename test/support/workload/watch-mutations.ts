/**
 * Edits to a valid history that violate the guarantees of watches. The checker must detect each
 * edit.
 */
import { utf8 } from "../../../src/base/bytes.ts";
import type { WatchEvent } from "../../../src/contract/keyspace.ts";
import type {
  Delivered,
  HistoryEvent,
  WatchRequested,
} from "../../../src/testing/checker/history/history.ts";
import { moveAfter, pickOne, pairs, replaceEvent, pickPair } from "./edit.ts";
import type { Mutation } from "./mutations.ts";

const NEVER = utf8("never written");

/** One event in a batch that a watch delivered. */
interface DeliveredEvent {
  readonly batch: Delivered;
  readonly at: number;
  readonly event: WatchEvent;
  /** The index of the batch in the history. */
  readonly index: number;
}

function deliveredEvents(events: readonly HistoryEvent[]): readonly DeliveredEvent[] {
  return events.flatMap((batch, index) =>
    batch.type === "batch" ? batch.events.map((event, at) => ({ batch, at, event, index })) : [],
  );
}

/** Returns the delivered put events that belong to an acknowledged write. */
function acknowledgedEvents(events: readonly HistoryEvent[]): readonly DeliveredEvent[] {
  const made = new Set(pairs(events, "put", "txn").map(({ answer }) => answer.revision));
  return deliveredEvents(events).filter(
    ({ event }) => event.kind === "put" && made.has(event.kv.modRevision),
  );
}

function withEvents(batch: Delivered, events: readonly WatchEvent[]): Delivered {
  return { ...batch, events };
}

function replaceWatchEvent(
  events: readonly HistoryEvent[],
  { batch, at, index }: DeliveredEvent,
  event: WatchEvent,
): readonly HistoryEvent[] {
  const own = batch.events.map((each, place) => (place === at ? event : each));
  return replaceEvent(events, index, withEvents(batch, own));
}

function watchRequest(events: readonly HistoryEvent[], watch: string): WatchRequested {
  return events.find((event) => event.type === "watch" && event.watch === watch) as WatchRequested;
}

function isUnfragmented({ batch }: DeliveredEvent): boolean {
  return batch.partial !== true;
}

export const WATCH_MUTATIONS: readonly Mutation[] = [
  {
    name: "an event that was not delivered",
    check: "watch",
    apply(events, chance) {
      const found = pickOne(acknowledgedEvents(events).filter(isUnfragmented), chance);
      if (found === undefined) return undefined;
      const { batch, at, index } = found;
      return replaceEvent(
        events,
        index,
        withEvents(
          batch,
          batch.events.filter((_, place) => place !== at),
        ),
      );
    },
  },
  {
    name: "an event that was delivered twice",
    check: "watch",
    apply(events, chance) {
      const found = pickOne(deliveredEvents(events), chance);
      if (found === undefined) return undefined;
      const { batch, at, index, event } = found;
      const own = [...batch.events.slice(0, at), event, ...batch.events.slice(at)];
      return replaceEvent(events, index, withEvents(batch, own));
    },
  },
  {
    name: "two events in the wrong order",
    check: "watch",
    apply(events, chance) {
      const found = pickPair(
        deliveredEvents(events).filter(isUnfragmented),
        chance,
        (a, b) => a.index === b.index && a.event.kv.modRevision < b.event.kv.modRevision,
      );
      if (found === undefined) return undefined;
      const [a, b] = found;
      const own = [...a.batch.events];
      own[a.at] = b.event;
      own[b.at] = a.event;
      return replaceEvent(events, a.index, withEvents(a.batch, own));
    },
  },
  {
    name: "a transaction split across two batches",
    check: "watch",
    apply(events, chance) {
      const found = pickPair(
        deliveredEvents(events).filter(isUnfragmented),
        chance,
        (a, b) => a.index === b.index && a.event.kv.modRevision === b.event.kv.modRevision,
      );
      if (found === undefined) return undefined;
      const [{ batch, at, index, event }] = found;
      const first = batch.events.slice(0, at + 1);
      const rest = withEvents(batch, batch.events.slice(at + 1));
      const { modRevision: revision } = event.kv;
      return replaceEvent(events, index, { ...withEvents(batch, first), revision }, rest);
    },
  },
  {
    name: "an event with a value that nobody wrote",
    check: "watch",
    apply(events, chance) {
      const found = pickOne(acknowledgedEvents(events), chance);
      if (found === undefined) return undefined;
      const { event } = found;
      return replaceWatchEvent(events, found, { ...event, kv: { ...event.kv, value: NEVER } });
    },
  },
  {
    name: "an event with a wrong previous value",
    check: "watch",
    apply(events, chance) {
      const found = pickOne(
        deliveredEvents(events).filter(({ event }) => event.prevKv !== undefined),
        chance,
      );
      if (found?.event.prevKv === undefined) return undefined;
      const { event } = found;
      const prevKv = { ...found.event.prevKv, value: NEVER };
      return replaceWatchEvent(events, found, { ...event, prevKv });
    },
  },
  {
    name: "an event without its previous value",
    check: "watch",
    apply(events, chance) {
      const compacted = events.some(
        (event) => event.type === "invoke" && event.call.kind === "compact",
      );
      const found = pickOne(
        acknowledgedEvents(events).filter(({ event }) => event.prevKv !== undefined),
        chance,
      );
      if (found === undefined || compacted) return undefined;
      const { kind, kv } = found.event;
      return replaceWatchEvent(events, found, { kind, kv });
    },
  },
  {
    name: "progress that was reported too early",
    check: "watch",
    apply(events, chance) {
      const found = pickOne(deliveredEvents(events), chance);
      if (found === undefined) return undefined;
      const { batch, event, index } = found;
      const { modRevision: revision } = event.kv;
      const early: Delivered = {
        type: "batch",
        at: batch.at,
        watch: batch.watch,
        revision,
        events: [],
      };
      return replaceEvent(events, index, early, batch);
    },
  },
  {
    name: "a watch that resumes one revision too late",
    check: "watch",
    apply(events, chance) {
      const resumed = events.filter(
        (event): event is WatchRequested =>
          event.type === "watch" && event.resumes !== undefined && event.from !== undefined,
      );
      const found = pickOne(resumed, chance);
      if (found?.from === undefined) return undefined;
      const from = found.from + 1;
      const without = events.map((event) =>
        event.type === "batch" && event.watch === found.watch
          ? withEvents(
              event,
              event.events.filter(({ kv }) => kv.modRevision >= from),
            )
          : event,
      );
      return replaceEvent(without, events.indexOf(found), { ...found, from });
    },
  },
  {
    name: "an event of a key outside of the range",
    check: "watch",
    apply(events, chance) {
      const narrow = deliveredEvents(events).filter(
        ({ batch }) => watchRequest(events, batch.watch).end === undefined,
      );
      const found = pickOne(narrow, chance);
      if (found === undefined) return undefined;
      const { event } = found;
      return replaceWatchEvent(events, found, {
        ...event,
        kv: { ...event.kv, key: utf8("elsewhere") },
      });
    },
  },
  {
    name: "an event delivered before its write was requested",
    check: "keyspace",
    apply(events, chance) {
      const puts = pairs(events, "put");
      const candidates = deliveredEvents(events).flatMap(({ batch, event, index }) => {
        const put = puts.find(({ answer }) => answer.revision === event.kv.modRevision);
        const opened = events.findIndex(
          (each) => each.type === "watching" && each.watch === batch.watch,
        );
        const first = events.findIndex(
          (each) => each.type === "batch" && each.watch === batch.watch,
        );
        return put !== undefined && first === index && opened + 1 < put.from
          ? [{ index, behind: put.from - 1 }]
          : [];
      });
      const found = pickOne(candidates, chance);
      return found && moveAfter(events, [found.index], found.behind);
    },
  },
];
