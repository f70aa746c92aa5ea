/**
 * Stops the application's transactions in their commits. A process that is killed there has had its
 * effect and has told nobody, so its handler must run again. Random kills rarely hit that moment.
 */
import type pg from "pg";

const TABLES = ["payments", "invoices", "ledger", "reports", "orders"];
const triggerOn = (table: string): string => `
  create constraint trigger gate after insert on ${table} initially deferred
    for each row execute function gate();`;

/** A gate has the name of a table, or of a kind of ledger entry. */
export const GATES = `
  create function gate() returns trigger language plpgsql as $$ begin
    perform pg_advisory_xact_lock_shared(
      7, hashtext(coalesce(to_jsonb(new) ->> 'kind', tg_table_name)));
    return null;
  end $$; ${TABLES.map(triggerOn).join("")}`;

export async function closeGate(db: pg.Client, gate: string): Promise<void> {
  await db.query("select pg_advisory_lock(7, hashtext($1))", [gate]);
}

export async function openGate(db: pg.Client, gate: string): Promise<void> {
  await db.query("select pg_advisory_unlock(7, hashtext($1))", [gate]);
}

/** Returns the server's process and the instance's port for each transaction at a gate. */
export async function waitersAtGates(db: pg.Client): Promise<{ pid: number; port: number }[]> {
  const { rows } = await db.query(`
    select pid, application_name::int as port from pg_locks join pg_stat_activity using (pid)
    where locktype = 'advisory' and classid = 7 and not granted and application_name <> ''`);
  return rows;
}
