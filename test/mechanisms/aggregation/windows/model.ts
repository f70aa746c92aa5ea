/** The reference model of windows: takes all events at once, and tries every window on each. */
import type { Window } from "../../../../src/mechanisms/aggregation/windows/shapes.ts";

export interface ModelEvent {
  readonly key: string;
  readonly timeMs: number;
  readonly amount: number;
  /** Set for a late event: the watermark when it came. */
  readonly lateAtMs?: number | undefined;
}

export interface ModelWindow {
  readonly key: string;
  readonly startMs: number;
  readonly endMs: number;
  readonly value: { readonly count: number; readonly sum: number; readonly max: number };
}

type Span = readonly [startMs: number, endMs: number];

/** Returns the windows that have events, in the order in which they close. */
export function batchWindows(window: Window, events: readonly ModelEvent[]): ModelWindow[] {
  const byKey = new Map<string, ModelEvent[]>();
  for (const event of events)
    if (event.lateAtMs === undefined || window.type === "hopping")
      byKey.set(event.key, [...(byKey.get(event.key) ?? []), event]);
  const windows = [...byKey].flatMap(([key, own]) => {
    const times = own.map(({ timeMs }) => timeMs);
    return [...new Map(spansOf(window, times))].flatMap(([startMs, endMs]) => {
      const amounts = own
        .filter(({ timeMs }) => timeMs >= startMs && timeMs < endMs)
        .filter(({ lateAtMs = 0 }) => endMs > lateAtMs)
        .map(({ amount }) => amount);
      const sum = amounts.reduce((a, b) => a + b, 0);
      const value = { count: amounts.length, sum, max: Math.max(...amounts) };
      return amounts.length === 0 ? [] : [{ key, startMs, endMs, value }];
    });
  });
  return windows.sort((a, b) => a.endMs - b.endMs || (a.key < b.key ? -1 : 1));
}

/** Reports whether an event is late, given the times of its key's events that were on time. */
export function isLate(
  window: Window,
  timeMs: number,
  watermarkMs: number,
  earlier: readonly number[],
): boolean {
  if (window.type === "sliding") return timeMs < watermarkMs;
  if (window.type !== "session")
    return spansOf(window, [timeMs]).some(([, endMs]) => endMs <= watermarkMs);
  const isOpenAround = ([startMs, endMs]: Span): boolean =>
    startMs <= timeMs && endMs > watermarkMs;
  return timeMs < watermarkMs && !spansOf(window, earlier).some(isOpenAround);
}

function spansOf(window: Window, times: readonly number[]): Span[] {
  if (window.type === "session") {
    const { gapMs } = window;
    const starts = times.filter((t) => !times.some((other) => other < t && t < other + gapMs));
    const lasts = times.filter((t) => !times.some((other) => t < other && other < t + gapMs));
    return starts.map((start) => [start, Math.min(...lasts.filter((t) => t >= start)) + gapMs]);
  }
  const { sizeMs } = window;
  const everyMs = window.type === "hopping" ? window.everyMs : sizeMs;
  const startsOf = (timeMs: number): number[] => {
    if (window.type === "sliding") return [timeMs + 1 - sizeMs, timeMs + 1];
    const starts = [];
    for (let start = timeMs - (timeMs % everyMs); start + sizeMs > timeMs; start -= everyMs)
      starts.push(start);
    return starts;
  };
  return times.flatMap(startsOf).map((startMs) => [startMs, startMs + sizeMs]);
}
