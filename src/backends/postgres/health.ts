/**
 * Finds out why calls are slow: because of PostgreSQL, or because they wait for another client.
 *
 * A call waits for another client while the executor changes, and while clients queue for the commit
 * lock. PostgreSQL itself is the cause in these cases:
 * - It refuses a connection, does not serve a read, or is read-only.
 * - This client's commits keep getting no reply, or losing their connection.
 * - No client has committed lately, and the holder of the commit lock waits inside PostgreSQL: for
 *   the disk, a standby or another lock.
 * - No client has committed lately, and this client's commits keep reaching their time limit. This
 *   covers the sessions of other roles, whose waits PostgreSQL hides.
 */
import { isCommitLockSql } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";
import { isCancelled, sqlState } from "./errors.ts";

/** A commit that is at most this old shows that PostgreSQL makes progress. */
const RECENT_MS = 500;
const INSUFFICIENT_PRIVILEGE = "42501";

interface HealthOptions {
  readonly schema: string;
  readonly reading: Connection;
  readonly committing: Connection;
  /** The error with which this client's commits keep failing, if they do. */
  readonly fault: unknown;
}

/** Returns false if PostgreSQL is the cause. Sends one message, on `reading`. Never rejects. */
export async function isHealthy(options: HealthOptions): Promise<boolean> {
  const { schema, reading, committing, fault } = options;
  if (fault !== undefined && !isCancelled(fault)) return false;
  try {
    const [row] = await reading
      .query(healthSql(schema, waitsSql(schema)))
      .catch((error: unknown) => {
        // An administrator can revoke the views that show waits.
        if (sqlState(error) !== INSUFFICIENT_PRIVILEGE) throw error;
        return reading.query(healthSql(schema, "false"));
      });
    await committing.open();
    const isStalled = row?.["commits"] === "stalled" || fault !== undefined;
    return row !== undefined && (row["commits"] === "recent" || !isStalled);
  } catch {
    return false;
  }
}

/**
 * Returns no row if the database is read-only. The first statement waits like any read while the
 * table or one of its indexes is locked.
 */
const healthSql = (
  schema: string,
  isStalled: string,
): string => `select from ${schema}.keys limit 0;
select case
  when at - (select at from ${schema}.history order by revision desc limit 1) <= ${RECENT_MS} then 'recent'
  when ${isStalled} then 'stalled'
  end as commits
from ${schema}.present where current_setting('transaction_read_only') = 'off'`;

/** A session that has just got the commit lock still shows the wait "advisory" until it runs. */
const waitsSql = (
  schema: string,
): string => `exists (select from pg_locks join pg_stat_activity using (pid)
  where granted and ${isCommitLockSql(schema)} and datname = current_database()
    and wait_event_type <> 'Client' and wait_event <> 'advisory')`;
