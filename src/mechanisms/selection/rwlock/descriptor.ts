/** Describes the read/write lock for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { LOCK_ANSWERS, HOLDER_FAILURES, findHeld } from "../contention/descriptor.ts";
import { rwlock, RWLOCK } from "./rwlock.ts";

export const rwlockDescriptor: Descriptor = {
  ...RWLOCK,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "Many readers or one writer",
  answers: {
    ...LOCK_ANSWERS,
    what: "which processes may read, or which process may write",
    how: "by create revision: a reader waits for older writers, a writer for everybody older",
    speed: "the same as a lock",
  },
  guarantee: "a writer excludes all other holders; neither readers nor writers starve",
  failureModes: HOLDER_FAILURES,
  layout: [
    "rwlock/<name>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since","mode"}',
  ],
  handle: rwlock,
  find: findHeld(rwlock),
  inspectOptions: {},
};
