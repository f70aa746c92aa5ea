/**
 * The PostgreSQL backend: implements the Keyspace contract on SQL functions. Procedures run in
 * this process, or in the client that is the executor.
 *
 * Invariants:
 * - I1 The client keeps three connections: one each for commits, reads and LISTEN. Slow reads use
 *   the third. It needs no others, so a busy pool cannot block it.
 * - I2 A command is executed at most once, even if it is resent after a lost connection.
 * - I3 While polling is on, the client reads the revision every second. Watches advance and leases
 *   expire even if no notification arrives.
 * - I4 The client is suspended until both reads and commits work.
 * - I5 A read-only client leaves expired leases and staged calls to the others. See `access.ts`.
 *
 * Cost: one round trip per call. Concurrent calls share a round trip. For procedures, see
 * `executor/runner.ts`.
 *
 * Not supported: users, alarms and quotas. Use PostgreSQL's own features instead.
 */
import type { Failure } from "../../base/errors.ts";
import { asFailure, failure, QuorateError } from "../../base/errors.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type { JoinedTransaction, JoinOptions, SqlSupport } from "../../contract/sql.ts";
import type * as keyspace from "../../contract/keyspace.ts";
import { TIMEOUT_MS } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { connectAbortedError, awaitReply } from "../../contract/await-reply.ts";
import type { Procedure, ProcedureSet } from "../../contract/procedure.ts";
import { procedureSet } from "../../contract/procedure.ts";
import type * as contract from "../../contract/requests.ts";
import { validateRequest, requestBytes } from "../../contract/validate.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import { retry } from "../../base/ports/backoff.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { id63 } from "../../base/ports/entropy.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import type { SqlConnect, SqlRow } from "../../base/ports/sql.ts";
import type { RolePolicy } from "../executor/role.ts";
import { Runner } from "../executor/runner.ts";
import { Access } from "./access.ts";
import type { Executed, Reader, Result } from "./commands.ts";
import { addPage, Command } from "./commands.ts";
import { Connection, LIMIT_MS } from "./connection.ts";
import { Dialer } from "./dialer.ts";
import { failureOf, isTransient } from "./errors.ts";
import { ExecutorLink, forwardNotification } from "./executor-link.ts";
import { channelOf } from "./executor-sql.ts";
import { isHealthy } from "./health.ts";
import type { Store } from "./install.ts";
import { ensureStore, requireStore } from "./install.ts";
import type { Entry, LaneOptions, Send } from "./lane.ts";
import { Lane } from "./lane.ts";
import { Listener } from "./listener.ts";
import type { Reply } from "./messages.ts";
import { Messages } from "./messages.ts";
import { isPaged, readPaged } from "./paged-range.ts";
import { addRequest } from "./requests.ts";
import { Guards } from "./transactions/guards.ts";
import { join } from "./transactions/join.ts";
import { Mover } from "./transactions/mover.ts";
import { parseNotice } from "./notices.ts";
import { Watches } from "./watches.ts";

const GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "disk",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};

/** The maximum size of the keys and values in one commit. A Quorate server has the same limit. */
const COMMIT_BYTES_MAX = 4 << 20;
/** How long to retry the first connection, because PostgreSQL may still be starting. */
const CONNECT_MS = 5_000;
/** A read that takes longer moves to the connection for slow reads. */
const READ_LIMIT_MS = 1_000;
const SLOW_READ_LIMIT_MS = 60_000;
const POLL_MS = 1_000;
/** The poll interval while watches are open and LISTEN does not work. */
const FAST_POLL_MS = 20;
/** How long `close` waits for calls in flight. */
const CLOSE_MS = 1_000;

const NO_NOTIFICATIONS =
  "delivers no notifications, as is usual behind a transaction pooler. This process polls instead, and cannot use the executor. A direct connection is faster.";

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
): Promise<keyspace.Keyspace> {
  const { clock, label } = options;
  const until = clock.monotonicMs() + CONNECT_MS;
  const canRetry = (error: unknown): boolean =>
    QuorateError.is(error, "UNAVAILABLE") &&
    isTransient(error.cause) &&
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
  if (signal?.aborted === true) throw connectAbortedError(label, signal.reason);
  // Until the client has started, a refused login is final.
  let dial = connect;
  const redial: SqlConnect = (events) => dial(events);
  const dialer = new Dialer(connect, options);
  const reading = new Connection(redial, clock);
  let opened: Postgres | undefined;
  let stopWaiting = (): void => {};
  const aborted = new Promise<never>((_, reject) => {
    stopWaiting = onAbort(signal, () => reject(connectAbortedError(label, signal?.reason)));
  });
  try {
    const finding = (options.createsSchema ? ensureStore : requireStore)(reading, schema, label);
    const store = await Promise.race([finding, aborted]);
    opened = new Postgres({ ...options, connect: redial }, store, reading, dialer);
    await Promise.race([opened.start(), aborted]);
    dial = dialer.connect;
    return opened;
  } catch (error) {
    reading.close();
    await opened?.close();
    if (QuorateError.is(error)) throw error;
    throw new QuorateError(failureOf(error, label, "definite"), error);
  } finally {
    stopWaiting();
  }
}

class Postgres implements keyspace.Keyspace {
  readonly guarantee: Guarantee = GUARANTEE;
  readonly label: string;
  readonly schema: string;
  readonly #store: Store;
  readonly #access: Access;
  readonly #mover: Mover;
  readonly #options: PostgresOptions;
  readonly #readConnection: Connection;
  readonly #commitConnection: Connection;
  readonly #dialer: Dialer;
  readonly #reads: Lane;
  readonly #slowReads: Lane;
  readonly #commits: Lane;
  readonly #messages: Messages;
  readonly #listener: Listener;
  readonly #watches: Watches;
  readonly #runner: Runner;
  readonly #closing = new AbortController();
  readonly #observers = new Set<(state: keyspace.WireState) => void>();
  /** The lanes that have a fault, and in which an empty command waits for it to end. */
  readonly #probed = new Set<Lane>();
  /** Set while polling is on. */
  #polling: AbortController | undefined;
  #state: keyspace.WireState = "connected";
  #connectionError: QuorateError | undefined;
  #nextExpiry = Infinity;
  /** Aborting this controller wakes the poll loop. */
  #pause = new AbortController();

  constructor(options: PostgresOptions, store: Store, reading: Connection, dialer: Dialer) {
    const { connect, clock, entropy, label, schema } = options;
    // Plain requests and procedure calls number their messages separately.
    const [caller, postCaller] = [id63(entropy), String(id63(entropy))];
    this.label = label;
    this.schema = schema;
    this.#store = store;
    this.#access = new Access(schema, label);
    this.#mover = new Mover(this, options);
    this.#dialer = dialer;
    this.#options = options;
    this.#readConnection = reading;
    this.#commitConnection = new Connection(connect, clock);
    this.#messages = new Messages(schema, caller, clock, (reply) => this.#onReply(reply));
    this.#watches = new Watches(clock, (command) => this.#submitInBackground(this.#reads, command));
    this.#listener = new Listener({
      connect,
      clock,
      entropy,
      schema,
      channel: `quorate ${store.id}`,
      ownChannel: channelOf(postCaller),
      sender: reading,
      onNotice: (payload) => {
        if (payload === undefined) return this.#pause.abort();
        const notice = parseNotice(payload);
        if (notice !== undefined) this.#watches.handleNotice(notice);
      },
      onUnsupported: () => options.logger?.warn(`${label} ${NO_NOTIFICATIONS}`),
      onOwn: (payload) => forwardNotification(payload, this.#runner),
      needsNotices: () => this.#watches.size > 0,
      changed: () => {
        this.#pause.abort();
        if (!this.#listener.works) this.#runner.onMissedNotifications();
      },
    });
    const onHealth = (lane: Lane): void => this.#onHealth(lane);
    const laneOn = (
      connection: Connection,
      limitMs: number,
      more: Pick<LaneOptions, "message"> & Partial<LaneOptions>,
    ): Lane =>
      new Lane({ clock: idle(clock), entropy, label, connection, limitMs, onHealth, ...more });
    const readOn =
      (connection: Connection): LaneOptions["message"] =>
      (entries) =>
      (limitMs) =>
        this.#messages.read(connection, entries, limitMs);
    const third = this.#listener.connection;
    const slowLane = laneOn(third, SLOW_READ_LIMIT_MS, { message: readOn(third), onHealth() {} });
    this.#slowReads = slowLane;
    this.#reads = laneOn(reading, READ_LIMIT_MS, { message: readOn(reading), slowLane });
    this.#commits = laneOn(this.#commitConnection, LIMIT_MS, {
      message: (entries) => this.#commitMessage(entries),
    });
    const link = new ExecutorLink({
      schema,
      label,
      caller: postCaller,
      name: options.clientName,
      tokenBase: store.tokenBase,
      connection: this.#commitConnection,
      lane: this.#commits,
      messages: this.#messages,
      access: this.#access,
      // A slow read holds up the notifications on its connection.
      isNotified: () => this.#listener.works && !this.#slowReads.isBusy,
    });
    this.#runner = new Runner({
      backend: link,
      clock,
      entropy,
      label,
      procedures: procedureSet([...options.procedures.values(), this.#mover.move]),
      policy: options.policy,
      connectionError: () => this.#connectionError,
    });
  }

  async start(): Promise<void> {
    const [reading, committing] = [this.#readConnection, this.#commitConnection];
    await Promise.all([
      this.#access.check(reading),
      committing.open(),
      this.#listener.connection.open(),
    ]);
    // An empty commit revokes the leases that expired while no client was connected.
    await this.#commitMessage([])(LIMIT_MS, false);
  }

  isReadOnly(): boolean {
    return this.#access.isReadOnly;
  }

  async setPolling(isOn: boolean): Promise<void> {
    this.#polling?.abort();
    this.#polling = undefined;
    this.#pause.abort();
    if (!isOn || this.#state === "closed") return;
    const { signal } = (this.#polling = new AbortController());
    void this.#listener.run(signal);
    await Promise.all([
      new Promise<void>((polled) => void this.#poll(signal, polled)),
      new Promise<void>((moved) => void this.#runMover(signal, moved)),
    ]);
  }

  async call<R extends contract.Request>(
    request: R,
    options?: keyspace.CallOptions,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    const refused = validateRequest(request as contract.Command);
    if (refused !== undefined) throw new QuorateError(refused);
    if (request.kind === "range" && isPaged(request))
      return (await this.#readRange(request, options)) as contract.ResponseOf[R["kind"]];
    const command = new Command();
    const read = addRequest(command, request, this.#options.entropy);
    return await this.#submit(request, command, read, options);
  }

  #readRange(
    range: contract.RangeRequest,
    options: keyspace.CallOptions | undefined,
  ): Promise<contract.RangeResponse> {
    const { clock } = this.#options;
    const deadline = clock.monotonicMs() + (options?.timeoutMs ?? TIMEOUT_MS);
    return readPaged(range, (page) => {
      const command = new Command();
      const timeoutMs = Math.max(1, Math.ceil(deadline - clock.monotonicMs()));
      const left = page === range ? options : { ...options, timeoutMs };
      return this.#submit(page, command, addPage(command, page), left);
    });
  }

  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: keyspace.RunOptions,
  ): Promise<keyspace.ProcedureResult<R>> {
    if (this.#state === "closed") return Promise.reject(new QuorateError(this.#closedError()));
    return this.#runner.run(procedure, args, options);
  }

  watch(request: keyspace.WatchRequest, options?: keyspace.CallOptions): keyspace.Watch {
    return watchStream((sink) => {
      if (this.#state === "closed")
        this.#options.clock.soon(() => this.#watches.end(this.#closedError()));
      if (!this.#listener.works && this.#watches.size === 0) this.#pause.abort();
      this.#listener.subscribe();
      return this.#watches.open(request, sink);
    }, options?.signal);
  }

  /** Runs a short statement on the read connection, without retrying. Rejects with the driver's error. */
  query(text: string): Promise<readonly SqlRow[]> {
    return this.#readConnection.query(text);
  }

  sql(): Promise<SqlSupport> {
    return Promise.resolve({
      join: (tx, options) => this.#join(tx, options),
      awaitStaged: async (options = {}) => {
        // A read-only client has staged nothing, and there may be no client that could move a call.
        if (!this.#access.isReadOnly) await this.#mover.awaitMoved(options, this.#closing.signal);
      },
      guardTable: new Guards(
        this.#options.clock,
        this.#options.entropy,
        async (like, command, options) =>
          (await this.#submit(like, command, (done) => done, options)) as Executed,
      ),
    });
  }

  async #join(tx: unknown, options: JoinOptions): Promise<JoinedTransaction> {
    if (this.#state === "closed") throw new QuorateError(this.#closedError());
    this.#access.requireWritable();
    const { entropy } = this.#options;
    return await join(
      { keyspace: this, store: this.#store, mover: this.#mover, entropy },
      tx,
      options,
    );
  }

  observe(listener: (state: keyspace.WireState) => void): () => void {
    this.#observers.add(listener);
    listener(this.#state);
    return () => this.#observers.delete(listener);
  }

  connectionError(): QuorateError | undefined {
    return this.#connectionError;
  }

  checkHealth(): Promise<boolean> {
    return isHealthy({
      schema: this.schema,
      reading: this.#readConnection,
      committing: this.#commitConnection,
      fault: this.#commits.writeFault,
    });
  }

  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#setState("closed");
    this.#closing.abort();
    void this.setPolling(false);
    this.#watches.end(this.#closedError());
    const drained = new AbortController();
    const lanes = [this.#commits, this.#reads, this.#slowReads];
    void this.#runner
      .drain()
      .then(() => Promise.all(lanes.map((lane) => lane.drained())))
      .then(() => drained.abort());
    await sleep(this.#options.clock, CLOSE_MS, drained.signal);
    for (const each of [this.#runner, ...lanes]) each.end(this.#closedError());
    for (const each of [this.#commitConnection, this.#readConnection, this.#listener.connection])
      each.close();
  }

  #submit<R extends contract.Request>(
    request: R,
    command: Command,
    read: Reader<contract.Response>,
    options: keyspace.CallOptions | undefined,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    if (this.#state === "closed") return Promise.reject(new QuorateError(this.#closedError()));
    if (command.changes) this.#access.requireWritable();
    const bytes = requestBytes(request as contract.Command);
    if (bytes > COMMIT_BYTES_MAX) return Promise.reject(new QuorateError(tooLarge(bytes)));
    let entry: Entry | undefined;
    const onAbandon = (): QuorateError | undefined => {
      if (entry !== undefined) entry.isWanted = false;
      return this.#connectionError;
    };
    const send: Parameters<typeof awaitReply>[4] = (state, done) => {
      const onError = (reason: Failure): void => done({ ok: false, failure: reason });
      const onResult = (result: Result): void => {
        try {
          done({ ok: true, response: read(command.unwrap(result)) });
        } catch (error) {
          onError(asFailure(error, this.label));
        }
      };
      const deadline = this.#options.clock.monotonicMs() + (options?.timeoutMs ?? TIMEOUT_MS);
      entry = { command, bytes, state, isWanted: true, deadline, onResult, onError };
      (command.changes ? this.#commits : this.#reads).add(entry);
    };
    return awaitReply(this.#options.clock, this.label, request, options, send, onAbandon);
  }

  /**
   * Sends a command and retries without a timeout. Does not keep the process alive between
   * attempts.
   */
  async #submitInBackground(lane: Lane, command: Command): Promise<Executed> {
    if (this.#state === "closed") throw new QuorateError(this.#closedError());
    const result = await new Promise<Result>((onResult, reject) => {
      const onError = (reason: Failure): void => reject(new QuorateError(reason));
      const entry = { command, bytes: 0, state: { sent: false }, isWanted: true };
      lane.add({ ...entry, deadline: Infinity, onResult, onError });
    });
    return command.unwrap(result);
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

  async #poll(polling: AbortSignal, onPolled: () => void): Promise<void> {
    const clock = idle(this.#options.clock);
    while (!polling.aborted) {
      const { signal } = (this.#pause = new AbortController());
      try {
        this.#watches.advanceTo(
          (await this.#submitInBackground(this.#reads, new Command())).revision,
        );
        // An empty commit is enough, because every commit first corrects the time and revokes
        // expired leases.
        const isDue = this.#messages.isClockBehind || this.#nextExpiry <= this.#messages.now();
        if (isDue && !this.#access.isReadOnly)
          await this.#submitInBackground(this.#commits, new Command());
      } catch {
        // Ignore the error. The application's own calls will hit it too and report it.
        this.#nextExpiry = Infinity;
      }
      onPolled();
      // A slow read holds up the notifications on its connection.
      const isNotified = this.#listener.works && !this.#slowReads.isBusy;
      const needsFastPoll = !isNotified && this.#watches.size > 0;
      const dueInMs = Math.max(1, this.#nextExpiry - this.#messages.now());
      await sleep(clock, Math.min(dueInMs, needsFastPoll ? FAST_POLL_MS : POLL_MS), signal);
    }
  }

  #onReply({ revision, nextExpiry, notice }: Reply): void {
    this.#nextExpiry = this.#access.isReadOnly ? Infinity : (nextExpiry ?? Infinity);
    if (notice !== undefined && notice !== null) this.#watches.handleNotice(notice);
    else if (!this.#listener.isSubscribed) this.#watches.advanceTo(revision);
  }

  #onHealth(lane: Lane): void {
    if (lane.fault !== undefined && !this.#probed.has(lane)) {
      this.#probed.add(lane);
      const probed = (): void => void this.#probed.delete(lane);
      this.#submitInBackground(lane, new Command()).then(probed, probed);
    }
    const fault = lane.fault ?? this.#reads.fault ?? this.#commits.fault;
    if (fault === undefined) this.#dialer.reset();
    this.#connectionError =
      fault === undefined
        ? undefined
        : new QuorateError(failureOf(fault, this.label, "definite"), fault);
    this.#setState(fault === undefined ? "connected" : "suspended");
  }

  #setState(state: keyspace.WireState): void {
    if (this.#state === state || this.#state === "closed") return;
    this.#state = state;
    for (const observer of this.#observers) observer(state);
  }

  #closedError(): Failure {
    const what = "this connection has been closed";
    const remedy = "Connect again, or close it later.";
    return failure("CLOSED", { object: this.label, what, remedy });
  }
}

function tooLarge(bytes: number): Failure {
  return failure("TOO_LARGE", {
    object: "transaction",
    what: `holds ${bytes} bytes of keys and values, at most ${COMMIT_BYTES_MAX} are allowed`,
    remedy: "Store large values elsewhere and keep a reference here.",
  });
}
