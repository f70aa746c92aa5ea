/** Describes `q.group` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { KEEP_MS } from "../../../store/capacity/fillers.ts";
import { DAY_MS, eventually, HOUR_MS } from "../../../system/releases/samples.ts";
import { CALLBACK, type Code, type Member } from "../../handlers/owners.ts";
import type { Profile } from "../../profile.ts";
import { untilAborted } from "./ledger.ts";

export const groupProfile: Profile = {
  introduction: {
    guide: "groups",
    afterLoss: "a partition may have two owners",
    example: `import { once } from "node:events";

q.group("pollers", { partitions: 4 }).work(async ({ partition, signal }) => {
  console.log("this process owns", partition);
  await once(signal, "abort");
});`,
  },
  withOptions: (q) => [
    [q, "group:a"],
    [q.group("g", { partitions: 1 }), "lease extendLease:a:1 releaseLease:a explain watch"],
  ],
  change: (q, name) => q.group(name, { partitions: 2 }).lease({ ttlMs: 600_000 }),
  filler: {
    size: {
      item: "a member with one partition",
      bytes: 720,
      keptUntil: "it leaves, or its session or lease ends",
    },
    isLock: true,
    add: (q, id) => q.group(id, { partitions: 1 }).lease({ ttlMs: KEEP_MS }),
  },
  sample: {
    async write(q, name) {
      const members = q.group(name, { partitions: 4 });
      await members.lease({ ttlMs: DAY_MS, label: "for a day" });
      await members.lease({ ttlMs: HOUR_MS, label: "for an hour" });
    },
    async check(q, name) {
      const members = q.group(name, { partitions: 4 });
      await eventually(async () => (await members.explain()).members.length === 1);
      const {
        assignment,
        members: [{ id } = assert.fail()],
      } = await members.explain();
      assert.deepEqual((await members.lease({ ttlMs: HOUR_MS })).owned, []);
      const extended = await members.extendLease(id, HOUR_MS);
      assert.ok(extended.ok);
      assert.deepEqual(
        [...extended.owned, ...extended.revoked].map(({ token }) => token),
        assignment.map(({ token }) => token),
      );
      assert.equal(extended.revoked.length, 2);
    },
  },
  owner: {
    ...CALLBACK,
    join: (q, code, options) => {
      let serving: Parameters<Code>[0];
      const { done } = q.group("it", { partitions: 1 }).work(async (owned) => {
        await code(owned);
        serving = owned;
        await untilAborted(owned.signal);
      }, options);
      const outcome: Member["outcome"] = async (other) => {
        const [{ token } = {}] = (await other.group("it").explain()).assignment;
        return serving?.signal.aborted === false && serving.token === token ? "served" : undefined;
      };
      return { done, outcome };
    },
  },
};
