/** Describes `q.twoPhase` to the suites that test every primitive. */
import assert from "node:assert/strict";
import type { Profile } from "../../profile.ts";
import { failing, MemoryParticipant } from "./participant.ts";

export const twoPhaseProfile: Profile = {
  introduction: {
    guide: "two-phase-commit",
    afterLoss:
      "a decision may be missing, so a transaction stays prepared until an operator finishes it",
    example: `import pg from "pg";
import { postgresParticipant } from "quorate/postgres";

const orders = postgresParticipant(new pg.Pool({ database: "orders" }));
const stock = postgresParticipant(new pg.Pool({ database: "stock" }));
await q.twoPhase("checkout", { participants: { orders, stock } }).run({
  orders: (sql) => sql.query("insert into orders values (7)"),
  stock: (sql) => sql.query("update stock set units = units - 1"),
});`,
  },
  withOptions: (q) => [
    [q.twoPhase("t", { participants: { db: new MemoryParticipant() } }), "recover explain watch"],
  ],
  change: (q, name) =>
    q.twoPhase(name, { participants: { db: new MemoryParticipant() } }).run({ db: "" }),
  filler: {
    size: {
      item: "a transaction in doubt",
      bytes: 360,
      keptUntil: "every participant has its decision",
    },
    add: (q) => {
      const db = Object.assign(new MemoryParticipant(), { before: failing("commit") });
      return q.twoPhase("bank", { participants: { db } }).run({ db: "" });
    },
    finish: async (q, { length }) => {
      const bank = q.twoPhase("bank", { participants: { db: new MemoryParticipant() } });
      assert.deepEqual(await bank.recover(), { committed: length, aborted: 0 });
    },
  },
  sample: {
    async write(q, name) {
      const db = Object.assign(new MemoryParticipant(), { before: failing("commit") });
      await q.twoPhase(name, { participants: { db } }).run({ db: "" });
    },
    async check(q, name) {
      const bank = q.twoPhase(name, { participants: { db: new MemoryParticipant() } });
      assert.deepEqual(await bank.recover(), { committed: 1, aborted: 0 });
    },
  },
};
