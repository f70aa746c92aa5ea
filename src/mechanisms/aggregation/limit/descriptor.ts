/** Describes the rate limit for the docs, the CLI and `explain`. */
import { changeResult, type Descriptor, writeMethod, streamMethod } from "../../kit/descriptor.ts";
import {
  flag,
  integer,
  withHelp,
  name,
  number,
  oneOf,
  optional,
  shape,
  text,
} from "../../kit/schema.ts";
import { limit, LIMIT } from "./limit.ts";

const admitted = shape({
  ...{ ok: flag, remaining: integer, reason: optional(oneOf("limited", "outage")) },
  ...{ why: optional(text), retryAfterMs: optional(number), delayMs: optional(number) },
});
const input = {
  key: name,
  cost: withHelp("how many calls this call counts as", optional(integer)),
};
const call = { positional: ["key"], needs: ["rate"] };

export const limitDescriptor: Descriptor = {
  ...LIMIT,
  mechanism: "aggregation",
  createdBy: ["allow", "reserve", "wait"],
  layer: "commitment",
  summary: "A rate limit shared by all processes",
  answers: {
    who: "all processes that perform the limited action",
    shape: "centralised: a few numbers in the backend for each key",
    what: "whether a call may proceed now, and if not, when",
    how: "each call is counted against its rate atomically, using the backend's clock",
    failure: "the onOutage policy applies while the backend is unavailable",
    speed: "one round trip for all callers of a process; with share, most calls need none",
  },
  guarantee:
    "an interval admits at most burst + rate * duration calls; share can add up to 5 % of one period's rate",
  failureModes: [
    "a call that reported an outage may still have been counted",
    "if a process dies while it waits, its reserved slot goes unused",
    "on etcd, the clients supply the time: a clock that is one second ahead admits one extra second's worth of calls, once",
  ],
  layout: [
    "l/<name>/<last letter of the algorithm><period in seconds>/<key>; a capital letter for `within`",
    "value: the expiry time, the time of the last call, the algorithm's data, and the end of a block",
    "l/<name>/: marks that a sweep of expired entries is scheduled",
  ],
  options: shape({
    rate: withHelp("calls per period, such as 100/min or 5/15min", text),
    burst: withHelp("calls allowed at once after an idle period", optional(integer)),
    onOutage: withHelp(
      "how to treat calls while the backend is unavailable",
      oneOf("open", "closed", "local-share"),
    ),
    algorithm: withHelp(
      "how calls are counted",
      optional(oneOf("token-bucket", "sliding-log", "sliding-counter", "fixed-window")),
    ),
    within: withHelp(
      "a combined limit for a group of keys",
      optional(shape({ rate: text, burst: optional(integer) })),
    ),
    share: withHelp("admit most calls without a round trip", optional(flag)),
    blockMs: withHelp("how long to refuse a key that has exceeded its rate", optional(integer)),
  }),
  methods: {
    allow: writeMethod("admit a call now if the rate allows it", admitted, input, call),
    reserve: writeMethod("like allow, but the reservation can be cancelled", admitted, input, {
      ...call,
      holds: true,
    }),
    wait: writeMethod("wait until the rate allows a call", admitted, input, {
      ...call,
      waits: true,
    }),
    reset: writeMethod(
      "clear the usage of a key",
      changeResult,
      { key: name },
      { ...call, deletes: true },
    ),
    watch: streamMethod("show the totals, then each change", "1 poll a second"),
    follow: {
      ...streamMethod("show the usage of a key, then each change", "1 poll a second"),
      input: shape({ key: name }),
      positional: ["key"],
      needs: ["rate"],
    },
  },
  examples: [
    "api allow ann --rate 100/min",
    "api allow ann --rate 100/min --cost 5",
    "api reset ann --rate 100/min --yes",
  ],
  handle: limit,
  inspectOptions: { rate: "1/s", onOutage: "closed" },
};
