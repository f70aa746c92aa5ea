/** Describes the lock for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { LOCK_ANSWERS, HOLDER_FAILURES, findHeld } from "../contention/descriptor.ts";
import { lock, LOCK } from "./lock.ts";

export const lockDescriptor: Descriptor = {
  ...LOCK,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "One holder at a time, in arrival order",
  answers: {
    ...LOCK_ANSWERS,
    what: "which process may act",
    how: "the contender with the lowest create revision is the holder; each one waits for the one before it",
    speed:
      "one round trip and one shared flush if the lock is free; a waiter takes over without a round trip",
  },
  guarantee: "at most one holder by the backend's order; tokens grow with every holder",
  failureModes: HOLDER_FAILURES,
  layout: [
    "lock/<name>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since","revocable","revoked"}',
    "selection/waits/<held key>/<place>, for waiters that hold another lock",
  ],
  handle: lock,
  find: findHeld(lock),
  inspectOptions: {},
};
