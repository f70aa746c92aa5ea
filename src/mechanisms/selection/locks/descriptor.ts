/** Describes `q.locks` for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { LOCK_ANSWERS } from "../contention/descriptor.ts";
import { locks, LOCKS } from "./locks.ts";

export const locksDescriptor: Descriptor = {
  ...LOCKS,
  mechanism: "selection",
  layer: "commitment",
  session: true,
  summary: "Several locks at once, all or none",
  answers: {
    ...LOCK_ANSWERS,
    what: "which process may act on several resources at once",
    how: "one step joins the queues of all names; the oldest in all of them is the holder",
    failure: "a dead holder's lease expires and all its keys are deleted in one step",
    speed: "the same as a lock, for any number of names",
  },
  guarantee:
    "at most one holder of each name, all names or none, one token; claims on several names cannot deadlock each other",
  failureModes: [
    "a call that waits for one name keeps its place in the other queues, and blocks younger contenders there",
    "it can delay code that nests the same locks by a second or more, until it yields to that code",
  ],
  layout: [
    "lock/<name>/<lease in hex>[-<n>], for each name, with the same create revision",
    'value: JSON {"layout":1,"service","host","pid","label","since","with":[prefix,…]}',
  ],
  handle: locks,
};
