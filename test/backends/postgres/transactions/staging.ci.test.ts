/** What happens between a user's transaction and the keyspace, on a real PostgreSQL. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { createServer } from "node:http";
import { after, before, describe, test } from "node:test";
import { utf8 } from "../../../../src/base/bytes.ts";
import { later } from "../../../../src/contract/sql.ts";
import { COUNTER } from "../../../../src/mechanisms/aggregation/counter/counter.ts";
import { add } from "../../../../src/mechanisms/aggregation/counter/procedures.ts";
import { join } from "../../../../src/mechanisms/kit/sql-transaction.ts";
import { objectOf } from "../../../../src/mechanisms/kit/object.ts";
import { admit, guarded } from "../../../../src/mechanisms/selection/guard/procedures.ts";
import { GUARD } from "../../../../src/mechanisms/selection/guard/stored-guard.ts";
import { connect, define } from "../../../../src/sdk/index.ts";
import { listening } from "../../../sdk/http/servers.ts";
import { postgresMissing } from "../postgres-process.ts";
import { until } from "../../../support/until.ts";
import { withPg } from "./libraries.ts";
import { openFixture, type Fixture } from "./fixture.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;

describe("users' transactions", { skip: postgresMissing, timeout: 300_000 }, () => {
  let site: Fixture;
  before(async () => void (site = await openFixture()));
  after(() => site.close());

  test("[UTX-3] [UTX-6] a message whose transaction commits after a later one arrives too", async () => {
    await using q = await connect(site.url);
    const sent: unknown[] = [];
    q.outbox("late").relay(({ payload }) => sent.push(payload));
    await using a = await site.begin("isolation level serializable");
    await using b = await site.begin("isolation level serializable");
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
    await using q = await connect(site.url);
    const jobs = q.queue(define.queue<number>("at-once", { keepResultMs: 600_000 }));
    const committed = async (): Promise<string> => {
      await using tx = await site.begin();
      const { id } = await jobs.add(21, { tx });
      assert.equal(await jobs.get(id), undefined);
      await tx.query("commit");
      return id;
    };
    // A mover may happen to be faster than one call.
    for (let round = 0; round < 3; round++) {
      assert.equal((await jobs.cancel(await committed())).ok, true);
      assert.equal((await jobs.get(await committed()))?.state, "ready");
    }
    jobs.work(({ payload }) => 2 * payload);
    assert.deepEqual(await jobs.result(await committed()), { ok: true, value: 42 });
  });

  test("[UTX-9] while staged calls are stuck, a miss or a keyed add ends by its timeout or signal", async () => {
    await using q = await connect(`${site.url}?quorate_schema=stuck`);
    const jobs = q.queue("jobs");
    await site.admin.query("insert into stuck.staged (procedure, call) values ('newer', '{}')");
    await jobs.add(1, { id: "there" });
    assert.equal((await jobs.cancel("there")).ok, true);
    const keyed = q.queue(define.queue("keyed", { key: () => "k" }));
    const unsent = { code: "TIMEOUT", outcome: "definite" };
    await Promise.all([
      assert.rejects(keyed.add(1, { timeoutMs: 300 }), unsent),
      assert.rejects(jobs.get("missing", { timeoutMs: 300 }), { code: "TIMEOUT" }),
      assert.rejects(jobs.get("missing", { signal: AbortSignal.timeout(300) }), {
        code: "ABORTED",
      }),
    ]);
  });

  test("[BOX-3] messages without tx stay behind a committed one, and in the order of their calls", async () => {
    const Mixed = define.outbox<number>("mixed", { key: () => "k" });
    await using q = await connect(site.url);
    await using db = withPg(site.url);
    let count = 0;
    for (let round = 0; round < 5; round++) {
      await db.transaction((tx) => site.q.outbox(Mixed).publish(count++, { tx }));
      const calls = [];
      for (let call = 0; call < 5; call++) {
        calls.push(q.outbox(Mixed).publish(count++));
        // Later calls begin while earlier ones wait.
        if (call % 2 === 1) await site.admin.query("select");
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

  test("[UTX-10] the logger hears of a row that is set aside and of failures, even if it throws", async () => {
    const lines: string[] = [];
    const warn = (line: string): void => {
      lines.push(line);
      throw new Error("a broken logger");
    };
    await using _ = await connect(`${site.url}?quorate_schema=logged`, { logger: { warn } });
    for (const [sql, expected] of [
      ["insert into logged.staged (call) values ('{}')", /row 1 is set aside.*no procedure/],
      ["drop table logged.once", /cleaning up.*logged\.once/],
      ["drop table logged.staged", /cannot be moved.*logged\.staged/],
    ] as const) {
      await site.admin.query(sql);
      await until(
        () => lines.some((line) => expected.test(line)),
        () => lines.join(),
      );
    }
    assert.equal(lines.filter((line) => line.includes("cleaning up")).length, 1);
  });

  test("[UTX-3] [BOX-3] 64 committers, 3 movers, cut connections: each message once, in order", async () => {
    const Events = define.outbox<[number, number]>("events", {
      key: ([who]) => `${who}`,
      claimMs: 120_000,
    });
    await using one = await connect(`${site.url}?application_name=cut`);
    await using two = await connect(`${site.url}?application_name=cut`);
    await using db = withPg(site.url, 64);
    const sent = Array.from({ length: 64 }, (): number[] => []);
    for (const q of [one, two])
      q.outbox(Events).relay(({ payload: [who, n] }) => sent[who]?.push(n));
    const counter = objectOf(site.q, COUNTER, "moves");
    const step = { key: counter.key("value"), by: 1, min: 0, max: 1e6 };
    const undone = new Error("undone");
    const committers = sent.map(async (_, who) => {
      for (let n = 0; n < 8; n++) {
        const publishing = db.transaction(async (tx, run) => {
          await (n % 2 === 0 ? one : two).outbox(Events).publish([who, n], { tx });
          // A queue would hide a call that is moved twice, because it knows the id. A counter shows it.
          await (await join(counter, { tx })).stage(later(add, [step]));
          await run("select pg_sleep(random() / 10)");
          if (who === 0)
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
    await site.moved();
    assert.equal(await site.q.counter("moves").get(), 64 * 7);
  });

  test("[UTX-1] a rollback to a savepoint takes back only what came after it; ids and namespaces hold", async () => {
    const queue = site.q.namespace("tenant ü").queue("saved");
    await using tx = await site.begin();
    const { id } = await queue.add("kept", { tx });
    await queue.add("duplicate", { tx, id });
    await tx.query("savepoint s");
    await queue.add("undone", { tx });
    await tx.query("rollback to s; commit");
    assert.equal(await site.jobs("saved"), 0);
    assert.equal((await queue.explain()).ready, 1);
    assert.equal((await queue.get(id))?.payload, "kept");
  });

  test("[UTX-4] large payloads, long names and any characters arrive; too much is refused at once", async () => {
    const noise = (bytes: number): string =>
      randomBytes(bytes).toString("base64url").slice(0, bytes);
    const queue = site.q.queue(noise(1_490));
    const payloads = [
      ...[7_999, 8_000, 1_000_000, 1_500_000].map(noise),
      "\0 \ud800 😀 \\u0000 ' $1",
    ];
    await using tx = await site.begin();
    const ids = [];
    for (const payload of payloads) ids.push((await queue.add(payload, { tx, id: noise(512) })).id);
    await assert.rejects(queue.add(noise(2_000_000), { tx }), { code: "TOO_LARGE" });
    await assert.rejects(site.q.queue(noise(8_000)).add(1, { tx }), { code: "TOO_LARGE" });
    await site.q.inbox("long").receive(`\0${noise(9_000)}`, () => {}, { tx });
    await tx.query("commit");
    await site.moved();
    for (const [at, id] of ids.entries())
      assert.ok((await queue.get(id))?.payload === payloads[at], `${at}`);
  });

  test("[UTX-5] a call that throws is set aside, later ones pass, and it can be tried again", async () => {
    const { q, admin } = site;
    await q.queue("spoilt").add(0, { id: "x" });
    const { keyspace } = q.commitment;
    const { kvs } = await keyspace.call({
      kind: "range",
      key: utf8("q/spoilt/j"),
      end: utf8("q/spoilt/k"),
    });
    const { key, value } = kvs[0] ?? assert.fail("the job has a record");
    await keyspace.call({ kind: "put", key, value: utf8('{"layout":99}') });
    await using tx = await site.begin();
    await q.queue("around").add(1, { tx });
    await q.queue("spoilt").add(2, { tx, id: "x", replace: true });
    await q.queue("around").add(3, { tx });
    await tx.query("commit");
    assert.equal(await site.jobs("around"), 2);
    assert.equal(await site.count("quorate.staged where error like '%LAYOUT%'"), 1);
    await keyspace.call({ kind: "put", key, value });
    await admin.query("update quorate.staged set error = null");
    await site.moved();
    assert.equal((await q.queue("spoilt").get("x"))?.payload, 2);
  });

  test("[UTX-5] a call of a newer version is left for that version, then set aside", async () => {
    await using tx = await site.begin();
    await site.q.queue("upgrade").add(1, { tx });
    await (await join(objectOf(site.q, GUARD, "a"), { tx })).stage({ procedure: "new@2", args: 1 });
    await site.q.queue("upgrade").add(2, { tx });
    await tx.query("commit");
    await site.untilCount("quorate.staged where error is null", 2);
    await site.admin.query("update quorate.staged set at = at - 60000");
    assert.equal(await site.jobs("upgrade"), 2);
    assert.equal(await site.count("quorate.staged where error like '%no procedure new@2%'"), 1);
  });

  test("[UTX-1] calls are moved while expired idempotency keys cannot be deleted", async (t) => {
    await using tx = await site.begin("; alter table quorate.once rename to away");
    t.after(() => site.admin.query("alter table if exists quorate.away rename to once"));
    await site.q.queue("upkeep").add(1, { tx });
    await site.untilCount("(select from pg_locks where not granted limit 1) waiting", 1);
    await tx.query("commit");
    assert.equal(await site.jobs("upkeep"), 1);
  });

  test("[UTX-8] a prepared change is settled by how its transaction ends, and not before", async () => {
    const q = site.q.namespace("prepared");
    const prepare = async (name: string) => {
      const tx = await site.begin("; savepoint s");
      const on = objectOf(q, GUARD, name);
      const mark = (token: number, holder: string) => ({
        key: on.key("last"),
        object: name,
        token,
        holder,
      });
      const onCommit = later(admit, mark(1, "committed"));
      const onRollback = later(admit, mark(2, "undone"));
      const joined = await join(on, { tx });
      await joined.prepare(
        admit,
        () => mark(0, "prepared"),
        () => ({ onCommit, onRollback }),
      );
      return tx;
    };
    const markOf = async (name: string) => {
      const on = objectOf(q, GUARD, name);
      return guarded.decode((await on.read(on.key("last"))).kv ?? assert.fail(name)).holder;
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
    assert.equal(await site.count("quorate.keys where key like 'quorate/pending/%'"), 0);
  });

  test("[UTX-7] a second transaction waits, and does the work if the first rolls back", async () => {
    const once = site.q.once("waits", ONCE);
    await using a = await site.begin();
    await using b = await site.begin();
    const first = await once.run("k", ({ effectKey }) => effectKey, { tx: a });
    const impatient = await once.run("k", () => assert.fail(), { tx: b, waitMs: 0 });
    assert.equal(impatient.ok || impatient.reason, "in-flight");
    const second = once.run("k", ({ effectKey }) => effectKey, { tx: b, waitMs: 200_000 });
    await site.blocked();
    await a.query("rollback");
    assert.deepEqual(await second, first);
    assert.equal((await b.query("show lock_timeout")).rows[0].lock_timeout, "0");
    const other = await once.run("k", () => assert.fail(), { tx: b, payload: 1 });
    assert.equal(other.ok || other.reason, "mismatch");
  });

  test("[UTX-7] an older snapshot gets a serialization failure, and does not repeat the work", async () => {
    const once = site.q.once("snapshot", ONCE);
    await using old = await site.begin("isolation level repeatable read; select 1");
    await using tx = await site.begin();
    await once.run("k", () => 1, { tx });
    await tx.query("commit");
    await assert.rejects(
      once.run("k", () => 2, { tx: old }),
      { code: "40001" },
    );
  });

  test("[UTX-7] work that throws cannot be committed; forgotten and expired keys are deleted", async () => {
    const once = site.q.once("ends", ONCE);
    const records = await site.count("quorate.once");
    await using tx = await site.begin();
    const half = () =>
      tx.query("insert into notes values ('half')").then(() => assert.fail("half"));
    await assert.rejects(once.run("k", half, { tx }), /half/);
    await tx.query("commit; begin");
    assert.equal(await site.notes("half"), 0);
    await once.run("k", ({ forget }) => forget(), { tx });
    await site.q.once("brief", { ...ONCE, keepMs: 1 }).run("k", () => 1, { tx });
    await tx.query("commit");
    await site.untilCount("quorate.once", records);
  });

  test("[RES-5] a guard has one token for calls with and without tx", async () => {
    await using lazy = connect.lazy(site.url);
    await using db = withPg(site.url);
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

  test("[RES-1] [RES-5] calls without tx wait for an admitted transaction, and hold up nothing else", async () => {
    const guard = site.q.guard("busy");
    await using tx = await site.begin();
    await guard.admit({ token: 2, holder: "a" }, { tx });
    const older = assert.rejects(guard.admit({ token: 1, holder: "b" }), { code: "STALE_TOKEN" });
    const newer = guard.admit({ token: 3, holder: "c" });
    await assert.rejects(guard.delete({ timeoutMs: 200 }), { code: "TIMEOUT" });
    await site.q.kv.put("beside the guard", "1");
    assert.equal(await guard.last(), undefined);
    await tx.query("commit");
    await Promise.all([older, newer]);
    assert.equal((await guard.last())?.token, 3);
  });

  test("[RES-1] [UTX-6] a later holder waits for the earlier transaction; the lock itself does not", async () => {
    const { q } = site;
    await using a = await site.begin();
    await using b = await site.begin();
    await q.lock("doc").run((held) => q.guard("doc").admit(held, { tx: a }));
    const next = q.lock("doc").run((held) => q.guard("doc").admit(held, { tx: b }));
    await site.blocked();
    await a.query("commit");
    await next;
  });

  test("[BOX-4] the relay is killed between sending and marking: the inbox applies the message once", async () => {
    await using q = await connect(site.url);
    await using db = withPg(site.url);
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
    await using server = await listening(receiver);
    const { id } = await db.transaction((tx) => q.outbox("relayed").publish({}, { tx }));
    await site.killed("relay", server.url);
    q.outbox("relayed").relay((message) => fetch(server.url, { headers: { id: message.id } }));
    await until(
      async () => (await q.outbox("relayed").get(id)) === undefined,
      () => "it is marked",
    );
    assert.deepEqual(duplicates.slice(0, 2), [false, true]);
    assert.equal(await site.notes("applied"), 1);
  });
});
