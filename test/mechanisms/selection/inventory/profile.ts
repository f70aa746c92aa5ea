/** Describes `q.inventory` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf, KEEP_MS } from "../../../store/capacity/fillers.ts";
import { HOUR_MS } from "../../../system/releases/samples.ts";
import type { Act } from "../../outages.ts";
import type { Profile } from "../../profile.ts";

const change: Act = (q, name) => q.inventory(name).stock(["A1"]);
const SEATS = { holdMs: KEEP_MS, keepMs: KEEP_MS };

export const inventoryProfile: Profile = {
  introduction: {
    guide: "sell-tickets",
    afterLoss: "a unit may be sold twice",
    example: `const concert = q.inventory("concert");
await concert.stock(["A1", "A2"]);
const hold = await concert.hold(["A1"], { for: "ann" });
if (hold.ok) await concert.confirm(hold.id, { key: "payment-1" });`,
  },
  withOptions: (q) => [
    [q, "inventory:a"],
    [q.inventory("i"), "stock:1 withdraw:1 hold:1 extend:a confirm:a void:a restock:a get:a"],
    [q.inventory("i"), "list units watchUnits explain explain:a watch delete"],
  ],
  change,
  streams: {
    watchUnits: [() => {}, (q) => q.inventory("a").watchUnits(), change],
  },
  waits: {
    hold: [
      async (q) => {
        await q.inventory("a").stock(["A1"]);
        const hold = await q.inventory("a").hold(["A1"], { for: "ann", holdMs: 600_000 });
        assert.ok(hold.ok);
        return () => q.inventory("a").void(hold.id);
      },
      (q, options) => q.inventory("a").hold(["A1"], { for: "bob", waitMs: 600_000, ...options }),
    ],
  },
  filler: {
    size: {
      item: "a hold",
      bytes: 730,
      keptUntil: "`keepMs` after it ended. A sale stays until you delete the inventory",
    },
    add: async (q, id) => {
      const seats = q.inventory("seats", SEATS);
      if (id === idOf(0)) await seats.stock(1_000_000);
      else assert.ok((await seats.hold(1, { for: id, waitMs: 1_000 })).ok);
    },
    finish: async (q) => {
      const seats = q.inventory("seats", SEATS);
      const holds = [];
      for await (const { id } of seats.list({ state: "held", limit: 2 })) holds.push(id);
      const [sold = "", released = ""] = holds;
      assert.ok((await seats.confirm(sold, { key: "payment" })).ok);
      assert.ok((await seats.void(released)).ok);
    },
  },
  sample: {
    async write(q, name) {
      const seats = q.inventory(name, { holdMs: HOUR_MS });
      await seats.stock(["sold", "held"]);
      const hold = await seats.hold(["sold"], { for: "ann" });
      assert.ok(hold.ok);
      await seats.confirm(hold.id, { key: "payment" });
      await seats.hold(["held"], { for: "bob" });
    },
    async check(q, name) {
      assert.equal((await q.inventory(name).hold(["sold"], { for: "eve" })).ok, false);
      assert.equal((await q.inventory(name).hold(["held"], { for: "eve" })).ok, true);
    },
  },
};
