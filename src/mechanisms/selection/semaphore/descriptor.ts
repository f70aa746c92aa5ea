/** Describes the semaphore for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { LOCK_ANSWERS, HOLDER_FAILURES, findHeld } from "../contention/descriptor.ts";
import { semaphore, SEMAPHORE } from "./semaphore.ts";

export const semaphoreDescriptor: Descriptor = {
  ...SEMAPHORE,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "A number of permits, shared in arrival order",
  answers: {
    ...LOCK_ANSWERS,
    what: "which processes get the permits",
    how: "the oldest contenders whose weights together fit the permits are the holders",
    speed: "the same as a lock, but a release wakes every process that waits",
  },
  guarantee:
    "nobody is admitted beyond the permits; a heavy waiter is not overtaken; holders keep their permits if the number is lowered",
  failureModes: HOLDER_FAILURES,
  layout: [
    "semaphore/<name>/<lease in hex>[-<n>]",
    'value: JSON {"layout":1,"service","host","pid","label","since","weight"}',
    "semaphore/<name>/policy/permits",
    'value: the number, or JSON {"layout":1,"permits","kept"} after a change while somebody was a holder',
  ],
  handle: semaphore,
  find: findHeld((on, name) => semaphore(on, name, { permits: 1 })),
  inspectOptions: { permits: 1 },
};
