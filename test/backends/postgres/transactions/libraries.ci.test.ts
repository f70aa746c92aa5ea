/** Users' transactions with each SQL library, and the guides about them, on a real PostgreSQL. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { SqlTransaction } from "../../../../src/sdk/index.ts";
import { guardColumnsSql, guardedRow } from "../../../../src/sdk/postgres.ts";
import { freePort } from "../../../support/free-ports.ts";
import { Recipe } from "../../../docs/guide/recipe.ts";
import { postgresMissing } from "../postgres-process.ts";
import { libraries } from "./libraries.ts";
import { openFixture, type Fixture } from "./fixture.ts";

describe("SQL libraries", { skip: postgresMissing, timeout: 300_000 }, () => {
  let site: Fixture;
  before(async () => {
    site = await openFixture();
    await site.admin.query(
      `create table docs (id text primary key, "pageCount" int); ${guardColumnsSql("docs")}`,
    );
  });
  after(() => site.close());

  for (const [name, open] of Object.entries(libraries)) {
    test(`[UTX-1] a rollback leaves neither row nor job (${name})`, async () => {
      await using db = await open(site.url);
      const failing = db.transaction(async (tx, run) => {
        await run(`insert into notes values ('undone ${name}')`);
        await site.q.queue(["undone", name]).add("job", { tx });
        throw new Error("changed my mind");
      });
      await assert.rejects(failing, /changed my mind/);
      assert.deepEqual(
        [await site.notes(`undone ${name}`), await site.jobs("undone", name)],
        [0, 0],
      );
    });

    test(`[UTX-1] a commit leaves both, though the process is killed right after it (${name})`, async () => {
      await site.killed("commit", name);
      assert.deepEqual(
        [await site.notes(`killed ${name}`), await site.jobs("killed", name)],
        [1, 1],
      );
    });

    test(`[UTX-2] a pool, an ended transaction and another database are refused (${name})`, async () => {
      const add = (tx: SqlTransaction) => site.q.queue(["refused", name]).add("job", { tx });
      await using db = await open(site.url);
      await assert.rejects(add(db.pool as never), {
        code: "INVALID",
        message: /not an open transaction/,
      });
      const ended = await db.transaction((tx) => Promise.resolve({ tx }));
      await assert.rejects(add(ended.tx));
      for (const database of ["empty", "copy"]) {
        await using other = await open(site.urlOf(database));
        await assert.rejects(other.transaction(add), { code: "TX_ELSEWHERE", outcome: "definite" });
      }
      assert.equal(await site.jobs("refused", name), 0);
    });

    test(`[UTX-7] of four transactions one has the effect, and all get its result (${name})`, async () => {
      await using db = await open(site.url);
      const once = site.q.once(name, { keepMs: 600_000, onUnknown: "rerun" });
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
      assert.equal(await site.notes(`paid ${name}`), 1);
    });

    test(`[RES-1] a refused transaction cannot commit, even if the error is caught (${name})`, async () => {
      await using db = await open(site.url);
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
          const admitted = site.q.guard(name).admit({ token, holder }, { tx });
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
      assert.equal(await site.notes(`fenced ${name}`), 3);
    });

    test(`[RES-2] a guarded row refuses a lower token and another holder (${name})`, async () => {
      await using db = await open(site.url);
      const as = (token: number, holder: string) =>
        guardedRow(db.pool, { table: "public.docs", key: { id: name }, owner: { token, holder } });
      await assert.rejects(as(1e15, "a").claim(), { code: "KEY_NOT_FOUND" });
      await site.admin.query("insert into docs values ($1, 0)", [name]);
      await as(1e15, "a").update({ pageCount: 1 });
      await as(2e15, "b").claim();
      await assert.rejects(as(1e15, "a").update({ pageCount: 8 }), {
        code: "STALE_TOKEN",
        holder: "b",
      });
      await as(2e15, "b").update({ pageCount: 2 });
      await assert.rejects(as(2e15, "c").update({ pageCount: 9 }), { code: "STALE_TOKEN" });
      assert.equal(await site.count(`docs where id = '${name}' and "pageCount" = 2`), 1);
    });
  }

  test("[RES-2] the trigger checks statements that the user writes", async () => {
    await site.admin.query("insert into docs values ('own', 0, 5, 'a')");
    const write = (...owner: unknown[]) =>
      site.admin.query(
        "update docs set fence_token = $1, fence_holder = $2 where id = 'own'",
        owner,
      );
    await write(5, "a");
    await assert.rejects(write(4, "a"), { code: "QR001" });
    await assert.rejects(write(5, "b"), { code: "QR001" });
    await write(6, "b");
  });

  test("[UTX-2] a pg client that does not keep its status is asked by a statement", async () => {
    await using tx = await site.begin();
    Object.assign(tx, { getTransactionStatus: undefined });
    await site.q.queue("older").add(1, { tx });
    await tx.query("commit");
    for (const wrong of [tx, null, "tx", {}])
      await assert.rejects(site.q.queue("older").add(2, { tx: wrong as never }), {
        code: "INVALID",
      });
    assert.equal(await site.jobs("older"), 1);
  });

  test("[UTX-1] [RES-2] [RES-3] the programs of the guides on transactions and guards run", async () => {
    const env = { DATABASE_URL: site.url, QUORATE_URL: "memory:" };
    using transactions = new Recipe("transactions");
    using guards = new Recipe("guards");
    assert.equal(await transactions.run("order.mjs", env).ended(), "receipt for purchase 1\n");
    assert.equal(await guards.run("row.mjs", env).ended(), "STALE_TOKEN\n");
    assert.equal(
      await guards.run("service.mjs", env).ended(),
      "status 204\nstatus 204\nstatus 412\n",
    );
  });

  test("[BOX-4] the programs of the guide on outbox and inbox run", async (t) => {
    using recipe = new Recipe("outbox");
    const port = `${await freePort()}`;
    const ledger = recipe.run("ledger.mjs", { DATABASE_URL: site.urlOf("copy"), PORT: port });
    t.after(() => ledger.child.kill());
    await ledger.says("listening");
    const shop = recipe.run("shop.mjs", {
      DATABASE_URL: site.url,
      LEDGER_URL: `http://127.0.0.1:${port}`,
    });
    t.after(() => shop.child.kill("SIGKILL"));
    await ledger.says("booked 500 for ann");
    shop.child.kill();
    await shop.ended(null);
  });
});
