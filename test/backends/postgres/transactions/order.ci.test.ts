/** Tests the order in which staged calls run, and who waits for them. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { slowSchema } from "../../../mechanisms/assignment/queue/slow-schema.ts";
import { connect, define } from "../../../../src/sdk/index.ts";
import { until } from "../../../support/until.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";

describe("the order of staged calls", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => {
    fixture = await openFixture();
    await fixture.admin.query(`create role nobody; create role app;
      grant usage on schema quorate to app; grant all on all tables in schema quorate to app`);
  });
  after(() => fixture.close());

  /** Holds up the later calls of some queues, with a call that only a newer release can run. */
  async function holdUp(...queues: string[]): Promise<AsyncDisposable> {
    const { admin } = fixture;
    await admin.query(
      `insert into quorate.staged (object, procedure, call)
      select 'queue%20' || unnest($1::text[]), 'newer', '{}'`,
      [queues],
    );
    const release = "delete from quorate.staged where procedure = 'newer'";
    return { [Symbol.asyncDispose]: async () => void (await admin.query(release)) };
  }

  for (const [how, begin, end] of [
    ["by default", "", ""],
    ["if both are serializable", "isolation level serializable", ""],
    ["with immediate constraints", "; set constraints all immediate", ""],
    ["with restricted roles", "; set local role app", "set local role nobody;"],
  ] as const)
    test(`[UTX-3] the last call of the last commit wins ${how}`, async () => {
      const jobs = fixture.q.queue("sync");
      {
        await using _ = await holdUp("sync");
        await using a = await fixture.begin(begin);
        await using b = await fixture.begin(begin);
        for (const [payload, tx] of [
          ["a1", a],
          ["b1", b],
          ["a2", a],
          ["b2", b],
        ] as const)
          await jobs.add(payload, { id: how, replace: true, tx });
        for (const tx of [b, a]) await tx.query(`${end} commit`);
      }
      assert.equal((await jobs.get(how))?.payload, "a2");
    });

  test("[UTX-3] concurrent starts of a saga keep their order, also around a refused one", async () => {
    const input = slowSchema((ms) => sleep(ms));
    const saga = fixture.q.saga(define.saga("ordered", { input }));
    await using tx = await fixture.begin();
    const starts = [50, -1, 0].map((ms) => saga.start(ms, { id: "a", tx }));
    await assert.rejects(Promise.all(starts), { code: "INVALID" });
    await Promise.allSettled(starts);
    await tx.query("commit");
    assert.equal((await saga.get("a"))?.input, 50);
    await fixture.admin.query("delete from quorate.staged where error is not null");
  });

  test("[UTX-1] a transaction that becomes read-only after its call still commits", async () => {
    await using tx = await fixture.begin();
    await fixture.q.queue("frozen").add(1, { tx });
    await tx.query("set transaction read only; commit");
    assert.equal(await fixture.countJobs("frozen"), 1);
  });

  test("[UTX-14] a backlog does not delay the calls of another queue", async () => {
    await using q = await connect(`${fixture.url}?quorate_schema=bulk`);
    await using tx = await fixture.begin();
    await q.queue("import").add("row", { tx, id: "ID" });
    await tx.query(`insert into bulk.staged (object, procedure, call)
      select object, procedure, replace(call, 'ID', n::text) from bulk.staged, generate_series(1, 30000) n`);
    await q.queue("mail").add(1, { tx });
    await tx.query("commit");
    assert.equal((await q.queue("mail").explain()).ready, 1);
    assert.ok((await fixture.count("bulk.staged")) > 0);
  });

  test("[UTX-14] more objects than fit a page are held up, and another one gets its turn", async () => {
    await using _ = await holdUp(...Array.from({ length: 200 }, (_, at) => `held${at}`));
    await using tx = await fixture.begin();
    await fixture.q.queue("last").add(1, { tx });
    await tx.query("commit");
    assert.equal(await fixture.countJobs("last"), 1);
  });

  test("[UTX-9] pause, flows, flushes and transactions of consumers pass a queue's backlog", async () => {
    await using q = await connect(fixture.url);
    await using _ = await holdUp("held");
    const source = define.topic("events");
    await q.topic(source).publish(1);
    const outcomes = await Promise.allSettled([
      q.queue("held").pause(),
      q.queue("parents").add(1, { children: [{ payload: 2 }] }),
      q.windows("sums").flush(),
      new Promise((resolve, reject) => {
        q.topic(source).work(
          (event) => event.transact((tx) => tx.publish("copies", 1)).then(resolve, reject),
          { group: "copies" },
        );
      }),
    ]);
    assert.deepEqual(
      outcomes.map(({ status }) => status),
      Array(4).fill("fulfilled"),
    );
    const children = [{ payload: 2, children: [{ queue: "held", payload: 3 }] }];
    await assert.rejects(q.queue("parents").add(1, { children, timeoutMs: 300 }), {
      code: "TIMEOUT",
    });
  });

  test("[UTX-15] a worker that becomes free after a replacement has committed skips the old job", async () => {
    await using q = await connect(fixture.url);
    const jobs = q.queue("reminders");
    await using tx = await fixture.begin();
    await jobs.add("commit");
    await jobs.add("old", { id: "a" });
    await jobs.add("new", { id: "a", replace: true, tx });
    const started: unknown[] = [];
    jobs.work(async ({ payload }) => {
      started.push(payload);
      if (payload === "commit") await tx.query("commit");
    });
    await until(
      () => started.includes("new"),
      () => started.join(),
    );
    assert.deepEqual(started, ["commit", "new"]);
  });

  test("[UTX-15] a replacement that is held up does not stop the worker, and runs after the old job", async () => {
    await using q = await connect(fixture.url);
    const jobs = q.queue(define.queue("late", { claimMs: 3_000 }));
    await jobs.add("old", { id: "a" });
    const started: unknown[] = [];
    {
      await using _ = await holdUp("late");
      await using tx = await fixture.begin();
      const replacements = { prefix: q.commitment.prefix, object: "queue late", onlyUrgent: true };
      const sql = await q.commitment.keyspace.sql?.();
      await sql?.awaitStaged({}, replacements);
      await jobs.add("new", { id: "a", replace: true, tx });
      await tx.query("commit");
      jobs.work(({ payload }) => void started.push(payload));
      await until(
        () => started.includes("old"),
        () => "the old job starts",
      );
    }
    await until(
      () => started.at(-1) === "new",
      () => started.join(),
    );
  });
});
