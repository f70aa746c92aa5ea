/** A bank whose accounts are in two PostgreSQL databases. */
import pg from "pg";
import type { TwoPhaseHandle, Quorate } from "../../../../src/sdk/index.ts";
import { postgresParticipant } from "../../../../src/sdk/postgres.ts";

export const ACCOUNTS = 50;
export const BALANCE = 100;
export const SCHEMA = `create table transfers (id text primary key);
  create table accounts (id int primary key, balance int check (balance >= 0));
  insert into accounts select generate_series(0, ${ACCOUNTS - 1}), ${BALANCE}`;

type Both<T> = Readonly<Record<"east" | "west", T>>;

export interface Bank extends AsyncDisposable {
  readonly pools: Both<pg.Pool>;
  readonly bank: TwoPhaseHandle<Both<ReturnType<typeof postgresParticipant<pg.PoolClient>>>>;
}

export function openBank(q: Quorate, urls: Both<string>, max = 5): Bank {
  const open = (connectionString: string): pg.Pool =>
    new pg.Pool({ connectionString, max }).on("error", () => {});
  const [east, west] = [open(urls.east), open(urls.west)];
  const participants = { east: postgresParticipant(east), west: postgresParticipant(west) };
  return {
    pools: { east, west },
    bank: q.twoPhase("bank", { participants }),
    [Symbol.asyncDispose]: async () => void (await Promise.all([east.end(), west.end()])),
  };
}

/** Returns the work that moves `amount` from an account in the east to one in the west. */
export function transfer(
  id: string,
  from: number,
  to: number,
  amount: number,
): Both<(db: pg.PoolClient) => Promise<void>> {
  const add = (account: number, by: number) => async (db: pg.PoolClient) => {
    await db.query("update accounts set balance = balance + $2 where id = $1", [account, by]);
    await db.query("insert into transfers values ($1)", [id]);
  };
  return { east: add(from, -amount), west: add(to, amount) };
}

/** Returns the first column of a query's rows. */
export async function column(pool: pg.Pool, text: string): Promise<unknown[]> {
  return (await pool.query<unknown[]>({ text, rowMode: "array" })).rows.map(([first]) => first);
}
