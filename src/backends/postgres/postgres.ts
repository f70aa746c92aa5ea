/**
 * The PostgreSQL backend: implements the Keyspace contract on SQL functions. It adds the
 * connections and the users' transactions to `commands/client.ts`.
 *
 * Invariants:
 * - I1 The client keeps three connections: one each for commits, reads and LISTEN. Slow reads use
 *   the third. A busy pool cannot block the client.
 * - I2 A read-only client leaves expired leases and staged calls to the others. See `access.ts`.
 *
 * Not supported: users, alarms and quotas. Use PostgreSQL's own features instead.
 */
import { type Bytes, utf8 } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { QuorateError } from "../../base/errors.ts";
import type { FailoverRisk, Guarantee } from "../../contract/guarantee.ts";
import type { JoinedTransaction, JoinOptions, SqlSupport } from "../../contract/sql.ts";
import type * as keyspace from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { connectAbortedError, closedError } from "../../contract/connection-errors.ts";
import { connectStep } from "../await-reply.ts";
import { procedureSet, type ProcedureSet } from "../../contract/procedure.ts";
import { retry } from "../../base/ports/backoff.ts";
import { idle, sleep, type Clock } from "../../base/ports/clock.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import type { SqlConnect, SqlRow } from "../../base/ports/sql.ts";
import { DATA_FORMAT } from "../../contract/formats.ts";
import { mayNotUpgrade } from "../../upgrade/errors.ts";
import { upgradeKeys } from "../../upgrade/keys.ts";
import { storeBehind } from "../../upgrade/stores.ts";
import { CommandClient, POLL_MS } from "../commands/client.ts";
import { Command, type Executed } from "../commands/commands.ts";
import { Dialer } from "../commands/dialer.ts";
import type { Entry, Lane, LaneOptions, Send } from "../commands/lane.ts";
import type { MoveLink } from "../commands/moves.ts";
import type { RolePolicy } from "../executor/role.ts";
import { Runner } from "../executor/runner.ts";
import type { ForeignKeyspace } from "../foreign.ts";
import { Access } from "./access.ts";
import { Connection, dialing, LIMIT_MS } from "./connection.ts";
import { failureOf, FAULTS, isRejection, sqlState } from "./errors.ts";
import { ExecutorLink } from "./executor-link.ts";
import { channelOf } from "./executor-sql.ts";
import { isHealthy } from "./health.ts";
import { ensureStore, requireStore, type Store } from "./install.ts";
import { LAYOUT } from "./layout.ts";
import { Listener } from "./listener.ts";
import { Messages } from "./messages.ts";
import { moveLink } from "./move-link.ts";
import { NOT_SERVING } from "./move-sql.ts";
import { DIALECT } from "./rows.ts";
import { failoverRiskOf } from "./standbys.ts";
import { StagedWaiters } from "../staged-waiters.ts";
import { pollStaged } from "./transactions/poll-staged.ts";
import { Guards } from "./transactions/guards.ts";
import { join, keysText, LOCKED, marksText, ownerText, parseValues } from "./transactions/join.ts";
import { requireTransaction } from "./transactions/open-transaction.ts";
import { Mover } from "./transactions/mover.ts";

export const GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "disk",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};

/** How long to retry the first connection, because PostgreSQL may still be starting. */
const CONNECT_MS = 5_000;
/** A read that takes longer moves to the connection for slow reads. */
const READ_LIMIT_MS = 1_000;
const SLOW_READ_LIMIT_MS = 60_000;

const NO_NOTIFICATIONS =
  "delivers no notifications, as is usual behind a transaction pooler. This process polls instead. A direct connection is faster.";

export interface PostgresOptions {
  readonly connect: SqlConnect;
  /** An SQL identifier that needs no quoting. */
  readonly schema: string;
  readonly createsSchema: boolean;
  readonly label: string;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /**
   * The procedures that this client runs for others: as the executor, and for calls that were made
   * in an application's SQL transaction.
   */
  readonly procedures: ProcedureSet;
  readonly policy: RolePolicy;
  /** Names this client in `status` while it is the executor. */
  readonly clientName: string;
  readonly logger?: CommitmentLayer["logger"];
}

/**
 * Connects, and creates the schema if it is missing and `createsSchema` is set.
 *
 * Throws UNAVAILABLE if PostgreSQL cannot be reached, and ABORTED if the caller aborts. Throws
 * UNAUTHENTICATED or PERMISSION_DENIED if PostgreSQL refuses access. Throws CONFIG if the database
 * or a setting is unsuitable, and LAYOUT if this release cannot use the schema's version.
 */
export async function openPostgres(
  options: PostgresOptions,
  signal?: AbortSignal,
): Promise<ForeignKeyspace> {
  const { clock, label } = options;
  const until = clock.monotonicMs() + CONNECT_MS;
  const canRetry = (error: unknown): boolean =>
    QuorateError.is(error, "UNAVAILABLE") &&
    !isRejection(error.cause) &&
    clock.monotonicMs() < until;
  try {
    return await retry(options, () => openOnce(options, signal), {
      canRetry,
      signal,
      maxMs: 1_000,
    });
  } catch (error) {
    throw signal?.aborted === true ? connectAbortedError(label, signal.reason) : error;
  }
}

async function openOnce(options: PostgresOptions, signal?: AbortSignal): Promise<Postgres> {
  const { connect, clock, schema, label } = options;
  // Until the client has started, a refused login is final.
  let dial = connect;
  const redial: SqlConnect = (events) => dial(events);
  const dialer = new Dialer(options);
  let opened: Postgres | undefined;
  const reading = new Connection(redial, clock);
  try {
    const find = options.createsSchema ? ensureStore : requireStore;
    const store = await connectStep(label, signal, () => find(reading, schema, label));
    const client = (opened = new Postgres({ ...options, connect: redial }, store, reading, dialer));
    await connectStep(label, signal, () => client.start());
    if (store.dataFormat !== DATA_FORMAT) await connectStep(label, signal, () => client.upgrade());
    dial = dialing(connect, dialer);
    return opened;
  } catch (error) {
    reading.close();
    await opened?.close();
    if (QuorateError.is(error)) throw error;
    throw new QuorateError(failureOf(error, label, "definite"), error);
  }
}

class Postgres extends CommandClient {
  readonly guarantee: Guarantee = GUARANTEE;
  readonly schema: string;
  protected readonly reads: Lane;
  protected readonly commits: Lane;
  protected readonly listener: Listener;
  protected readonly runner: Runner;
  protected readonly moves: MoveLink;
  readonly #store: Store;
  readonly #access: Access;
  readonly #mover: Mover;
  readonly #sql: Promise<SqlSupport>;
  readonly #options: PostgresOptions;
  readonly #readConnection: Connection;
  readonly #commitConnection: Connection;
  readonly #slowReads: Lane;
  readonly #messages: Messages;
  #failoverRisk: FailoverRisk | undefined;

  constructor(options: PostgresOptions, store: Store, reading: Connection, dialer: Dialer) {
    super({ ...options, dialect: DIALECT, faults: FAULTS, dialer });
    const { connect, clock, entropy, label, schema } = options;
    // Plain requests and procedure calls number their messages separately.
    const [caller, postCaller] = [id63(entropy), String(id63(entropy))];
    this.schema = schema;
    this.#store = store;
    this.#access = new Access(schema, label);
    this.#mover = new Mover(this, options);
    this.#options = options;
    this.#sql = Promise.resolve(this.#createSqlSupport());
    this.#readConnection = reading;
    this.#commitConnection = new Connection(connect, clock);
    this.#messages = new Messages(
      schema,
      caller,
      clock,
      this.time,
      (reply) => this.onReply(reply),
      { id: store.id, epoch: this.losses },
    );
    this.listener = new Listener({
      connect,
      clock,
      entropy,
      schema,
      channel: `quorate ${store.id}`,
      ownChannel: channelOf(postCaller),
      sender: reading,
      onNotice: (payload) => this.onNotice(payload),
      onUnsupported: () => options.logger?.warn(`${label} ${NO_NOTIFICATIONS}`),
      onOwn: (payload) => this.onOwn(payload),
      needsNotices: () => this.needsNotices(),
      changed: () => this.onListenerChange(),
    });
    const laneOn = (
      connection: Connection,
      limitMs: number,
      more: Pick<LaneOptions, "message"> & Partial<LaneOptions>,
    ): Lane => this.addLane({ connection, limitMs, ...more });
    const readOn =
      (connection: Connection): LaneOptions["message"] =>
      (entries) =>
      (limitMs) =>
        this.#messages.read(connection, entries, limitMs);
    const third = this.listener.connection;
    const slowLane = laneOn(third, SLOW_READ_LIMIT_MS, { message: readOn(third), onHealth() {} });
    this.#slowReads = slowLane;
    this.reads = laneOn(reading, READ_LIMIT_MS, { message: readOn(reading), slowLane });
    this.commits = laneOn(this.#commitConnection, LIMIT_MS, {
      message: (entries) => this.#commitMessage(entries),
    });
    this.moves = moveLink(schema, this.commits, this.#commitConnection);
    const link = new ExecutorLink({
      schema,
      label,
      clock,
      caller: postCaller,
      name: options.clientName,
      tokenBase: store.tokenBase,
      connection: this.#commitConnection,
      lane: this.commits,
      messages: this.#messages,
      access: this.#access,
      isNotified: () => this.isNotified(),
    });
    this.runner = new Runner({
      ...options,
      backend: link,
      procedures: procedureSet([...options.procedures.values(), this.#mover.move]),
    });
  }

  async start(): Promise<void> {
    const [reading, committing] = [this.#readConnection, this.#commitConnection];
    [this.#failoverRisk] = await Promise.all([
      failoverRiskOf(committing),
      this.#access.check(reading),
      this.listener.connection.open(),
    ]);
    // An empty commit revokes the leases that expired while no client was connected.
    await this.#commitMessage([])(LIMIT_MS, false).catch((error: unknown) => {
      // The command that moves the store must be able to connect.
      if (sqlState(error) !== NOT_SERVING) throw error;
    });
  }

  /** Upgrades the keys of an earlier release. Other clients may do the same meanwhile. */
  async upgrade(): Promise<void> {
    if (this.isReadOnly()) throw mayNotUpgrade(this.label, "Run quorate postgres init.");
    await upgradeKeys(storeBehind((request) => this.call(request), this.time.now()));
    await this.query(
      `update ${this.schema}.meta set data_format = ${DATA_FORMAT} where layout = ${LAYOUT}`,
    );
  }

  override status(): keyspace.Status {
    // The id itself is secret, because it names the channel of the notifications.
    const lineage = { store: crc32c(utf8(this.#store.id)), skips: this.#messages.skips };
    return { ...super.status(), lineage, failoverRisk: this.#failoverRisk };
  }

  protected override isReadOnly(): boolean {
    return this.#access.isReadOnly;
  }

  /** Runs a short statement on the read connection, without retrying. Rejects with the driver's error. */
  query(text: string, json?: string): Promise<readonly SqlRow[]> {
    return this.#readConnection.query(text, json);
  }

  sql(): Promise<SqlSupport> {
    return this.#sql;
  }

  #createSqlSupport(): SqlSupport {
    const { clock, entropy } = this.#options;
    const send: ConstructorParameters<typeof Guards>[2] = async (like, command, options) =>
      (await this.submit(like, command, (done) => done, options)) as Executed;
    const ask = async (step: string, fields: object, options = {}): Promise<unknown> => {
      const command = new Command(DIALECT);
      command.step(step, { ...fields });
      return (await send({ kind: "range", key: step as Bytes }, command, options)).answers[0];
    };
    const remedy = `Try again while a client that may write is active. The table ${this.schema}.staged lists these calls.`;
    const waiters = new StagedWaiters(this, clock, remedy, (of, isWanted) => {
      const object = of && ownerText(of);
      // A read-only client cannot retry the rows that another release has set aside.
      const release = this.#access.isReadOnly ? undefined : this.#mover.release;
      const read = (upTo: unknown): Promise<unknown> =>
        ask("staged", {
          object,
          release,
          upTo,
          onlyUrgent: of?.onlyUrgent,
          onlyFirst: of?.onlyFirst,
          marks: marksText(of?.scope),
        });
      return pollStaged({ clock, entropy }, this.#mover, read, isWanted);
    });
    return {
      join: (tx, options) => this.#join(tx, options),
      awaitStaged: (options = {}, of) => waiters.wait(of, options),
      refusals: async (of, options) =>
        (await ask("refusals", { object: ownerText(of) }, options)) as string[],
      peek: async (of, keys, options) => {
        const fields = { object: ownerText(of), keys: keysText(of.prefix, keys) };
        const reply = (await ask("peek", fields, options)) as string;
        return reply === LOCKED ? undefined : parseValues(reply, this.#store);
      },
      guardTable: new Guards(clock, entropy, send),
    };
  }

  async #join(tx: unknown, options: JoinOptions): Promise<JoinedTransaction> {
    if (this.closing.signal.aborted) throw closedError(this.label);
    this.#access.requireWritable();
    const [{ schema, clock, entropy }, store] = [this.#options, this.#store];
    const onStage = (): void => this.#mover.expectRows();
    const open = await requireTransaction(options.object, tx);
    return join({ keyspace: this, schema, store, clock, entropy, onStage }, open, options);
  }

  checkHealth(): Promise<boolean> {
    // Behind several reads, a distant client's check would outlast the default timeout of a limit.
    // The listener's connection is usually idle.
    const reading = this.isNotified() ? this.listener.connection : this.#readConnection;
    return isHealthy({
      schema: this.schema,
      reading,
      committing: this.#commitConnection,
      fault: this.commits.writeFault,
    });
  }

  protected isNotified(): boolean {
    // A slow read holds up the notifications on its connection.
    return this.listener.works && !this.#slowReads.isBusy;
  }

  protected override requireWritable(): void {
    this.#access.requireWritable();
  }

  protected override pollMore(polling: AbortSignal, onDone: () => void): void {
    void this.#runMover(polling, onDone);
  }

  protected disconnect(): void {
    for (const each of [this.#commitConnection, this.#readConnection, this.listener.connection])
      each.close();
  }

  /** A read-only client has only empty commands here, which test the connection. */
  #commitMessage(entries: readonly Entry[]): Send {
    const connection = this.#commitConnection;
    if (!this.#access.isReadOnly) return this.#messages.commit(connection, entries);
    return (limitMs) => this.#messages.read(connection, entries, limitMs);
  }

  /** Runs the mover as soon as this client may write. A read-only one asks again every second. */
  async #runMover(polling: AbortSignal, onMoved: () => void): Promise<void> {
    while (this.#access.isReadOnly && !polling.aborted) {
      // The lanes report an outage.
      await this.#access.check(this.#readConnection).catch(() => {});
      if (!this.#access.isReadOnly) break;
      onMoved();
      await sleep(idle(this.#options.clock), POLL_MS, polling);
    }
    await this.#mover.run(polling, onMoved);
  }
}
