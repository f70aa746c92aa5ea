/**
 * Finds out why calls are slow: because of PostgreSQL, or because they wait for another client.
 *
 * A call waits for another client while the executor changes, and while the holder of the commit
 * lock is slow or frozen. PostgreSQL itself is the cause in these cases:
 * - It refuses a connection, does not serve a read, or is read-only.
 * - The holder of the commit lock waits for the disk, a standby or another lock.
 *
 * PostgreSQL hides what the sessions of other roles wait for. Their commits never count as stalled.
 */
import { isCommitLockSql } from "./commit-sql.ts";
import type { Connection } from "./connection.ts";

/** Every commit waits for the disk. It counts as stalled once it has run for this long. */
const STALL_MS = 100;

/** Returns false if PostgreSQL is the cause. Sends one message, on `reading`. Never rejects. */
export async function isHealthy(
  schema: string,
  reading: Connection,
  committing: Connection,
): Promise<boolean> {
  // The first statement waits like any read while the table or one of its indexes is locked.
  const text = `select from ${schema}.keys limit 0;
    select true as is_healthy where current_setting('transaction_read_only') = 'off' and not exists (
      select from pg_locks join pg_stat_activity using (pid)
      where granted and ${isCommitLockSql(schema)} and datname = current_database()
        and wait_event_type <> 'Client' and query_start < clock_timestamp() - interval '${STALL_MS} ms')`;
  try {
    const rows = await reading.query(text);
    await committing.open();
    return rows.length > 0;
  } catch {
    return false;
  }
}
