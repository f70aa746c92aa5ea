/**
 * Finds out whether a client may write. One that may not still serves every read and watch.
 *
 * Invariants:
 * - I1 A read-only client sends no statement that changes anything. It refuses each write itself.
 * - I2 A read-only client can become a writer, but a writer stays one. If PostgreSQL later refuses a
 *   writer, that is an outage or an error like any other.
 */
import { fail } from "../../base/errors.ts";
import type { Connection } from "./connection.ts";

const REASONS: Readonly<Record<string, { readonly what: string; readonly remedy: string }>> = {
  role: {
    what: "is read-only for this role, so nothing was written",
    remedy: "Connect with a role that has ALL on the tables of the schema.",
  },
  transaction: {
    what: "is read-only, because default_transaction_read_only is on. Nothing was written",
    remedy: "Connect with a role that has this setting off, and ALL on the tables of the schema.",
  },
};

export class Access {
  readonly #schema: string;
  readonly #label: string;
  /** A client is read-only until the first check. */
  #reason = REASONS["role"];

  constructor(schema: string, label: string) {
    [this.#schema, this.#label] = [schema, label];
  }

  get isReadOnly(): boolean {
    return this.#reason !== undefined;
  }

  /** Throws PERMISSION_DENIED (definite) if the client is read-only. */
  requireWritable(): void {
    if (this.#reason !== undefined)
      throw fail("PERMISSION_DENIED", { object: this.#label, ...this.#reason });
  }

  /** Asks PostgreSQL, in one round trip. Rejects with the driver's error. */
  async check(connection: Connection): Promise<void> {
    const [row] = await connection.query(`select case
      when not has_table_privilege('${this.#schema}.keys', 'insert, update, delete') then 'role'
      when current_setting('transaction_read_only') = 'on' then 'transaction' end as reason`);
    if (this.isReadOnly) this.#reason = REASONS[String(row?.["reason"])];
  }
}
