/** Tests `addMany` in a user's transaction. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { upTo } from "../../../support/shorthands.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";

const LIST = upTo(1_100).map((at) => ({ payload: `line\n${at}` }));

describe("addMany with tx", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  test("[UTX-16] each page is one statement, and all pages commit together in their order", async (t) => {
    const jobs = fixture.q.queue("import");
    await using tx = await fixture.begin();
    await jobs.addMany(LIST, { tx });
    await tx.query("rollback; begin");
    const { mock } = t.mock.method(tx, "query");
    const added = await jobs.addMany(LIST, { tx });
    assert.equal(mock.callCount(), 3, "one statement identifies the transaction");
    await fixture.q.queue("other").add(1);
    assert.equal(await fixture.countJobs("import"), 0);
    await tx.query("commit");
    assert.equal((await jobs.explain({ timeoutMs: 120_000 })).ready, LIST.length);
    for (const at of [0, 500, 999, 1_000, 1_099]) {
      const { id, payload } = (await jobs.get(`#${at + 1}`)) ?? {};
      assert.deepEqual({ id, payload }, { id: added[at]?.id, ...LIST[at] });
    }
  });

  test("[UTX-16] after an error, a commit adds no page", async (t) => {
    const jobs = fixture.q.queue("failing");
    await using tx = await fixture.begin();
    const large = { payload: "x".repeat(2 << 20) };
    await assert.rejects(jobs.addMany([...LIST, large], { tx }), { code: "TOO_LARGE" });
    await tx.query("select 1; commit; begin");
    const timeOut = (): Promise<never> => Promise.reject(new Error("read timeout"));
    t.mock.method(tx, "query").mock.mockImplementationOnce(timeOut, 2);
    await assert.rejects(jobs.addMany(LIST, { tx }), /read timeout/);
    await tx.query("commit");
    assert.equal(await fixture.countJobs("failing"), 0);
  });
});
