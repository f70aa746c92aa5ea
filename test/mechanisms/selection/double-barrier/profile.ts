/** Describes `q.doubleBarrier` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { started } from "../../../store/capacity/fillers.ts";
import { leaveWaiting } from "../../../support/shorthands.ts";
import { untilStored } from "../../../system/releases/samples.ts";
import type { Profile } from "../../profile.ts";

const PARTIES = { parties: 2 };

export const doubleBarrierProfile: Profile = {
  introduction: {
    afterLoss: "an entry may be missing, so some parties continue without the others",
    example: `const entry = await q.doubleBarrier("batch", { parties: 3 }).enter({ waitMs: 1_000 });
if (entry.ok) await entry.leave();`,
  },
  withOptions: async (q) => [
    [q, "doubleBarrier:a"],
    [q.doubleBarrier("d", { parties: 1 }), "enter watch"],
    [await q.doubleBarrier("d", { parties: 1 }).enter(), "leave"],
  ],
  change: (q, name) => leaveWaiting(q.doubleBarrier(name, { parties: 2 }).enter()),
  waits: {
    enter: [
      async (q) => () => q.doubleBarrier("a", { parties: 2 }).enter(),
      (q, options) => q.doubleBarrier("a", { parties: 2 }).enter(options),
    ],
  },
  filler: {
    size: {
      item: "a barrier with one party",
      bytes: 500,
      keptUntil: "about 200 of these stay until you delete its keys",
    },
    add: (q, id, clock) =>
      started(q, clock, `double-barrier/${id}/state`, (options) =>
        q.doubleBarrier(id, { parties: 2 }).enter(options),
      ),
    remove: async (q, id) => (await q.kv.delete(`double-barrier/${id}/state`)).ok,
  },
  sample: {
    async write(q, name) {
      leaveWaiting(q.doubleBarrier(name, PARTIES).enter());
      await untilStored(q, `double-barrier/${name}/at/`);
    },
    check: async (q, name) => assert.ok((await q.doubleBarrier(name, PARTIES).enter()).ok),
  },
};
