/** Idempotency keys as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, listing, reads, writes } from "../../kit/descriptor.ts";
import { json, list, number, oneOf, optional, shape, text } from "../../kit/schema.ts";
import { once, ONCE } from "./once.ts";

export const onceDescriptor: Descriptor = {
  ...ONCE,
  mechanism: "suppression",
  layer: "commitment",
  summary: "Does the work of an idempotency key once and replays its result",
  answers: {
    who: "all processes that handle requests which may arrive again",
    shape: "centralised: one record for each idempotency key",
    what: "whether the work of a key was done, and with what result",
    how: "the first call claims the key for a short time and stores the result under it",
    failure: "the claim of a dead process ends; onUnknown says whether the work is done again",
    speed: "two round trips and flushes for all callers of a process together",
  },
  guarantee:
    "one process at a time works on a key; later calls get the stored result. An effect happens exactly once only if its receiver honours effectKey",
  failureModes: [
    "a process that dies during the work leaves an unknown outcome: rerun it with the same effectKey, or let a person decide",
    "after keepMs a repetition counts as a new call",
    "all records are in memory: some 300 bytes for each key, and its result",
  ],
  layout: [
    "o/<name>/<key>",
    'value: JSON {"layout":1,"print","claim","effect","attempt","until","keep","hold","done","result"}',
  ],
  options: shape({
    keepMs: number,
    onUnknown: oneOf("rerun", "hold"),
    inFlight: optional(oneOf("attach", "reject")),
    claimMs: optional(number),
  }),
  methods: {
    get: reads("show one key", json, { key: text }, { positional: ["key"] }),
    list: reads("list the keys", list(json), listing("running", "unknown", "done"), {
      cost: "1 round trip for each 1,000 keys",
    }),
    resolve: writes(
      'decide about a key whose outcome is unknown: rerun, or {"result": …}',
      changed,
      { key: text, decision: json },
      { positional: ["key", "decision"], cost: "2 round trips, 1 flush" },
    ),
  },
  examples: ["payments list", "payments list --state unknown --output json"],
  handle: once,
  looking: { keepMs: 1, onUnknown: "hold" },
};
