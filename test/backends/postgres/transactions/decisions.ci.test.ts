/** Signals, cancellations and schedules commit with the user's rows. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { define, steps } from "../../../../src/sdk/index.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";

describe("decisions with tx", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  test("[UTX-28] a signal and a cancellation count only if the transaction commits", async () => {
    const [Order, stop] = [define.saga("approvals"), new AbortController()];
    const runs = fixture.q.saga(Order);
    const { done } = runs.work(steps(Order).signal("approval"), { signal: stop.signal });
    await runs.start(1, { id: "cancelled" });
    for (const end of ["rollback", "commit"]) {
      await using tx = await fixture.begin();
      await runs.start(1, { id: "approved", tx });
      assert.deepEqual(await runs.signal("approved", "approval", end, { tx }), {
        ok: true,
        duplicate: false,
      });
      assert.deepEqual(await runs.cancel("cancelled", { reason: end, tx }), {
        ok: true,
        duplicate: false,
      });
      await tx.query(end);
    }
    assert.deepEqual(await runs.result("approved"), { ok: true, results: { approval: "commit" } });
    assert.partialDeepStrictEqual(await runs.result("cancelled"), { error: "cancelled: commit" });

    await using tx = await fixture.begin();
    assert.deepEqual(await runs.signal("approved", "approval", "commit", { tx }), {
      ok: true,
      duplicate: true,
    });
    assert.partialDeepStrictEqual(await runs.signal("approved", "approval", 2, { tx }), {
      reason: "conflict",
    });
    assert.partialDeepStrictEqual(await runs.signal("cancelled", "approval", 2, { tx }), {
      reason: "late",
    });
    assert.partialDeepStrictEqual(await runs.cancel("approved", { tx }), { reason: "done" });
    await assert.rejects(
      runs.cancel("approved", { tx, ifMatch: "x" }),
      /ifMatch cannot be combined/,
    );
    await assert.rejects(runs.cancel("approved", { tx: undefined as never }), { code: "INVALID" });
    await assert.rejects(runs.signal("approved", "approval", 1, { tx: undefined as never }), {
      code: "INVALID",
    });
    await runs.signal("unknown", "approval", true, { tx });
    await tx.query("commit");
    await runs.get("unknown");
    assert.match(
      (await runs.explain()).trouble ?? "",
      /run unknown does not exist, so its signal call had no effect/,
    );
    stop.abort();
    await done;
  });

  test("[UTX-29] a schedule is stored and deleted only if the transaction commits", async () => {
    const report = fixture.q.schedule("report-of-acme", { cron: "0 2 * * *" });
    const queueAfter = async (
      end: string,
      change: (tx: Awaited<ReturnType<Fixture["begin"]>>) => Promise<unknown>,
    ) => {
      await using tx = await fixture.begin();
      await change(tx);
      await tx.query(end);
      return (await report.explain()).queue;
    };
    assert.equal(
      await queueAfter("rollback", (tx) => report.addTo("reports", 1, { tx })),
      undefined,
    );
    assert.equal(await queueAfter("commit", (tx) => report.addTo("reports", 1, { tx })), "reports");
    assert.equal(await queueAfter("rollback", (tx) => report.delete({ tx })), "reports");
    await assert.rejects(report.delete({ tx: undefined as never }), { code: "INVALID" });
    await assert.rejects(report.addTo("other", 1, { tx: undefined as never }), { code: "INVALID" });
    assert.equal(await queueAfter("commit", (tx) => report.delete({ tx })), undefined);
  });
});
