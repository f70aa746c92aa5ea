/** Tests confirming an inventory hold in a user's transaction, on a real PostgreSQL server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { connect } from "../../../../src/sdk/index.ts";
import { reasonOf } from "../../../support/shorthands.ts";
import { audit, ok } from "../../../mechanisms/selection/inventory/audit.ts";
import { postgresMissing } from "../postgres-process.ts";
import { until } from "../../../support/until.ts";
import { openFixture, type Fixture } from "./fixture.ts";

describe(
  "confirming an inventory hold in a user's transaction",
  { skip: postgresMissing, timeout: 300_000 },
  () => {
    let fixture: Fixture;
    before(async () => void (fixture = await openFixture()));
    after(() => fixture.close());

    const createHold = async (name: string, holdMs?: number) => {
      const concert = fixture.q.namespace("hall").inventory(name);
      await concert.stock(["A1", "A2"]);
      const { id } = ok(await concert.hold(2, { for: "ann", holdMs }));
      const waitForState = (state: string): Promise<unknown> =>
        until(
          async () => (await concert.get(id))?.state === state,
          () => `the hold is not ${state}`,
        );
      return { concert, id, waitForState };
    };

    test("[INV-14] a commit completes the sale, and concurrent calls on the hold wait for it", async () => {
      const { concert, id } = await createHold("commit");
      await using tx = await fixture.begin();
      await using other = await fixture.begin();
      assert.deepEqual(ok(await concert.confirm(id, { key: "p", only: ["A2"], tx })).units, ["A2"]);
      const [again, voided] = [concert.confirm(id, { key: "p", tx: other }), concert.void(id)];
      await assert.rejects(concert.confirm(id, { key: "second", timeoutMs: 200 }), {
        code: "TIMEOUT",
      });
      assert.deepEqual(await audit(concert), [0, 2, 0]);
      await tx.query("commit");
      assert.equal(ok(await again).duplicate, true);
      assert.equal(reasonOf(await voided), "sold");
      assert.deepEqual(await audit(concert), [1, 0, 1]);
    });

    test("[INV-14] close waits for a confirmation behind another transaction", async () => {
      const { concert, id } = await createHold("close");
      await using tx = await fixture.begin();
      ok(await concert.confirm(id, { key: "p", tx }));
      const q = await connect(fixture.url);
      const retry = q.namespace("hall").inventory("close").confirm(id, { key: "p" });
      const closed = q.close();
      const early = await Promise.race([retry, setTimeout(500, "waits")]);
      await tx.query("rollback");
      assert.equal(early, "waits");
      assert.equal(ok(await retry).duplicate, false);
      await closed;
    });

    test("[INV-14] a signal ends the wait for another transaction", async () => {
      const { concert, id } = await createHold("abort");
      await using first = await fixture.begin();
      await using tx = await fixture.begin();
      ok(await concert.confirm(id, { key: "p", tx: first }));
      const signal = AbortSignal.timeout(200);
      await assert.rejects(concert.confirm(id, { key: "q", tx, signal }), { code: "ABORTED" });
    });

    test("[INV-14] after a rollback the same payment can confirm the hold", async () => {
      const { concert, id } = await createHold("rollback");
      await using tx = await fixture.begin();
      ok(await concert.confirm(id, { key: "p", only: 1, tx }));
      const retry = concert.confirm(id, { key: "p" });
      await tx.query("rollback");
      assert.equal(ok(await retry).duplicate, false);
      assert.deepEqual(await audit(concert), [0, 0, 2]);
    });

    test("[INV-14] an open transaction keeps a hold past its deadline until the connection is lost", async () => {
      const { concert, id, waitForState } = await createHold("lost", 1);
      await waitForState("expired");
      const tx = await fixture.begin();
      ok(await concert.confirm(id, { key: "p", onExpired: "retake", tx }));
      assert.equal(reasonOf(await concert.hold(["A1"], { for: "bob" })), "taken");
      assert.match((await concert.explain("A1")).summary, /until SQL transaction \d+ ends/);
      await tx.end();
      ok(await concert.hold(["A1"], { for: "bob", waitMs: 120_000 }));
      await using late = await fixture.begin();
      assert.equal(reasonOf(await concert.confirm(id, { key: "p", tx: late })), "expired");
    });

    test("[INV-14] a rollback to a savepoint undoes a confirmation, which can then be repeated", async () => {
      for (const isRepeated of [false, true]) {
        const { concert, id, waitForState } = await createHold(`savepoint ${isRepeated}`);
        await using tx = await fixture.begin();
        await tx.query("savepoint before");
        ok(await concert.confirm(id, { key: "p", only: 1, tx }));
        await tx.query("rollback to before");
        await assert.rejects(concert.confirm(id, { key: "p", tx }), { code: "INVALID" });
        if (isRepeated) ok(await concert.confirm(id, { key: "p", only: 1, tx }));
        await tx.query("commit");
        await waitForState(isRepeated ? "sold" : "held");
        assert.deepEqual(await audit(concert), isRepeated ? [1, 0, 1] : [0, 2, 0]);
      }
    });
  },
);
