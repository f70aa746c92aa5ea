/** Sends a statement through Prisma 8, which takes SQL only as a template with declared columns. */
import { fail } from "../../../base/errors.ts";

type Row = Readonly<Record<string, unknown>>;

interface Plan {
  build(): object;
}

interface Client {
  readonly raw: {
    sql(
      strings: readonly string[],
      ...values: readonly unknown[]
    ): { returnsRow(columns: object): Plan; affectedCount(): Plan };
  };
  query(plan: object): PromiseLike<readonly Row[]>;
  execute(plan: object): PromiseLike<unknown>;
}

/** Each value must be text or null. Throws INVALID without `columns`. */
export async function sendToPrisma8(
  handle: object,
  sql: string,
  values: readonly unknown[],
  columns: readonly string[] | undefined,
): Promise<readonly Row[]> {
  if (columns === undefined) {
    const what = "cannot return the columns of your table";
    const remedy = "Pass a pg.Pool, or use q.guard with tx.";
    throw fail("INVALID", { object: "Prisma 8", what, remedy });
  }
  const client = handle as Client;
  const valueAt = (number: string): unknown => values[Number(number) - 1];
  // A template refuses null as a value.
  const text = sql.replaceAll(/\$(\d+)/g, (all, at: string) =>
    valueAt(at) === null ? "null" : all,
  );
  const strings = text.split(/\$\d+/);
  const inOrder = [...text.matchAll(/\$(\d+)/g)].map(([, at = ""]) => valueAt(at));
  const statement = client.raw.sql(Object.assign(strings, { raw: strings }), ...inOrder);
  if (columns.length === 0) {
    await client.execute(statement.affectedCount().build());
    return [];
  }
  const types = Object.fromEntries(columns.map((name) => [name, "pg/text@1"]));
  return await client.query(statement.returnsRow(types).build());
}
