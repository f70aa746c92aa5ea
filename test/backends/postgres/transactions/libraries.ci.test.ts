/**
 * Tests users' transactions with each SQL library, and runs the related guides, on a real
 * PostgreSQL server.
 */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { define, type SqlTransaction } from "../../../../src/sdk/index.ts";
import { guardColumnsSql, guardedRow } from "../../../../src/sdk/postgres.ts";
import { freePort } from "../../../support/free-ports.ts";
import { take } from "../../../support/shorthands.ts";
import { slowSchema } from "../../../mechanisms/assignment/queue/slow-schema.ts";
import { Recipe } from "../../../docs/guide/recipe.ts";
import { postgresMissing } from "../postgres-process.ts";
import { libraries } from "./libraries.ts";
import { openFixture, type Fixture } from "./fixture.ts";

async function afterTicks(count: number): Promise<void> {
  for (let left = count; left > 0; left--) await Promise.resolve();
}

describe("SQL libraries", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => {
    fixture = await openFixture();
    await fixture.admin.query(
      `create table docs (id text primary key, "pageCount" int); ${guardColumnsSql("docs")}`,
    );
  });
  after(() => fixture.close());

  for (const [name, open] of Object.entries(libraries)) {
    test(`[UTX-1] a rollback discards both the row and the job (${name})`, async () => {
      await using db = await open(fixture.url);
      const failing = db.transaction(async (tx, run) => {
        await run(`insert into notes values ('undone ${name}')`);
        await fixture.q.queue(["undone", name]).add("job", { tx });
        throw new Error("changed my mind");
      });
      await assert.rejects(failing, /changed my mind/);
      assert.deepEqual(
        [await fixture.countNotes(`undone ${name}`), await fixture.countJobs("undone", name)],
        [0, 0],
      );
    });

    test(`[UTX-1] if one of several concurrent calls is refused, the rollback discards the others (${name})`, async () => {
      await using db = await open(fixture.url);
      const [jobs, topic] = [fixture.q.queue(["all", name]), fixture.q.topic(["all", name])];
      const calls: Promise<unknown>[] = [];
      const failing = db.transaction((tx) => {
        for (const n of [1, 2n, 3]) calls.push(jobs.add(n, { tx }), topic.publish(n, { tx }));
        return Promise.all(calls);
      });
      await assert.rejects(failing, { code: "INVALID" });
      await Promise.allSettled(calls);
      assert.deepEqual([await fixture.countJobs("all", name), await take(topic.events())], [0, []]);
    });

    test(`[UTX-1] a call that a rollback overtakes has no effect (${name})`, async () => {
      await using db = await open(fixture.url);
      for (let ticks = 0; ticks < 30; ticks++) {
        let adding: Promise<unknown> | undefined;
        const failing = db.transaction(async (tx) => {
          // The call begins from 15 microtasks before the error to 15 after it.
          adding = afterTicks(ticks)
            .then(() => fixture.q.queue(["overtaken", name]).add(ticks, { tx }))
            .catch(() => {});
          await afterTicks(15);
          throw new Error("something else has failed");
        });
        await assert.rejects(failing, /something else/);
        await adding;
      }
      assert.equal(await fixture.countJobs("overtaken", name), 0);
    });

    test(`[UTX-1] a call whose schema outlasts a rollback does not join the next transaction (${name})`, async () => {
      await using db = await open(fixture.url);
      let [calls, endSchema] = [Promise.resolve<unknown>(undefined), (): void => {}];
      const ended = new Promise<void>((resolve) => (endSchema = resolve));
      const [{ q }, payload] = [fixture, slowSchema(() => ended)];
      const jobs = q.queue(define.queue(["slow", name], { payload }));
      const topic = q.topic(define.topic(["slow", name], { payload }));
      const saga = q.saga(define.saga(["slow", name], { input: payload }));
      const failing = db.transaction(async (tx, run) => {
        const options = { id: "a", tx };
        calls = Promise.allSettled([
          jobs.add(1, options),
          topic.publish(1, { tx }),
          saga.start(1, options),
        ]);
        await run("select 1");
        throw new Error("too slow");
      });
      await assert.rejects(failing, /too slow/);
      await db.transaction(async (_, run) => {
        await run("select 1");
        endSchema();
        await calls;
      });
      const found = [await jobs.get("a"), await take(topic.events()), await saga.get("a")];
      assert.deepEqual(found, [undefined, [], undefined]);
    });

    test(`[UTX-7] work that a rollback overtakes leaves the next transaction alone (${name})`, async () => {
      await using db = await open(fixture.url);
      const once = fixture.q.once(["outlived", name], { keepMs: 600_000, onUnknown: "rerun" });
      let [running, endWork] = [Promise.resolve<unknown>(undefined), (): void => {}];
      const ended = new Promise<void>((resolve) => (endWork = resolve));
      const failing = db.transaction(
        (tx) =>
          new Promise((_, reject) => {
            running = once.run("k", () => (reject(new Error("too slow")), ended), { tx });
          }),
      );
      await assert.rejects(failing, /too slow/);
      await db.transaction(async (_, run) => {
        endWork();
        await assert.rejects(running);
        await run("select 1");
      });
      assert.equal(await once.get("k"), undefined);
    });

    test(`[UTX-1] the row and the job survive if the process is killed right after the commit (${name})`, async () => {
      await fixture.runUntilKilled("commit", name);
      assert.deepEqual(
        [await fixture.countNotes(`killed ${name}`), await fixture.countJobs("killed", name)],
        [1, 1],
      );
    });

    test(`[UTX-2] the tx option rejects a pool, an ended transaction and a transaction on another database (${name})`, async () => {
      const add = (tx: SqlTransaction) => fixture.q.queue(["refused", name]).add("job", { tx });
      await using db = await open(fixture.url);
      await assert.rejects(add(db.pool as never), {
        code: "INVALID",
        message: /not an open transaction/,
      });
      const ended = await db.transaction((tx) => Promise.resolve({ tx }));
      await assert.rejects(add(ended.tx));
      for (const database of ["empty", "copy"]) {
        await using other = await open(fixture.urlOf(database));
        await assert.rejects(other.transaction(add), { code: "TX_ELSEWHERE", outcome: "definite" });
      }
      assert.equal(await fixture.countJobs("refused", name), 0);
    });

    test(`[UTX-7] four concurrent transactions run the work once and all get its result (${name})`, async () => {
      await using db = await open(fixture.url);
      const once = fixture.q.once(name, { keepMs: 600_000, onUnknown: "rerun" });
      const value = { snake_case: "ü\0 $1 ?" };
      const pay = () =>
        db.transaction((tx, run) =>
          once.run(
            "k",
            async () => await run(`insert into notes values ('paid ${name}')`).then(() => value),
            { tx },
          ),
        );
      for (const result of await Promise.all([pay(), pay(), pay(), pay()]))
        assert.deepEqual(result.ok && result.value, value);
      assert.equal(await fixture.countNotes(`paid ${name}`), 1);
    });

    test(`[RES-1] a transaction with a stale token cannot commit, even if the error is caught (${name})`, async () => {
      await using db = await open(fixture.url);
      const codes: string[] = [];
      for (const [token, holder] of [
        [2e15, "b"],
        [2e15, "b"],
        [1e15, "b"],
        [2e15, "c"],
        [3e15, "c"],
      ] as const) {
        const writing = db.transaction(async (tx, run) => {
          await run(`insert into notes values ('fenced ${name}')`);
          const admitted = fixture.q.guard(name).admit({ token, holder }, { tx });
          codes.push(
            await admitted.then(
              () => "ok",
              (error) => error.code,
            ),
          );
        });
        await writing.catch(() => {});
      }
      assert.deepEqual(codes, ["ok", "ok", "STALE_TOKEN", "STALE_TOKEN", "ok"]);
      assert.equal(await fixture.countNotes(`fenced ${name}`), 3);
    });

    test(`[RES-2] a guarded row rejects a lower token, or the same token from another holder (${name})`, async () => {
      await using db = await open(fixture.url);
      const as = (token: number, holder: string) =>
        guardedRow(db.pool, { table: "public.docs", key: { id: name }, owner: { token, holder } });
      if (name === "Prisma 8") return await assert.rejects(as(1e15, "a").claim(), /Pass a pg.Pool/);
      await assert.rejects(as(1e15, "a").claim(), { code: "KEY_NOT_FOUND" });
      await fixture.admin.query("insert into docs values ($1, 0)", [name]);
      await as(1e15, "a").update({ pageCount: 1 });
      await as(2e15, "b").claim();
      await assert.rejects(as(1e15, "a").update({ pageCount: 8 }), {
        code: "STALE_TOKEN",
        holder: "b",
      });
      await as(2e15, "b").update({ pageCount: 2 });
      await assert.rejects(as(2e15, "c").update({ pageCount: 9 }), { code: "STALE_TOKEN" });
      assert.equal(await fixture.count(`docs where id = '${name}' and "pageCount" = 2`), 1);
    });
  }

  test("[RES-2] the trigger rejects stale tokens in hand-written updates", async () => {
    await fixture.admin.query("insert into docs values ('own', 0, 5, 'a')");
    const write = (...owner: unknown[]) =>
      fixture.admin.query(
        "update docs set fence_token = $1, fence_holder = $2 where id = 'own'",
        owner,
      );
    await write(5, "a");
    await assert.rejects(write(4, "a"), { code: "QR001" });
    await assert.rejects(write(5, "b"), { code: "QR001" });
    await write(6, "b");
  });

  test("[UTX-2] an unknown library gets no other library's name, and learns what works", async () => {
    for (const tx of [{ query: () => [] }, { execute: () => [] }])
      await assert.rejects(fixture.q.queue("unknown").add(1, { tx: tx as never }), {
        code: "INVALID",
        message: /cannot send SQL through .*pass a function/,
      });
  });

  test("[UTX-2] an open transaction is detected on a pg client without getTransactionStatus()", async () => {
    await using tx = await fixture.begin();
    Object.assign(tx, { getTransactionStatus: undefined });
    await fixture.q.queue("older").add(1, { tx });
    await tx.query("commit");
    for (const wrong of [tx, null, "tx", {}])
      await assert.rejects(fixture.q.queue("older").add(2, { tx: wrong as never }), {
        code: "INVALID",
      });
    assert.equal(await fixture.countJobs("older"), 1);
  });

  test("[UTX-1] [RES-2] [RES-3] the programs in the transactions and guards guides print the expected output", async () => {
    const env = { DATABASE_URL: fixture.url, QUORATE_URL: "memory:" };
    using transactions = new Recipe("transactions");
    using guards = new Recipe("guards");
    assert.equal(await transactions.run("order.ts", env).waitForExit(), "receipt for purchase 1\n");
    assert.equal(await guards.run("row.ts", env).waitForExit(), "STALE_TOKEN\n");
    assert.equal(
      await guards.run("service.ts", { ...env, PORT: String(await freePort()) }).waitForExit(),
      "status 204\nstatus 204\nstatus 412\n",
    );
  });

  test("[DOC-15] the example test of code that passes tx passes", async () => {
    using recipe = new Recipe("tests");
    const env = { DATABASE_URL: fixture.url, NODE_TEST_CONTEXT: "" };
    assert.match(await recipe.run("checkout.test.ts", env).waitForExit(), /^[#ℹ] pass 1$/m);
  });

  test("[BOX-4] the programs in the outbox guide deliver a message to the inbox", async (t) => {
    using recipe = new Recipe("outbox");
    const port = `${await freePort()}`;
    const ledger = recipe.run("ledger.ts", { DATABASE_URL: fixture.urlOf("copy"), PORT: port });
    t.after(() => ledger.child.kill());
    await ledger.waitForOutput("listening");
    const shop = recipe.run("shop.ts", {
      DATABASE_URL: fixture.url,
      LEDGER_URL: `http://127.0.0.1:${port}`,
    });
    t.after(() => shop.child.kill("SIGKILL"));
    await ledger.waitForOutput("booked 500 for ann");
    shop.child.kill();
    await shop.waitForExit(null);
  });
});
