/** Describes `q.limit` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { fail } from "../../../../src/base/errors.ts";
import type { Act } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const LIMIT = { rate: "1/h", onOutage: "closed" } as const;
const change: Act = (q, name) => q.limit(name, LIMIT).allow("ann");
const DAILY = { rate: "1/d", onOutage: "closed" } as const;

export const limitProfile: Profile = {
  introduction: {
    guide: "rate-limit",
    afterLoss: "it may admit more than the rate",
    example: `const call = await q.limit("api", { rate: "100/min", onOutage: "open" }).allow("ann");
if (!call.ok) console.log("try again in", call.retryAfterMs);`,
  },
  withOptions: (q) => [
    [q, "limit:a"],
    [
      q.limit("m", { rate: "9/s", onOutage: "open" }),
      "allow:k reserve:k wait:k reset:k get:k follow:k list explain watch",
    ],
  ],
  change,
  streams: {
    follow: [() => {}, (q) => q.limit("a", LIMIT).follow("ann"), change],
  },
  filler: {
    size: {
      item: "a key",
      bytes: 190,
      keptUntil:
        "its full allowance is back, and for a token bucket one period after its last call",
    },
    add: async (q, id) => {
      const result = await q.limit("api", { rate: "3/min", onOutage: "closed" }).allow(id);
      // A limit reports a full store as an outage.
      if (!result.ok && result.reason === "outage")
        throw fail("QUOTA", { object: "limit", what: result.why, remedy: "" });
      assert.ok(result.ok, JSON.stringify(result));
    },
  },
  sample: {
    write: (q, name) => q.limit(name, DAILY).allow("ann"),
    async check(q, name) {
      assert.equal((await q.limit(name, DAILY).allow("ann")).ok, false);
      assert.equal((await q.limit(name, DAILY).allow("bob")).ok, true);
    },
  },
};
