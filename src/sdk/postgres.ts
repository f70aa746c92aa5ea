/** The entry point `quorate/postgres`, which uses your PostgreSQL database as the backend. */
import { policyFor } from "../backends/executor/role.ts";
import type { Backend } from "./backend.ts";
import { postgresBackend } from "./postgres-backend.ts";
import type { PostgresOptions } from "./postgres-options.ts";

export type { PgPool } from "../host/postgres.ts";
export type { Backend } from "./backend.ts";
export { guardColumnsSql, guardedRow } from "./guarded-row.ts";
export type { GuardedRow, GuardedRowOptions } from "./guarded-row.ts";
export { postgresParticipant } from "./postgres-participant.ts";
export type { Pool, PooledClient, PostgresWork } from "./postgres-participant.ts";
export type { PostgresOptions } from "./postgres-options.ts";
export type { Owner } from "../mechanisms/selection/guard/guard.ts";
export type { Participant } from "../mechanisms/agreement/two-phase/participant.ts";

/**
 * Returns a PostgreSQL backend for `connect`. Requires PostgreSQL 13 or later. Connecting creates
 * Quorate's schema if it is missing.
 *
 * Guarantee: operations are linearizable, writes are stored on disk, and fencing tokens are
 * monotonic. Deadlines are measured by the database server's clock and fired by connected clients.
 *
 * Throws INVALID (definite) for an invalid option.
 */
export function postgres(options: PostgresOptions): Backend {
  return postgresBackend(options, true, policyFor(process.env));
}
