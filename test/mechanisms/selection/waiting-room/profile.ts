/** Describes `q.waitingRoom` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf, KEEP_MS } from "../../../store/capacity/fillers.ts";
import { DAY_MS } from "../../../system/releases/samples.ts";
import type { Profile } from "../../profile.ts";

const ROOM = { admit: "1/s", inside: 1 } as const;
const BRIEF = { admit: "1/s", inside: 1, stayMs: KEEP_MS, awayMs: KEEP_MS } as const;
const FOR_A_DAY = { admit: "100/s", inside: 1, stayMs: DAY_MS } as const;

export const waitingRoomProfile: Profile = {
  introduction: {
    guide: "sell-tickets",
    afterLoss: "visitors may lose their places, and too many may be inside",
    example: `const place = await q.waitingRoom("sale", { admit: "10/s", inside: 500 }).enter("ann");
console.log(place.ok ? "come in" : place.why);`,
  },
  withOptions: (q) => [
    [q, "waitingRoom:a"],
    [q.waitingRoom("r", { admit: "1/s", inside: 1 }), "enter:v leave:v explain watch"],
  ],
  change: (q, name) => q.waitingRoom(name, ROOM).enter("ann"),
  filler: {
    size: {
      item: "a visitor",
      bytes: 550,
      keptUntil: "the visitor leaves, or `awayMs` or `stayMs` has passed",
    },
    add: (q, id) => q.waitingRoom("sale", BRIEF).enter(id),
    finish: async (q) => {
      await q.waitingRoom("sale", BRIEF).enter(idOf(2));
      assert.ok((await q.waitingRoom("sale", BRIEF).leave(idOf(1))).ok);
    },
  },
  sample: {
    write: (q, name) => q.waitingRoom(name, FOR_A_DAY).enter("ann"),
    async check(q, name) {
      const room = q.waitingRoom(name, FOR_A_DAY);
      assert.equal((await room.enter("bob")).ok, false);
      assert.equal((await room.enter("ann")).ok, true);
    },
  },
};
