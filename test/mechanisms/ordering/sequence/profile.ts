/** Describes `q.sequence` to the suites that test every primitive. */
import assert from "node:assert/strict";
import { idOf } from "../../../store/capacity/fillers.ts";
import type { Profile } from "../../profile.ts";

export const sequenceProfile: Profile = {
  introduction: {
    guide: "sequences",
    afterLoss: "a number may be issued twice",
    example: `const { number } = await q.sequence("invoices").next("order-7");`,
  },
  withOptions: (q) => [
    [q, "sequence:a"],
    [q.sequence("s"), "next:k get:k list trim:1 delete explain watch"],
  ],
  change: (q, name) => q.sequence(name).next("k"),
  filler: {
    size: { item: "a number", bytes: 400, keptUntil: "you trim it" },
    add: (q, id) => q.sequence("invoices").next(id),
    finish: async (q, { length }) => {
      assert.equal((await q.sequence("invoices").next(idOf(0))).duplicate, true);
      assert.equal(await q.sequence("invoices").trim(length), length);
    },
  },
  sample: {
    write: (q, name) => q.sequence(name).next("first", { data: "invoice" }),
    async check(q, name) {
      assert.equal((await q.sequence(name).next("second")).number, 2);
      assert.equal((await q.sequence(name).get("first"))?.data, "invoice");
    },
  },
};
