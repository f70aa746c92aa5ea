/** Recipes for problems that need no Quorate: a variable or plain SQL is enough. */
import { program, type Recipe, withSql } from "./recipe.ts";

type Name =
  | "variable"
  | "row-lock"
  | "conditional-update"
  | "unique-index"
  | "skip-locked"
  | "counter-row";

export const WITHOUT_QUORATE: Record<Name, Recipe> = {
  variable: {
    use: "a variable",
    why: "One process has nobody to coordinate with. You do not need Quorate.",
    layer: "none",
    level: "application",
    state: "none",
    failure:
      "A second process, as in a rolling deployment, has its own variable and does the same work.",
    run: "scheduler",
    guide: "guide/locks.md",
    code: program(`
      const active = new Set<string>();
      active.add("mailbox-7");
      console.log(active.has("mailbox-7")); // true`),
  },
  "row-lock": {
    use: "a transaction with a row lock",
    why: 'The lock and the data commit together, so you need no token and no Quorate. Readers can take "for share".',
    layer: "commitment",
    level: "infrastructure",
    state: "sql",
    failure:
      "A row that does not exist yet is not locked, so insert it first. The lock ends with the transaction, so it covers no call to another system. Lock rows in one order, or transactions deadlock.",
    run: "ticketing",
    guide: "reference/backends.md#when-plain-sql-is-enough",
    code: withSql(`
      await db.query("create temp table accounts as select 1 as id, 100 as cents");

      await db.query("begin");
      try {
        const { rows } = await db.query("select cents from accounts where id = 1 for update");
        await db.query("update accounts set cents = $1 where id = 1", [rows[0].cents - 30]);
        await db.query("commit");
      } catch (error) {
        await db.query("rollback");
        throw error;
      }
      console.log((await db.query("select cents from accounts")).rows[0].cents); // 70`),
  },
  "conditional-update": {
    use: "a conditional UPDATE",
    why: "One statement checks and changes the row. You do not need Quorate.",
    layer: "commitment",
    level: "infrastructure",
    state: "sql",
    failure:
      "All writers of a row wait for each other. Nothing gives the stock back if a buyer leaves before paying.",
    run: "ticketing",
    guide: "reference/backends.md#when-plain-sql-is-enough",
    code: withSql(`
      await db.query("create temp table stock as select 'lamp' as item, 1 as units");

      const take = () => db.query("update stock set units = units - 1 where item = 'lamp' and units > 0");
      console.log((await take()).rowCount); // 1
      console.log((await take()).rowCount); // 0`),
  },
  "unique-index": {
    use: "a unique index",
    why: "Store the request's id in the same transaction as its effect, and skip the effect if no row was inserted. You do not need Quorate.",
    layer: "commitment",
    level: "infrastructure",
    state: "sql",
    failure: "It covers only this database. A call to another system is still repeated.",
    run: "idempotent-producer",
    guide: "reference/backends.md#when-plain-sql-is-enough",
    code: withSql(`
      await db.query("create temp table payments (request_id text primary key, cents int)");

      const pay = (id: string) =>
        db.query("insert into payments values ($1, 500) on conflict do nothing", [id]);
      console.log((await pay("request-17")).rowCount); // 1
      console.log((await pay("request-17")).rowCount); // 0`),
  },
  "skip-locked": {
    use: "a table and SKIP LOCKED",
    why: "The row commits with your other rows, and one worker at a time takes it. You do not need Quorate.",
    layer: "commitment",
    level: "infrastructure",
    state: "sql",
    failure:
      "If the worker dies, its row is handled again. Retries, delays and rows that always fail are left to you.",
    run: "idempotent-producer",
    guide: "reference/backends.md#when-plain-sql-is-enough",
    code: withSql(`
      await db.query("create temp table jobs (id serial primary key, task text)");
      await db.query("insert into jobs (task) values ('close order 17')");

      // Each worker repeats this.
      await db.query("begin");
      try {
        const { rows } = await db.query("select * from jobs order by id limit 1 for update skip locked");
        for (const job of rows) {
          console.log(job.task); // close order 17
          await db.query("delete from jobs where id = $1", [job.id]);
        }
        await db.query("commit");
      } catch (error) {
        await db.query("rollback");
        throw error;
      }`),
  },
  "counter-row": {
    use: "a counter row in your transaction",
    why: "A rollback takes the number back, which an SQL sequence does not. You do not need Quorate.",
    layer: "commitment",
    level: "infrastructure",
    state: "sql",
    failure:
      "All transactions that need a number wait for each other. A repeated request gets a second number, unless a unique index stops it.",
    run: "idempotent-producer",
    guide: "reference/backends.md#when-plain-sql-is-enough",
    code: withSql(`
      await db.query("create temp table last_invoice as select 0 as number");

      await db.query("begin");
      try {
        const { rows } = await db.query("update last_invoice set number = number + 1 returning number");
        // Insert the invoice here.
        console.log(rows[0].number); // 1
        await db.query("commit");
      } catch (error) {
        await db.query("rollback");
        throw error;
      }`),
  },
};
