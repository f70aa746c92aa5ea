/**
 * Compares the application's own tables with what its clients were told. It reads nothing of Quorate.
 * Payments, invoices, ledger entries and reports have no unique key, so a repetition is a second row.
 */
import type pg from "pg";
import { type Clients, OWNER, TENANTS } from "./clients.ts";

export const REPORT_EVERY_S = 2;

const ROWS = `
  select line, count(*)::int from (
    select concat_ws(' ', 'payment', id, tenant, cents) from payments
    union all select concat_ws(' ', 'invoice', payment) from invoices
    union all select concat_ws(' ', kind, ref, tenant, cents) from ledger
    union all select concat_ws(' ', 'report', extract(epoch from planned_at)::bigint) from reports
    union all select concat_ws(' ', 'order', id, state) from orders
    union all select concat_ws(' ', 'user', tenant, email) from seats
  ) as lines (line) group by line`;

type Found = ReadonlyMap<string, number>;

export interface Audit {
  readonly rows: number;
  readonly missing: readonly string[];
  readonly surplus: readonly string[];
}

/** A report is due for each planned time from `fromMs` to `toMs`. */
export async function audit(
  db: pg.Client,
  clients: Clients,
  fromMs: number,
  toMs: number,
): Promise<Audit> {
  const found = new Map((await db.query<[string, number]>({ text: ROWS, rowMode: "array" })).rows);
  const expected = new Set([...rowsOfRequests(clients, found), ...reports(found, fromMs, toMs)]);
  return {
    rows: found.size,
    missing: [...expected].filter((row) => !found.has(row)).map((row) => `missing: ${row}`),
    surplus: [...found].flatMap(([row, count]) => {
      if (!expected.has(row)) return [`unexpected: ${row}`];
      return count > 1 ? [`${count} times: ${row}`] : [];
    }),
  };
}

function* rowsOfRequests({ payments, orders }: Clients, found: Found): Generator<string> {
  for (const tenant of TENANTS) yield `user ${tenant} ${OWNER}`;
  for (const { id, tenant, cents } of payments)
    yield* [`payment ${id} ${tenant} ${cents}`, `invoice ${id}`, `credit ${id} ${tenant} ${cents}`];
  for (const { id, tenant, emails } of orders) {
    const [order, fails] = [`${tenant}/${id}`, emails.includes(OWNER)];
    yield* [`order ${order} ${fails ? "failed" : "done"}`, `fee ${order} ${tenant} -100`];
    if (fails) yield `fee-refund ${order} ${tenant} 100`;
    for (const email of emails.filter((each) => each !== OWNER)) {
      const charge = `seat ${order}/${email} ${tenant} -900`;
      if (!fails) yield* [charge, `user ${tenant} ${email}`];
      // An order can fail before it has reached this user.
      else if (found.has(charge)) yield* [charge, `seat-refund ${order}/${email} ${tenant} 900`];
    }
  }
}

function* reports(found: Found, fromMs: number, toMs: number): Generator<string> {
  // The schedule also runs before and after the load.
  yield* [...found.keys()].filter((row) => row.startsWith("report "));
  for (let second = Math.ceil(fromMs / 1_000); second <= toMs / 1_000; second++)
    if (second % REPORT_EVERY_S === 0) yield `report ${second}`;
}
