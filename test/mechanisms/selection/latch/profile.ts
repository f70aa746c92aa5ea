/** Describes `q.latch` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Profile } from "../../profile.ts";

export const latchProfile: Profile = {
  introduction: {
    afterLoss: "a countdown may be missing, so an open latch may close again",
    example: `const warm = q.latch("warm", { count: 2 });
await warm.countDown();
console.log((await warm.wait({ waitMs: 1_000 })).ok);`,
  },
  withOptions: (q) => [
    [q, "latch:a"],
    [q.latch("l", { count: 1 }), "countDown wait count delete watch explain"],
  ],
  change: (q, name) => q.latch(name, { count: 9 }).countDown(),
  waits: {
    wait: [
      async (q) => () => q.latch("a", { count: 1 }).countDown(),
      (q, options) => q.latch("a", { count: 1 }).wait(options),
    ],
  },
  filler: {
    size: { item: "a latch", bytes: 170, keptUntil: "you delete it" },
    add: (q, id) => q.latch(id, { count: 2 }).countDown(),
    remove: async (q, id) => (await q.latch(id, { count: 2 }).delete()).ok,
  },
  sample: {
    write: (q, name) => q.latch(name, { count: 2 }).countDown(),
    async check(q, name) {
      await q.latch(name, { count: 2 }).countDown();
      assert.equal((await q.latch(name, { count: 2 }).wait({ waitMs: 0 })).ok, true);
    },
  },
};
