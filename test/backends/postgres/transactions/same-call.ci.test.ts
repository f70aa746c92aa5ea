/** Tests that a call with `tx` is the same call, made at the commit. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { lockSql } from "../../../../src/backends/postgres/commit-sql.ts";
import { connect, type OnceAttempt, type SqlTransaction } from "../../../../src/sdk/index.ts";
import { rounds } from "../../../support/effort.ts";
import { until } from "../../../support/until.ts";
import { handling, listen } from "../../http/gateway.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";
import { withPg } from "./libraries.ts";

type Attempt = OnceAttempt<string | PromiseLike<string>>;

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;

describe(
  "a call with tx and the calls after it",
  { skip: postgresMissing, timeout: 120_000 },
  () => {
    let fixture: Fixture;
    before(async () => void (fixture = await openFixture()));
    after(() => fixture.close());

    async function committed<T>(work: (tx: SqlTransaction) => Promise<T>, mode = ""): Promise<T> {
      await using tx = await fixture.begin(mode);
      const result = await work(tx);
      await tx.query("commit");
      return result;
    }

    test("[UTX-9] a later replacement, read or cancellation of a job sees the commit", async () => {
      const jobs = fixture.q.queue("replaced");
      for (const id of ["a", "b", "c"]) {
        const options = { id, replace: true, delayMs: 600_000 };
        await committed((tx) => jobs.add("old", { ...options, tx }));
        await jobs.add("new", options);
        await fixture.untilMoved();
        assert.equal((await jobs.get(id))?.payload, "new");
        await committed((tx) => jobs.add("newer", { ...options, tx }));
        assert.equal((await jobs.get(id))?.payload, "newer");
        await committed((tx) => jobs.add("newest", { ...options, tx }));
        await jobs.cancel(id);
        await fixture.untilMoved();
        assert.notEqual((await jobs.get(id))?.state, "delayed");
      }
    });

    test("[UTX-9] result does not report an older job with the id of a committed one", async () => {
      const jobs = fixture.q.queue("again", { keepResultMs: 600_000 });
      await jobs.add("old", { id: "x" });
      await jobs.complete((await jobs.claim()).jobs[0]?.claimId ?? "", { result: "old" });
      await committed((tx) => jobs.add("new", { id: "x", tx }));
      assert.equal((await jobs.result("x", { waitMs: 0 })).ok, false);
    });

    test("[UTX-9] an event does not overtake one that was committed before", async () => {
      const events = fixture.q.topic("ordered");
      const first = (await events.publish("first")).position;
      for (let round = 1; round <= 3; round++) {
        await committed((tx) => events.publish("created", { tx }));
        assert.equal((await events.publish("deleted")).position, first + 2 * round);
      }
    });

    test("[UTX-11] a client over HTTP does not run a key that an open transaction has taken", async (t) => {
      const gateway = await listen(handling(fixture.q));
      t.after(() => gateway.close());
      await using remote = await connect(gateway.url("write.shop"));
      const [local, other] = [fixture.q.namespace("shop"), remote].map((q) => q.once("a/b", ONCE));
      const runOther = (waitMs?: number) => other?.run("k", () => "twice", { waitMs });
      const waiting = await committed(async (tx) => {
        await local?.run("k", () => "once", { tx });
        const refused = await runOther(0);
        assert.equal(refused?.ok === false && refused.reason, "in-flight");
        return { result: runOther() };
      });
      assert.deepEqual(await waiting.result, { ok: true, value: "once", duplicate: true });
    });

    for (const way of ["open", "lazy"])
      test(`[UTX-13] a client over HTTP sees the guards and staged calls of transactions (${way})`, async (t) => {
        const gateway = await listen(handling(fixture.q));
        t.after(() => gateway.close());
        const url = gateway.url(`write.${way}`);
        await using remote = way === "lazy" ? connect.lazy(url) : await connect(url);
        const local = fixture.q.namespace(way);
        await committed((tx) => local.guard("g").admit({ token: 5, key: "new" }, { tx }));
        await assert.rejects(remote.guard("g").admit({ token: 4, key: "old" }), {
          code: "STALE_TOKEN",
        });
        await remote.guard("g").admit({ token: 6, key: "newer" });
        assert.equal((await local.guard("g").last())?.token, 6);
        assert.equal(await fixture.q.guard("g").last(), undefined);
        await using reader = await connect(gateway.url(`read.${way}`));
        assert.equal((await reader.guard("g").last())?.token, 6);
        await assert.rejects(reader.guard("g").delete(), { code: "PERMISSION_DENIED" });

        for (let round = 0; round < 3; round++) {
          await committed((tx) => local.topic("t").publish("created", { tx }));
          const later = await Promise.all([1, 2].map((n) => remote.topic("t").publish(n)));
          assert.deepEqual(
            later.map(({ position }) => position - 3 * round),
            [1, 2],
          );
        }
        await committed((tx) =>
          assert.rejects(remote.queue("q").add(1, { tx }), { code: "TX_ELSEWHERE" }),
        );
      });

    test("[UTX-13] [ONC-20] a client over HTTP gets the effectKey of a transaction that rolled back", async (t) => {
      const gateway = await listen(handling(fixture.q));
      t.after(() => gateway.close());
      await using remote = await connect(gateway.url("write.fresh"));
      const keyOf = ({ effectKey }: Attempt) => effectKey;
      await using tx = await fixture.begin();
      const first = await fixture.q.namespace("fresh").once("o", ONCE).run("k", keyOf, { tx });
      await tx.query("rollback");
      assert.deepEqual(await remote.once("o", ONCE).run("k", keyOf), first);
    });

    test("[UTX-10] a start that meets another input after its commit is trouble of the saga", async () => {
      const orders = fixture.q.saga("taken");
      await orders.start("first", { id: "1" });
      await committed((tx) => orders.start("first", { id: "1", tx }));
      assert.doesNotMatch((await orders.explain()).trouble ?? "", /refused/);
      await committed(async (tx) => {
        await orders.start("second", { id: "2", tx });
        await orders.start("first", { id: "2" });
      });
      assert.match(
        (await orders.explain()).trouble ?? "",
        /1 call with tx was refused.*another input/,
      );
    });

    test("[ONC-20] effectKey follows one rule with and without tx, and differs between stores", async () => {
      await using other = await connect(`${fixture.url}?quorate_schema=other`);
      const [once, keys] = [fixture.q.once("keys", ONCE), [] as string[]];
      const declined = async ({ effectKey, forget }: Attempt) => (
        keys.push(await effectKey),
        forget()
      );
      await once.run("k", declined);
      await committed(async (tx) => {
        await once.run("k", declined, { tx });
        await once.run("k", declined, { tx });
      });
      await once.run("k", declined);
      await committed((tx) => other.once("keys", ONCE).run("k", declined, { tx }));
      await committed((tx) =>
        fixture.q.namespace("n").once("keys", ONCE).run("k", declined, { tx }),
      );
      assert.equal(new Set(keys).size, 6);
    });

    test("[ONC-20] forget keeps the effectKey of an attempt that was rolled back", async () => {
      await using other = await connect(fixture.url);
      const once = fixture.q.once("undone", ONCE);
      for (const mode of ["", "isolation level repeatable read", "without tx"]) {
        const [key, keys] = [`k${mode}`, new Set<string>()];
        const charge = async ({ effectKey }: Attempt) => void keys.add(await effectKey);
        const giveUp = (attempt: Attempt) => charge(attempt).then(attempt.forget);
        {
          await using tx = await fixture.begin();
          await once.run(key, charge, { tx });
          await tx.query("rollback");
        }
        for (const handle of [once, other.once("undone", ONCE)])
          if (mode === "without tx") await handle.run(key, giveUp);
          else await committed((tx) => handle.run(key, giveUp, { tx }), mode);
        await once.run(key, charge);
        assert.equal(keys.size, 1, mode);
      }
    });

    test("[UTX-11] a forget that commits does not replace an accepted result of resolve", async () => {
      await using other = await connect(fixture.url);
      const once = fixture.q.once("overtaken", ONCE);
      for (let delayMs = 0; delayMs < 15; delayMs++) {
        const key = `k${delayMs}`;
        await assert.rejects(once.run(key, () => assert.fail()));
        await once.run(key, ({ forget }) => forget());
        await using tx = await fixture.begin();
        await once.run(key, ({ forget }) => forget(), { tx });
        const [{ ok }] = await Promise.all([
          other.once("overtaken", ONCE).resolve(key, { result: "paid" }),
          sleep(delayMs).then(() => tx.query("commit")),
        ]);
        await fixture.untilMoved();
        assert.equal((await once.get(key))?.result, ok ? "paid" : undefined);
      }
    });

    test("[ONC-20] forget sees a rollback that is newer than its snapshot", async () => {
      const [once, keys] = [fixture.q.once("snapshot", ONCE), new Set<string>()];
      const charge = async ({ effectKey }: Attempt) => void keys.add(await effectKey);
      await once.run("salt", () => {});
      await using tx = await fixture.begin("isolation level repeatable read; select 1");
      await using undone = await fixture.begin();
      await once.run("k", charge, { tx: undone });
      await undone.query("rollback");
      await once.run("k", (attempt) => charge(attempt).then(attempt.forget), { tx });
      await tx.query("commit");
      await once.run("k", charge);
      assert.equal(keys.size, 1);
    });

    test("[UTX-10] explain shows the newest of many refusals", async () => {
      await fixture.admin.query(`insert into quorate.staged (object, call, error)
        select 'queue%20many', '{}', 'error ' || n from generate_series(1, 101) n`);
      const { trouble } = await fixture.q.queue("many").explain();
      await fixture.admin.query("delete from quorate.staged where object = 'queue%20many'");
      assert.match(trouble ?? "", /at least 100 calls .*error 101$/);
    });

    test("[UTX-11] a key that was used with tx is a record like any other", async () => {
      const once = fixture.q.once("shown", ONCE);
      const value = "\0 \\ ü 😀 '";
      const run = await committed((tx) =>
        once.run("ü\\", async ({ effectKey }) => [await effectKey, value], { tx }),
      );
      const [record, listed] = [await once.get("ü\\"), [] as string[]];
      assert.deepEqual(run.ok && run.value, [record?.effectKey, value]);
      assert.match(JSON.stringify(await fixture.q.explain("shown")), /"keys":1/);
      for await (const { key } of once.list()) listed.push(key);
      assert.deepEqual(listed, ["ü\\"]);
      const replay = await committed((tx) => once.run("ü\\", () => assert.fail(), { tx }));
      assert.deepEqual(replay, { ...run, duplicate: true });
      await fixture.untilCount("quorate.once", 0);
    });

    test("[UTX-11] a transaction whose snapshot misses a call without tx does not repeat the work", async () => {
      const once = fixture.q.once("missed", ONCE);
      await using old = await fixture.begin("isolation level repeatable read; select 1");
      await once.run("k", () => 1);
      await assert.rejects(
        once.run("k", () => assert.fail(), { tx: old }),
        { code: "40001" },
      );
    });

    test("[UTX-11] an expired claim is lost once a transaction has taken over its key", async () => {
      const once = fixture.q.once("taken", { ...ONCE, claimMs: 1 });
      const begun = await once.begin("k");
      assert.ok(begun.ok && !begun.duplicate);
      await using tx = await fixture.begin();
      const again = await once.run(
        "k",
        async ({ effectKey, attempt }) => [await effectKey, attempt],
        { tx },
      );
      assert.deepEqual(again.ok && again.value, [begun.effectKey, 2]);
      assert.equal((await once.finish(begun.claimId, "late")).ok, false);
    });

    test("[UTX-11] a finish that commits just after its deadline loses to a transaction", async () => {
      const once = fixture.q.once("close", { ...ONCE, claimMs: 1_500 });
      await using tx = await fixture.begin();
      await using blocker = await fixture.begin();
      const begun = await once.begin("k");
      assert.ok(begun.ok && !begun.duplicate);
      await sleep(Math.max(0, begun.expiresAt.getTime() - Date.now() - 150));
      await blocker.query(`select ${lockSql("quorate")}`);
      const finishing = once.finish(begun.claimId, "late");
      await once.run("k", () => "tx", { tx });
      await blocker.query("rollback");
      assert.equal((await finishing).ok, false);
    });

    test("[UTX-11] a refused transaction does not take the key from a late finish", async () => {
      const once = fixture.q.once("refused", { ...ONCE, claimMs: 600_000 });
      const begun = await once.begin("k");
      assert.ok(begun.ok && !begun.duplicate);
      await using tx = await fixture.begin();
      for (const options of [{ waitMs: 0 }, { payload: "other" }])
        assert.equal((await once.run("k", () => assert.fail(), { ...options, tx })).ok, false);
      // This moves the deadline to now, so the next step is late.
      await once.fail(begun.claimId, "no reply");
      await until(
        async () => (await once.get("k"))?.state === "unknown",
        () => "the deadline",
      );
      assert.equal((await once.finish(begun.claimId, "late")).ok, true);
    });

    test("[ONC-12] a begin that meets close returns its claim or leaves none", async () => {
      for (const key of ["a", "b", "c"]) {
        const q = await connect(fixture.url);
        await q.once("closing", ONCE).run(`warm ${key}`, () => 1);
        const beginning = q
          .once("closing", ONCE)
          .begin(key)
          .catch(() => undefined);
        await sleep(1);
        await q.close();
        const record = await fixture.q.once("closing", ONCE).get(key);
        assert.equal(record === undefined, (await beginning) === undefined);
      }
    });

    test("[UTX-6] housekeeping does not fail a transaction with many keys at repeatable read", async () => {
      await using q = await connect(`${fixture.url}?quorate_schema=many`);
      const once = q.once("many", ONCE);
      await once.run("first", () => 1);
      await committed(async (tx) => {
        for (let key = 0; key < 150; key++) await once.run(`${key}`, () => 1, { tx });
        await fixture.admin.query(
          `set local search_path = many; select ${lockSql("many")}; select rewrite_keys()`,
        );
        await once.run("last", () => 1, { tx });
      }, "isolation level repeatable read");
    });

    test("[UTX-11] a key runs once if both kinds of call race, at every isolation level", async () => {
      const once = fixture.q.once("raced", ONCE);
      await using db = withPg(fixture.url, 6);
      for (const round of rounds({ count: 500, ms: 1_500 })) {
        let runs = 0;
        const work = (): number => ++runs;
        const inTx = (level: string) =>
          db.transaction(async (tx, run) => {
            await run(`set transaction isolation level ${level}`);
            return await once.run(`k${round}`, work, { tx });
          });
        const levels = ["read committed", "repeatable read", "serializable"];
        const calls = [once.run(`k${round}`, work), ...levels.slice(round % 3).map(inTx)];
        for (const end of await Promise.allSettled(calls))
          if (end.status === "rejected") assert.equal(end.reason.code, "40001");
          else assert.equal(end.value.ok && end.value.value, 1);
        assert.equal(runs, 1);
      }
    });

    test("[UTX-6] serializable transactions with different keys do not fail each other", async () => {
      const once = fixture.q.once("serial", ONCE);
      await once.run("first", () => 1);
      await using a = await fixture.begin("isolation level serializable");
      await using b = await fixture.begin("isolation level serializable");
      const inner = () => once.run("b", () => 2, { tx: b });
      await once.run("a", inner, { tx: a });
      await once.run("c", () => 3, { waitMs: 0 });
      assert.equal(
        await fixture.count(
          "pg_locks where relation = 'quorate.keys'::regclass and mode <> 'AccessShareLock' and pid in (select pid from pg_stat_activity where state = 'idle in transaction' and query like '%finish_key%')",
        ),
        0,
      );
      await Promise.all([a.query("commit"), b.query("commit")]);
      assert.equal((await once.explain()).keys, 4);
    });

    test("[API-25] the background work of a lazy connection does not run in the context of a request", async (t) => {
      const request = new AsyncLocalStorage<true>();
      const counts = { inside: 0, outside: 0 };
      const { query } = pg.Client.prototype as { query: (...args: unknown[]) => unknown };
      t.mock.method(pg.Client.prototype, "query", function (this: unknown, ...args: unknown[]) {
        if (((args[0] as { text?: string }).text ?? String(args[0])).includes("traced."))
          counts[request.getStore() ? "inside" : "outside"]++;
        return query.apply(this, args);
      });
      await using q = connect.lazy(`${fixture.url}?quorate_schema=traced`, { sessionTtlMs: 2_000 });
      await request.run(true, () => q.lock("traced").run(() => q.queue("traced").add(1)));
      const later = counts.outside + 5;
      await until(
        () => counts.inside > 0 || counts.outside > later,
        () => "background statements",
      );
      assert.equal(counts.inside, 0);
    });
  },
);
