/**
 * Exports metrics of locks, queues and other objects as Prometheus gauges. On each scrape, the
 * gauges get their values from a `Survey`, which reads the objects from the backend.
 */
import { Gauge, Registry } from "@prometheus-io/client";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { EXPLAINABLE } from "../../mechanisms/explain.ts";
import type { Metric } from "../../mechanisms/kit/methods/metric.ts";
import { metricsOf, Survey } from "./survey.ts";
import { type Sample, Tally } from "./tally.ts";

/** Returns a function that renders the objects for a server, whose callers differ in their rights. */
export function objectsPage(layer: CommitmentLayer): (showsNames: boolean) => Promise<string> {
  const [survey, named, unnamed] = [new Survey(layer), new Registry(), new Registry()];
  registerObjects(named, survey, false);
  registerObjects(unnamed, survey, true);
  return (showsNames) => (showsNames ? named : unnamed).metrics();
}

/** With `hidesNames`, all objects of a kind share the name `(hidden)`. */
export function registerObjects(registry: Registry, survey: Survey, hidesNames: boolean): void {
  const metrics = new Map(EXPLAINABLE.flatMap(metricsOf).map((each) => [each.name, each]));
  for (const metric of metrics.values()) {
    const gauge: Gauge<string> = new Gauge({
      name: metric.name,
      help: metric.help,
      labelNames: ["kind", "name", metric.label ?? "state"],
      registers: [registry],
      collect: async () => {
        await survey.refresh();
        const samples = survey.samplesOf(metric);
        gauge.reset();
        for (const { labels, value } of hidesNames ? withoutNames(metric, samples) : samples)
          gauge.set(labels, value);
      },
    });
  }
  const age: Gauge<string> = new Gauge({
    name: "quorate_objects_age_seconds",
    help: "Age of the oldest value in the metrics of objects.",
    registers: [registry],
    collect: async () => {
      await survey.refresh();
      age.set(survey.ageMs / 1_000);
    },
  });
}

function withoutNames(metric: Metric<never>, samples: readonly Sample[]): readonly Sample[] {
  const tally = new Tally();
  const hidden = { name: "(hidden)", ...(metric.label === "group" && { group: "(hidden)" }) };
  for (const { labels, value } of samples)
    tally.add(metric, { labels: { ...labels, ...hidden }, value });
  return tally.samplesOf(metric);
}
