/** Creates the PostgreSQL backend, for `quorate/postgres` and the CLI. */
import { procedureSet } from "../contract/procedure.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Backend } from "./backend.ts";
import type { PostgresOptions } from "./postgres-options.ts";
import { postgresTarget } from "./postgres-options.ts";

/** Unless `createsSchema` is true, opening the backend throws CONFIG if the schema is missing. */
export function postgresBackend(options: PostgresOptions, createsSchema: boolean): Backend {
  const { label, id, schema, driver } = postgresTarget(options);
  return {
    label,
    id,
    foreign: true,
    open: async (signal, logger) => {
      const [connect, { openPostgres }, { allProcedures }] = await Promise.all([
        driver(),
        import("../backends/postgres/postgres.ts"),
        import("../mechanisms/procedures.ts"),
      ]);
      const given = { connect, schema, createsSchema, label, logger };
      const ports = { clock: hostClock, entropy: hostEntropy };
      const procedures = procedureSet(allProcedures);
      return await openPostgres({ ...given, ...ports, procedures }, signal);
    },
  };
}
