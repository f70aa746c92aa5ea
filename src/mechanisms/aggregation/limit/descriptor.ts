/** The limit as data: for docs, the command line and `explain`. */
import { changed, type Descriptor, writes } from "../../kit/descriptor.ts";
import {
  flag,
  integer,
  means,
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
const input = { key: name, cost: means("how much of the rate it takes", optional(integer)) };
const call = { positional: ["key"], needs: ["rate"] };

export const limitDescriptor: Descriptor = {
  ...LIMIT,
  mechanism: "aggregation",
  layer: "commitment",
  summary: "How often something may happen, for all processes together",
  answers: {
    who: "all processes that do what is limited",
    shape: "centralised: a few numbers in the backend for each key",
    what: "whether it may happen now, and if not, when",
    how: "each call is counted against its rate in one step, by the backend's time",
    failure: "onOutage decides while the backend does not answer",
    speed: "one round trip for all callers of a process; with share, most calls need none",
  },
  guarantee:
    "no span of time admits more than the burst and what the rate gives in that span; with share at most 5 % of a period's rate more",
  failureModes: [
    "a call that ended with an outage may have counted",
    "a process that dies while it waits leaves its place unused",
    "where time is that of the clients (etcd), a clock that is a second ahead admits a second's rate more, once",
  ],
  layout: [
    "l/<name>/<last letter of the algorithm><key>; a capital letter for `within`",
    "value: the instant from which it is over, the instant of the last call, what the algorithm counts",
    "l/<name>/: there is a deadline that deletes what is over",
  ],
  options: shape({
    rate: means("how many in a period, such as 100/min", text),
    burst: means("how many at once after a rest", optional(integer)),
    onOutage: means(
      "what happens while the backend does not answer",
      oneOf("open", "closed", "local-share"),
    ),
    algorithm: means(
      "how calls are counted",
      optional(oneOf("token-bucket", "sliding-log", "sliding-counter", "fixed-window")),
    ),
    within: means(
      "a limit for everything together",
      optional(shape({ rate: text, burst: optional(integer) })),
    ),
    share: means("answer most calls without a round trip", optional(flag)),
  }),
  methods: {
    allow: writes("ask whether it may happen now", admitted, input, call),
    reserve: writes("the same, and it can be given back", admitted, input, {
      ...call,
      holds: true,
    }),
    wait: writes("wait until it may happen", admitted, input, { ...call, waits: true }),
    reset: writes(
      "forget what a key has used",
      changed,
      { key: name },
      { positional: ["key"], deletes: true },
    ),
  },
  examples: [
    "api allow ann --rate 100/min",
    "api allow ann --rate 100/min --cost 5",
    "api reset ann --yes",
  ],
  handle: limit,
  looking: { rate: "1/s", onOutage: "closed" },
};
