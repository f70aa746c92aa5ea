/** Describes `q.config` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf } from "../../../store/capacity/fillers.ts";
import type { Act } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const change: Act = (q, name) => q.config(name).set(1);

export const configProfile: Profile = {
  introduction: {
    guide: "config",
    afterLoss: "an earlier value may return",
    example: `const flags = q.config("flags", { default: { checkout: false } });
await flags.set({ checkout: true });
await using live = await flags.follow();
console.log(live.value.checkout);`,
  },
  withOptions: (q) => [
    [q, "config:a"],
    [q.config("c"), "get set:1 rollback:1 history follow delete watch explain"],
  ],
  change,
  streams: {
    follow: [
      () => {},
      async function* (q) {
        await using live = await q.config("a").follow();
        yield* live;
      },
      change,
    ],
  },
  filler: {
    size: {
      item: "a version",
      bytes: 240,
      keptUntil: "50 newer versions exist, or you delete the config",
    },
    add: (q, id) => q.config(id).set(0),
    finish: async (q) => assert.ok((await q.config(idOf(0)).set("x".repeat(1_000))).ok),
    remove: async (q, id) => (await q.config(id).delete()).ok,
  },
  sample: {
    async write(q, name) {
      for (const value of ["first", "second"]) await q.config(name).set(value);
    },
    async check(q, name) {
      const revisions = [];
      for await (const { revision } of q.config(name).history()) revisions.push(revision);
      const [ifRevision = 0, first = 0] = revisions;
      assert.ok((await q.config(name).rollback(first, { ifRevision })).ok);
      assert.equal((await q.config(name).get()).value, "first");
    },
  },
};
