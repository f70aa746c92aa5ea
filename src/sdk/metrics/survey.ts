/**
 * Reads the metrics of all objects from their explanations. Each kind has a pass over its objects,
 * in all namespaces. A scrape continues each pass, so a large store takes several scrapes.
 *
 * Invariants:
 * - I1 A scrape takes at most `STEPS_MAX` steps. A step is one object, or one kind in a namespace.
 * - I2 A scrape waits at most `WAIT_MS` for the backend, and never fails.
 * - I3 The values are those of the last complete pass. Only the first pass is shown unfinished.
 * - I4 Nothing is written, and nothing is read unless somebody scrapes.
 */
import type { Bytes } from "../../base/bytes.ts";
import { idle } from "../../base/ports/clock.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { EXPLAINABLE, type Explained, type Primitive } from "../../mechanisms/explain.ts";
import type { Descriptor } from "../../mechanisms/kit/descriptor.ts";
import { errorText } from "../../mechanisms/kit/error-text.ts";
import { COMMON_METRICS, type Metric } from "../../mechanisms/kit/metric.ts";
import { NAMESPACES, prefixOf } from "../../mechanisms/kit/name.ts";
import { listNamespaces, listObjects } from "../../mechanisms/list-objects.ts";
import { NameLabels } from "./name-labels.ts";
import { type Sample, Tally } from "./tally.ts";

const STEPS_MAX = 500;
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
  readonly #kinds: readonly KindSurvey[];
  #reading: Promise<void> | undefined;
  #restsUntil = -Infinity;
  #hasWarned = false;

  constructor(layer: CommitmentLayer) {
    const names = new NameLabels();
    this.#layer = layer;
    this.#kinds = EXPLAINABLE.map((descriptor) => new KindSurvey(layer, descriptor, names));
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
    return this.#kinds.flatMap(({ shown }) => shown.samplesOf(metric));
  }

  /** The age of the oldest value. It grows while the backend cannot be read. */
  get ageMs(): number {
    const nowMs = this.#layer.clock.monotonicMs();
    return Math.max(...this.#kinds.map(({ shownAt = nowMs }) => nowMs - shownAt));
  }

  async #read(): Promise<void> {
    const { clock, logger } = this.#layer;
    const [beganAt, budget] = [clock.monotonicMs(), { steps: STEPS_MAX }];
    const results = await Promise.allSettled(this.#kinds.map((kind) => kind.advance(budget)));
    const endedAt = clock.monotonicMs();
    this.#restsUntil = endedAt + Math.min(REST_MS_MAX, (endedAt - beganAt) * REST_FACTOR);
    const failed = results.find((each) => each.status === "rejected");
    if (failed !== undefined && !this.#hasWarned)
      logger?.warn(`metrics: the objects cannot be read: ${errorText(failed.reason)}`);
    this.#hasWarned = failed !== undefined;
  }
}

interface Pass {
  readonly steps: AsyncGenerator<Explained | undefined, void>;
  readonly tally: Tally;
  readonly beganAt: number;
}

class KindSurvey {
  shown = new Tally();
  /** When the pass in `shown` began, by the monotonic clock. */
  shownAt: number | undefined;
  readonly #layer: CommitmentLayer;
  readonly #descriptor: Descriptor;
  readonly #names: NameLabels;
  #pass: Pass | undefined;

  constructor(layer: CommitmentLayer, descriptor: Descriptor, names: NameLabels) {
    [this.#layer, this.#descriptor, this.#names] = [layer, descriptor, names];
  }

  /** Takes steps until the pass is complete or all kinds together have used up `budget`. */
  async advance(budget: { steps: number }): Promise<void> {
    const pass = this.#pass ?? this.#begin();
    // If a step throws, the next scrape begins a new pass.
    this.#pass = undefined;
    while (budget.steps-- > 0) {
      const { done, value } = await pass.steps.next();
      if (done === true) return this.#show(pass);
      if (value !== undefined) this.#count(value, pass.tally);
    }
    this.#pass = pass;
  }

  #begin(): Pass {
    const steps = walk(this.#layer, this.#descriptor.name as Primitive);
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
    for (const metric of metricsOf(this.#descriptor)) {
      const read = metric.read(object as never, nowMs) ?? {};
      if (typeof read === "number") tally.add(metric, { labels, value: read });
      else
        for (const [state, value] of Object.entries(read))
          tally.add(metric, { labels: { ...labels, state }, value });
    }
  }
}

/** Yields the objects of a kind, and undefined for each namespace, because that costs reads too. */
async function* walk(
  commitment: CommitmentLayer,
  kind: Primitive,
): AsyncGenerator<Explained | undefined, void> {
  yield* listObjects({ commitment }, { kind });
  for await (const { name } of listNamespaces({ commitment })) {
    yield undefined;
    const prefix = (commitment.prefix + prefixOf(NAMESPACES, name)) as Bytes;
    yield* walk({ ...commitment, prefix }, kind);
  }
}
