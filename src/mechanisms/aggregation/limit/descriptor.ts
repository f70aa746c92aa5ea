/** Describes the rate limit for the docs, the CLI and `explain`. */
import type { Descriptor } from "../../kit/methods/descriptor.ts";
import type { LimitExplanation } from "./explanation.ts";
import { limit, LIMIT } from "./limit.ts";

/** Returns a key in the form that the CLI accepts. A string is a single part, even with a "/". */
const formatKey = (parts: readonly string[]): string =>
  parts.length > 1 ? JSON.stringify(parts) : parts.join("");

export const limitDescriptor: Descriptor = {
  ...LIMIT,
  mechanism: "aggregation",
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
    "value: a tag, and then doubles: the count and burst of the latest call, optionally the end of a block and the time of the first reservation, then the expiry time, the time of the last call and the algorithm's data",
    "l/<name>/: marks that a sweep of expired entries is scheduled",
  ],
  examples: [
    "api allow ann --rate 100/min",
    "api allow ann --rate 100/min --cost 5",
    "api list --state limited",
    "api reset ann --rate 100/min --yes",
  ],
  handle: limit,
  tables: ({ limited }: LimitExplanation) => [
    limited.map(({ key, isGroup, rate, retryAt }) => ({
      "at the limit": formatKey(isGroup ? [...key, "*"] : key),
      rate,
      until: retryAt?.toISOString(),
    })),
  ],
  inspectOptions: { rate: "1/s", onOutage: "closed" },
};
