/** Describes windows for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { ageSeconds, type Metric, WORKERS } from "../../kit/methods/metric.ts";
import { WINDOWS } from "./definition.ts";
import type { WindowsExplanation } from "./explanation.ts";
import { windows } from "./windows.ts";

const METRICS: readonly Metric<WindowsExplanation>[] = [
  {
    name: "quorate_watermark_age_seconds",
    help: "How far the watermark of a windows job is behind the clock. Absent until it has moved.",
    combine: "max",
    read: ({ watermarkAt }, nowMs) => watermarkAt && ageSeconds(watermarkAt, nowMs),
  },
  {
    name: "quorate_windows_open_keys",
    help: "Keys that have an open window.",
    read: ({ openKeys }) => openKeys,
  },
  {
    name: "quorate_windows_events",
    help: "Events of a windows job since it was created, by state.",
    read: ({ events, lag, late, failed, missed }) => {
      return { read: events, unread: lag, late, failed, missed };
    },
  },
  WORKERS,
];

export const windowsDescriptor: Descriptor = {
  ...WINDOWS,
  mechanism: "aggregation",
  layer: "commitment",
  summary: "Aggregates the events of a topic by key and time",
  answers: {
    who: "one active worker, others that stand by, and the readers of its results",
    shape: "centralised: the active worker reads all partitions, and stores what has changed",
    what: "which events belong to which window, and when a window is complete",
    how: "a window closes when the watermark passes its end; state, positions and results commit together",
    failure: "another worker loads the last commit; the commits of the old one are refused",
    speed: "two round trips and one flush for up to 4,096 events and results",
  },
  guarantee:
    "each window's result is published exactly once; each event counts in its windows, or is published as late or failed",
  failureModes: [
    "a partition without events holds all windows open until idleMs has passed",
    "the last windows stay open while the source is quiet: set whenQuiet, or call flush",
    "an event with an invalid time, or one for which a function throws, goes to the topic <name>/failed",
    "a worker with another window or other aggregates is refused, but a change inside a function is not noticed",
    "the open windows must fit into the memory of one process",
  ],
  layout: [
    "windows/<name>/job: JSON record with the definition, the fence, the positions and the watermark",
    "windows/<name>/p/<number>: a page of changes to the open windows",
    "windows/<name>/flush: a request to close all windows",
  ],
  handle: (on, name) => windows(on, name),
  inspectOptions: {},
  metrics: METRICS,
};
