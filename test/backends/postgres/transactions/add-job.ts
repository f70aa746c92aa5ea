/** Calls the SQL function `add_job`. */
import type pg from "pg";

/** Returns the job's id. An argument that is undefined is left out. */
export async function addJob(
  on: pg.Client | pg.Pool,
  args: object,
  schema = "quorate",
): Promise<string> {
  const given = Object.entries(args).filter(([, value]) => value !== undefined);
  const named = given.map(([name], at) => `${name} => $${at + 1}`).join();
  const { rows } = await on.query(
    `select ${schema}.add_job(${named}) as id`,
    given.map(([, value]) => value),
  );
  return rows[0].id;
}
