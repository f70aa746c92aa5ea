/**
 * Limits, idempotency keys and locks in plain SQL, on one table. Statements are prepared, or joined into
 * one message where that saves a round trip.
 */
import pg from "pg";
import { LOADS } from "../plan.ts";
import { type Client, type Context, HOT_KEY, LIMIT, poolSizeOf } from "./product.ts";

const SCHEMA = "create table if not exists keys (key text primary key, n bigserial, result jsonb)";
const INCREMENT = "on conflict (key) do update set n = keys.n + 1";
const STATEMENTS = {
  allow: `insert into keys values ($1, 1) ${INCREMENT} where keys.n < ${LIMIT}`,
  claim: "insert into keys (key) values ($1) on conflict do nothing returning n",
  finish: "update keys set result = $2 where key = $1",
  release: "delete from keys where key = $1",
};
/** Waiters queue for the row's lock. Like `q.lock`, it gives a fencing token that survives a crash. */
const LOCK_HOT_ROW = `begin; insert into keys values ('${HOT_KEY}', 1) ${INCREMENT} returning n`;

type Counted = pg.QueryResult<{ n: string }>;

export async function open(context: Context): Promise<Client> {
  const pool = new pg.Pool({ connectionString: context.url, max: poolSizeOf(context) });
  pool.on("error", context.fail);
  await pool.query(SCHEMA);
  return { ...callsOf(pool, context), close: () => pool.end() };
}

function callsOf(pool: pg.Pool, { load, perform, hold }: Context): Omit<Client, "close"> {
  const writeOneRow = async (name: keyof typeof STATEMENTS, ...values: unknown[]) => {
    const { rows, rowCount }: Counted = await pool.query({ name, text: STATEMENTS[name], values });
    if (rowCount !== 1) throw new Error(`${name} wrote ${rowCount} rows`);
    return Number(rows[0]?.n);
  };
  const count = async (expression: string): Promise<number> => {
    const { rows }: Counted = await pool.query(`select ${expression} as n from keys`);
    return Number(rows[0]?.n);
  };

  if (LOADS[load].kind === "limit")
    return {
      call: (key) => writeOneRow("allow", key),
      unfinished: async (operations) => operations - (await count("sum(n)")),
    };
  if (load === "once")
    return {
      call: async (key) => {
        await writeOneRow("claim", key);
        await writeOneRow("finish", key, perform());
      },
      unfinished: async (operations) => operations - (await count("count(result)")),
    };
  if (load === "lock")
    return {
      call: async (key) => {
        hold(await writeOneRow("claim", key));
        await writeOneRow("release", key);
      },
    };
  return {
    call: async () => {
      const client = await pool.connect();
      const results: unknown = await client.query(LOCK_HOT_ROW);
      hold(Number((results as Counted[])[1]?.rows[0]?.n));
      await client.query("commit");
      client.release();
    },
  };
}
