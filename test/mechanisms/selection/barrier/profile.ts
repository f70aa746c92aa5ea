/** Describes `q.barrier` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf, started } from "../../../store/capacity/fillers.ts";
import { leaveWaiting } from "../../../support/shorthands.ts";
import { untilStored } from "../../../system/releases/samples.ts";
import type { Profile } from "../../profile.ts";

const PARTIES = { parties: 2 };

export const barrierProfile: Profile = {
  introduction: {
    afterLoss:
      "an arrival or a completed round may be missing, so some parties continue without the others",
    example: `const all = await q.barrier("start", { parties: 3 }).arrive({ waitMs: 1_000 });
if (!all.ok) console.log(all.why);`,
  },
  withOptions: (q) => [
    [q, "barrier:a"],
    [q.barrier("b", { parties: 1 }), "arrive watch explain"],
  ],
  change: (q, name) => leaveWaiting(q.barrier(name, { parties: 2 }).arrive()),
  waits: {
    arrive: [
      async (q) => () => q.barrier("a", { parties: 2 }).arrive(),
      (q, options) => q.barrier("a", { parties: 2 }).arrive(options),
    ],
  },
  filler: {
    size: {
      item: "a barrier with one party",
      bytes: 500,
      keptUntil: "about 200 of these stay until you delete its keys",
    },
    add: (q, id, clock) =>
      started(q, clock, `barrier/${id}/state`, (options) =>
        q.barrier(id, { parties: 2 }).arrive(options),
      ),
    finish: async (q) => assert.ok((await q.barrier(idOf(0), { parties: 2 }).arrive()).ok),
    remove: async (q, id) => (await q.kv.delete(`barrier/${id}/state`)).ok,
  },
  sample: {
    async write(q, name) {
      leaveWaiting(q.barrier(name, PARTIES).arrive());
      await untilStored(q, `barrier/${name}/at/`);
    },
    check: async (q, name) => assert.ok((await q.barrier(name, PARTIES).arrive()).ok),
  },
};
