/** Describes `q.rwlock` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { holding } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

export const rwlockProfile: Profile = {
  introduction: {
    guide: "locks",
    afterLoss: "a writer may run beside other holders",
    example: `await q.rwlock("catalogue").run(() => console.log("reading"), { mode: "read" });`,
  },
  withOptions: (q) => [
    [q, "rwlock:a"],
    [q.rwlock("w"), "tryAcquire acquire tryRun:work run:work explain watch"],
  ],
  change: (q, name) => q.rwlock(name).acquire(),
  waits: {
    acquire: [
      holding((q) => q.rwlock("a").acquire()),
      (q, options) => q.rwlock("a").acquire({ ...options, mode: "read" }),
    ],
  },
  filler: {
    size: { item: "a holder or waiter", bytes: 290, keptUntil: "it releases, or its session ends" },
    isLock: true,
    add: (q, id) => q.rwlock(id).tryAcquire({ mode: "read" }),
  },
  sample: {
    write: (q, name) => q.rwlock(name).acquire({ mode: "read" }),
    async check(q, name) {
      assert.equal((await q.rwlock(name).tryAcquire({ mode: "write" })).ok, false);
      assert.equal((await q.rwlock(name).tryAcquire({ mode: "read" })).ok, true);
    },
  },
};
