/** Describes `q.shards` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf } from "../../../store/capacity/fillers.ts";
import { leaveWaiting } from "../../../support/shorthands.ts";
import { eventually } from "../../../system/releases/samples.ts";
import { CALLBACK, type Member } from "../../handlers/owners.ts";
import type { Profile } from "../../profile.ts";

let lastAddress = 0;

export const shardsProfile: Profile = {
  introduction: {
    guide: "shards",
    afterLoss: "a key may have two owners",
    example: `const carts = q.shards("carts", { by: "hash", count: 8 });
carts.work(({ serve }) => serve(), { address: "10.0.0.4:8080" });
console.log((await carts.router()).route("ann"));`,
  },
  withOptions: (q) => [
    [q, "shards:a"],
    [q.shards("h", { by: "hash" }), "work:work router create split:1 merge:1:1 move:1 unpin:1"],
    [q.shards("h"), "drain:a undrain:a locate:k list delete watch explain"],
  ],
  change: (q, name) => q.shards(name, { by: "hash" }).create(),
  filler: {
    size: {
      item: "a map of 16 shards without members. Each served shard adds about 200",
      bytes: 690,
      keptUntil: "you delete it",
    },
    add: (q, id) => q.shards(id, { by: "hash" }).create(),
    finish: async (q) => assert.ok((await q.shards(idOf(0)).split(1)).ok),
    remove: async (q, id) => (await q.shards(id).delete()).ok,
  },
  sample: {
    async write(q, name) {
      const shards = q.shards(name, { by: "hash", count: 2 });
      leaveWaiting(shards.work(({ serve }) => serve(), { address: "a" }).done);
      await eventually(async () => (await shards.explain()).serving === 2);
      await shards.move(1, { to: "a" });
      await shards.split(1);
      await eventually(async () => (await shards.explain()).serving === 3);
    },
    async check(q, name) {
      const { id, address, pinnedTo } = (await q.shards(name).locate("ann")) ?? {};
      assert.deepEqual([id, address, pinnedTo], [4, "a", "a"]);
      assert.deepEqual(await q.shards(name).merge(3, 4), { ok: true, id: 5 });
    },
  },
  owner: {
    ...CALLBACK,
    join: (q, code, options) => {
      const address = `member-${++lastAddress}`;
      const owner = q.shards("it", { by: "key" }).work(
        async (owned) => {
          await code(owned);
          await owned.serve();
        },
        { ...options, address },
      );
      const outcome: Member["outcome"] = async (other) => {
        const { address: routedTo, epoch = 0 } = (await other.shards("it").locate("k")) ?? {};
        return routedTo === address && owner.check({ key: "k", epoch }).ok ? "served" : undefined;
      };
      return { done: owner.done, outcome };
    },
  },
};
