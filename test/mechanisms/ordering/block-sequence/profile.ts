/** Describes `q.blockSequence` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf } from "../../../store/capacity/fillers.ts";
import type { Profile } from "../../profile.ts";

export const blockSequenceProfile: Profile = {
  introduction: {
    guide: "sequences",
    afterLoss: "a number may be returned twice",
    example: `const id = await q.blockSequence("orders").next();`,
  },
  withOptions: (q) => [
    [q, "blockSequence:a"],
    [q.blockSequence("s"), "next reserve:1 delete explain watch"],
  ],
  change: (q, name) => q.blockSequence(name).next(),
  filler: {
    size: { item: "a sequence", bytes: 180, keptUntil: "you delete it" },
    add: (q, id) => q.blockSequence(id).next(),
    finish: async (q) => assert.ok((await q.blockSequence(idOf(0)).reserve(1_000_000)).ok),
    remove: async (q, id) => (await q.blockSequence(id).delete()).ok,
  },
  sample: {
    write: (q, name) => q.blockSequence(name).next(),
    check: async (q, name) => assert.equal(await q.blockSequence(name).next(), 1_001),
  },
};
