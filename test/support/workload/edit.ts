/** Helpers that find completed operations in a history and edit its events. */
import type { Prng } from "../../../src/base/prng.ts";
import type { Answer, AnswerOf, Call } from "../../../src/testing/checker/history/calls.ts";
import type {
  Answered,
  HistoryEvent,
  Invoked,
} from "../../../src/testing/checker/history/history.ts";

/** A completed operation: its invocation, its result and the indices of both events. */
export interface Pair<K extends Call["kind"] = Call["kind"]> {
  readonly invoke: Invoked & { readonly call: Extract<Call, { readonly kind: K }> };
  readonly answer: AnswerOf[K];
  readonly from: number;
  readonly to: number;
}

/** Returns the completed operations of the given kinds. */
export function pairs<K extends Call["kind"]>(
  events: readonly HistoryEvent[],
  ...kinds: readonly K[]
): readonly Pair<K>[] {
  const invoked = new Map<number, number>();
  return events.flatMap((event, to) => {
    if (event.type === "invoke") invoked.set(event.op, to);
    if (event.type !== "answer") return [];
    const from = invoked.get(event.op) ?? 0;
    const invoke = events[from] as Invoked;
    if (!(kinds as readonly string[]).includes(invoke.call.kind)) return [];
    return [{ invoke, answer: event.answer, from, to } as unknown as Pair<K>];
  });
}

export function replaceEvent(
  events: readonly HistoryEvent[],
  at: number,
  ...by: readonly HistoryEvent[]
): readonly HistoryEvent[] {
  return [...events.slice(0, at), ...by, ...events.slice(at + 1)];
}

/** Returns a copy of the history in which one operation has a different result. */
export function withResult(
  events: readonly HistoryEvent[],
  { to }: Pick<Pair, "to">,
  answer: Answer,
): readonly HistoryEvent[] {
  return replaceEvent(events, to, { ...(events[to] as Answered), answer });
}

/**
 * Moves the events whose indices are in `moved`. They are placed right after the event at index
 * `behind`, and take its timestamp.
 */
export function moveAfter(
  events: readonly HistoryEvent[],
  moved: readonly number[],
  behind: number,
): readonly HistoryEvent[] {
  const { at } = events[behind] as HistoryEvent;
  const out = events.filter((_, index) => !moved.includes(index));
  const place = out.indexOf(events[behind] as HistoryEvent);
  const rest = moved.map((index) => ({ ...(events[index] as HistoryEvent), at }));
  return [...out.slice(0, place + 1), ...rest, ...out.slice(place + 1)];
}

/**
 * Picks a random pair of `items` that satisfies `fit`. The two items are returned in their original
 * order.
 */
export function pickPair<T>(
  items: readonly T[],
  chance: Prng,
  fit: (first: T, second: T) => boolean,
): readonly [T, T] | undefined {
  const found = items.flatMap((first, at) =>
    items.slice(at + 1).flatMap((second) => (fit(first, second) ? [[first, second] as const] : [])),
  );
  return found[chance.below(found.length)];
}

/** Picks a random item, or returns `undefined` if there is none. */
export function pickOne<T>(items: readonly T[], chance: Prng): T | undefined {
  return items[chance.below(items.length)];
}
