/** Tests the SQL function that adds a job. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import pg from "pg";
import { utf8 } from "../../../../src/base/bytes.ts";
import { connect, define, type Primitives } from "../../../../src/sdk/index.ts";
import { assertAsync, fc } from "../../../support/properties.ts";
import { until } from "../../../support/until.ts";
import { withPooler } from "../pooler.ts";
import { postgresMissing } from "../postgres-process.ts";
import { addJob } from "./add-job.ts";
import { type Fixture, openFixture } from "./fixture.ts";

const nested = (levels: number): string => "[".repeat(levels) + "]".repeat(levels);
const maybe = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 3 });
const unit = fc.oneof(
  fc.constantFrom("/", "%", "%2F", "\\", '"', "'", "\n", "\u0001", "\u0080", "ü", "😀"),
  fc.string({ minLength: 1, maxLength: 1 }),
  fc.string({ unit: "binary", minLength: 1, maxLength: 1 }).filter((each) => each !== "\0"),
);
const name = fc.string({ unit, minLength: 1, maxLength: 8 });
const CALLS = fc.record({
  queue: name,
  namespace: fc.array(name, { maxLength: 2 }),
  payload: maybe(
    fc.oneof(
      fc.constant(null),
      fc.dictionary(
        name,
        fc.oneof(
          name,
          fc.constant(null),
          fc.maxSafeInteger(),
          fc.integer().map((n) => n / 7),
        ),
      ),
    ),
  ),
  id: name.filter((id) => !id.startsWith("#")),
  key: maybe(name),
  tenant: maybe(name),
  weight: maybe(fc.double({ min: 0.1, max: 10_000, noNaN: true })),
  replace: maybe(fc.boolean()),
  priority: maybe(fc.integer({ min: -500, max: 500 })),
  when: maybe(
    fc.oneof(fc.nat(), fc.date({ min: new Date(0), max: new Date(4e12), noInvalidDate: true })),
  ),
});

const REFUSED: readonly [object, RegExp][] = [
  [{ queue: null }, /name or namespace is empty/],
  [{ queue: "" }, /name or namespace is empty/],
  [{ namespace: ["a", null] }, /name or namespace is empty/],
  [{ namespace: [""] }, /name or namespace is empty/],
  [{ queue: "q".repeat(1_493) }, /too long/],
  [{ id: "" }, /id is empty/],
  [{ id: "ü".repeat(257) }, /id is .* long/],
  [{ id: "#1" }, /begins with #/],
  [{ key: "/".repeat(171) }, /key is .* long/],
  [{ tenant: "" }, /tenant is empty/],
  [{ tenant: "t", weight: Number.NaN }, /weight is out/],
  [{ weight: 2 }, /needs a tenant/],
  [{ replace: true }, /needs an id/],
  [{ priority: -501 }, /priority/],
  [{ at: "now", delay: "0" }, /both/],
  [{ delay: "-1 ms" }, /delay is out/],
  [{ delay: "101 years" }, /delay is out/],
  [{ at: "-infinity" }, /at is out/],
  [{ at: "5000-01-02" }, /at is out/],
  [{ payload: `"${"ü".repeat(3 << 18)}"` }, /longer than/],
  [{ payload: nested(201) }, /levels/],
  [{ payload: `[${"0,".repeat(99_999)}0]` }, /values/],
  [{ payload: '{"a": [9007199254740993]}' }, /number 9007199254740993.*Cast it/],
  [{ payload: "1e400" }, /would round/],
  [{ payload: "1e-400" }, /would round/],
];

describe("add_job", { skip: postgresMissing, timeout: 120_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  test("[UTX-19] it stages the same call as the SDK, for random arguments", async () => {
    await using tx = await fixture.begin();
    const isSame = fc.property(CALLS, async ({ queue, namespace, payload, when, ...options }) => {
      if (options.tenant === undefined) options.weight = undefined;
      const [at, delayMs] = typeof when === "number" ? [undefined, when] : [when, undefined];
      const q = namespace.reduce<Primitives>((outer, each) => outer.namespace(each), fixture.q);
      await q.queue(queue).add(payload, { ...options, at, delayMs, tx });
      const args = {
        queue,
        namespace,
        payload: JSON.stringify(payload),
        at,
        delay: delayMs && `${delayMs} ms`,
      };
      assert.equal(await addJob(tx, { ...options, ...args }), options.id);
      const { rows } = await tx.query(
        "delete from quorate.staged returning object, procedure, call::json, is_open, is_urgent, lane, id_mark, key_mark",
      );
      assert.equal(rows.length, 2);
      assert.deepEqual(rows[1], rows[0]);
    });
    await assertAsync(isSame, 200);
  });

  test("[UTX-19] the trigger of the guide wakes an idle worker, unless it is rolled back", async () => {
    const guide = readFileSync("docs/guide/transactions.md", "utf8");
    await fixture.admin.query(
      `create table purchases (id int); ${/```sql\n(create function[^`]+)/.exec(guide)?.[1]}`,
    );
    assert.equal((await fixture.q.queue("reminders").get("user-7"))?.state, "delayed");
    await using q = await connect(fixture.url);
    const [jobs, seen] = [q.queue("receipts"), [] as unknown[]];
    jobs.work(({ payload }) => void seen.push(payload));
    await fixture.untilCount("quorate.keys where key like 'q/receipts/b/%'", 1);
    await fixture.admin.query(
      "begin; insert into purchases values (0); rollback; insert into purchases values (1), (2)",
    );
    await until(
      () => seen.length >= 2,
      () => "two jobs",
    );
    assert.deepEqual(seen, [{ purchase: 1 }, { purchase: 2 }]);
  });

  test("[UTX-19] under traffic, jobs get the policy of old, new, one old pod again, rollback and newer", async () => {
    await using q = await connect(fixture.url);
    await using sql = await fixture.begin("; commit");
    const [queue, attemptsOf] = ["deployed", new Map<string, number>()];
    const pod = (attempts: number): (() => Promise<unknown>) => {
      const [jobs, stop] = [q.queue(queue, { retry: { attempts } }), new AbortController()];
      const { done } = jobs.work(
        async ({ id, maxAttempts, payload }) => {
          attemptsOf.set(id, maxAttempts);
          if (payload === "traffic") await jobs.add(payload, { delayMs: 20 });
        },
        { signal: stop.signal },
      );
      return () => (stop.abort(), done);
    };
    const assertInForce = async (attempts: number, pods: number): Promise<void> => {
      await until(
        async () => {
          const { workers, policy } = await q.queue(queue).explain();
          return workers === pods && policy?.retry?.attempts === attempts;
        },
        () => `release ${attempts} with ${pods} pods`,
      );
      const id = await addJob(sql, { queue });
      await until(
        () => attemptsOf.has(id),
        () => "the job starts",
      );
      assert.equal(attemptsOf.get(id), attempts);
    };
    await q.queue(queue).add("traffic");
    const endOld = pod(1);
    await assertInForce(1, 1);
    const endNew = pod(2);
    await assertInForce(2, 2);
    await endOld();
    pod(1);
    await assertInForce(2, 2);
    await endNew();
    await assertInForce(1, 1);
    pod(3);
    await assertInForce(3, 2);
  });

  test("[UTX-20] it refuses each invalid argument", async () => {
    for (const [args, message] of REFUSED)
      await assert.rejects(addJob(fixture.admin, { queue: "bad", ...args }), {
        code: "22023",
        message,
      });
  });

  test("[UTX-20] it writes nothing into a copy of the schema without rows", async () => {
    await using tx = await fixture.begin("; delete from quorate.meta");
    await assert.rejects(addJob(tx, { queue: "q" }), /postgres init/);
  });

  test("[UTX-20] [UTX-21] the policy refuses a call, but no job that was accepted before it", async () => {
    const to = { queue: "ü/\\%", namespace: ["é/"] };
    const policy = { key: String, tenant: String, retry: { attempts: 1 }, maxWaiting: 1 };
    const jobs = fixture.q.namespace("é/").queue(define.queue(to.queue, policy));
    await using early = await fixture.begin();
    await addJob(early, to);
    await jobs.add(1);
    await early.query("commit");
    await assert.rejects(addJob(fixture.admin, { ...to, tenant: "t" }), /needs a key. Pass key =>/);
    await assert.rejects(addJob(fixture.admin, { ...to, key: "k" }), /needs a tenant/);
    await addJob(fixture.admin, { ...to, key: "k", tenant: "t" });
    for (const { claimId } of (await jobs.claim({ limit: 3 })).jobs) await jobs.fail(claimId, "no");
    assert.equal((await jobs.explain()).failed, 3);
  });

  test("[UTX-21] an unreadable policy counts as none", async () => {
    await fixture.q.commitment.keyspace.call({
      kind: "put",
      key: utf8("q/damaged/P"),
      value: utf8("{\0"),
    });
    await addJob(fixture.admin, { queue: "damaged" });
    assert.equal(await fixture.countJobs("damaged"), 1);
  });

  test("[UTX-21] jobs at all limits are added, replaced and completed", async () => {
    const [queue, part] = ["q".repeat(1_492), "p".repeat(512)];
    const jobs = fixture.q.queue(queue, {
      tenant: String,
      perTenant: { concurrency: 1, rate: "99/s" },
    });
    await jobs.setPolicy();
    const fields = Array.from({ length: 99_999 }, (_, at) => `"${at}":{}`);
    const longest = { queue, id: part, key: part, tenant: part, replace: true, priority: 500 };
    for (const payload of [`{${fields.join()}}`, `"${"ü".repeat((3 << 18) - 1)}"`, nested(200)]) {
      for (const at of ["4999-12-31", "4000-01-01 BC"])
        await addJob(fixture.admin, { ...longest, payload, at });
      const [job] = (await jobs.claim()).jobs;
      assert.ok(JSON.stringify(job?.payload) === payload);
      assert.equal((await jobs.complete(job?.claimId ?? "")).ok, true);
    }
    assert.equal(await fixture.count("quorate.staged"), 0);
  });

  for (const level of ["read committed", "repeatable read", "serializable"])
    test(`[UTX-22] transactions at ${level} disturb nobody, and their jobs follow their commits`, async () => {
      await using a = await fixture.begin(`isolation level ${level}; select 1`);
      await using b = await fixture.begin(`isolation level ${level}; select 1`);
      const jobs = fixture.q.queue(level, { concurrency: 9 });
      await addJob(a, { queue: level, payload: 2 });
      await jobs.add(0);
      await addJob(b, { queue: level, payload: 1 });
      await addJob(a, { queue: level, payload: 3 });
      for (const tx of [b, a]) await tx.query("commit");
      assert.deepEqual(
        (await jobs.claim({ limit: 4 })).jobs.map(({ payload }) => payload),
        [0, 1, 2, 3],
      );
    });

  test("[UTX-22] a deferred trigger can pass a column that ignores case", async () => {
    await fixture.admin
      .query(`create collation loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
      create table users (name text collate loose);
      create function greet() returns trigger language plpgsql as $$ begin
        perform quorate.add_job(new.name, id => new.name, key => new.name, namespace => array[new.name]); return null; end $$;
      create constraint trigger greet after insert on users initially deferred for each row execute function greet();
      insert into users values ('Al')`);
    assert.equal((await fixture.q.namespace("Al").queue("Al").get("Al"))?.state, "ready");
  });

  test("[UTX-22] it needs the documented grants, and ignores the caller's settings", async () => {
    const { admin } = fixture;
    await admin.query(`create role app; grant usage on schema quorate to app;
      create function public.gen_random_uuid() returns uuid language sql as 'select null::uuid'`);
    await assert.rejects(admin.query("set local role app; select quorate.add_job('role')"), {
      code: "42501",
    });
    await admin.query("grant all on all tables in schema quorate to app");
    await using tx =
      await fixture.begin(`; set role app; set search_path = public, pg_catalog; create temp table meta ();
      set standard_conforming_strings = off; set extra_float_digits = -9`);
    const id = await addJob(tx, { queue: "rôle", payload: Math.PI });
    await tx.query("commit");
    assert.equal((await fixture.q.queue("rôle").get(id))?.payload, Math.PI);
  });

  test("[UTX-22] it works in a database with another encoding", async (t) => {
    await fixture.admin.query(
      "create database latin encoding 'LATIN1' locale 'C' template template0",
    );
    await using q = await connect(`${fixture.urlOf("latin")}?quorate_schema=other`);
    const pool = new pg.Pool({ connectionString: fixture.urlOf("latin") });
    t.after(() => pool.end());
    await addJob(pool, { queue: "ü", id: "é", payload: '"ß"' }, "other");
    assert.equal((await q.queue("ü").get("é"))?.payload, "ß");
  });

  test("[UTX-22] it needs only one connection of PgBouncer", async () => {
    const addThree = async (connectionString: string): Promise<void> => {
      const pool = new pg.Pool({ connectionString });
      await Promise.all([1, 2, 3].map(() => addJob(pool, { queue: "pooled" }))).finally(() =>
        pool.end(),
      );
    };
    await withPooler(fixture.url, addThree, 1);
    assert.equal(await fixture.countJobs("pooled"), 3);
  });
});
