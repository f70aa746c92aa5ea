/**
 * Joins users' transactions while a lazy connection is still opening. These transactions may hold
 * every connection of a pooler, so a call must not wait for the lazy connection.
 *
 * A call needs only the identity of the store. One short connection reads it, and
 * creates the schema if it is missing. Behind a pooler, even that connection may be blocked. The
 * call then reads the identity through the user's transaction, if its database has the configured
 * name.
 */
import { QuorateError } from "../../../base/errors.ts";
import { type Clock, sleep } from "../../../base/ports/clock.ts";
import type { Entropy } from "../../../base/ports/entropy.ts";
import type { SqlConnect } from "../../../base/ports/sql.ts";
import type { Join } from "../../../contract/sql.ts";
import { Connection } from "../connection.ts";
import { failureOf } from "../errors.ts";
import { ensureStore, requireStore } from "../install.ts";
import { LAYOUT } from "../layout.ts";
import { existsSql } from "../schema.ts";
import { join, type JoinedBackend } from "./join.ts";
import { executeOn } from "./libraries.ts";
import { requireTransaction } from "./open-transaction.ts";

/** How long a call waits for the connection outside the pool before it reads through `tx`. */
const PATIENCE_MS = 500;

interface EarlyOptions {
  readonly keyspace: JoinedBackend["keyspace"];
  /** Opens a connection that does not come from the user's pool. */
  readonly connect: SqlConnect;
  readonly database: string;
  readonly schema: string;
  readonly createsSchema: boolean;
  readonly clock: Clock;
  readonly entropy: Entropy;
}

type Identity = JoinedBackend["store"];

export function earlyJoin(options: EarlyOptions): Join {
  const { keyspace, clock, schema, entropy } = options;
  let finding: { readonly found: Promise<Identity>; readonly until: number } | undefined;
  return async (tx, of) => {
    const open = await requireTransaction(of.object, tx);
    await open.pin();
    if (finding === undefined) {
      finding = { found: findOutside(options), until: clock.monotonicMs() + PATIENCE_MS };
      finding.found.catch(() => (finding = undefined));
    }
    const { found, until } = finding;
    const store =
      (await within(clock, until - clock.monotonicMs(), found)) ??
      (await findInside(options, of.object, tx)) ??
      (await found);
    const backend = { keyspace, schema, store, clock, entropy, onStage: () => {} };
    return join(backend, open, of);
  };
}

async function findOutside(options: EarlyOptions): Promise<Identity> {
  const { schema, keyspace } = options;
  const connection = new Connection(options.connect, options.clock);
  try {
    const find = options.createsSchema ? ensureStore : requireStore;
    return await find(connection, schema, keyspace.label);
  } catch (error) {
    if (QuorateError.is(error)) throw error;
    throw new QuorateError(failureOf(error, keyspace.label, "definite"), error);
  } finally {
    connection.close();
  }
}

async function findInside(
  { schema, database }: EarlyOptions,
  object: string,
  tx: unknown,
): Promise<Identity | undefined> {
  const execute = executeOn(object, tx);
  const hasStore = `select 'yes' as found where current_database() = $1 and ${existsSql(schema)}`;
  if ((await execute(hasStore, [database], ["found"])).length === 0) return undefined;
  const usable = `select id::text from ${schema}.meta where layout = ${LAYOUT}`;
  const [row] = await execute(usable, [], ["id"]);
  return row && { id: Object.values(row)[0] as string, database };
}

/** Returns undefined if `work` takes longer than `ms`. */
async function within<T>(clock: Clock, ms: number, work: Promise<T>): Promise<T | undefined> {
  const over = new AbortController();
  const late = sleep(clock, Math.max(0, ms), over.signal).then(() => undefined);
  return await Promise.race([work, late]).finally(() => over.abort());
}
