/** Describes `q.guard` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Profile } from "../../profile.ts";

export const guardProfile: Profile = {
  introduction: {
    guide: "guards",
    afterLoss: "it may admit a token that it had refused",
    example: `await q.lock("report").run((held) => q.guard("report").admit(held));`,
  },
  withOptions: (q) => [[q.guard("g"), "admit:owner last delete watch"]],
  change: (q, name) => q.guard(name).admit({ token: 1, holder: "ann" }),
  filler: {
    size: { item: "a guard", bytes: 180, keptUntil: "you delete it" },
    add: (q, id) => q.guard(id).admit({ token: 1, holder: "a" }),
    remove: async (q, id) => (await q.guard(id).delete()).ok,
  },
  sample: {
    write: (q, name) => q.guard(name).admit({ token: 7, key: "ann" }),
    async check(q, name) {
      await assert.rejects(q.guard(name).admit({ token: 6, key: "bob" }), { code: "STALE_TOKEN" });
      await q.guard(name).admit({ token: 8, key: "bob" });
    },
  },
};
