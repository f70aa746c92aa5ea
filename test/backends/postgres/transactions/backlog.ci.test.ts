/** Tests the calls of a queue while the jobs of a long list still enter it. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { z } from "zod";
import { TIMEOUT_MS } from "../../../../src/contract/keyspace.ts";
import { connect, define } from "../../../../src/sdk/index.ts";
import { startGateway } from "../../../../src/server/gateway.ts";
import { upTo } from "../../../support/shorthands.ts";
import { until } from "../../../support/until.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";

const SUITE = { skip: postgresMissing, timeout: 300_000, concurrency: true };

/** Stages calls that only a newer release can run. They stay until the test deletes them. */
const holdUp = (queue: string, calls = 1): string =>
  `insert into quorate.staged (object, procedure, call, at)
  select 'queue%20${queue}', 'newer', '{}', 1e15 from generate_series(1, ${calls})`;

describe("a backlog of staged calls", SUITE, () => {
  let fixture: Fixture;
  let pool: pg.Pool;
  before(async () => {
    fixture = await openFixture();
    pool = new pg.Pool({ connectionString: fixture.url }).on("error", () => {});
  });
  after(() => pool.end().then(fixture.close));

  const remove = (queue: string, calls: number) =>
    pool.query(`delete from quorate.staged where id in (
      select id from quorate.staged where object = 'queue%20${queue}' order by id limit ${calls})`);

  /** Lets the backlog of `queue` advance until `call` has ended. It never becomes shorter. */
  async function advanceUntil<T>(queue: string, calls: number, call: Promise<T>): Promise<T> {
    let hasEnded = false;
    void Promise.allSettled([call]).then(() => (hasEnded = true));
    const advance = async (): Promise<boolean> => {
      await pool.query(holdUp(queue, calls));
      await remove(queue, calls);
      return hasEnded;
    };
    await until(advance, () => "the call");
    return await call;
  }

  test("[UTX-17] calls outlast the default timeout while it advances, and keep their order", async (t) => {
    const gateway = await startGateway(fixture.q, { listen: "127.0.0.1:0", warn: () => {} });
    t.after(() => gateway.close());
    await using remote = await connect(gateway.url);
    const jobs = fixture.q.queue(define.queue("long", { payload: z.number() }));
    await pool.query(holdUp("long", 5_000));
    const adding = upTo(3).map((at) => jobs.add(at));
    const calls = Promise.all([...adding, jobs.explain(), remote.queue("long").explain()]);
    const bounded = advanceUntil("long", 1, jobs.add(3, { timeoutMs: TIMEOUT_MS + 500 }));
    const error = { code: "TIMEOUT", outcome: "definite", message: /omit timeoutMs/ };
    await Promise.all([calls, assert.rejects(bounded, error).then(() => remove("long", 5_000))]);
    for (const at of upTo(3)) assert.equal((await jobs.get(`#${at + 1}`))?.payload, at);
  });

  test("[UTX-17] a call times out if it does not advance", async () => {
    await pool.query(holdUp("stuck"));
    await assert.rejects(fixture.q.queue("stuck").add(1), { code: "TIMEOUT", outcome: "definite" });
  });

  test("[UTX-18] a job is claimed, extended and completed before it has ended", async () => {
    const jobs = fixture.q.queue(define.queue("claims", { claimMs: 300_000 }));
    await jobs.add(1);
    await pool.query(holdUp("claims", 2_000));
    // A call that waits for the whole backlog never gets past this row.
    await pool.query(`insert into quorate.staged (id, object, procedure, call)
      overriding system value values (1e15, 'queue%20claims', 'newer', '{}')`);
    const claimId = (await advanceUntil("claims", 200, jobs.claim())).jobs[0]?.claimId ?? "";
    assert.ok((await jobs.extend(claimId)).ok);
    assert.ok((await advanceUntil("claims", 200, jobs.complete(claimId))).ok);
  });

  test("[UTX-18] an outcome is stored although it does not advance, and a claim can be aborted", async () => {
    const jobs = fixture.q.queue(define.queue("outcomes", { claimMs: 300_000 }));
    await jobs.add(1);
    const claimId = (await jobs.claim()).jobs[0]?.claimId ?? "";
    await pool.query(holdUp("outcomes"));
    const claiming = jobs.claim({ signal: AbortSignal.timeout(50) });
    const aborted = assert.rejects(claiming, { code: "ABORTED", outcome: "definite" });
    assert.ok((await Promise.all([jobs.complete(claimId), aborted]))[0].ok);
  });

  test("[UTX-18] a handler gets the results of its children", async () => {
    await using q = await connect(fixture.url);
    await q.queue("flows").add("parent", { children: [{ payload: "child" }] });
    await pool.query(holdUp("flows"));
    const results = await new Promise((resolve, reject) => {
      q.queue("flows").work(({ payload, children }) =>
        payload === "child" ? 7 : children().then((all) => resolve(all[0]?.result), reject),
      );
    });
    assert.equal(results, 7);
  });
});
