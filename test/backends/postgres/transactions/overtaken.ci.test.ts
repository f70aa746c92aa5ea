/** Tests calls that are still running when the user rolls back. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { SqlTransaction } from "../../../../src/sdk/index.ts";
import { until } from "../../../support/until.ts";
import { postgresMissing } from "../postgres-process.ts";
import { type Fixture, openFixture } from "./fixture.ts";
import { libraries } from "./libraries.ts";

const ONCE = { keepMs: 600_000, onUnknown: "rerun" } as const;
const ON_PG = Object.entries(libraries).filter(([name]) =>
  ["pg", "pg with a pipeline", "Drizzle", "TypeORM", "Sequelize"].includes(name),
);

describe("calls that a rollback overtakes", { skip: postgresMissing, timeout: 300_000 }, () => {
  let fixture: Fixture;
  before(async () => void (fixture = await openFixture()));
  after(() => fixture.close());

  test("[UTX-1] a call does not commit by itself with postgres.js 3", async () => {
    await using client = await fixture.begin();
    // Like version 3, this has no `rollback`, and sends statements after the transaction.
    const sql = { unsafe: client.query.bind(client), savepoint: () => {} };
    const { drizzle } = await import("drizzle-orm/node-postgres");
    const db = drizzle(client);
    const execute = db.execute.bind(db);
    await client.query("rollback");
    for (const tx of [sql, { execute, rollback: () => {}, session: { client: sql } }])
      await assert.rejects(fixture.q.queue("three").add(1, { tx }), { code: "INVALID" });
    assert.equal(await fixture.countJobs("three"), 0);
  });

  test("[UTX-7] work whose savepoint was rolled back is not recorded", async () => {
    const once = fixture.q.once("savepoint", ONCE);
    await using tx = await fixture.begin("; savepoint outside");
    const undo = (sql: string) => async () => void (await tx.query(sql));
    assert.ok((await once.run("a", undo("savepoint inside; rollback to inside"), { tx })).ok);
    await assert.rejects(once.run("b", undo("rollback to outside"), { tx }), { code: "INVALID" });
    await tx.query("commit");
    assert.equal(await once.get("b"), undefined);
  });

  for (const kind of ["inbox", "once"])
    test(`[UTX-7] a rollback in any microtask before the callback of ${kind} prevents it`, async () => {
      await using client = await fixture.begin();
      const send = client.query.bind(client);
      for (let ticks = 0; ticks < 30; ticks++) {
        let rollback: Promise<unknown> | undefined;
        const rollBackLater = async (): Promise<void> => {
          for (let left = ticks; left > 0; left--) await Promise.resolve();
          rollback = send("rollback");
        };
        // The user's code continues when the last statement before the callback has its reply.
        const query = (sql: string, values: unknown[]): Promise<unknown> => {
          const reply = send(sql, values);
          if (/remember|lock_key/.test(sql)) void reply.then(rollBackLater);
          return reply;
        };
        const tx = Object.assign(client, { query });
        let wasLate = false;
        const work = (): void => void (wasLate = rollback !== undefined);
        const calling =
          kind === "inbox"
            ? fixture.q.inbox("ticks").receive("key", work, { tx })
            : fixture.q.once("ticks", ONCE).run("key", work, { tx });
        await Promise.allSettled([calling]);
        await until(
          () => rollback !== undefined,
          () => "the rollback",
        );
        assert.equal(wasLate, false, `after ${ticks} microtasks`);
        await send("begin");
      }
    });

  for (const [name, open] of ON_PG) {
    for (const rollback of ["rollback to s", "rollback and chain"])
      test(`[UTX-1] a call does not follow "${rollback}" (${name})`, async () => {
        await using db = await open(fixture.url);
        for (let ticks = 0; ticks < 40; ticks++)
          await db.transaction(async (tx, run) => {
            await run("savepoint s");
            const adding = Promise.allSettled([fixture.q.queue([rollback, name]).add(1, { tx })]);
            for (let left = ticks; left > 0; left--) await Promise.resolve();
            await run(rollback);
            await adding;
            await run("select 1");
          });
        assert.equal(await fixture.countJobs(rollback, name), 0);
      });

    for (const kind of ["inbox", "once"])
      test(`[UTX-7] the callback of ${kind} does not start after a rollback (${name})`, async () => {
        await using db = await open(fixture.url);
        const key = `${kind} ${name}`;
        const call = (tx: SqlTransaction, work: () => unknown): Promise<unknown> =>
          kind === "inbox"
            ? fixture.q.inbox("late").receive(key, work, { tx })
            : fixture.q.once("late", ONCE).run(key, work, { tx });
        for (let queries = 0; queries < 7; queries++) {
          let calling: Promise<unknown> | undefined;
          const failing = db.transaction(async (tx, run) => {
            const insert = async () => void (await run(`insert into notes values ('${key}')`));
            calling = call(tx, insert).catch(() => {});
            for (let left = queries; left > 0; left--) await run("select 1");
            throw new Error("no such customer");
          });
          await assert.rejects(failing, /no such customer/);
          await calling;
        }
        assert.equal(await fixture.countNotes(key), 0);
      });
  }
});
