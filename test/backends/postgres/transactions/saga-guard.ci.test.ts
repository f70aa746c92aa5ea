/** Tests the saga guard inside users' transactions, and its guide, on a real PostgreSQL server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { reasonOf } from "../../../support/shorthands.ts";
import type { SagaGuardHandle } from "../../../../src/sdk/index.ts";
import { fails } from "../../../mechanisms/agreement/saga/fixture.ts";
import { Recipe } from "../../../docs/guide/recipe.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";
import { withPg } from "./libraries.ts";
import { freePort } from "../../../support/free-ports.ts";

const never = (): never => assert.fail("this function must not run");

describe("a saga guard with tx", { skip: postgresMissing, timeout: 120_000 }, () => {
  let fixture: Fixture;
  let guard: SagaGuardHandle;
  before(async () => {
    fixture = await openFixture();
    guard = fixture.q.sagaGuard("notes", { keepMs: 600_000 });
  });
  after(() => fixture.close());

  for (const [end, expected] of [
    ["commit", ["charge"]],
    ["rollback", []],
  ] as const)
    test(`[SAG-32] [SAG-36] a compensation waits for the ${end} of its step`, async () => {
      await using step = await fixture.begin();
      await using undo = await fixture.begin();
      await guard.run(end, () => "charge", { tx: step });
      const seen: unknown[] = [];
      const undone = guard.compensate(end, ({ result }) => seen.push(result), { tx: undo });
      await fixture.untilBlocked();
      await step.query(end);
      await undone;
      await step.query("begin");
      const late = guard.run(end, never, { tx: step });
      await fixture.untilBlocked();
      await undo.query("commit");
      assert.equal(reasonOf(await late), "compensated");
      assert.deepEqual(seen, expected);
    });

  test("[SAG-36] a step or compensation that throws leaves nothing, and runs again", async () => {
    await using db = withPg(fixture.url);
    const send = (action: "run" | "compensate", last = (): void => {}): Promise<unknown> =>
      db.transaction<unknown>((tx, sql) => {
        const note = async (): Promise<void> => (
          await sql(`insert into notes values ('${action}')`),
          last()
        );
        return guard[action]("k", note, { tx });
      });
    for (const action of ["run", "compensate"] as const) {
      await assert.rejects(send(action, fails), /no/);
      const results = [await send(action), await send(action)] as { duplicate: boolean }[];
      assert.deepEqual(
        results.map(({ duplicate }) => duplicate),
        [false, true],
      );
      assert.equal(await fixture.countNotes(action), 1);
    }
  });

  test("[SAG-36] a rollback during a compensation undoes no step that never began", async () => {
    await using tx = await fixture.begin();
    await guard.compensate("first", never, { tx });
    let undone = 0;
    for (let statements = 0; statements < 8; statements++) {
      const ended = Promise.allSettled([
        guard.compensate(`cut ${statements}`, () => undone++, { tx }),
      ]);
      for (let sent = 0; sent < statements; sent++) await tx.query("select 1");
      await Promise.all([tx.query("rollback"), tx.query("begin")]);
      await ended;
    }
    assert.equal(undone, 0);
  });

  test("[SAG-36] a step with an old snapshot fails instead of missing its compensation", async () => {
    await using step = await fixture.begin("isolation level repeatable read");
    await step.query("select from notes");
    await using db = withPg(fixture.url);
    await db.transaction((tx) => guard.compensate("old", never, { tx }));
    await assert.rejects(guard.run("old", never, { tx: step }), /could not serialize/);
  });

  test("[SAG-36] a call without tx sees a step that has run with tx", async () => {
    await using tx = await fixture.begin();
    await guard.run("mixed", () => "charged", { tx });
    const undone: unknown[] = [];
    const compensating = guard.compensate("mixed", ({ result }) => void undone.push(result));
    await tx.query("commit");
    await compensating;
    assert.deepEqual(undone, ["charged"]);
  });

  test("[SAG-31] the bank of the guide keeps its balance in any order of charges and refunds", async () => {
    using recipe = new Recipe("saga");
    await fixture.admin.query("create table accounts as select 'ann' as id, 1000 as cents");
    const bank = recipe.run("bank.ts", {
      DATABASE_URL: fixture.url,
      PORT: String(await freePort()),
    });
    await bank.waitForOutput("\n");
    const port = /listening on (\d+)/.exec(bank.output())?.[1] ?? assert.fail(bank.output());
    const log: string[] = [];
    for (const request of [
      "charge a",
      "charge a",
      "refund a",
      "refund a",
      "refund b",
      "charge b",
    ]) {
      const [path, key = ""] = request.split(" ");
      const headers = { "content-type": "application/json", "idempotency-key": key };
      const body = JSON.stringify({ account: "ann", cents: 500 });
      const { status } = await fetch(`http://127.0.0.1:${port}/${path}`, {
        method: "POST",
        headers,
        body,
      });
      const { rows } = await fixture.admin.query("select cents from accounts");
      log.push(`${status} ${rows[0].cents}`);
    }
    bank.child.kill("SIGKILL");
    await bank.waitForExit(null);
    assert.deepEqual(log, ["200 500", "200 500", "200 1000", "200 1000", "200 1000", "409 1000"]);
  });
});
