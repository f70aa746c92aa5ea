/** Tests that invalid arguments are rejected before any SQL is sent. */
import assert from "node:assert/strict";
import { test } from "node:test";
import pg from "pg";
import { connect } from "../../../../src/sdk/index.ts";
import { guardedRow } from "../../../../src/sdk/postgres.ts";

const owner = { token: 1, holder: "a" };

test("[UTX-2] a call with tx: undefined is rejected with INVALID", async () => {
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

test("[INPUT-1] a job that the queue would refuse after the commit is rejected at once", async () => {
  await using q = await connect("memory:");
  const adding = q.queue("a").add(1, { id: "a", replace: null as never, tx: new pg.Client() });
  await assert.rejects(adding, {
    code: "INVALID",
    message: /replace is null\. Give true or false/,
  });
});

test("once() without options throws an error that names both required options", async () => {
  await using q = await connect("memory:");
  assert.throws(() => q.once("a", undefined as never), /needs keepMs and onUnknown/);
});

test("[RES-2] guardedRow() rejects an undefined key column and names it", () => {
  const options = { table: "reports", key: { tenant: 1, id: undefined }, owner };
  assert.throws(() => guardedRow(new pg.Pool(), options), /key\.id is undefined/);
});
