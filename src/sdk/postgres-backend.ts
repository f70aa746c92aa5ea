/** Creates the PostgreSQL backend, for `quorate/postgres` and the CLI. */
import type { RolePolicy } from "../backends/executor/role.ts";
import type { SqlConnect } from "../base/ports/sql.ts";
import { procedureSet } from "../contract/procedure.ts";
import { hostClock } from "../host/clock.ts";
import { hostEntropy } from "../host/entropy.ts";
import type { Backend } from "./backend.ts";
import { postgresTarget, type PostgresOptions } from "./postgres-options.ts";

/**
 * Unless `createsSchema` is true, opening the backend throws CONFIG if the schema is missing.
 * `policy` says when this client becomes the executor.
 */
export function postgresBackend(
  options: PostgresOptions,
  createsSchema: boolean,
  policy: RolePolicy,
): Backend {
  const { label, id, schema, database, warning, driver } = postgresTarget(options);
  const besidePool: SqlConnect = async (events) => await (await driver())(events);
  return {
    label,
    id,
    foreign: true,
    joinEarly: (keyspace) => {
      const given = { keyspace, connect: besidePool, database, schema, createsSchema };
      const join = import("../backends/postgres/transactions/early.ts").then(({ earlyJoin }) =>
        earlyJoin({ ...given, clock: hostClock, entropy: hostEntropy }),
      );
      return async (...args) => await (await join)(...args);
    },
    open: async (signal, logger, identity) => {
      if (warning !== undefined) (logger ?? console).warn(`${label} ${warning}`);
      const [connect, { openPostgres }, { allProcedures }, { pollerProcedures }] =
        await Promise.all([
          driver(),
          import("../backends/postgres/postgres.ts"),
          import("../mechanisms/procedures.ts"),
          import("../backends/deadline-poller.ts"),
        ]);
      const clientName = identity
        ? `${identity.service}@${identity.host} (pid ${identity.pid})`
        : "unnamed";
      const given = { connect, schema, createsSchema, label, logger, policy, clientName };
      const ports = { clock: hostClock, entropy: hostEntropy };
      const procedures = procedureSet([...allProcedures, ...pollerProcedures]);
      return await openPostgres({ ...given, ...ports, procedures }, signal);
    },
  };
}
