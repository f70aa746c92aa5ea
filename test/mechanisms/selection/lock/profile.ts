/** Describes `q.lock` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { DAY_MS, HOUR_MS } from "../../../system/releases/samples.ts";
import { holding } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const locked = holding((q) => q.lock("a").acquire());

export const lockProfile: Profile = {
  introduction: {
    guide: "locks",
    afterLoss: "two processes may hold it at once",
    example: `const report = await q.lock("report").tryRun(({ token }) => \`built with token \${token}\`);
console.log(report.ok ? report.value : report.why);`,
  },
  withOptions: async (q) => [
    [q, "lock:a"],
    [q.lock("a"), "tryAcquire acquire tryRun:work run:work explain watch"],
    [q.lock("a"), "revoke lease extendLease:1:1 releaseLease:1"],
    [await q.lock("held").acquire(), "handover"],
  ],
  change: (q, name) => q.lock(name).acquire(),
  waits: {
    acquire: [locked, (q, options) => q.lock("a").acquire(options)],
    tryRun: [locked, (q, options) => q.lock("a").tryRun(() => 1, { ...options, waitMs: 600_000 })],
  },
  filler: {
    size: { item: "a holder or waiter", bytes: 270, keptUntil: "it releases, or its session ends" },
    isLock: true,
    add: (q, id) => q.lock(id).tryAcquire(),
  },
  sample: {
    async write(q, name) {
      await q.lock(name).acquire();
      await q.lock("leased for an hour").lease({ ttlMs: HOUR_MS });
      await q.lock("leased for a day").lease({ ttlMs: DAY_MS });
    },
    async check(q, name) {
      assert.equal((await q.lock(name).tryAcquire()).ok, false);
      assert.equal((await q.lock("leased for an hour").tryAcquire()).ok, true);
      assert.equal((await q.lock("leased for a day").tryAcquire()).ok, false);
    },
  },
};
