/** Runs a `Computation` on lines of events, and keeps what it commits in memory. */
import assert from "node:assert/strict";
import {
  aggregatesOf,
  combine,
} from "../../../../src/mechanisms/aggregation/windows/aggregates.ts";
import {
  type Commit,
  Computation,
  type Plan,
} from "../../../../src/mechanisms/aggregation/windows/computation.ts";
import { firstCheckpoint } from "../../../../src/mechanisms/aggregation/windows/layout.ts";
import type { Window } from "../../../../src/mechanisms/aggregation/windows/shapes.ts";
import type { ModelEvent, ModelWindow } from "./model.ts";

const of = aggregatesOf<ModelEvent>();
const amount = (event: ModelEvent): number => event.amount;
const AGGREGATE = combine([of.count(), of.sum(amount), of.max(amount)]);

export class PureJob {
  readonly results: ModelWindow[] = [];
  /** The watermark at which each late event came. */
  readonly late = new Map<ModelEvent | undefined, number>();
  readonly pages = new Map<number, string>();
  checkpoint;
  readonly #plan: Plan;
  readonly #log: readonly (readonly ModelEvent[])[];
  #computation: Computation;

  /** `log` has the events of each partition. The caller may append to them. */
  constructor(
    window: Window,
    delayMs: number,
    log: readonly (readonly ModelEvent[])[],
    aggregate: Plan["aggregate"] = AGGREGATE,
  ) {
    const policy = { delayMs, whenQuiet: "wait" } as const;
    this.#plan = { window, aggregate, names: ["count", "sum", "max"], policy, schemaWaitMs: 0 };
    this.#log = log;
    this.checkpoint = firstCheckpoint(
      log.map(() => 0),
      0,
    );
    this.#computation = new Computation(this.#plan, this.checkpoint, []);
  }

  /** Forgets all that is not committed. */
  restart(): void {
    this.#computation = new Computation(this.#plan, this.checkpoint, [...this.pages.values()]);
  }

  /** Reads up to `limit` events of each partition, and commits. */
  step(limit: number, flush?: number): Commit | undefined {
    const batches = this.#computation.wanted().map((partition) => {
      const from = this.#computation.positions[partition] ?? 0;
      const events = (this.#log[partition] ?? []).slice(from, from + limit).map((event, at) => {
        const reading = { ...event, value: AGGREGATE.read(event) };
        return { position: from + at, publishedAt: event.timeMs, payload: null, reading };
      });
      return { partition, events, next: from + events.length, missed: 0 };
    });
    const heads = this.#log.map(({ length }) => length);
    const commit = this.#computation.run({ nowMs: 0, heads, batches, flush });
    if (commit !== undefined) this.#store(commit);
    return commit;
  }

  /** Steps until there is nothing to do. */
  drain(limit: number): void {
    do this.step(limit);
    while (this.#computation.restMs() === 0);
  }

  #store({ checkpoint, pages, outputs: { lines } }: Commit): void {
    const { first, next } = checkpoint.pages;
    assert.ok(checkpoint.watermarkMs >= this.checkpoint.watermarkMs, "the watermark went back");
    assert.deepEqual(lines.failed, []);
    for (let page = this.checkpoint.pages.first; page < first; page++) this.pages.delete(page);
    pages.forEach((text, at) => this.pages.set(next - pages.length + at, text));
    assert.equal(this.pages.size, next - first);
    this.checkpoint = structuredClone(checkpoint);
    for (const { key, startAt, endAt, value } of lines.results.map((json) => JSON.parse(json)))
      this.results.push({ key, startMs: Date.parse(startAt), endMs: Date.parse(endAt), value });
    for (const { partition, position, watermarkAt } of lines.late.map((json) => JSON.parse(json)))
      this.late.set(this.#log[partition]?.[position], Date.parse(watermarkAt));
  }
}
