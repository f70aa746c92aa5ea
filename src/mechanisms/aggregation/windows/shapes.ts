/**
 * The four kinds of window, as arithmetic on slices. A slice is a span of event time in which the
 * events of one key belong to the same windows. So each event is aggregated once, however many
 * windows contain it.
 *
 * Invariants:
 * - I1 Every span includes its start and excludes its end.
 * - I2 A key has at most one window with a given end.
 * - I3 An event that is on time belongs to no window that ends at or before the watermark.
 *
 * Sources: Akidau et al., "The Dataflow Model" (VLDB 2015). Slices: Li et al., "No Pane, No Gain"
 * (2005). Sliding windows: Kafka's KIP-450, whose `timeDifference` is `sizeMs` − 1.
 */
import { must } from "../../../base/assert.ts";

/** How events are grouped in time. Tumbling and hopping windows are aligned to 1970 in UTC. */
export type Window =
  /** Windows of `sizeMs`, one after the other. */
  | { readonly type: "tumbling"; readonly sizeMs: number }
  /** Windows of `sizeMs` that start every `everyMs`, and so overlap. */
  | { readonly type: "hopping"; readonly sizeMs: number; readonly everyMs: number }
  /** A window of `sizeMs` whenever an event of the key enters it or leaves it. */
  | { readonly type: "sliding"; readonly sizeMs: number }
  /** A window that lasts until its key has had no event for `gapMs`. */
  | { readonly type: "session"; readonly gapMs: number };

export interface Span {
  readonly startMs: number;
  readonly endMs: number;
}

/** `slices` are those of one key. They are sorted, and do not overlap. */
export interface Shape {
  /** Returns the slice of an event. It is merged with the slices that it overlaps. */
  sliceOf(timeMs: number): Span;
  /** Only an event of hopping windows can be partly late: some of its windows are still open. */
  judge(timeMs: number, watermarkMs: number, slices: readonly Span[]): Timeliness;
  /** Returns the first window that ends after `afterMs`. `slices` must not be empty. */
  nextWindow(slices: readonly Span[], afterMs: number): Span;
  /** Returns the time before which no slice is needed once `window` has closed. */
  neededFrom(window: Span): number;
  /** Returns the end of the last window that needs `slice`. */
  lastEnd(slice: Span): number;
}

type Timeliness = "on-time" | "partly-late" | "late";

export function shapeOf(window: Window): Shape {
  if (window.type === "session") return session(window.gapMs);
  if (window.type === "sliding") return sliding(window.sizeMs);
  return hopping(window.sizeMs, window.type === "hopping" ? window.everyMs : window.sizeMs);
}

/** Returns the index of the first slice that ends after `timeMs`, or the length if none does. */
export function indexAfter(slices: readonly Span[], timeMs: number): number {
  let [low, high] = [0, slices.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((slices[middle] as Span).endMs > timeMs) high = middle;
    else low = middle + 1;
  }
  return low;
}

function hopping(sizeMs: number, everyMs: number): Shape {
  const sliceMs = greatestCommonDivisor(sizeMs, everyMs);
  const firstEndAfter = (ms: number): number => floorTo(ms - sizeMs, everyMs) + everyMs + sizeMs;
  const lastEndAround = (ms: number): number => floorTo(ms, everyMs) + sizeMs;
  return {
    sliceOf: (timeMs) => endingAt(floorTo(timeMs, sliceMs) + sliceMs, sliceMs),
    judge: (timeMs, watermarkMs) => {
      if (firstEndAfter(timeMs) > watermarkMs) return "on-time";
      return lastEndAround(timeMs) > watermarkMs ? "partly-late" : "late";
    },
    nextWindow: (slices, afterMs) =>
      endingAt(firstEndAfter(Math.max(afterMs, firstOf(slices).startMs)), sizeMs),
    neededFrom: ({ startMs }) => startMs + everyMs,
    lastEnd: ({ startMs }) => lastEndAround(startMs),
  };
}

/** Each event has two windows: one ends with it, and one starts after it. The second may be empty. */
function sliding(sizeMs: number): Shape {
  return {
    sliceOf: (timeMs) => endingAt(timeMs + 1, 1),
    judge: (timeMs, watermarkMs) => (timeMs < watermarkMs ? "late" : "on-time"),
    nextWindow: (slices, afterMs) => {
      const entersMs = slices[indexAfter(slices, afterMs)]?.endMs ?? Infinity;
      return endingAt(Math.min(entersMs, firstOf(slices).endMs + sizeMs), sizeMs);
    },
    neededFrom: ({ startMs }) => startMs,
    lastEnd: ({ endMs }) => endMs + sizeMs,
  };
}

/**
 * A slice is a whole session. An event behind the watermark counts only inside an open session.
 * Anywhere else it could overlap a session that has closed, of which nothing is kept.
 */
function session(gapMs: number): Shape {
  return {
    sliceOf: (timeMs) => endingAt(timeMs + gapMs, gapMs),
    judge: (timeMs, watermarkMs, slices) =>
      timeMs < Math.min(watermarkMs, slices[0]?.startMs ?? Infinity) ? "late" : "on-time",
    nextWindow: (slices) => {
      const { startMs, endMs } = firstOf(slices);
      return { startMs, endMs };
    },
    neededFrom: ({ endMs }) => endMs,
    lastEnd: ({ endMs }) => endMs,
  };
}

function firstOf(slices: readonly Span[]): Span {
  return must(slices[0], "an open key has a slice");
}

function endingAt(endMs: number, lengthMs: number): Span {
  return { startMs: endMs - lengthMs, endMs };
}

function floorTo(ms: number, stepMs: number): number {
  return Math.floor(ms / stepMs) * stepMs;
}

function greatestCommonDivisor(a: number, b: number): number {
  return b === 0 ? a : greatestCommonDivisor(b, a % b);
}
