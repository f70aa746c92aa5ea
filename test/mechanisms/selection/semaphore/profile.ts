/** Describes `q.semaphore` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { holding } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

export const semaphoreProfile: Profile = {
  introduction: {
    guide: "locks",
    afterLoss: "it may have more holders than permits",
    example: `await q.semaphore("exports", { permits: 4 }).run(() => console.log("one of four"));`,
  },
  withOptions: (q) => [
    [q, "semaphore:a"],
    [q.semaphore("s", { permits: 2 }), "tryAcquire acquire tryRun:work run:work explain watch"],
  ],
  change: (q, name) => q.semaphore(name, { permits: 1 }).acquire(),
  waits: {
    acquire: [
      holding((q) => q.semaphore("a", { permits: 1 }).acquire()),
      (q, options) => q.semaphore("a", { permits: 1 }).acquire(options),
    ],
  },
  filler: {
    size: {
      item: "a semaphore with one holder",
      bytes: 450,
      keptUntil: "it releases, or its session ends",
    },
    isLock: true,
    add: (q, id) => q.semaphore(id, { permits: 2 }).tryAcquire(),
    reuse: (q, id) => q.semaphore(id, { permits: 2 }).run(() => {}),
  },
  sample: {
    write: (q, name) => q.semaphore(name, { permits: 2 }).acquire(),
    async check(q, name) {
      assert.equal((await q.semaphore(name, { permits: 2 }).tryAcquire()).ok, true);
      assert.equal((await q.semaphore(name, { permits: 2 }).tryAcquire()).ok, false);
    },
  },
};
