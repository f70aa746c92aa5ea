/** Describes `q.counter` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf } from "../../../store/capacity/fillers.ts";
import type { Profile } from "../../profile.ts";

export const counterProfile: Profile = {
  introduction: {
    afterLoss: "an addition may be missing, so more additions than the bounds allow may succeed",
    example: `const seat = await q.counter("seats", { max: 100 }).add(1);
console.log(seat.ok ? seat.value : seat.why);`,
  },
  withOptions: (q) => [
    [q, "counter:a"],
    [q.counter("c"), "add:1 get reset watch explain"],
  ],
  change: (q, name) => q.counter(name).add(1),
  filler: {
    size: { item: "a counter", bytes: 170, keptUntil: "it is 0" },
    add: (q, id) => q.counter(id).add(9),
    finish: async (q) => assert.equal((await q.counter(idOf(0)).add(1_000)).ok, true),
    remove: async (q, id) => (await q.counter(id).reset()) >= 9,
  },
  sample: {
    write: (q, name) => q.counter(name).add(41),
    check: async (q, name) => assert.equal((await q.counter(name).add(1)).value, 42),
  },
};
