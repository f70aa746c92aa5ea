/** Tests that the staged jobs of one tenant delay no other tenant, and which orders remain. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { pageSql } from "../../../../src/backends/postgres/transactions/mover.ts";
import { connect } from "../../../../src/sdk/index.ts";
import { startGateway } from "../../../../src/server/gateway.ts";
import { assertAsync, fc } from "../../../support/properties.ts";
import { upTo } from "../../../support/shorthands.ts";
import { postgresMissing } from "../postgres-process.ts";
import { addJob } from "./add-job.ts";
import { type Fixture, openFixture } from "./fixture.ts";

const oneOf = (...values: string[]) => fc.constantFrom(...values);
const JOB = fc.record({
  tenant: fc.option(oneOf("acme", "b", "c", "d", "ü/\\"), { nil: undefined, freq: 10 }),
  id: fc.option(oneOf("1", 'ü"\n'), { nil: undefined, freq: 2 }),
  key: fc.option(oneOf("1", "ü%"), { nil: undefined, freq: 2 }),
});
const JOBS = fc.array(JOB, { minLength: 2, maxLength: 6 });
const jobsOf = (count: number, tenant: (at: number) => string) =>
  upTo(count).map((at) => ({ payload: -1, tenant: tenant(at) }));

describe("the lanes of tenants", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  /** Commits calls that stay staged until the disposal, as if only a newer release could run them. */
  async function holdUp(stage: (tx: Fixture["admin"]) => Promise<unknown>) {
    await using tx = await fixture.begin();
    await stage(tx);
    await tx.query("update quorate.staged set procedure = '+' || procedure; commit");
    const release = "update quorate.staged set procedure = ltrim(procedure, '+')";
    return { [Symbol.asyncDispose]: () => fixture.admin.query(release).then(() => {}) };
  }

  test("[UTX-23] other tenants add jobs before a backlog has entered the queue", async () => {
    await using q = await connect(`${fixture.url}?quorate_schema=bulk`);
    await using tx = await fixture.begin();
    const [jobs, backlog] = [q.queue("imports"), jobsOf(5_000, () => "acme")];
    await jobs.addMany(backlog, { tx });
    await addJob(tx, { queue: "imports", tenant: "b", id: "sql" }, "bulk");
    await tx.query("commit");
    assert.ok((await jobs.add(1, { tenant: "b", id: "sql" })).duplicate);
    await jobs.addMany(jobsOf(2, (at) => `t${at}`));
    assert.ok((await fixture.count("bulk.staged")) > 0);
  });

  test("[UTX-23] more tenants than fit a page are held up, and the others get their turns", async () => {
    const [jobs, held] = [fixture.q.queue("crowd"), jobsOf(300, (at) => `held${at}`)];
    await using _ = await holdUp((tx) => jobs.addMany(held, { tx }));
    await fixture.admin.query(`select quorate.add_job('other');
      select quorate.add_job('crowd', tenant => n::text) from generate_series(1, 20) n`);
    await fixture.untilCount("quorate.staged", 300);
  });

  test("[UTX-23] a job passes none with its tenant, id or key, and none without a tenant", async () => {
    await fixture.untilMoved();
    await using _ = await holdUp((tx) =>
      addJob(tx, { queue: "m", tenant: "a", id: "i", key: "k" }),
    );
    await fixture.admin
      .query(`select quorate.add_job('m', tenant => t, id => i, key => k) from (values
      ('b', 'i', null), ('b', null, null), ('c', null, 'k'), ('d', 'free', null),
      (null, null, null), ('e', null, null)) jobs (t, i, k)`);
    await fixture.untilCount("quorate.staged where call ~ 'free'", 0);
    assert.equal(await fixture.count("quorate.staged"), 6);
  });

  test("[UTX-23] a page or a poll reads few rows of a backlog, whatever the statistics say", async () => {
    await (await connect(`${fixture.url}?quorate_schema=cost`)).close();
    const polls = [{}, { onlyFirst: 1 }, { onlyUrgent: true }, { marks: '["t0", "i7", "k"]' }];
    const queries = [
      pageSql("cost", 0, "object", false),
      pageSql("cost", 0, "lane", false),
      ...polls.map((poll) => `select last_staged('${JSON.stringify({ object: "q", ...poll })}')`),
    ];
    const read = `pg_class, generate_series(1, pg_stat_get_xact_tuples_returned(oid)) where relname ~ '^staged'`;
    for (const [first, last] of [
      ["", ""],
      ["vacuum analyze cost.staged", ""],
      ["", "analyze staged"],
    ] as const) {
      await fixture.admin.query(first);
      await using tx = await fixture.begin();
      await tx.query(`set search_path = cost; set enable_seqscan = off; set enable_bitmapscan = off;
        set jit = off; set plan_cache_mode = force_generic_plan;
        select stage((select id || current_database() || layout from meta), 'q', '', string_agg('{}', chr(10)), null, 'false',
          string_agg(case when n > 5000 then '' else format('["t%s", "i%s", "k"]', n / 4990, n) end, chr(10)))
        from generate_series(1, 8000) n; ${last}`);
      for (const query of queries) {
        const count = async () =>
          (await tx.query(`select count(*)::int from ${read}`)).rows[0].count;
        // The first run marks the index entries of the previous round as dead.
        const start = await tx.query(query).then(count);
        const rows = (await tx.query(query).then(count)) - start;
        assert.ok(rows < 1_000, `${rows} rows after "${first}${last}" for ${query}`);
      }
      await tx.query("rollback");
    }
  });

  for (const way of ["directly", "over HTTP"])
    test(`[UTX-24] a call waits only for what it must see, ${way}`, async (t) => {
      const gateway = await startGateway(fixture.q, { listen: "127.0.0.1:0", warn: () => {} });
      t.after(() => gateway.close());
      await using q = await connect(way === "directly" ? fixture.url : gateway.url);
      const [jobs, first] = [q.queue(way), { tenant: "acme", id: "a", key: "k" }];
      await fixture.untilMoved();
      await using held = await holdUp((tx) => addJob(tx, { queue: way, ...first }));
      const calls = [
        jobs.explain(),
        jobs.cancel("gone"),
        jobs.add(1),
        jobs.add(1, { tenant: "acme", key: "next" }),
        jobs.add(1, { tenant: "b", id: "a" }),
        jobs.add(1, { tenant: "c", key: "k" }),
        jobs.add(1, { tenant: "d", key: "next" }),
        jobs.add(1, { tenant: "e", id: "gone" }),
        jobs.addMany(jobsOf(201, (at) => (at < 200 ? "f" : "acme"))),
      ];
      const ended: number[] = [];
      calls.forEach((call, at) => void call.then(() => ended.push(at)));
      for (const at of upTo(4)) await jobs.add(at, { tenant: "free" });
      assert.deepEqual(ended, []);
      await held[Symbol.asyncDispose]();
      await Promise.all(calls);
    });

  test("[UTX-24] a run starts before that of another tenant, and a signal waits for its start", async () => {
    const saga = fixture.q.saga("onboard");
    await fixture.untilMoved();
    await using held = await holdUp((tx) => saga.start(1, { tenant: "acme", id: "a", tx }));
    const again = saga.start(1, { tenant: "b", id: "a" });
    const signalled = saga.signal("a", "go", 1);
    await saga.start(3, { tenant: "c" });
    await held[Symbol.asyncDispose]();
    assert.deepEqual([(await again).duplicate, (await signalled).ok], [true, true]);
  });

  test("[UTX-23] [UTX-24] random jobs keep the order of each tenant, id and key, with two movers", async () => {
    await using q = await connect(fixture.url);
    await using tx = await fixture.begin();
    let round = 0;
    const keepsOrder = fc.property(JOBS, JOBS, async (others, direct) => {
      // These jobs are behind the backlog, so the other tenants get the chance to pass them.
      const last = [{ id: "1" }, { id: 'ü"\n' }, { key: "1" }, { key: "ü%" }];
      const acme = { tenant: "acme", id: undefined, key: undefined };
      const staged = [...last.map((job) => ({ ...acme, ...job })), ...others];
      const queue = `random${round++}`;
      const [jobs, all] = [q.queue(queue), [...staged, ...direct]];
      const given = all.map((job) => ({ ...job, replace: job.id !== undefined }));
      const backlog = jobsOf(250, () => "acme");
      await fixture.q.queue(queue).addMany(backlog, { tx });
      for (const [at, job] of given.slice(0, staged.length).entries())
        await (at % 2 ? jobs.add(at, { ...job, tx }) : addJob(tx, { queue, payload: at, ...job }));
      await tx.query("commit and chain");
      await Promise.all(given.flatMap((job, at) => (at < staged.length ? [] : jobs.add(at, job))));
      const found = await Promise.all(upTo(250 + all.length).map((at) => jobs.get(`#${at + 1}`)));
      const order = found.map((job) => job?.payload);
      for (const [at, job] of all.entries()) {
        const isReplaced = all.slice(at + 1).some(({ id }) => id !== undefined && id === job.id);
        assert.equal(order.includes(at), !isReplaced, `job ${at} remains`);
        if (isReplaced) continue;
        if (job.tenant === "acme") assert.ok(order.lastIndexOf(-1) < order.indexOf(at));
        for (const [earlier, { tenant, key }] of all.slice(0, at).entries())
          if (tenant === job.tenant || (key !== undefined && key === job.key))
            assert.ok(order.indexOf(earlier) < order.indexOf(at), `${earlier} is before ${at}`);
      }
    });
    await assertAsync(keepsOrder, 200);
  });
});
