/** Describes `once` for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import { once, ONCE } from "./once.ts";
import { objectOf } from "../../kit/object/object.ts";
import { findKey } from "./inspect.ts";

export const onceDescriptor: Descriptor = {
  ...ONCE,
  mechanism: "suppression",
  layer: "commitment",
  summary: "Runs work once per idempotency key and replays the result",
  answers: {
    who: "all processes that may receive duplicate requests",
    shape: "centralised: one record for each idempotency key",
    what: "whether the work for a key is done, and its result",
    how: "the first call claims the key for a short time and stores the result under it",
    failure: "the claim of a dead process expires; onUnknown sets whether the work runs again",
    speed: "two round trips and flushes, shared by all callers of a process",
  },
  guarantee:
    "one process at a time works on a key; later calls get the stored result. An effect happens exactly once only if its receiver honours effectKey",
  failureModes: [
    "a process that dies during the work leaves an unknown outcome: rerun it with the same effectKey, or let a person decide",
    "if the backend is away when the work ends, the call waits until its result is stored: timeoutMs limits that wait",
    "after keepMs, a duplicate counts as a new call",
    "a Quorate server keeps all records in memory: about 330 bytes per key, plus the result",
  ],
  layout: [
    "o/<name>/<key>",
    'value: JSON {"layout":1,"print","claim","salt","counter","attempt","until","keep","hold","done","result"}',
    'o/<name>/\\xfe<key>: JSON {"layout":1,"counter","keep"}, after forget',
    'o/<name>/\\xfe<key>\\xff: JSON {"layout":1,"counter","keep","claim"}, after work with tx has read effectKey',
    'o/<name>/\\xff<key>: the deadline of the claim, while a key with onUnknown "hold" is unfinished',
    'o/: JSON {"layout":1,"salt"}, shared by all names',
  ],
  examples: ["payments list", "payments list --state unknown --output json"],
  handle: once,
  find: (on, name, id, options) => findKey(objectOf(on, ONCE, name), id, options),
  inspectOptions: { keepMs: 1, onUnknown: "hold" },
};
