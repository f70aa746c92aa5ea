/** A call with `tx` reports the duplicates that its transaction sees. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";

describe("duplicates with tx", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  test("[UTX-27] a job's id that is in use is a duplicate, and the commit decides", async () => {
    const jobs = fixture.q.queue("jobs");
    for (const id of ["kept", "freed"]) await jobs.add("old", { id });
    await using tx = await fixture.begin();
    assert.equal((await jobs.add("new", { id: "freed", tx })).duplicate, true);
    const list = ["kept", "other", "other"].map((id) => ({ id, payload: "new" }));
    assert.deepEqual(
      (await jobs.addMany(list, { tx })).map(({ duplicate }) => duplicate),
      [true, false, true],
    );
    await jobs.cancel("freed");
    await tx.query("commit");
    const found = await Promise.all(["kept", "freed", "other"].map((id) => jobs.get(id)));
    assert.deepEqual(
      found.map((job) => job?.payload),
      ["old", "new", "new"],
    );
  });

  test("[UTX-2] a function that does not return rows is refused by name", async () => {
    await using client = await fixture.begin();
    for (const shapeOf of [(rows: unknown[]) => [rows, {}], () => undefined]) {
      const tx = async (sql: string, values: unknown[]) =>
        shapeOf((await client.query(sql, values)).rows);
      const adding = fixture.q.queue("jobs").add(1, { id: "shape", tx: tx as never });
      await assert.rejects(adding, { code: "INVALID", message: /not returned the rows/ });
    }
  });

  test("[UTX-27] so is the id of an undelivered message", async () => {
    const outbox = fixture.q.outbox("mail");
    await outbox.publish(1, { id: "m" });
    await using tx = await fixture.begin();
    assert.equal((await outbox.publish(1, { id: "m", tx })).duplicate, true);
  });

  test("[SAG-4] a run's id that is in use is a duplicate, or invalid with another input", async () => {
    const runs = fixture.q.saga("orders");
    await runs.start({ cents: 1 }, { id: "r" });
    await using tx = await fixture.begin();
    assert.equal((await runs.start({ cents: 1 }, { id: "r", tx })).duplicate, true);
    await assert.rejects(runs.start({ cents: 2 }, { id: "r", tx }), { code: "INVALID" });
    assert.equal((await runs.start({ cents: 2 }, { id: "s", tx })).duplicate, false);
  });
});
