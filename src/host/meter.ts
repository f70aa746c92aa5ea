/** A metrics registry that renders the Prometheus text format. */
import type { Counter, Gauge, Gauges, Histogram, Meter } from "../base/ports/meter.ts";

export interface Registry extends Meter {
  /** Returns all metrics in the Prometheus text format, version 0.0.4. */
  render(): string;
}

interface Instrument {
  readonly kind: "counter" | "gauge" | "histogram";
  readonly help: string;
  lines(name: string): readonly string[];
}

export function registry(): Registry {
  const all = new Map<string, Instrument>();
  const getOrCreate = <T extends Instrument>(name: string, make: () => T): T => {
    const known = all.get(name) as T | undefined;
    if (known !== undefined) return known;
    const fresh = make();
    all.set(name, fresh);
    return fresh;
  };
  return {
    counter: (name, help) => getOrCreate(name, () => counterOf(help)),
    gauge: (name, help) => getOrCreate(name, () => gaugeOf(help)),
    gauges: (name, help, label) => getOrCreate(name, () => gaugesOf(help, label)),
    histogram: (name, help, bounds) => getOrCreate(name, () => histogramOf(help, bounds)),
    render: () => {
      const blocks = [...all].map(([name, each]) =>
        [`# HELP ${name} ${each.help}`, `# TYPE ${name} ${each.kind}`, ...each.lines(name)].join(
          "\n",
        ),
      );
      return `${blocks.join("\n")}\n`;
    },
  };
}

function counterOf(help: string): Instrument & Counter {
  let value = 0;
  return {
    kind: "counter",
    help,
    add: (by = 1) => {
      value += by;
    },
    lines: (name) => [`${name} ${value}`],
  };
}

function gaugeOf(help: string): Instrument & Gauge {
  let value = 0;
  return {
    kind: "gauge",
    help,
    set: (to) => {
      value = to;
    },
    lines: (name) => [`${name} ${value}`],
  };
}

function gaugesOf(help: string, label: string): Instrument & Gauges {
  let values: Parameters<Gauges["set"]>[0] = [];
  const escaped = (text: string): string => text.replace(/["\\]/g, "\\$&").replace(/\n/g, "\\n");
  return {
    kind: "gauge",
    help,
    set: (to) => {
      values = to;
    },
    lines: (name) => values.map(([text, value]) => `${name}{${label}="${escaped(text)}"} ${value}`),
  };
}

function histogramOf(help: string, bounds: readonly number[]): Instrument & Histogram {
  const counts = new Array<number>(bounds.length + 1).fill(0);
  let sum = 0;
  let count = 0;
  return {
    kind: "histogram",
    help,
    record: (value) => {
      sum += value;
      count++;
      const found = bounds.findIndex((bound) => value <= bound);
      const at = found < 0 ? bounds.length : found;
      counts[at] = (counts[at] as number) + 1;
    },
    lines: (name) => {
      let below = 0;
      const buckets = bounds.map((bound, at) => {
        below += counts[at] as number;
        return `${name}_bucket{le="${bound}"} ${below}`;
      });
      return [
        ...buckets,
        `${name}_bucket{le="+Inf"} ${count}`,
        `${name}_sum ${sum}`,
        `${name}_count ${count}`,
      ];
    },
  };
}
