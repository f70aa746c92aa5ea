/** Describes `q.registry` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { KEEP_MS } from "../../../store/capacity/fillers.ts";
import { DAY_MS, eventually, HOUR_MS } from "../../../system/releases/samples.ts";
import type { Act } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const change: Act = (q, name) => q.registry(name).join({ address: "ann" });

export const registryProfile: Profile = {
  introduction: {
    guide: "registry",
    afterLoss: "a view may be out of date, and an epoch may be used again",
    example: `await using me = await q.registry("search").join({ address: "10.0.0.4:8080" });
console.log((await q.registry("search").view()).members);`,
  },
  withOptions: async (q) => [
    [q, "registry:a"],
    [q.registry("r"), "join lease releaseLease:a view views list delete explain watch"],
    [await q.registry("r").join({ address: "a" }), "update"],
  ],
  change,
  streams: {
    views: [() => {}, (q) => q.registry("a").views(), change],
  },
  filler: {
    size: {
      item: "a member with a deadline. One with a session takes about 300",
      bytes: 750,
      keptUntil: "its deadline or its session ends. 170 bytes stay until you delete the registry",
    },
    isLock: true,
    add: (q, id) => q.registry("search").lease({ address: id, ttlMs: KEEP_MS }),
  },
  sample: {
    async write(q, name) {
      await q.registry(name).join({ address: "joined", meta: { zone: "a" } });
      await q.registry(name).lease({ address: "for an hour", ttlMs: HOUR_MS });
      await q.registry(name).lease({ address: "for a day", ttlMs: DAY_MS });
    },
    async check(q, name) {
      await eventually(async () => (await q.registry(name).view()).members.length === 2);
      const { members } = await q.registry(name).view();
      const found = members.map(({ address, meta }) => [address, meta]);
      assert.deepEqual(found, [
        ["for a day", undefined],
        ["joined", { zone: "a" }],
      ]);
    },
  },
};
