/** `quorate/metrics` exports Prometheus metrics from the user's own process, on any backend. */
import { Registry } from "@prometheus-io/client";
import { invalidValue, requireKnownOptions } from "../../contract/call-options.ts";
import type { OnCommitment } from "../../contract/layer.ts";
import { registerObjects } from "./objects.ts";
import { recordProcess } from "./process.ts";
import { Survey } from "./survey.ts";

export type { DiagnosticEvents, DiagnosticSubject } from "../../contract/diagnostics.ts";
export type { OnCommitment } from "../../contract/layer.ts";

/** The methods that Quorate uses of a `Registry` from `@prometheus-io/client` or prom-client 15. */
export interface MetricsRegistry {
  registerMetric(metric: never): void;
  removeSingleMetric(name: string): void;
}

export interface MetricsOptions {
  /**
   * A connection or a namespace. Its queues, locks and other objects are exported too, including
   * those of the namespaces inside it. One or two processes are enough for this.
   */
  readonly objects?: OnCommitment | undefined;
  /** Your registry of `@prometheus-io/client` or prom-client. It then includes these metrics. */
  readonly registry?: MetricsRegistry | undefined;
}

export interface Metrics extends Disposable {
  /** The `Content-Type` of `text()`. */
  readonly contentType: string;
  /**
   * Returns the metrics in Prometheus's text format. If the backend fails or takes more than 3 s,
   * the objects keep their last values, and `quorate_objects_age_seconds` grows.
   *
   * Cost with `objects`: two round trips per kind and about two per object, for about 500 objects
   * at most. The next call continues with the others. It writes nothing.
   */
  text(): Promise<string>;
  /** Stops measuring, and removes the metrics from `registry`. */
  stop(): void;
}

/**
 * Starts to measure the handlers, holds, limits and outages of all connections in this process.
 * Call it once. Throws INVALID for an invalid option. See docs/guide/monitoring.md.
 */
export function collectMetrics(options: MetricsOptions = {}): Metrics {
  requireKnownOptions("metrics", options, { objects: true, registry: true });
  const { objects, registry } = options;
  if (objects !== undefined && objects?.commitment === undefined)
    throw invalidValue("metrics", "objects", objects, "Give a connection or a namespace.");
  if (registry !== undefined && typeof registry?.registerMetric !== "function")
    throw invalidValue(
      "metrics",
      "registry",
      registry,
      "Give a Registry from @prometheus-io/client or prom-client.",
    );

  const own = new Registry();
  if (objects !== undefined) registerObjects(own, new Survey(objects.commitment), false);
  const stopRecording = recordProcess(own);
  const metrics = own.getMetricsAsArray();
  // A registry for OpenMetrics renames its counters, so remember the names that it knows them by.
  const names = metrics.map(({ name }) => name);
  for (const metric of metrics) registry?.registerMetric(metric as never);
  const stop = (): void => {
    stopRecording();
    for (const name of names.splice(0)) registry?.removeSingleMetric(name);
  };
  return { contentType: own.contentType, text: () => own.metrics(), stop, [Symbol.dispose]: stop };
}
