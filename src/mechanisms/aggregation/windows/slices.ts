/**
 * The open slices of one key, with their aggregated states.
 *
 * Invariants:
 * - I1 Slices are sorted, and do not overlap.
 * - I2 If the aggregate throws, the state becomes `Broken`, and so does all that is merged with it.
 *   No window gets a result from a state that may be half changed.
 * - I3 While windows close in order, each costs a constant number of merges on average.
 *
 * Source of I3: the Two-Stacks algorithm, in Tangwongsan, Hirzel and Schneider, "In-Order
 * Sliding-Window Aggregation in Worst-Case Constant Time" (2021).
 */
import { errorText } from "../../kit/values/error-text.ts";
import type { Aggregate } from "./aggregates.ts";
import { indexAfter, type Span } from "./shapes.ts";

/** Takes the place of a state or a result that could not be computed. */
export class Broken {
  readonly why: string;

  constructor(why: string) {
    this.why = why;
  }
}

/** Returns what `compute` returns. Returns `Broken` if `state` is broken or `compute` throws. */
export function guarded(state: unknown, compute: () => unknown): unknown {
  if (state instanceof Broken) return state;
  try {
    return compute();
  } catch (error) {
    return new Broken(errorText(error));
  }
}

export interface Slice extends Span {
  state: unknown;
}

/** What the previous window has merged. The next one mostly covers the same slices. */
interface Stacks {
  /** The older slices, newest first. Each state includes all those before it in this list. */
  readonly front: Slice[];
  /** The merged state of the newer slices, up to `untilMs`. */
  back: unknown;
  untilMs: number;
}

export class Slices {
  readonly list: Slice[] = [];
  readonly #aggregate: Aggregate<never, unknown>;
  #stacks: Stacks | undefined;

  constructor(aggregate: Aggregate<never, unknown>) {
    this.#aggregate = aggregate;
  }

  /** Adds a value to the slice `span`. Returns that slice, and the slices that it has replaced. */
  add(span: Span, value: unknown): { readonly slice: Slice; readonly replaced: readonly Slice[] } {
    if (span.startMs < (this.#stacks?.untilMs ?? 0)) this.#stacks = undefined;
    const replaced = this.#within(span);
    const [first, ...others] = replaced;
    const base = first === undefined ? this.#aggregate.create() : first.state;
    const merged = others.reduce((state, other) => this.#merge(state, other.state), base);
    const slice = {
      startMs: Math.min(span.startMs, first?.startMs ?? Infinity),
      endMs: Math.max(span.endMs, replaced.at(-1)?.endMs ?? 0),
      state: guarded(merged, () => this.#aggregate.add(merged, value)),
    };
    this.list.splice(indexAfter(this.list, span.startMs), replaced.length, slice);
    return { slice, replaced };
  }

  /** Returns the result of `window`, or `Broken`. Returns undefined if the window has no event. */
  resultOf(window: Span): unknown {
    const at = indexAfter(this.list, window.startMs);
    const [first, second] = [this.list[at], this.list[at + 1]];
    if (first === undefined || first.startMs >= window.endMs) return undefined;
    const isAlone = second === undefined || second.startMs >= window.endMs;
    const state = isAlone ? first.state : this.#stateOf(window);
    return guarded(state, () => this.#aggregate.result(state));
  }

  /** Removes the slices that end at or before `timeMs`, and returns them. */
  removeBefore(timeMs: number): readonly Slice[] {
    return this.list.splice(0, indexAfter(this.list, timeMs));
  }

  #stateOf(window: Span): unknown {
    const front = this.#stacks?.front ?? [];
    while ((front.at(-1)?.startMs ?? Infinity) < window.startMs) front.pop();
    if (this.#stacks === undefined || front.length === 0) this.#stacks = this.#stack(window);
    const stacks = this.#stacks;
    for (const { state } of this.#within({ startMs: stacks.untilMs, endMs: window.endMs }))
      stacks.back = this.#merge(stacks.back, state);
    stacks.untilMs = window.endMs;
    return this.#merge(this.#copy(stacks.front.at(-1)?.state), stacks.back);
  }

  #stack(window: Span): Stacks {
    const front: Slice[] = [];
    let newer = this.#aggregate.create();
    for (const slice of this.#within(window).reverse()) {
      newer = this.#merge(this.#copy(slice.state), newer);
      front.push({ ...slice, state: newer });
    }
    return { front, back: this.#aggregate.create(), untilMs: window.endMs };
  }

  #within({ startMs, endMs }: Span): Slice[] {
    const from = indexAfter(this.list, startMs);
    let to = from;
    while ((this.list[to]?.startMs ?? Infinity) < endMs) to++;
    return this.list.slice(from, to);
  }

  #copy(state: unknown): unknown {
    return this.#merge(this.#aggregate.create(), state);
  }

  #merge(state: unknown, later: unknown): unknown {
    if (later instanceof Broken) return later;
    return guarded(state, () => this.#aggregate.merge(state, later));
  }
}
