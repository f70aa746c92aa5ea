/**
 * The rows in plain SQL. Each caller has a connection of its own. Statements are prepared, or
 * joined into one message where that saves a round trip.
 */
import { randomUUID } from "node:crypto";
import pg from "pg";
import { someUser } from "../workload.ts";
import { LIMIT, type Load, type LoadContext } from "./load.ts";

const SCHEMA = `
  create table if not exists counters (id integer primary key, n bigint not null);
  create table if not exists usage (key text primary key, n bigint not null);
  create table if not exists results (key text primary key, result jsonb)`;

export async function open(context: LoadContext): Promise<Load> {
  const pool = new pg.Pool({ connectionString: context.url, max: context.callers });
  pool.on("error", context.fail);
  await pool.query(SCHEMA);
  return { ...loadOf(pool, context), close: () => pool.end() };
}

const increment = (id: number): string =>
  `insert into counters values (${id}, 1) on conflict (id) do update set n = counters.n + 1`;

function loadOf(pool: pg.Pool, { row, perform, hold }: LoadContext): Omit<Load, "close"> {
  const writeOneRow = async (name: string, text: string, values: unknown[]): Promise<void> => {
    const { rowCount } = await pool.query({ name, text, values });
    if (rowCount !== 1) throw new Error(`${name} wrote ${rowCount} rows`);
  };
  const lessThan = (count: string) => async (operations: number) =>
    operations - Number((await pool.query<{ n: string }>(count)).rows[0]?.n);
  if (row === "limit")
    return {
      call: () => writeOneRow("allow", `${increment(0)} where counters.n < $1`, [LIMIT]),
      unfinished: lessThan("select n from counters"),
    };
  if (row === "limits") {
    const text = `insert into usage values ($1, 1) on conflict (key) do update set n = usage.n + 1 where usage.n < $2`;
    return { call: () => writeOneRow("allow", text, [someUser(), LIMIT]) };
  }
  if (row === "once")
    return {
      call: async () => {
        const key = randomUUID();
        await writeOneRow("claim", "insert into results values ($1) on conflict do nothing", [key]);
        const values = [key, perform()];
        await writeOneRow("finish", "update results set result = $2 where key = $1", values);
      },
      unfinished: lessThan("select count(result) as n from results"),
    };
  return {
    // Like `q.lock`, this row lock gives a fencing token that survives a crash.
    call: async (caller) => {
      const id = row === "lock" ? 0 : caller;
      const client = await pool.connect();
      const results: unknown = await client.query(`begin; ${increment(id)} returning n`);
      hold(id, Number((results as pg.QueryResult<{ n: string }>[])[1]?.rows[0]?.n));
      await client.query("commit");
      client.release();
    },
  };
}
