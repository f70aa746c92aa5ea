/**
 * Lets a PostgreSQL database take part in two-phase commit, through PREPARE TRANSACTION.
 *
 * Invariants:
 * - I1 `prepare` resolves only if PostgreSQL confirms that it has prepared the transaction.
 * - I2 A connection returns to the pool only outside a transaction. Otherwise it is closed.
 * - I3 A prepared transaction keeps its connection until its coordinator stops waiting. Otherwise
 *   transactions that wait for its locks could take the whole pool, and it could not commit.
 *
 * Source: PostgreSQL manual, "PREPARE TRANSACTION".
 */
import { sqlState } from "../backends/postgres/errors.ts";
import { fail } from "../base/errors.ts";
import { sleep } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";
import { formatValue } from "../contract/call-options.ts";
import { hostClock } from "../host/clock.ts";
import type {
  Participant,
  ParticipantCall,
} from "../mechanisms/agreement/two-phase/participant.ts";

/** The subset of `pg.PoolClient` that the participant uses. */
export interface PooledClient {
  query(text: string): Promise<{ readonly rows: readonly unknown[] }>;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
  release(destroy?: boolean): void;
}

/** The subset of `pg.Pool` that the participant uses. */
export interface Pool<Client> {
  readonly totalCount: number;
  connect(done: (error: Error | undefined, client: Client | undefined) => void): void;
}

/**
 * Runs statements on `client`, which is inside a transaction. It must not end that transaction or
 * release the client. A COMMIT fails. To refuse, throw. The first statement may set the isolation
 * level, which costs one more round trip.
 */
export type PostgresWork<Client> = (client: Client) => unknown;

const OBJECT = "PostgreSQL participant";
const UNDEFINED_OBJECT = "42704";
/** Among other causes: prepared transactions are disabled, or another session is finishing one. */
const NOT_IN_PREREQUISITE_STATE = "55000";
const INVALID_CURSOR = "34000";
const IN_FAILED_TRANSACTION = "25P02";
const BUSY_RETRY_MS = 20;
/** COMMIT evaluates a held cursor. This one then fails, so the transaction rolls back instead. */
const FORBID_COMMIT = `declare quorate_guard cursor with hold for
  select current_setting('the work of a two-phase transaction must not commit')`;
/**
 * An earlier attempt may have finished the transaction, and ended while it waited for a synchronous
 * standby. This writes an empty record to the WAL, so its commit waits until the standby has both.
 */
const AWAIT_STANDBY = `select pg_logical_emit_message(true, 'quorate', '')
  where current_setting('synchronous_standby_names') <> ''`;
const SETS_ISOLATION =
  /^\s*(?:set\s+(?:local\s+)?transaction|start\s+transaction|begin)\b[^;]*?\b(isolation\s+level\s+(?:serializable|repeatable\s+read|read\s+(?:un)?committed))/i;

/**
 * Returns a participant for `q.twoPhase` that works on the database of `pool`, a `pg.Pool`. The
 * server needs `max_prepared_transactions` above 0. Otherwise `run` throws CONFIG (definite).
 *
 * The transaction's time limit becomes its `statement_timeout` and `idle_in_transaction_session_timeout`.
 * So a paused coordinator cannot keep the locks of work that it has not prepared.
 *
 * Cost: one connection, and three round trips besides the work. Does no I/O until it is used.
 */
export function postgresParticipant<Client extends PooledClient>(
  pool: Pool<Client>,
): Participant<PostgresWork<Client>> {
  if (typeof pool?.connect !== "function" || !("totalCount" in pool))
    throw invalid(`was given ${formatValue(pool)}`, "Give a pg.Pool.");
  const kept = new Map<string, Connection>();
  const take = (id: string): Connection | undefined => {
    const connection = kept.get(id);
    kept.delete(id);
    return connection;
  };
  const finish = async (verb: string, id: string, call: ParticipantCall): Promise<void> => {
    const statement = `${verb} prepared ${literal(id)}`;
    const connection = take(id) ?? (await Connection.open(pool));
    await connection.use(call, (client) => finishPrepared(client, statement));
    connection.release();
  };
  return {
    prepare: async (id, work, call) => {
      const connection = await Connection.open(pool);
      await connection.use(call, (client) =>
        prepare(client, id, work as PostgresWork<PooledClient>, call),
      );
      kept.set(id, connection);
      if (call.signal.aborted) take(id)?.release();
      else onAbort(call.signal, () => take(id)?.release());
    },
    commit: (id, call) => finish("commit", id, call),
    abort: (id, call) => finish("rollback", id, call),
    prepared: async (call) => {
      const connection = await Connection.open(pool);
      const { rows } = await connection.use(call, (client) =>
        client.query("select gid from pg_prepared_xacts where database = current_database()"),
      );
      connection.release();
      return rows.map((row) => (row as { readonly gid: string }).gid);
    },
  };
}

async function prepare(
  client: PooledClient,
  id: string,
  work: PostgresWork<PooledClient>,
  { timeoutMs }: ParticipantCall,
): Promise<void> {
  const limitMs = Math.ceil(timeoutMs);
  const setUp = `set local statement_timeout = ${limitMs};
    set local idle_in_transaction_session_timeout = ${limitMs}; ${FORBID_COMMIT}`;
  await client.query(`begin; ${setUp}`);
  await lend(client, work, (first) => {
    // The cursor counts as a query, so the level can change only in a new transaction.
    const [, level] = SETS_ISOLATION.exec(first) ?? [];
    if (level === undefined) return;
    // `pg` sends statements in order. If this one fails, so do the later ones.
    client.query(`rollback and chain; set transaction ${level}; ${setUp}`).catch(() => {});
  });
  // PREPARE alone reports no error after a failed statement, or outside a transaction. CLOSE does.
  await client
    .query(`close quorate_guard; prepare transaction ${literal(id)}`)
    .catch((error: unknown) => Promise.reject(explainPrepareError(error)));
}

/**
 * Calls `work` with a client that refuses statements once `work` has ended. A statement that it has
 * not awaited would otherwise run outside the transaction, and commit by itself.
 */
async function lend(
  client: PooledClient,
  work: PostgresWork<PooledClient>,
  beforeFirst: (statement: string) => void,
): Promise<void> {
  let [hasBegun, hasEnded] = [false, false];
  const query = (
    ...given: Parameters<PooledClient["query"]>
  ): ReturnType<PooledClient["query"]> => {
    if (hasEnded)
      return Promise.reject(invalid("was used after its work had ended", "Await every statement."));
    // `pg` also takes an object with the statement in `text`.
    const [statement] = given as readonly (string | { readonly text?: string } | undefined)[];
    if (!hasBegun) beforeFirst(typeof statement === "string" ? statement : (statement?.text ?? ""));
    hasBegun = true;
    return client.query(...given);
  };
  const get = (target: PooledClient, name: keyof PooledClient): unknown =>
    name === "query" ? query : target[name];
  try {
    await work(new Proxy(client, { get }));
  } finally {
    hasEnded = true;
  }
}

/** Commits or rolls back. If another session is doing so, waits until that one is done. */
async function finishPrepared(client: PooledClient, statement: string): Promise<void> {
  for (;;) {
    try {
      return void (await client.query(statement));
    } catch (error) {
      if (sqlState(error) === UNDEFINED_OBJECT) return void (await client.query(AWAIT_STANDBY));
      if (sqlState(error) !== NOT_IN_PREREQUISITE_STATE) throw error;
    }
    await sleep(hostClock, BUSY_RETRY_MS);
  }
}

function explainPrepareError(error: unknown): unknown {
  if (sqlState(error) === IN_FAILED_TRANSACTION)
    return invalid("could not prepare, because a statement had failed", "Let its error propagate.");
  if (sqlState(error) === INVALID_CURSOR) {
    const what = "the work has ended its transaction, so its later statements may be committed";
    const remedy =
      "Check this database. All other participants abort. Remove COMMIT and ROLLBACK from the work.";
    return fail("INVALID", { object: OBJECT, what, remedy, outcome: "indefinite" }, error);
  }
  const { hint = "" } = error as { readonly hint?: string };
  if (sqlState(error) !== NOT_IN_PREREQUISITE_STATE || !hint.includes("max_prepared_transactions"))
    return error;
  const what = "cannot prepare, because max_prepared_transactions is 0";
  const remedy =
    "Set max_prepared_transactions to the value of max_connections, and restart PostgreSQL.";
  return fail("CONFIG", { object: OBJECT, what, remedy }, error);
}

/** A client that is taken from the pool. */
class Connection {
  readonly #client: PooledClient;
  #isReleased = false;
  /** Without a listener, a connection that breaks between two statements would end the process. */
  readonly #onError = (): void => this.release(true);

  private constructor(client: PooledClient) {
    this.#client = client;
    client.on("error", this.#onError);
  }

  static open(pool: Pool<PooledClient>): Promise<Connection> {
    // The callback attaches the listener before `pg` reads an error that came in the same packet.
    return new Promise((resolve, reject) =>
      pool.connect((error, client) =>
        client === undefined ? reject(error) : resolve(new Connection(client)),
      ),
    );
  }

  /** Calls `work`. If it fails or `signal` aborts, rolls back and releases the connection. */
  async use<T>(
    { signal }: ParticipantCall,
    work: (client: PooledClient) => Promise<T>,
  ): Promise<T> {
    if (signal.aborted) {
      this.release();
      throw signal.reason;
    }
    const stopListening = onAbort(signal, () => this.release(true));
    try {
      return await work(this.#client);
    } catch (error) {
      await this.#client.query("rollback").then(() => this.release(), this.#onError);
      throw error;
    } finally {
      stopListening();
    }
  }

  release(destroy = false): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    if (!destroy) this.#client.off("error", this.#onError);
    this.#client.release(destroy);
  }
}

/** Quotes an id. The statements of two-phase commit take no parameters. */
function literal(id: string): string {
  if (/^[\w.-]{1,199}$/.test(id)) return `'${id}'`;
  throw invalid(`cannot use ${formatValue(id)} as an id`, "Use the ids that q.twoPhase gives.");
}

function invalid(what: string, remedy: string): Error {
  return fail("INVALID", { object: OBJECT, what, remedy });
}
