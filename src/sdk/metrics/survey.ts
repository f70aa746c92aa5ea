/**
 * Reads the metrics of all objects from their explanations. Each part of the store has a pass over
 * its objects. A scrape continues the passes in slices, so a large part delays only its own values.
 *
 * Invariants:
 * - I1 A scrape takes at most `STEPS_MAX` steps. A step is an object, a namespace or a pass's end.
 * - I2 A scrape waits at most `WAIT_MS` for the backend, and never fails.
 * - I3 The values are those of the last complete pass. Only the first pass is shown unfinished.
 * - I4 Nothing is written, and nothing is read unless somebody scrapes.
 */
import { must } from "../../base/assert.ts";
import { idle } from "../../base/ports/clock.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { EXPLAINABLE, type Explained } from "../../mechanisms/explain.ts";
import type { Descriptor } from "../../mechanisms/kit/methods/descriptor.ts";
import { errorText } from "../../mechanisms/kit/values/error-text.ts";
import { COMMON_METRICS, type Metric } from "../../mechanisms/kit/methods/metric.ts";
import { NameLabels } from "./name-labels.ts";
import { findParts, type Part, type Steps } from "./parts.ts";
import { type Sample, Tally } from "./tally.ts";

const STEPS_MAX = 500;
/** The share of the steps that may go into finding parts. */
const SEARCH_STEPS_MAX = 100;
/** A listing explains this many objects at once. */
const SLICE_STEPS = 32;
const CONCURRENT_SLICES = 8;
/** Prometheus gives up on a scrape after 10 s by default. */
const WAIT_MS = 3_000;
/** After reading, the survey rests ten times as long. Frequent scrapes cannot load the backend. */
const REST_FACTOR = 10;
const REST_MS_MAX = 10_000;

/** Returns the metrics of a kind. */
export function metricsOf({ metrics = [] }: Descriptor): readonly Metric<never>[] {
  return [...COMMON_METRICS, ...metrics];
}

export class Survey {
  readonly #layer: CommitmentLayer;
  readonly #names = new NameLabels();
  /** By id. The part whose last slice is longest ago comes first. */
  readonly #parts = new Map<string, PartSurvey>();
  readonly #search: PartSurvey;
  #reading: Promise<void> | undefined;
  #restsUntil = -Infinity;
  #hasWarned = false;

  constructor(layer: CommitmentLayer) {
    this.#layer = layer;
    this.#search = new PartSurvey(layer, () => this.#findParts(), this.#names);
  }

  /** Continues the passes. Concurrent calls share the work and the wait. */
  refresh(): Promise<void> {
    const { clock } = this.#layer;
    if (clock.monotonicMs() < this.#restsUntil) return this.#reading ?? Promise.resolve();
    this.#restsUntil = Infinity;
    return (this.#reading = new Promise((resolve) => {
      const cancel = idle(clock).after(WAIT_MS, resolve);
      void this.#read().then(resolve).finally(cancel);
    }));
  }

  samplesOf(metric: Metric<never>): readonly Sample[] {
    const all = new Tally();
    for (const { shown } of this.#parts.values())
      for (const sample of shown.samplesOf(metric)) all.add(metric, sample);
    return all.samplesOf(metric);
  }

  /** The age of the oldest value. It grows while the backend cannot be read. */
  get ageMs(): number {
    const nowMs = this.#layer.clock.monotonicMs();
    const passes = [this.#search, ...this.#parts.values()];
    return passes.reduce((most, { shownAt = nowMs }) => Math.max(most, nowMs - shownAt), 0);
  }

  async #read(): Promise<void> {
    const { clock, logger } = this.#layer;
    const [beganAt, budget] = [clock.monotonicMs(), { steps: STEPS_MAX }];
    const searched = await Promise.allSettled([this.#search.advance(budget, SEARCH_STEPS_MAX)]);
    const waiting = [...this.#parts];
    const slices = Array.from({ length: CONCURRENT_SLICES }, () =>
      this.#runSlices(waiting, budget),
    );
    const results = [...searched, ...(await Promise.allSettled(slices))];
    const endedAt = clock.monotonicMs();
    this.#restsUntil = endedAt + Math.min(REST_MS_MAX, (endedAt - beganAt) * REST_FACTOR);
    const failed = results.find((each) => each.status === "rejected");
    if (failed !== undefined && !this.#hasWarned)
      logger?.warn(`metrics: the objects cannot be read: ${errorText(failed.reason)}`);
    this.#hasWarned = failed !== undefined;
  }

  async #runSlices(waiting: [string, PartSurvey][], budget: Budget): Promise<void> {
    while (budget.steps > 0 && waiting.length > 0) {
      const [id, part] = must(waiting.shift(), "a waiting part");
      this.#parts.delete(id);
      this.#parts.set(id, part);
      if (!(await part.advance(budget, SLICE_STEPS))) waiting.push([id, part]);
    }
  }

  /** Adds the parts that are new. At the end, it drops those that are gone. */
  async *#findParts(): Steps {
    const gone = new Set(this.#parts.keys());
    for await (const parts of findParts(this.#layer)) {
      for (const { id, walk } of parts)
        if (!gone.delete(id)) this.#parts.set(id, new PartSurvey(this.#layer, walk, this.#names));
      yield undefined;
    }
    for (const id of gone) this.#parts.delete(id);
  }
}

interface Budget {
  steps: number;
}

interface Pass {
  readonly steps: Steps;
  readonly tally: Tally;
  readonly beganAt: number;
}

class PartSurvey {
  shown = new Tally();
  /** When the pass in `shown` began, by the monotonic clock. */
  shownAt: number | undefined;
  readonly #layer: CommitmentLayer;
  readonly #walk: Part["walk"];
  readonly #names: NameLabels;
  #pass: Pass | undefined;

  constructor(layer: CommitmentLayer, walk: Part["walk"], names: NameLabels) {
    [this.#layer, this.#walk, this.#names] = [layer, walk, names];
  }

  /** Takes at most `stepsMax` steps out of `budget`. Returns true if the pass is complete. */
  async advance(budget: Budget, stepsMax: number): Promise<boolean> {
    const pass = this.#pass ?? this.#begin();
    // If a step throws, the next scrape begins a new pass.
    this.#pass = undefined;
    for (let taken = 0; taken < stepsMax && budget.steps-- > 0; taken++) {
      const { done, value } = await pass.steps.next();
      if (done === true) {
        this.#show(pass);
        return true;
      }
      if (value !== undefined) this.#count(value, pass.tally);
    }
    this.#pass = pass;
    return false;
  }

  #begin(): Pass {
    const steps = this.#walk();
    const pass = { steps, tally: new Tally(), beganAt: this.#layer.clock.monotonicMs() };
    if (this.shownAt === undefined) this.#show(pass);
    return pass;
  }

  #show({ tally, beganAt }: Pass): void {
    [this.shown, this.shownAt] = [tally, beganAt];
  }

  #count(object: Explained, tally: Tally): void {
    const labels = {
      kind: object.kind,
      name: this.#names.of(object, object.trouble !== undefined),
    };
    const nowMs = this.#layer.clock.wallMs();
    const descriptor = EXPLAINABLE.find(({ name }) => name === object.kind);
    for (const metric of metricsOf(must(descriptor, "a known kind"))) {
      const read = metric.read(object as never, nowMs) ?? {};
      if (typeof read === "number") tally.add(metric, { labels, value: read });
      else
        for (const [label, value] of Object.entries(read))
          tally.add(metric, { labels: { ...labels, [metric.label ?? "state"]: label }, value });
    }
  }
}
