/**
 * Protects a PostgreSQL row with a fencing token. The lock may be on any backend.
 *
 * Invariants:
 * - I1 The statement that reads or writes the row also compares and stores the token and holder.
 * - I2 A trigger refuses any other statement that lowers the token, or changes the holder without
 *   raising the token.
 */
import { executeOn } from "../backends/postgres/transactions/libraries.ts";
import { fail } from "../base/errors.ts";
import { requireKnownOptions, formatValue } from "../contract/call-options.ts";
import { accepts, ownerOf, staleToken, type Owner } from "../mechanisms/selection/guard/guard.ts";

type Columns = Readonly<Record<string, unknown>>;

export interface GuardedRowOptions {
  /**
   * The table's name, such as `reports` or `billing.reports`. The table needs the columns that
   * `guardColumnsSql` adds.
   */
  readonly table: string;
  /** The row's primary key, such as `{ id: 42 }`. */
  readonly key: Columns;
  readonly owner: Owner;
}

/**
 * A row protected by a fencing token. Both methods can throw STALE_TOKEN or KEY_NOT_FOUND (both
 * definite), or an error of your SQL library. Cost: one statement.
 */
export interface GuardedRow<R> {
  /** Stores the owner's token and returns the row. From then on, earlier holders are refused. */
  claim(): Promise<R>;
  /** Sets these columns and returns the row. */
  update(values: Partial<R>): Promise<R>;
}

/**
 * Returns a handle for a row that refuses stale holders. `db` is a pool or transaction of `pg`,
 * any library that `tx` accepts, except Prisma 8. Does no I/O.
 */
export function guardedRow<R extends object = Columns>(
  db: object,
  options: GuardedRowOptions,
): GuardedRow<R> {
  requireKnownOptions("guarded row", options, { table: true, key: true, owner: true });
  const table = quoteIdentifier(options.table);
  const object = `row of ${options.table}`;
  const { token, holder } = ownerOf(object, options.owner);
  const execute = executeOn(object, db);
  const key = Object.entries(options.key ?? {});
  if (key.length === 0)
    throw fail("INVALID", {
      object,
      what: "has no key",
      remedy: "Give a key, such as { id: 42 }.",
    });
  for (const [column, value] of key)
    if (value === undefined)
      throw fail("INVALID", {
        object,
        what: `key.${column} is undefined`,
        remedy: "Give its value.",
      });
  const where = equations(key, 1).join(" and ");
  const keyValues = key.map(([, value]) => value);
  const update = async (values: object): Promise<R> => {
    const changed = Object.entries(values).filter(([, value]) => value !== undefined);
    const set = [["fence_token", `${token}`], ["fence_holder", holder], ...changed] as const;
    const at = key.length + 1;
    const [row] = await execute(
      `update ${table} set ${equations(set, at).join(", ")} where ${where}
       and (fence_token < $${at} or fence_token = $${at} and fence_holder = $${at + 1}) returning *`,
      [...keyValues, ...set.map(([, value]) => value)],
    );
    if (row !== undefined) return row as R;
    const [found] = await execute(
      `select fence_token::text as token, fence_holder as holder from ${table} where ${where}`,
      keyValues,
    );
    // Read the columns by position, because the SQL library may rename them.
    const [storedToken, storedHolder] = Object.values(found ?? {});
    const last = found && { token: Number(storedToken), holder: String(storedHolder) };
    if (!accepts(last, token, holder)) throw staleToken(object, token, holder, last);
    throw fail("KEY_NOT_FOUND", { object, what: "does not exist", remedy: "Insert it first." });
  };
  return { claim: () => update({}), update };
}

/**
 * Returns migration SQL that adds a trigger and the columns `fence_token` and `fence_holder` to
 * `table`. An update that writes a stale token fails with SQLSTATE QR001. An update that sets
 * neither column is not checked. Requires PostgreSQL 14.
 */
export function guardColumnsSql(table: string): string {
  return `alter table ${quoteIdentifier(table)}
  add column if not exists fence_token bigint not null default 0,
  add column if not exists fence_holder text not null default '';
create or replace function quorate_stale_token() returns trigger language plpgsql as $$
begin
  raise 'STALE_TOKEN: token % of % is refused, % of % has been accepted',
    new.fence_token, new.fence_holder, old.fence_token, old.fence_holder using errcode = 'QR001';
end $$;
create or replace trigger quorate_guard before update on ${quoteIdentifier(table)} for each row
  when (new.fence_token < old.fence_token
    or new.fence_token = old.fence_token and new.fence_holder <> old.fence_holder)
  execute function quorate_stale_token();
`;
}

function equations(columns: readonly (readonly [string, unknown])[], first: number): string[] {
  return columns.map(([name], at) => `${quoteIdentifier(name)} = $${first + at}`);
}

function quoteIdentifier(name: string): string {
  if (typeof name === "string" && /^[\p{L}\w -]+(\.[\p{L}\w -]+)?$/u.test(name))
    return `"${name.replace(".", '"."')}"`;
  const what = `cannot use ${formatValue(name)} as a table or column`;
  throw fail("INVALID", { object: "guarded row", what, remedy: "Give its name without quotes." });
}
