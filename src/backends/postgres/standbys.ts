/** Finds out whether a failover of the server can lose acknowledged writes. */
import type { FailoverRisk } from "../../contract/guarantee.ts";
import type { Connection } from "./connection.ts";
import { sqlState } from "./errors.ts";

/**
 * Selects whether every failover is safe, and the number of standbys. Only a sender of logical
 * replication has a database. Every role may read these columns.
 */
export const STANDBYS_SQL = `count(*) = 0 or current_setting('synchronous_standby_names') <> '', count(*)::text
  from pg_stat_replication sender join pg_stat_activity using (pid)
  where datid is null and sender.application_name not in ('pg_basebackup', 'pg_receivewal')`;

export const ASYNCHRONOUS: FailoverRisk = {
  reason: "no standby is synchronous, so a failover can lose acknowledged writes",
  fix: "set synchronous_standby_names",
  levels: { consistency: "best-effort", durability: "replica-async" },
};

/** Reports whether PostgreSQL refused a statement because the role lacks a right. */
export function lacksRight(error: unknown): boolean {
  return sqlState(error) === "42501";
}

/** Returns undefined if no risk is visible to this role. Rejects with the driver's error. */
export async function failoverRiskOf(connection: Connection): Promise<FailoverRisk | undefined> {
  try {
    const [row] = await connection.query(`select ok from (select ${STANDBYS_SQL}) c (ok)`);
    return row?.["ok"] === false ? ASYNCHRONOUS : undefined;
  } catch (error) {
    if (lacksRight(error)) return undefined;
    throw error;
  }
}
