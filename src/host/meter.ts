/** The metrics port, implemented with Prometheus's client library. */
import * as prom from "@prometheus-io/client";
import type { Meter } from "../base/ports/meter.ts";

export interface Registry extends Meter {
  /** Holds the instruments. Metrics that need more than the port offers are registered here. */
  readonly prometheus: prom.Registry;
  /** Returns all metrics in the Prometheus text format, version 0.0.4. */
  render(): Promise<string>;
}

export function registry(): Registry {
  const prometheus = new prom.Registry();
  const registers = [prometheus];
  const getOrCreate = <M>(name: string, create: () => M): M =>
    (prometheus.getSingleMetric(name) as M | undefined) ?? create();
  return {
    prometheus,
    render: () => prometheus.metrics(),
    counter: (name, help) => {
      const counter = getOrCreate(name, () => new prom.Counter({ name, help, registers }));
      return { add: (by) => counter.inc(by) };
    },
    gauge: (name, help) => getOrCreate(name, () => new prom.Gauge({ name, help, registers })),
    gauges: (name, help, label) => {
      const options = { name, help, labelNames: [label], registers };
      const gauge = getOrCreate(name, () => new prom.Gauge(options));
      return {
        set: (values) => {
          gauge.reset();
          for (const [text, value] of values) gauge.set({ [label]: text }, value);
        },
      };
    },
    histogram: (name, help, bounds) => {
      const options = { name, help, buckets: [...bounds], registers };
      const histogram = getOrCreate(name, () => new prom.Histogram(options));
      return { record: (value) => histogram.observe(value) };
    },
  };
}
