/** Combines the values of objects that share their labels. */
import type { Metric } from "../../mechanisms/kit/methods/metric.ts";

export type Labels = Readonly<{ kind: string; name: string; state?: string }>;
export interface Sample {
  readonly labels: Labels;
  readonly value: number;
}

type Named = Pick<Metric, "name" | "combine">;

export class Tally {
  readonly #byMetric = new Map<string, Map<string, Sample>>();

  add({ name, combine }: Named, { labels, value }: Sample): void {
    let samples = this.#byMetric.get(name);
    if (samples === undefined) this.#byMetric.set(name, (samples = new Map()));
    const key = JSON.stringify([labels.kind, labels.name, labels.state]);
    const before = samples.get(key)?.value ?? 0;
    samples.set(key, {
      labels,
      value: combine === "max" ? Math.max(before, value) : before + value,
    });
  }

  samplesOf({ name }: Named): readonly Sample[] {
    return [...(this.#byMetric.get(name)?.values() ?? [])];
  }
}
