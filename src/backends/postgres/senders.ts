/**
 * Decides whose notifications a client believes. PostgreSQL lets every role notify on every channel,
 * and a role that can read the schema knows the channels. A forged answer, post or notice would let
 * that role break locks and write keys. But PostgreSQL names the server process that has sent each
 * notification, and a sender cannot choose that id.
 *
 * Invariants:
 * - I1 A sender is trusted only if it was a session of a role that may write the keys, at most
 *   `TRUST_MS` ago.
 * - I2 A notification of any other sender is only a reason to read the tables. So a writer that has
 *   just connected is slower for a moment, and nothing is lost.
 *
 * Limit: the operating system could give the id of a session that has ended to another session
 * within `TRUST_MS`. Linux reuses an id only after it has gone through all the others.
 */
import type { Clock } from "../../base/ports/clock.ts";
import type { Connection } from "./connection.ts";

/** The listener refreshes the list every second. */
const TRUST_MS = 3_000;

export class TrustedSenders {
  readonly #sql: string;
  readonly #clock: Clock;
  #ids: ReadonlySet<number> = new Set();
  #until = -Infinity;

  constructor(schema: string, clock: Clock) {
    this.#sql = `select string_agg(pid::text, ' ') as ids from pg_stat_activity
      where datname = current_database() and has_table_privilege(usesysid, '${schema}.keys'::regclass, 'insert')`;
    this.#clock = clock;
  }

  has(processId: number): boolean {
    return this.#ids.has(processId) && this.#clock.monotonicMs() < this.#until;
  }

  /** Reads the list in one round trip. Rejects with the driver's error. */
  async refresh(connection: Connection): Promise<void> {
    const until = this.#clock.monotonicMs() + TRUST_MS;
    const [row] = await connection.query(this.#sql);
    const ids = (row?.["ids"] as string | null)?.split(" ");
    [this.#ids, this.#until] = [new Set(ids?.map(Number)), until];
  }
}
