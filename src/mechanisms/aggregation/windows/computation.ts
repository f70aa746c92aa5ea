/**
 * A windows job in memory: takes the events of all partitions, moves the watermark, and prepares
 * commits. It does no I/O.
 *
 * Invariants:
 * - I1 A checkpoint, its pages and its outputs describe the same moment. A computation that starts
 *   from them continues as this one would.
 * - I2 The watermark never goes back.
 * - I3 The next event comes from the partition that is furthest behind in event time, among those
 *   with unread events. So a backlog opens no more windows than live input does.
 * - I4 The outputs of a commit are bounded, however many windows are due.
 * - I5 An event that the schema refuses stops the job for `schemaWaitMs`. Then it fails, and so do
 *   later ones at once, until the source has had none for that long.
 * - I6 An event moves the watermark no further than the time of its publishing. A failed event does
 *   not move it, and does not keep its partition from becoming idle.
 */
import { dateOf } from "../../kit/values/date-of.ts";
import type { Aggregate } from "./aggregates.ts";
import { Changelog } from "./changelog.ts";
import type { Checkpoint, Refusal } from "./layout.ts";
import { Operator } from "./operator.ts";
import { Outputs } from "./outputs.ts";
import type { Window } from "./shapes.ts";
import { decodeSlice, encodeChanges } from "./stored-slices.ts";
import { estimateWatermark, untilNextChangeMs, type WatermarkPolicy } from "./watermark.ts";

/** What the computation needs of a definition. */
export interface Plan {
  readonly window: Window;
  readonly aggregate: Aggregate<never, unknown>;
  /** The name of each item in a result of `aggregate`. */
  readonly names: readonly string[];
  readonly policy: WatermarkPolicy;
  readonly schemaWaitMs: number;
}

/** What the definition's functions have read from an event, or why they could not. */
export type Reading =
  | { readonly key: string; readonly timeMs: number; readonly value: unknown }
  /** `isRefused`: the schema has refused the payload, which another release may accept. */
  | { readonly problem: string; readonly isRefused?: boolean };

export interface InputEvent {
  readonly position: number;
  readonly publishedAt: number;
  readonly payload: unknown;
  readonly reading: Reading;
}

/** The events of a partition that follow those read so far, up to `next`. */
export interface InputBatch {
  readonly partition: number;
  readonly events: readonly InputEvent[];
  readonly next: number;
  /** The number of events before `next` that were removed before they were read. */
  readonly missed: number;
}

/** The source at one moment. */
export interface Input {
  readonly nowMs: number;
  readonly heads: readonly number[];
  readonly batches: readonly InputBatch[];
  /** Identifies the request to close all windows, if there is one. */
  readonly flush?: number | undefined;
}

export interface Commit {
  readonly checkpoint: Checkpoint;
  /** The last pages of `checkpoint.pages`. */
  readonly pages: readonly string[];
  readonly outputs: Outputs;
  /** The request to flush that this commit completes. */
  readonly flushed: number | undefined;
}

interface Partition {
  position: number;
  highestMs: number;
  activeAt: number;
  head: number;
  /** The events that were read and not yet taken, the next one last. */
  buffer: InputEvent[];
  /** The position after the buffer. */
  next: number;
}

/** A commit follows at most this many events and windows, so that the event loop keeps turning. */
const STEPS_MAX = 4_096;

export class Computation {
  readonly #plan: Plan;
  readonly #changelog: Changelog;
  readonly #operator: Operator;
  readonly #partitions: readonly Partition[];
  #stored: Checkpoint;
  #watermarkMs: number;
  #nowMs = 0;
  #counts = { events: 0, missed: 0 };
  #flush: { readonly id: number; readonly heads: readonly number[] } | undefined;
  #isDrained = false;
  #refusal: Refusal | undefined;
  #isRefusing = false;

  /** Throws if `pages` cannot be read. */
  constructor(plan: Plan, stored: Checkpoint, pages: readonly string[]) {
    this.#plan = plan;
    this.#stored = stored;
    this.#watermarkMs = stored.watermarkMs;
    this.#refusal = stored.refusal;
    this.#changelog = new Changelog(stored.pages.first, pages);
    const slices = Array.from(this.#changelog.entries(), (e) => decodeSlice(e, plan.aggregate));
    this.#operator = new Operator(plan.window, plan.aggregate, stored.progress, slices);
    this.#partitions = stored.partitions.map((each) => {
      return { ...each, head: each.position, next: each.position, buffer: [] };
    });
  }

  /** The position of the next event to take, for each partition. */
  get positions(): readonly number[] {
    return this.#partitions.map(({ position }) => position);
  }

  /** Set if the last `run` has stopped at an event that waits for another worker. */
  get refusal(): Refusal | undefined {
    return this.#isRefusing ? this.#refusal : undefined;
  }

  /** Returns the partitions whose buffers are empty, the most urgent first. */
  wanted(): readonly number[] {
    return [...this.#partitions.entries()]
      .filter(([, { buffer }]) => buffer.length === 0)
      .sort(([, a], [, b]) => a.highestMs - b.highestMs)
      .map(([partition]) => partition);
  }

  /** Returns how long after the last input there is nothing to do, unless an event is published. */
  restMs(): number {
    if (!this.#isDrained || this.#changelog.isWasteful) return 0;
    const { nextEndMs } = this.#operator;
    return untilNextChangeMs(this.#partitions, this.#plan.policy, this.#nowMs, nextEndMs);
  }

  /** Does as much work as fits into a commit. Returns undefined if there is nothing to store. */
  run(input: Input): Commit | undefined {
    this.#receive(input);
    const outputs = new Outputs();
    [this.#isDrained, this.#isRefusing] = [false, false];
    const flushed = this.#changelog.isWasteful ? undefined : this.#work(outputs);
    const changes = encodeChanges(this.#operator.takeChanges(), this.#plan.aggregate);
    const pages = this.#changelog.append(changes);
    const [before, checkpoint] = [this.#stored, this.#checkpoint(outputs)];
    this.#stored = checkpoint;
    const isSame = flushed === undefined && JSON.stringify(before) === JSON.stringify(checkpoint);
    return isSame ? undefined : { checkpoint, pages, outputs, flushed };
  }

  #receive({ nowMs, heads, batches, flush }: Input): void {
    this.#nowMs = nowMs;
    if (flush !== this.#flush?.id) this.#flush = flush === undefined ? flush : { id: flush, heads };
    this.#partitions.forEach((each, partition) => (each.head = heads[partition] ?? 0));
    for (const { partition, events, next, missed } of batches) {
      const each = this.#partitions[partition] as Partition;
      [each.buffer, each.next] = [events.toReversed(), next];
      each.position = events[0]?.position ?? next;
      this.#counts.missed += missed;
    }
  }

  /** Returns the id of the flush, if it is complete. */
  #work(outputs: Outputs): number | undefined {
    let flushed: number | undefined;
    this.#moveWatermark();
    for (let steps = 0; steps < STEPS_MAX && !outputs.isFull; steps++) {
      const closed = this.#operator.closeNext(this.#watermarkMs);
      if (closed !== undefined) {
        if (closed.value !== undefined) outputs.window(closed, this.#plan.names);
      } else if (this.#flush?.heads.every((head, at) => this.#positionOf(at) >= head) === true) {
        this.#watermarkMs = Math.max(this.#watermarkMs, this.#operator.lastEndMs());
        if (this.#operator.openKeys === 0) [flushed, this.#flush] = [this.#flush.id, undefined];
      } else if (this.#takeEvent(outputs)) this.#moveWatermark();
      else break;
    }
    return flushed;
  }

  /** Returns false if there is no event, or if the next one must be read first or must wait. */
  #takeEvent(outputs: Outputs): boolean {
    let [partition, from] = [0, undefined as Partition | undefined];
    this.#partitions.forEach((each, at) => {
      if (each.position < each.head && each.highestMs < (from?.highestMs ?? Infinity))
        [partition, from] = [at, each];
    });
    this.#isDrained = from === undefined;
    const event = from?.buffer.at(-1);
    if (from === undefined || event === undefined) return false;
    this.#isRefusing = this.#mustWait(partition, event);
    if (this.#isRefusing) return false;
    from.buffer.pop();
    const { position, publishedAt, payload, reading } = event;
    from.position = from.buffer.at(-1)?.position ?? from.next;
    this.#counts.events++;
    if ("problem" in reading)
      outputs.failedEvent({ partition, position, payload }, reading.problem);
    else {
      const { key, timeMs, value } = reading;
      from.activeAt = publishedAt;
      from.highestMs = Math.max(from.highestMs, Math.min(timeMs, publishedAt));
      if (this.#operator.add(key, timeMs, value)) return true;
      const times = { at: dateOf(timeMs), watermarkAt: dateOf(this.#watermarkMs) };
      outputs.late({ partition, position, key, ...times, payload });
    }
    return true;
  }

  /** Records the event if the schema has refused it, and applies I5. */
  #mustWait(partition: number, { position, publishedAt, reading }: InputEvent): boolean {
    if (!("problem" in reading) || reading.isRefused !== true) return false;
    const [last, waitMs] = [this.#openRefusal(), this.#plan.schemaWaitMs];
    const isSameRun = last !== undefined && publishedAt < (last.failedAt ?? Infinity) + waitMs;
    const since = isSameRun ? last.since : this.#nowMs;
    const until = since + waitMs;
    const failedAt = this.#nowMs < until ? undefined : this.#nowMs;
    this.#refusal = { partition, position, why: reading.problem, since, until, failedAt };
    return failedAt === undefined;
  }

  /** Returns the last refusal, unless its event was accepted after all, or is gone. */
  #openRefusal(): Refusal | undefined {
    const last = this.#refusal;
    if (last === undefined || last.failedAt !== undefined) return last;
    return this.#positionOf(last.partition) > last.position ? undefined : last;
  }

  #moveWatermark(): void {
    const { watermarkMs } = estimateWatermark(this.#partitions, this.#plan.policy, this.#nowMs);
    this.#watermarkMs = Math.max(this.#watermarkMs, watermarkMs);
  }

  #positionOf(partition: number): number {
    return this.#partitions[partition]?.position ?? Infinity;
  }

  #checkpoint({ lines, lastFailure: why }: Outputs): Checkpoint {
    const { totals, lastFailure } = this.#stored;
    const { events, missed } = this.#counts;
    this.#counts = { events: 0, missed: 0 };
    const loss = missed > 0 ? `${missed} events were gone before they were read` : why;
    return {
      pages: this.#changelog.range,
      progress: this.#operator.progress,
      watermarkMs: this.#watermarkMs,
      partitions: this.#partitions.map(({ position, highestMs, activeAt }) => {
        return { position, highestMs, activeAt };
      }),
      openKeys: this.#operator.openKeys,
      stateBytes: this.#changelog.bytes,
      totals: {
        events: totals.events + events,
        results: totals.results + lines.results.length,
        late: totals.late + lines.late.length,
        failed: totals.failed + lines.failed.length,
        missed: totals.missed + missed,
      },
      lastFailure: loss === undefined ? lastFailure : { at: this.#nowMs, why: loss },
      refusal: this.#openRefusal(),
    };
  }
}
