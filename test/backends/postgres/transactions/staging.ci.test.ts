/** Tests how calls in a user's transaction reach the keyspace, on a real PostgreSQL server. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { deferCall } from "../../../../src/contract/sql.ts";
import { COUNTER } from "../../../../src/mechanisms/aggregation/counter/counter.ts";
import { add } from "../../../../src/mechanisms/aggregation/counter/procedures.ts";
import { QUEUE } from "../../../../src/mechanisms/assignment/queue/definition.ts";
import { joinTransaction } from "../../../../src/mechanisms/kit/object/sql-transaction.ts";
import { objectOf } from "../../../../src/mechanisms/kit/object/object.ts";
import { admit, guardRecord } from "../../../../src/mechanisms/selection/guard/procedures.ts";
import { GUARD } from "../../../../src/mechanisms/selection/guard/stored-guard.ts";
import { connect, define, steps } from "../../../../src/sdk/index.ts";
import { listen } from "../../../sdk/http/servers.ts";
import { postgresMissing } from "../postgres-process.ts";
import { until } from "../../../support/until.ts";
import { withPg } from "./libraries.ts";
import { openFixture, type Fixture } from "./fixture.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;

describe("users' transactions", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  test("[SAG-4] a run starts if and only if its transaction commits", async () => {
    await using q = await connect(fixture.url);
    const Orders = define.saga<string>("orders");
    q.saga(Orders).work(steps(Orders).step("echo", { run: ({ input }) => input }));
    const results = [];
    for (const end of ["rollback", "commit"]) {
      await using tx = await fixture.begin();
      const run = await q.saga(Orders).start(end, { id: "1", tx });
      assert.equal(await q.saga(Orders).get("1"), undefined);
      await tx.query(end);
      results.push(await run.result());
    }
    const missing = { ok: false, reason: "not-found", why: "there is no run 1" };
    assert.deepEqual(results, [missing, { ok: true, results: { echo: "commit" } }]);
  });

  test("[UTX-3] [UTX-6] a message that is written first but whose transaction commits last is still delivered", async () => {
    await using q = await connect(fixture.url);
    const sent: unknown[] = [];
    q.outbox("late").relay(({ payload }) => sent.push(payload));
    await using a = await fixture.begin("isolation level serializable");
    await using b = await fixture.begin("isolation level serializable");
    await q.outbox("late").publish("a", { tx: a });
    await q.outbox("late").publish("b", { tx: b });
    await b.query("commit");
    await until(
      () => sent.length === 1,
      () => "b is sent while a is open",
    );
    await a.query("commit");
    await until(
      () => sent.length === 2,
      () => "a is sent",
    );
    assert.deepEqual(sent, ["b", "a"]);
  });

  test("[UTX-9] get, cancel and result find a job right after its commit", async () => {
    await using q = await connect(fixture.url);
    const jobs = q.queue(define.queue<number>("at-once", { keepResultMs: 600_000 }));
    const committed = async (): Promise<string> => {
      await using tx = await fixture.begin();
      const { id } = await jobs.add(21, { tx });
      assert.equal(await jobs.get(id), undefined);
      await tx.query("commit");
      return id;
    };
    // Repeat, because one round could pass by luck if the background task enqueues the committed
    // job before the lookup.
    for (let round = 0; round < 3; round++) {
      assert.equal((await jobs.cancel(await committed())).ok, true);
      assert.equal((await jobs.get(await committed()))?.state, "ready");
    }
    jobs.work(({ payload }) => 2 * payload);
    assert.deepEqual(await jobs.result(await committed()), { ok: true, value: 42 });
  });

  test("[UTX-9] calls that are blocked by a stuck row in the `staged` table respect their timeout and signal", async () => {
    await using q = await connect(`${fixture.url}?quorate_schema=stuck`);
    const jobs = q.queue("jobs");
    await fixture.admin.query(
      "insert into stuck.staged (object, procedure, call) values ('queue%20jobs', 'newer', '{}')",
    );
    // The calls of other objects do not wait.
    await q.queue("other").add(1, { id: "there" });
    assert.equal((await q.queue("other").cancel("there")).ok, true);
    const unsent = { code: "TIMEOUT", outcome: "definite" };
    await Promise.all([
      assert.rejects(jobs.add(1, { timeoutMs: 300 }), unsent),
      assert.rejects(jobs.get("missing", { timeoutMs: 300 }), { code: "TIMEOUT" }),
      assert.rejects(jobs.get("missing", { signal: AbortSignal.timeout(300) }), {
        code: "ABORTED",
      }),
    ]);
  });

  test("[BOX-3] messages published outside a transaction are delivered in call order, after those already committed", async () => {
    const Mixed = define.outbox<number>("mixed", { key: () => "k" });
    await using q = await connect(fixture.url);
    await using db = withPg(fixture.url);
    let count = 0;
    for (let round = 0; round < 5; round++) {
      await db.transaction((tx) => fixture.q.outbox(Mixed).publish(count++, { tx }));
      const calls = [];
      for (let call = 0; call < 5; call++) {
        calls.push(q.outbox(Mixed).publish(count++));
        // Later calls begin while earlier ones wait.
        if (call % 2 === 1) await fixture.admin.query("select");
      }
      await Promise.all(calls);
    }
    const sent: number[] = [];
    q.outbox(Mixed).relay(({ payload }) => sent.push(payload));
    await until(
      () => sent.length === count,
      () => sent.join(),
    );
    assert.deepEqual(sent, [...sent.keys()]);
  });

  test("[UTX-10] errors in applying committed calls are logged, even if the logger throws", async () => {
    const lines: string[] = [];
    const warn = (line: string): void => {
      lines.push(line);
      throw new Error("a broken logger");
    };
    await using _ = await connect(`${fixture.url}?quorate_schema=logged`, { logger: { warn } });
    for (const [sql, expected] of [
      ["insert into logged.staged (call) values ('{}')", /row 1 is set aside.*no procedure/],
      ["drop table logged.once cascade", /cleaning up.*logged\.once/],
      ["drop table logged.staged", /cannot fetch calls.*logged\.staged/],
    ] as const) {
      await fixture.admin.query(sql);
      await until(
        () => lines.some((line) => expected.test(line)),
        () => lines.join(),
      );
    }
    assert.equal(lines.filter((line) => line.includes("cleaning up")).length, 1);
  });

  test("[UTX-3] [BOX-3] messages from 64 writers arrive once and in order while 3 clients enqueue them and connections drop", async () => {
    const Events = define.outbox<[number, number]>("events", {
      key: ([writer]) => `${writer}`,
      claimMs: 120_000,
    });
    await using one = await connect(`${fixture.url}?application_name=cut`);
    await using two = await connect(`${fixture.url}?application_name=cut`);
    await using db = withPg(fixture.url, 64);
    const sent = Array.from({ length: 64 }, (): number[] => []);
    for (const q of [one, two])
      q.outbox(Events).relay(({ payload: [writer, n] }) => sent[writer]?.push(n));
    const counter = objectOf(fixture.q, COUNTER, "moves");
    const step = { key: counter.key("value"), by: 1, min: 0, max: 1e6 };
    const undone = new Error("undone");
    const committers = sent.map(async (_, writer) => {
      for (let n = 0; n < 8; n++) {
        const publishing = db.transaction(async (tx, run) => {
          await (n % 2 === 0 ? one : two).outbox(Events).publish([writer, n], { tx });
          // The queue deduplicates by id and would hide a call that is applied twice. A counter
          // reveals the duplicate.
          await (await joinTransaction(counter, { tx })).stage([deferCall(add, [step])]);
          await run("select pg_sleep(random() / 10)");
          if (writer === 0)
            await run(
              "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'cut'",
            );
          if (n === 3) throw undone;
        });
        await publishing.catch((error: unknown) => assert.equal(error, undone));
      }
    });
    await Promise.all(committers);
    await until(
      () => sent.every((each) => each.includes(7)),
      () => JSON.stringify(sent),
    );
    for (const each of sent) assert.deepEqual(each, [0, 1, 2, 4, 5, 6, 7]);
    await fixture.untilMoved();
    assert.equal(await fixture.q.counter("moves").get(), 64 * 7);
  });

  test("[UTX-1] a rollback to a savepoint discards only the jobs added after the savepoint", async () => {
    const queue = fixture.q.namespace("tenant ü").queue("saved");
    await using tx = await fixture.begin();
    const { id } = await queue.add("kept", { tx });
    await queue.add("duplicate", { tx, id });
    await tx.query("savepoint s");
    await queue.add("undone", { tx });
    await tx.query("rollback to s; commit");
    assert.equal(await fixture.countJobs("saved"), 0);
    assert.equal((await queue.explain()).ready, 1);
    assert.equal((await queue.get(id))?.payload, "kept");
  });

  test("[UTX-4] large payloads and unusual characters arrive intact, and oversized calls fail with TOO_LARGE", async () => {
    const randomText = (bytes: number): string =>
      randomBytes(bytes).toString("base64url").slice(0, bytes);
    const queue = fixture.q.queue(randomText(1_490));
    const payloads = [
      ...[7_999, 8_000, 1_000_000, 1_500_000].map(randomText),
      "\0 \ud800 😀 \\u0000 ' $1",
    ];
    await using tx = await fixture.begin();
    const ids = [];
    for (const payload of payloads)
      ids.push((await queue.add(payload, { tx, id: randomText(512) })).id);
    await assert.rejects(queue.add(randomText(2_000_000), { tx }), { code: "TOO_LARGE" });
    await assert.rejects(fixture.q.queue(randomText(4_000)).add(1, { tx }), { code: "TOO_LARGE" });
    await fixture.q.inbox("long").receive(`\0${randomText(9_000)}`, () => {}, { tx });
    await tx.query("commit");
    await fixture.untilMoved();
    for (const [at, id] of ids.entries())
      assert.ok((await queue.get(id))?.payload === payloads[at], `${at}`);
  });

  test("[UTX-4] a payload with too many items fails before the commit", async () => {
    const [queue, outbox] = [fixture.q.queue("many items"), fixture.q.outbox("many items")];
    const payload = Array.from({ length: 230_000 }, () => []);
    await using tx = await fixture.begin();
    await assert.rejects(queue.add(payload, { tx }), { code: "TOO_LARGE" });
    await assert.rejects(queue.addMany([{ payload }], { tx }), { code: "TOO_LARGE" });
    await assert.rejects(outbox.publish(payload, { tx }), { code: "TOO_LARGE" });
    await queue.add(payload.slice(0, 210_000), { tx });
    await tx.query("commit");
    await fixture.untilMoved();
    assert.equal((await queue.explain()).ready, 1);
  });

  test("[UTX-5] a call that throws after its transaction commits is kept for a retry and does not block later calls", async () => {
    const { q, admin } = fixture;
    await q.queue("spoilt").add(0, { id: "x" });
    const { keyspace } = q.commitment;
    const { kvs } = await keyspace.call({
      kind: "range",
      key: utf8("q/spoilt/j"),
      end: utf8("q/spoilt/k"),
    });
    const { key, value } = kvs[0] ?? assert.fail("the job has a record");
    await keyspace.call({ kind: "put", key, value: utf8('{"layout":99}') });
    await using tx = await fixture.begin();
    await q.queue("around").add(1, { tx });
    await q.queue("spoilt").add(2, { tx, id: "x", replace: true });
    await q.queue("around").add(3, { tx });
    await tx.query("commit");
    assert.equal(await fixture.countJobs("around"), 2);
    assert.equal(
      await fixture.count("quorate.staged where error like '%LAYOUT%' and refused_by is not null"),
      1,
    );
    await keyspace.call({ kind: "put", key, value });
    await admin.query("update quorate.staged set error = null");
    await fixture.untilMoved();
    assert.equal((await q.queue("spoilt").get("x"))?.payload, 2);
  });

  test("[UTX-5] a call to an unknown procedure waits 60 s for a newer client version, then is marked as failed", async () => {
    await using tx = await fixture.begin();
    await fixture.q.queue("upgrade").add(1, { tx });
    await (
      await joinTransaction(objectOf(fixture.q, QUEUE, "upgrade"), { tx })
    ).stage([{ procedure: "new@2", args: 1 }]);
    await fixture.q.queue("upgrade").add(2, { tx });
    await tx.query("commit");
    await fixture.untilCount("quorate.staged where error is null", 2);
    await fixture.admin.query("update quorate.staged set at = at - 60000");
    assert.equal(await fixture.countJobs("upgrade"), 2);
    assert.equal(await fixture.count("quorate.staged where error like '%no procedure new@2%'"), 1);
  });

  test("[UTX-1] calls from committed transactions are applied even if deleting expired idempotency keys fails", async (t) => {
    await using tx = await fixture.begin("; alter table quorate.once rename to away");
    t.after(() => fixture.admin.query("alter table if exists quorate.away rename to once"));
    await fixture.q.queue("upkeep").add(1, { tx });
    await fixture.untilCount("(select from pg_locks where not granted limit 1) waiting", 1);
    await tx.query("commit");
    assert.equal(await fixture.countJobs("upkeep"), 1);
  });

  test("[UTX-8] the onCommit or onRollback call given to prepare() runs only when the user's transaction ends", async () => {
    const q = fixture.q.namespace("prepared");
    const prepare = async (name: string) => {
      const tx = await fixture.begin("; savepoint s");
      const on = objectOf(q, GUARD, name);
      const mark = (token: number, holder: string) => ({
        key: on.key("last"),
        object: name,
        token,
        holder,
      });
      const onCommit = deferCall(admit, mark(1, "committed"));
      const onRollback = deferCall(admit, mark(2, "undone"));
      const joined = await joinTransaction(on, { tx });
      await joined.prepare(
        admit,
        () => mark(0, "prepared"),
        () => ({ onCommit, onRollback }),
      );
      return tx;
    };
    const markOf = async (name: string) => {
      const on = objectOf(q, GUARD, name);
      return guardRecord.decode((await on.read(on.key("last"))).kv ?? assert.fail(name)).holder;
    };
    const outcome = (name: string) =>
      until(
        () => markOf(name).then((mark) => mark !== "prepared" && mark),
        () => name,
      );
    await using open = await prepare("open");
    const endings = ["commit", "rollback", "rollback to s; commit", "select 'disconnect'"];
    for (const ending of endings) {
      await using tx = await prepare(ending);
      await tx.query(ending);
    }
    assert.deepEqual(await Promise.all(endings.map(outcome)), [
      "committed",
      "undone",
      "undone",
      "undone",
    ]);
    assert.equal(await markOf("open"), "prepared");
    await open.query("commit");
    assert.equal(await outcome("open"), "committed");
    // A restored dump has the pending key but not the staged row, and another server's id.
    await using dumped = await prepare("dumped");
    await fixture.admin.query(`update quorate.keys set value = '999999' || value
      where key like 'quorate/pending/%'`);
    await dumped.query("rollback");
    assert.equal(await outcome("dumped"), "undone");
    assert.equal(await fixture.count("quorate.keys where key like 'quorate/pending/%'"), 0);
  });

  test("[UTX-7] a second transaction waits, and does the work if the first rolls back", async () => {
    const once = fixture.q.once("waits", ONCE);
    await using a = await fixture.begin();
    await using b = await fixture.begin();
    const first = await once.run("k", ({ effectKey }) => effectKey, { tx: a });
    const impatient = await once.run("k", () => assert.fail(), { tx: b, waitMs: 0 });
    assert.equal(impatient.ok || impatient.reason, "in-flight");
    const second = once.run("k", ({ effectKey }) => effectKey, { tx: b, waitMs: 200_000 });
    await fixture.untilBlocked();
    await a.query("rollback");
    assert.deepEqual(await second, first);
    assert.equal((await b.query("show lock_timeout")).rows[0].lock_timeout, "0");
    const other = await once.run("k", () => assert.fail(), { tx: b, payload: 1 });
    assert.equal(other.ok || other.reason, "mismatch");
  });

  test("[UTX-7] a transaction with an older snapshot gets a serialization failure instead of repeating the work", async () => {
    const once = fixture.q.once("snapshot", ONCE);
    await using old = await fixture.begin("isolation level repeatable read; select 1");
    await using tx = await fixture.begin();
    await once.run("k", () => 1, { tx });
    await tx.query("commit");
    await assert.rejects(
      once.run("k", () => 2, { tx: old }),
      { code: "40001" },
    );
  });

  test("[UTX-7] once.run() keeps no record after an error, a call to forget(), or expiry", async () => {
    const once = fixture.q.once("ends", ONCE);
    const records = await fixture.count("quorate.once where expires > 0");
    await using tx = await fixture.begin();
    const half = () =>
      tx.query("insert into notes values ('half')").then(() => assert.fail("half"));
    await assert.rejects(once.run("k", half, { tx }), /half/);
    await tx.query("commit; begin");
    assert.equal(await fixture.countNotes("half"), 0);
    await once.run("k", ({ forget }) => forget(), { tx });
    await fixture.q.once("brief", { ...ONCE, keepMs: 1 }).run("k", () => 1, { tx });
    await tx.query("commit");
    assert.equal(await once.get("k"), undefined);
    await fixture.untilCount("quorate.once", records);
    await fixture.untilCount("quorate.keys where key like 'o/brief/%'", 0);
  });

  test("[RES-5] a guard checks calls inside and outside transactions against the same stored token", async () => {
    await using lazy = connect.lazy(fixture.url);
    await using db = withPg(fixture.url);
    const q = lazy.namespace("ü'");
    const guard = q.guard("mixed");
    const holder = "\0 '😀\\";
    const inTx = (token: number) => db.transaction((tx) => guard.admit({ token, holder }, { tx }));
    const stale = { code: "STALE_TOKEN" };
    await inTx(2);
    await assert.rejects(guard.admit({ token: 1, holder }), stale);
    await assert.rejects(guard.admit({ token: 2, holder: "other" }), stale);
    assert.deepEqual(await guard.last(), { token: 2, holder });
    assert.match(JSON.stringify(await q.explain("mixed")), /"token":2/);
    assert.equal(await lazy.guard("mixed").last(), undefined);
    await guard.admit({ token: 3, holder });
    await assert.rejects(inTx(2), stale);
    await inTx(3);
    assert.deepEqual([(await guard.delete()).ok, (await guard.delete()).ok], [true, false]);
    assert.deepEqual(await q.explain("mixed"), []);
    await inTx(1);
    await assert.rejects(q.guard("x".repeat(3_000)).admit({ token: 1, holder }), {
      code: "TOO_LARGE",
    });
  });

  test("[RES-1] [RES-5] an open transaction that passed admit() blocks other changes to that guard, but no other writes", async () => {
    const guard = fixture.q.guard("busy");
    await using tx = await fixture.begin();
    await guard.admit({ token: 2, holder: "a" }, { tx });
    const older = assert.rejects(guard.admit({ token: 1, holder: "b" }), { code: "STALE_TOKEN" });
    const newer = guard.admit({ token: 3, holder: "c" });
    await assert.rejects(guard.delete({ timeoutMs: 200 }), { code: "TIMEOUT" });
    await fixture.q.kv.put("beside the guard", "1");
    assert.equal(await guard.last(), undefined);
    await tx.query("commit");
    await Promise.all([older, newer]);
    assert.equal((await guard.last())?.token, 3);
  });

  test("[RES-1] [UTX-6] the next holder gets the lock, but admit() waits for the previous holder's transaction", async () => {
    const { q } = fixture;
    await using a = await fixture.begin();
    await using b = await fixture.begin();
    await q.lock("doc").run((held) => q.guard("doc").admit(held, { tx: a }));
    const next = q.lock("doc").run((held) => q.guard("doc").admit(held, { tx: b }));
    await fixture.untilBlocked();
    await a.query("commit");
    await next;
  });

  test("[BOX-4] the inbox applies a message once if the relay is killed right after sending it", async () => {
    await using q = await connect(fixture.url);
    await using db = withPg(fixture.url);
    const duplicates: boolean[] = [];
    const receiver = createServer(async (req, res) => {
      const { duplicate } = await db.transaction((tx, run) =>
        q
          .inbox("relayed")
          .receive(String(req.headers["id"]), () => run("insert into notes values ('applied')"), {
            tx,
          }),
      );
      duplicates.push(duplicate);
      res.end();
    });
    await using server = await listen(receiver);
    const { id } = await db.transaction((tx) => q.outbox("relayed").publish({}, { tx }));
    await fixture.runUntilKilled("relay", server.url);
    await q.outbox("relayed").setPolicy();
    q.outbox("relayed").relay((message) => fetch(server.url, { headers: { id: message.id } }));
    await until(
      async () => (await q.outbox("relayed").get(id)) === undefined,
      () => "the message is marked as delivered",
    );
    assert.deepEqual(duplicates.slice(0, 2), [false, true]);
    assert.equal(await fixture.countNotes("applied"), 1);
  });
});
