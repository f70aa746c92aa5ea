/**
 * The window operator: takes events, and closes windows when it is given a watermark. It does no
 * I/O. Its whole state is its slices and its `progress`.
 *
 * Invariants:
 * - I1 Windows close in the order of their ends, and then of their keys. Each closes once.
 * - I2 `progress` names the last window that has closed, so closing can stop after any window.
 * - I3 An event is added only when no window is due.
 * - I4 Each open key has one timer, for its next window.
 */
import { assert, must } from "../../../base/assert.ts";
import { OrderedMap } from "../../../base/ordered-map.ts";
import type { Aggregate } from "./aggregates.ts";
import { type Shape, shapeOf, type Span, type Window } from "./shapes.ts";
import { type Slice, Slices } from "./slices.ts";

/**
 * All windows that end at or before `endMs` have closed. If `key` is set, those that end exactly at
 * `endMs` have closed only up to that key.
 */
export interface Progress {
  readonly endMs: number;
  readonly key?: string | undefined;
}

export interface KeyedSlice {
  readonly key: string;
  readonly slice: Slice;
}

export interface ClosedWindow extends Span {
  readonly key: string;
  /** The result of the aggregate, or `Broken`. Undefined if the window had no event. */
  readonly value: unknown;
}

interface OpenKey {
  readonly key: string;
  readonly slices: Slices;
  /** The key's next window. Undefined until the key has a timer. */
  next: Span | undefined;
}

export class Operator {
  readonly #shape: Shape;
  readonly #aggregate: Aggregate<never, unknown>;
  readonly #keys = new Map<string, OpenKey>();
  readonly #timers = new OrderedMap<OpenKey>();
  #changes = new Map<string, KeyedSlice | undefined>();
  #progress: Progress;

  constructor(
    window: Window,
    aggregate: Aggregate<never, unknown>,
    progress: Progress,
    stored: readonly KeyedSlice[],
  ) {
    this.#shape = shapeOf(window);
    this.#aggregate = aggregate;
    this.#progress = progress;
    for (const { key, slice } of stored.toSorted((a, b) => a.slice.startMs - b.slice.startMs))
      this.#open(key).slices.list.push(slice);
    for (const open of this.#keys.values()) this.#schedule(open);
  }

  get progress(): Progress {
    return this.#progress;
  }
  get openKeys(): number {
    return this.#keys.size;
  }
  /** The end of the next window to close, or Infinity if none is open. */
  get nextEndMs(): number {
    return this.#timers.first()?.[1].next?.endMs ?? Infinity;
  }

  /** Returns the end of the last open window, or 0. Takes time for each open key. */
  lastEndMs(): number {
    let endMs = 0;
    for (const { slices } of this.#keys.values())
      endMs = Math.max(endMs, this.#shape.lastEnd(must(slices.list.at(-1), "a key has a slice")));
    return endMs;
  }

  /** Adds what the aggregate has read from an event. Returns false if the event is late. */
  add(key: string, timeMs: number, value: unknown): boolean {
    assert(this.#progress.key === undefined, "no window is due when an event is added");
    const slices = this.#keys.get(key)?.slices.list ?? [];
    const timeliness = this.#shape.judge(timeMs, this.#progress.endMs, slices);
    if (timeliness === "late") return false;
    const open = this.#open(key);
    const { slice, replaced } = open.slices.add(this.#shape.sliceOf(timeMs), value);
    for (const each of replaced) this.#changes.set(sliceId(key, each), undefined);
    this.#changes.set(sliceId(key, slice), { key, slice });
    this.#schedule(open);
    return timeliness === "on-time";
  }

  /** Closes the next window that ends at or before the watermark. Returns undefined if none does. */
  closeNext(watermarkMs: number): ClosedWindow | undefined {
    assert(watermarkMs >= this.#progress.endMs, "the watermark never goes back");
    const open = this.#timers.first()?.[1];
    if (open?.next === undefined || open.next.endMs > watermarkMs) {
      this.#progress = { endMs: watermarkMs };
      return undefined;
    }
    const { key, slices, next: window } = open;
    const value = slices.resultOf(window);
    for (const each of slices.removeBefore(this.#shape.neededFrom(window)))
      this.#changes.set(sliceId(key, each), undefined);
    this.#progress = { endMs: window.endMs, key };
    this.#schedule(open);
    return { key, ...window, value };
  }

  /** Returns the slices that have changed since the last call, by id. Undefined means removed. */
  takeChanges(): ReadonlyMap<string, KeyedSlice | undefined> {
    const changes = this.#changes;
    this.#changes = new Map();
    return changes;
  }

  #open(key: string): OpenKey {
    let open = this.#keys.get(key);
    if (open === undefined)
      this.#keys.set(key, (open = { key, slices: new Slices(this.#aggregate), next: undefined }));
    return open;
  }

  /** Moves the key's timer to its next window, or forgets the key if it has none. */
  #schedule(open: OpenKey): void {
    const { key, slices, next: before } = open;
    const { endMs, key: lastKey = key } = this.#progress;
    const afterMs = key <= lastKey ? endMs : endMs - 1;
    open.next = slices.list.length > 0 ? this.#shape.nextWindow(slices.list, afterMs) : undefined;
    if (open.next?.endMs === before?.endMs) return;
    if (before !== undefined) this.#timers.delete(timerId(key, before));
    if (open.next === undefined) this.#keys.delete(key);
    else this.#timers.set(timerId(key, open.next), open);
  }
}

function sliceId(key: string, { startMs }: Span): string {
  return `${startMs} ${key}`;
}

function timerId(key: string, { endMs }: Span): string {
  return String(endMs).padStart(16, "0") + key;
}
