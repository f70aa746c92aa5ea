/** Mistakes that are refused before any SQL is sent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import pg from "pg";
import { connect } from "../../../../src/sdk/index.ts";
import { guardedRow } from "../../../../src/sdk/postgres.ts";

const owner = { token: 1, holder: "a" };

test("[UTX-2] a call with tx: undefined does not run outside the transaction", async () => {
  await using q = await connect("memory:");
  const tx = undefined as never;
  const once = q.once("a", { keepMs: 1_000, onUnknown: "rerun" });
  const calls = [
    () => q.queue("a").add(1, { tx }),
    () => q.outbox("a").publish(1, { tx }),
    () => q.guard("a").admit(owner, { tx }),
    () => q.inventory("a").confirm("hold", { key: "payment", tx }),
    () => once.run("key", () => assert.fail("the work ran"), { tx }),
  ];
  for (const call of calls)
    await assert.rejects(call, { code: "INVALID", message: /tx is undefined/ });
});

test("once without options names both that it needs", async () => {
  await using q = await connect("memory:");
  assert.throws(() => q.once("a", undefined as never), /needs keepMs and onUnknown/);
});

test("[RES-2] a guarded row names the column of its key that is undefined", () => {
  const options = { table: "reports", key: { tenant: 1, id: undefined }, owner };
  assert.throws(() => guardedRow(new pg.Pool(), options), /key\.id is undefined/);
});
