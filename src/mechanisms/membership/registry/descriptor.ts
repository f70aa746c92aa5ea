/** Describes the registry for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { Metric } from "../../kit/methods/metric.ts";
import { registry } from "./registry.ts";
import { REGISTRY } from "./stored-registry.ts";
import type { RegistryExplanation } from "./views.ts";

const MEMBERS: Metric<RegistryExplanation> = {
  name: "quorate_registry_members",
  help: "Members of a registry, by state.",
  read: ({ healthy, unhealthy, unreadable }) => ({ healthy, unhealthy, unreadable }),
};

export const registryDescriptor: Descriptor = {
  ...REGISTRY,
  mechanism: "membership",
  layer: "commitment",
  session: true,
  summary: "The live instances of a service, with their metadata and health",
  answers: {
    who: "instances join, and any process follows the views",
    shape: "centralised: one record for each address",
    what: "which instances exist and are healthy, as a view with an epoch",
    how: "each member writes its own record, which ends with its session or at a deadline",
    failure: "its member leaves when the session expires; a live process registers again",
    speed: "a change takes one round trip and one flush, and wakes every follower",
  },
  guarantee: "the epoch grows with every change; equal epochs mean equal views",
  failureModes: [
    "a dead instance stays in the view until its session expires, so callers still need retries",
    "an instance that cannot reach the backend leaves the view, even if it could serve requests",
    "a view is not a lock: to give one process a task, use an election",
  ],
  layout: [
    'registry/<name>/v/m/<address>: JSON {"layout":1,"meta","healthy","by","joinedAtMs","holder","version"}, attached to the session',
    'registry/<name>/v/mark: JSON {"layout":1,"mark"}; the epoch is the mark minus the number of members',
    'registry/<name>/d/<address>: JSON {"layout":1,"atMs"}, the deadline of a member without a session',
  ],
  examples: [
    `search lease 10.0.0.4:8080 --ttl-ms 30000 --meta '{"zone":"a"}'`,
    "search view",
    "search release-lease 10.0.0.4:8080",
  ],
  handle: registry,
  inspectOptions: {},
  metrics: [MEMBERS],
};
