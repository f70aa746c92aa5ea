/** What `import … from "quorate/postgres"` gives: the PostgreSQL that you already run, as the backend. */
import { procedureSet } from "../contract/procedure.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Backend } from "./backend.ts";
import type { PostgresOptions } from "./postgres-options.ts";
import { postgresTarget } from "./postgres-options.ts";

export type { PgClient, PgPool } from "../host/postgres.ts";
export type { Backend } from "./backend.ts";
export { guardColumnsSql, guardedRow } from "./guarded-row.ts";
export type { GuardedRow, GuardedRowOptions } from "./guarded-row.ts";
export type { PostgresOptions } from "./postgres-options.ts";

/**
 * PostgreSQL 13 or later as a backend for `connect`, which creates one schema if it is missing.
 *
 * Guarantee: linearizable, on disk, monotonic tokens. Deadlines go by the clock of the server, and connected clients act on them.
 * Throws INVALID for a wrong option, and CONFIG for a pool of less than 4 connections. Both are definite.
 */
export function postgres(options: PostgresOptions): Backend {
  const { label, schema, driver } = postgresTarget(options);
  return {
    label,
    foreign: true,
    open: async (signal, logger) => {
      const [connect, { openPostgres }, { allProcedures }] = await Promise.all([
        driver(),
        import("../backends/postgres/postgres.ts"),
        import("../mechanisms/procedures.ts"),
      ]);
      const given = { connect, schema, label, logger, clock: hostClock, entropy: hostEntropy };
      return await openPostgres({ ...given, procedures: procedureSet(allProcedures) }, signal);
    },
  };
}
