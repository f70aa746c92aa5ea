/** Describes `q.locks` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { holding } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const locked = holding((q) => q.lock("a").acquire());

export const locksProfile: Profile = {
  introduction: {
    guide: "locks",
    afterLoss: "two processes may hold one name at once",
    example: `await q.locks(["account/ann", "account/bob"]).run(() => console.log("moving money"));`,
  },
  withOptions: (q) => [
    [q, "locks:a"],
    [q.locks(["a"]), "tryAcquire acquire tryRun:work run:work explain"],
  ],
  waits: {
    acquire: [locked, (q, options) => q.locks(["a", "b"]).acquire(options)],
  },
  filler: {
    size: {
      item: "a holder of two locks",
      bytes: 750,
      keptUntil: "it releases, or its session ends",
    },
    isLock: true,
    add: (q, id) => q.locks([`${id}a`, `${id}b`]).tryAcquire(),
  },
  sample: {
    write: (q) => q.locks(["left", "right"]).acquire(),
    check: async (q) => assert.equal((await q.locks(["right", "free"]).tryAcquire()).ok, false),
  },
};
