/**
 * The metrics port, with named counters, gauges and histograms. The server renders them in the
 * Prometheus text format. Names follow Prometheus's conventions, so durations are in seconds.
 */

export interface Counter {
  add(by?: number): void;
}
export interface Gauge {
  set(value: number): void;
}
/** A family of gauges that differ in one label. `set` replaces all of them. */
export interface Gauges {
  set(values: readonly (readonly [label: string, value: number])[]): void;
}
export interface Histogram {
  record(value: number): void;
}

/** Creates instruments. Calls with the same name return the same instrument. */
export interface Meter {
  counter(name: string, help: string): Counter;
  gauge(name: string, help: string): Gauge;
  gauges(name: string, help: string, label: string): Gauges;
  histogram(name: string, help: string, bounds: readonly number[]): Histogram;
}

const nothing = { add: () => {}, set: () => {}, record: () => {} };
/** A meter that discards all measurements. */
export const silentMeter: Meter = {
  counter: () => nothing,
  gauge: () => nothing,
  gauges: () => nothing,
  histogram: () => nothing,
};
