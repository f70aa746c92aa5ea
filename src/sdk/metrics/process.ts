/** Turns the events on the diagnostics channels of this process into counters and histograms. */
import { Counter, Gauge, Histogram, type Registry } from "@prometheus-io/client";
import type { DiagnosticEvents, DiagnosticSubject } from "../../contract/diagnostics.ts";
import { hostChannels } from "../../host/diagnostics.ts";
import { NameLabels } from "./name-labels.ts";

const BUCKETS = [0.001, 0.005, 0.025, 0.1, 0.25, 1, 2.5, 10, 30, 120, 600, 3_600];

type Listeners = {
  readonly [Name in keyof DiagnosticEvents]: (event: DiagnosticEvents[Name]) => void;
};

/** Records into `registry` until the returned function is called. */
export function recordProcess(registry: Registry): () => void {
  const listeners = { ...objectListeners(registry), outage: outageListener(registry) };
  const all = Object.entries(listeners) as [keyof Listeners, (event: unknown) => void][];
  for (const [name, listener] of all) hostChannels[name].subscribe(listener);
  return () => {
    for (const [name, listener] of all) hostChannels[name].unsubscribe(listener);
  };
}

function objectListeners(registry: Registry): Omit<Listeners, "outage"> {
  const [names, registers] = [new NameLabels(), [registry]];
  const labelsOf = (of: DiagnosticSubject): Record<string, string> => ({
    kind: of.kind,
    name: names.of(of),
  });
  const counter = (name: string, help: string): Counter<string> =>
    new Counter({ name, help, labelNames: ["kind", "name", "outcome"], registers });
  const histogram = (name: string, help: string): Histogram<string> =>
    new Histogram({ name, help, labelNames: ["kind", "name"], buckets: BUCKETS, registers });

  const attempts = counter("quorate_attempts_total", "Attempts of handlers, by outcome.");
  const duration = histogram("quorate_attempt_duration_seconds", "Running time of handlers.");
  const delay = histogram("quorate_start_delay_seconds", "Time from add to the first attempt.");
  const acquires = counter("quorate_acquires_total", "Calls that acquire a hold, by outcome.");
  const wait = histogram("quorate_acquire_wait_seconds", "Duration of calls that acquire a hold.");
  const releases = counter("quorate_releases_total", "Holds that have ended, by outcome.");
  const held = histogram("quorate_hold_duration_seconds", "Time from acquisition to release.");
  const decisions = counter("quorate_limit_decisions_total", "Decisions of limits, by outcome.");
  return {
    attempt: (event) => {
      const labels = labelsOf(event);
      attempts.inc({ ...labels, outcome: event.outcome });
      duration.observe(labels, event.durationMs / 1_000);
      if (event.waitedMs !== undefined) delay.observe(labels, event.waitedMs / 1_000);
    },
    acquire: (event) => {
      const labels = labelsOf(event);
      acquires.inc({ ...labels, outcome: event.outcome });
      wait.observe(labels, event.waitedMs / 1_000);
    },
    release: (event) => {
      const labels = labelsOf(event);
      // Prometheus sees no increase in the first sample of a series, and an alert needs this one.
      releases.inc({ ...labels, outcome: "lost" }, 0);
      releases.inc({ ...labels, outcome: event.outcome });
      held.observe(labels, event.heldMs / 1_000);
    },
    limit: (event) => {
      const outcome = event.isOutage ? `outage-${event.outcome}` : event.outcome;
      decisions.inc({ ...labelsOf(event), outcome });
    },
  };
}

function outageListener(registry: Registry): Listeners["outage"] {
  const outages = new Counter({
    name: "quorate_backend_outages_total",
    help: "Times that a connection could not reach its backend for a second or more.",
    registers: [registry],
  });
  const unavailable = new Gauge({
    name: "quorate_backend_unavailable",
    help: "Connections of this process that cannot reach their backend now.",
    registers: [registry],
  });
  let open = 0;
  return ({ isOver }) => {
    if (!isOver) outages.inc();
    // An outage may have begun before this listener subscribed.
    open = Math.max(0, open + (isOver ? -1 : 1));
    unavailable.set(open);
  };
}
