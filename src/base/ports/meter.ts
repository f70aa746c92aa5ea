/**
 * The metrics port, with named counters, gauges and histograms. The server renders them in the
 * Prometheus text format. Library users can supply their own implementation.
 */

export interface Counter {
  add(by?: number): void;
}
export interface Gauge {
  set(value: number): void;
}
export interface Histogram {
  record(value: number): void;
}

/** Creates instruments. Calls with the same name return the same instrument. */
export interface Meter {
  counter(name: string, help: string): Counter;
  gauge(name: string, help: string): Gauge;
  histogram(name: string, help: string, bounds: readonly number[]): Histogram;
}

const nothing = { add: () => {}, set: () => {}, record: () => {} };
/** A meter that discards all measurements. */
export const silentMeter: Meter = {
  counter: () => nothing,
  gauge: () => nothing,
  histogram: () => nothing,
};
