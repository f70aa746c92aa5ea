/**
 * The peer of the `inventory` benchmark: holds and confirmations in PostgreSQL, in two styles. Most
 * applications send the statements of a transaction one by one. A stored function is faster,
 * because it holds no lock across a round trip.
 *
 * Both styles implement the limit per customer, the indexed deadline and the idempotency key. No
 * hold expires during the benchmark.
 */
import pg from "pg";

export type Wanted = readonly string[] | number;

export interface Shop {
  /** Starts the sale of a new concert. */
  open(stock: Wanted): Promise<void>;
  /** Places a hold and confirms it. Returns false if either step is refused. */
  buy(customer: string, wanted: Wanted): Promise<boolean>;
  sold(): Promise<number>;
  close(): Promise<void>;
}

export const PER_CUSTOMER = 4;

const SCHEMA = `
drop table if exists stock, seats, customers, holds;
create table stock (free int not null);
create table seats (name text primary key, rank int not null, hold uuid, sold boolean not null default false);
create index on seats (rank) where hold is null;
create table customers (name text primary key, has int not null);
create table holds (id uuid primary key, customer text, units text[], quantity int, expires timestamptz, payment text unique);
create index on holds (expires) where payment is null;

create or replace function hold(buyer text, wanted int, chosen text[], named boolean) returns uuid language plpgsql as $$
declare made uuid := gen_random_uuid(); total int; got text[];
begin
  insert into customers values (buyer, wanted) on conflict (name) do update set has = customers.has + wanted returning has into total;
  if total > ${PER_CUSTOMER} then raise 'limit'; end if;
  if chosen is not null then
    got := array(select name from seats where name = any(chosen) and hold is null order by name for update);
  elsif named then
    got := array(select name from seats where hold is null order by rank limit wanted for update skip locked);
  end if;
  insert into holds values (made, buyer, got, wanted, clock_timestamp() + interval '10 minutes');
  if named then
    if cardinality(got) < wanted then raise 'taken'; end if;
    update seats set hold = made where name = any(got);
  else
    update stock set free = free - wanted where free >= wanted;
    if not found then raise 'sold out'; end if;
  end if;
  return made;
end $$`;

/** These all run as prepared statements. */
const STATEMENTS = {
  hold: "select hold($1, $2, $3, $4)",
  customer:
    "insert into customers values ($1, $2) on conflict (name) do update set has = customers.has + $2 returning has",
  chosen: `update seats set hold = $1 where name = any(array(
    select name from seats where name = any($2) and hold is null order by name for update)) returning name`,
  best: `update seats set hold = $1 where name = any(array(
    select name from seats where hold is null order by rank limit $2 for update skip locked)) returning name`,
  count: "update stock set free = free - $1 where free >= $1 returning free",
  record: "insert into holds values ($1, $2, $3, $4, clock_timestamp() + interval '10 minutes')",
  confirm: `with sale as (
      update holds set payment = $2 where id = $1 and coalesce(payment = $2, expires > clock_timestamp()) returning units),
    marked as (update seats set sold = true where name = any((select units from sale)::text[]))
    select true from sale`,
  sold: "select sum(quantity) from holds where payment is not null",
} as const;
const RAISED = "P0001";

export const STYLES: Readonly<Record<string, Hold>> = {
  "an application transaction": holdByStatements,
  "a stored function": holdByFunction,
};

interface Order {
  readonly customer: string;
  readonly quantity: number;
  readonly chosen: readonly string[] | null;
  readonly named: boolean;
}

/** Returns the id of the hold, or `undefined` if the hold is refused. */
type Hold = (pool: pg.Pool, order: Order) => Promise<unknown>;

export function sqlShop(connectionString: string, connections: number, hold: Hold): Shop {
  // Without these options, PostgreSQL replans statements with array parameters on every call.
  const options = "-c plan_cache_mode=force_generic_plan -c enable_seqscan=off -c jit=off";
  const pool = new pg.Pool({ connectionString, max: connections, idleTimeoutMillis: 0, options });
  // The server may stop while connections are still closing.
  pool.on("error", () => {});
  let named = false;
  return {
    open: async (stock) => {
      named = typeof stock !== "number";
      await pool.query(SCHEMA);
      const rows = named
        ? "seats select * from unnest($1::text[]) with ordinality"
        : "stock values ($1)";
      await pool.query(`insert into ${rows}`, [stock]);
      await pool.query("analyze seats");
    },
    buy: async (customer, wanted) => {
      const [quantity, chosen] =
        typeof wanted === "number" ? [wanted, null] : [wanted.length, wanted];
      const id = await hold(pool, { customer, quantity, chosen, named });
      return (
        id !== undefined &&
        (await queryColumn(pool, "confirm", id, `payment of ${customer}`)).length === 1
      );
    },
    sold: async () => Number((await queryColumn(pool, "sold"))[0]),
    close: () => pool.end(),
  };
}

async function holdByFunction(
  pool: pg.Pool,
  { customer, quantity, chosen, named }: Order,
): Promise<unknown> {
  try {
    return (await queryColumn(pool, "hold", customer, quantity, chosen, named))[0];
  } catch (error) {
    if (error instanceof pg.DatabaseError && error.code === RAISED) return undefined;
    throw error;
  }
}

async function holdByStatements(
  pool: pg.Pool,
  { customer, quantity, chosen, named }: Order,
): Promise<unknown> {
  const id = crypto.randomUUID();
  const tx = await pool.connect();
  try {
    await tx.query("begin");
    const [has] = await queryColumn(tx, "customer", customer, quantity);
    const units = named
      ? await queryColumn(tx, chosen === null ? "best" : "chosen", id, chosen ?? quantity)
      : [];
    await queryColumn(tx, "record", id, customer, units, quantity);
    const isTaken = named
      ? units.length === quantity
      : (await queryColumn(tx, "count", quantity)).length === 1;
    const ok = isTaken && Number(has) <= PER_CUSTOMER;
    await tx.query(ok ? "commit" : "rollback");
    return ok ? id : undefined;
  } finally {
    tx.release();
  }
}

async function queryColumn(
  on: pg.Pool | pg.PoolClient,
  name: keyof typeof STATEMENTS,
  ...values: unknown[]
): Promise<unknown[]> {
  const { rows } = await on.query<unknown[]>({
    name,
    text: STATEMENTS[name],
    values,
    rowMode: "array",
  });
  return rows.flat();
}
