/**
 * The PostgreSQL backend: the Keyspace contract over two SQL functions. Procedures run in this process with optimistic commit.
 *
 * Invariants:
 * I1 it keeps three connections: for commits, for reads, and to listen. It needs no other, so a busy pool cannot stop it.
 * I2 a command is carried out at most once, though it is repeated after a lost connection.
 * I3 it asks for the revision each second. So watches move on and leases end, even if no notification arrives.
 * Cost: one round trip a call, shared by the calls that wait meanwhile. Procedures as `optimistic/pump.ts` says.
 * Leaves out: users, alarms and quotas, which PostgreSQL has itself.
 */
import type { Failure } from "../../base/errors.ts";
import { asFailure, failure, QuorateError } from "../../base/errors.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type { Joined, JoinOptions, SqlSupport } from "../../contract/sql.ts";
import type * as keyspace from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { abandoned, pending } from "../../contract/pending.ts";
import type { Procedure, ProcedureSet } from "../../contract/procedure.ts";
import type * as contract from "../../contract/requests.ts";
import { invalid, requestBytes } from "../../contract/validate.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { id63 } from "../../base/ports/entropy.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import type { SqlConnect, SqlRow } from "../../base/ports/sql.ts";
import type { Evaluate, Transact } from "../optimistic/pump.ts";
import { optimistic } from "../optimistic/pump.ts";
import type { Done, Reader, Result } from "./commands.ts";
import { addTxn, Command } from "./commands.ts";
import { Connection } from "./connection.ts";
import { failureOf, isTransient } from "./errors.ts";
import type { Store } from "./install.ts";
import { ensureStore } from "./install.ts";
import type { Entry } from "./lane.ts";
import { Lane } from "./lane.ts";
import { Listener } from "./listener.ts";
import type { Reply } from "./messages.ts";
import { Messages } from "./messages.ts";
import { addRequest } from "./requests.ts";
import { Guards } from "./transactions/guards.ts";
import { join } from "./transactions/join.ts";
import { Mover } from "./transactions/mover.ts";
import type { Notice } from "./watches.ts";
import { Watches } from "./watches.ts";

const GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "disk",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};

/** Conditions, reads and writes of one commit of procedures. */
const OPERATIONS_MAX = 16_384;
/** Bytes of keys and values of one commit of procedures, as on a server. */
const COMMIT_BYTES_MAX = 4 << 20;
/** How long connecting tries: PostgreSQL may be starting. */
const CONNECT_MS = 5_000;
const CONNECT_AGAIN_MS = 100;
const POLL_MS = 1_000;
/** While there are watches and notifications do not arrive. */
const FAST_POLL_MS = 20;
/** How long closing waits for calls in flight. */
const CLOSE_MS = 1_000;

export interface PostgresOptions {
  readonly connect: SqlConnect;
  /** A plain identifier. */
  readonly schema: string;
  readonly label: string;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Those that users' transactions may stage. */
  readonly procedures: ProcedureSet;
  readonly logger?: CommitmentLayer["logger"];
}

export interface PostgresKeyspace extends keyspace.Keyspace {
  readonly schema: string;
  /** One attempt at a short statement, on the connection for reads. Rejects with the error of the driver. */
  query(text: string, values?: readonly unknown[]): Promise<readonly SqlRow[]>;
}

/**
 * Connects, and creates the schema if it is missing. Rejects, all definite, with UNAVAILABLE, UNAUTHENTICATED, PERMISSION_DENIED, CONFIG,
 * LAYOUT, ABORTED.
 */
export async function openPostgres(
  options: PostgresOptions,
  signal?: AbortSignal,
): Promise<PostgresKeyspace> {
  const { clock } = options;
  const until = clock.monotonicMs() + CONNECT_MS;
  for (;;) {
    try {
      return await openOnce(options, signal);
    } catch (error) {
      const canRetry = QuorateError.is(error, "UNAVAILABLE") && isTransient(error.cause);
      if (!canRetry || clock.monotonicMs() >= until) throw error;
      await sleep(clock, CONNECT_AGAIN_MS, signal);
    }
  }
}

async function openOnce(options: PostgresOptions, signal?: AbortSignal): Promise<PostgresKeyspace> {
  const { connect, clock, schema, label } = options;
  if (signal?.aborted === true) throw abandoned(label, signal.reason);
  const reading = new Connection(connect, clock);
  let opened: Postgres | undefined;
  let stopWaiting = (): void => {};
  const aborted = new Promise<never>((_, reject) => {
    stopWaiting = onAbort(signal, () => reject(abandoned(label, signal?.reason)));
  });
  try {
    const store = await Promise.race([ensureStore(reading, schema, label), aborted]);
    opened = new Postgres(options, store, reading);
    await Promise.race([opened.start(), aborted]);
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

class Postgres implements PostgresKeyspace {
  readonly guarantee: Guarantee = GUARANTEE;
  readonly label: string;
  readonly schema: string;
  readonly #store: Store;
  readonly #mover: Mover;
  readonly #options: PostgresOptions;
  readonly #reading: Connection;
  readonly #committing: Connection;
  readonly #reads: Lane;
  readonly #commits: Lane;
  readonly #messages: Messages;
  readonly #listener: Listener;
  readonly #watches: Watches;
  readonly #evaluate: Evaluate;
  readonly #closing = new AbortController();
  readonly #observers = new Set<(state: keyspace.WireState) => void>();
  #state: keyspace.WireState = "connected";
  #trouble: QuorateError | undefined;
  #nextExpiry = Infinity;
  /** Aborted to poll at once. */
  #pause = new AbortController();

  constructor(options: PostgresOptions, store: Store, reading: Connection) {
    const { connect, clock, entropy, label, schema } = options;
    const caller = id63(entropy);
    this.label = label;
    this.schema = schema;
    this.#store = store;
    this.#mover = new Mover(this, options.procedures, clock, options.logger);
    this.#options = options;
    this.#reading = reading;
    this.#committing = new Connection(connect, clock);
    this.#messages = new Messages(schema, caller, clock, (reply) => this.#heard(reply));
    const lane = { clock: idle(clock), label, troubled: (error: unknown) => this.#troubled(error) };
    this.#reads = new Lane({
      ...lane,
      connection: reading,
      message: (commands) => () => this.#messages.read(reading, commands),
    });
    this.#commits = new Lane({
      ...lane,
      connection: this.#committing,
      message: (commands) => this.#messages.commit(this.#committing, commands),
    });
    this.#watches = new Watches(clock, (command) => this.#inBackground(this.#reads, command));
    this.#listener = new Listener({
      connect,
      clock,
      channel: `quorate ${store.id}`,
      probeChannel: `quorate probe ${caller}`,
      sender: reading,
      notified: (payload) => this.#watches.notice(JSON.parse(payload) as Notice),
      changed: () => this.#pause.abort(),
    });
    this.#evaluate = optimistic(this, {
      clock,
      entropy,
      now: () => this.#messages.now(),
      tokenBase: () => store.tokenBase,
      operationsMax: OPERATIONS_MAX,
      transact: (request, given) => this.#transact(request, given),
      exclusively: (work) => this.#exclusively(work),
    });
  }

  async start(): Promise<void> {
    // The first commit ends the leases that ran out while nobody was connected.
    const send = this.#messages.commit(this.#committing, []);
    await Promise.all([send(false), this.#listener.connection.open()]);
    void this.#listener.run(this.#closing.signal);
    void this.#poll();
    void this.#mover.run(this.#closing.signal);
  }

  async call<R extends contract.Request>(
    request: R,
    options?: keyspace.CallOptions,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    const refused = invalid(request as contract.Command);
    if (refused !== undefined) throw new QuorateError(refused);
    const command = new Command();
    const read = addRequest(command, request, this.#options.entropy);
    return await this.#ask(request, command, read, options);
  }

  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: keyspace.RunOptions,
  ): Promise<keyspace.ProcedureResult<R>> {
    if (this.#state === "closed") return Promise.reject(new QuorateError(this.#closed()));
    return this.#evaluate(procedure, args, options);
  }

  watch(request: keyspace.WatchRequest, options?: keyspace.CallOptions): keyspace.Watch {
    return watchStream((sink) => {
      if (this.#state === "closed")
        this.#options.clock.soon(() => this.#watches.end(this.#closed()));
      if (!this.#listener.works && this.#watches.size === 0) this.#pause.abort();
      return this.#watches.open(request, sink);
    }, options?.signal);
  }

  query(text: string, values?: readonly unknown[]): Promise<readonly SqlRow[]> {
    return this.#reading.query(text, values);
  }

  sql(): Promise<SqlSupport> {
    return Promise.resolve({
      join: (tx, options) => this.#join(tx, options),
      awaitStaged: (options = {}) => this.#mover.awaitMoved(options, this.#closing.signal),
      guardTable: new Guards(
        this.#options.clock,
        async (like, command, options) =>
          (await this.#ask(like, command, (done) => done, options)) as Done,
      ),
    });
  }

  #join(tx: unknown, options: JoinOptions): Promise<Joined> {
    if (this.#state === "closed") return Promise.reject(new QuorateError(this.#closed()));
    const { entropy } = this.#options;
    return join({ keyspace: this, store: this.#store, mover: this.#mover, entropy }, tx, options);
  }

  observe(listener: (state: keyspace.WireState) => void): () => void {
    this.#observers.add(listener);
    listener(this.#state);
    return () => this.#observers.delete(listener);
  }

  trouble(): QuorateError | undefined {
    return this.#trouble;
  }

  async close(): Promise<void> {
    if (this.#state === "closed") return;
    this.#setState("closed");
    this.#closing.abort();
    this.#pause.abort();
    this.#watches.end(this.#closed());
    const drained = new AbortController();
    void Promise.all([this.#commits.drained(), this.#reads.drained()]).then(() => drained.abort());
    await sleep(this.#options.clock, CLOSE_MS, drained.signal);
    for (const lane of [this.#commits, this.#reads]) lane.end(this.#closed());
    for (const each of [this.#committing, this.#reading, this.#listener.connection]) each.close();
  }

  #ask<R extends contract.Request>(
    request: R,
    command: Command,
    read: Reader<contract.Response>,
    options: keyspace.CallOptions | undefined,
    place?: "first",
  ): Promise<contract.ResponseOf[R["kind"]]> {
    if (this.#state === "closed") return Promise.reject(new QuorateError(this.#closed()));
    const bytes = requestBytes(request as contract.Command);
    if (bytes > COMMIT_BYTES_MAX) return Promise.reject(new QuorateError(tooLarge(bytes)));
    let entry: Entry | undefined;
    const givenUp = (): QuorateError | undefined => {
      if (entry !== undefined) entry.isWanted = false;
      return this.#trouble;
    };
    const send: Parameters<typeof pending>[4] = (state, done) => {
      const failed = (reason: Failure): void => done({ ok: false, failure: reason });
      const answered = (result: Result): void => {
        try {
          done({ ok: true, response: read(command.done(result)) });
        } catch (error) {
          failed(asFailure(error, this.label));
        }
      };
      entry = { command, bytes, state, isWanted: true, answered, failed };
      (command.changes ? this.#commits : this.#reads).add(entry, place);
    };
    return pending(this.#options.clock, this.label, request, options, send, givenUp);
  }

  async #transact(...[request, options]: Parameters<Transact>): ReturnType<Transact> {
    const command = new Command();
    return await this.#ask(request, command, addTxn(command, request, true), options);
  }

  /** Holds the commit lock from the first read of `work` to its commit. The commit keeps its conditions, so losing the lock is safe. */
  async #exclusively(work: (transact: Transact) => Promise<void>): Promise<void> {
    const giveBack = await this.#commits.borrow();
    let isBorrowed = true;
    await work(async (request, options) => {
      const command = new Command();
      const read = addTxn(command, request, true);
      if (isBorrowed && !command.changes) {
        const [result] = await this.#messages.readLocked(this.#committing, command).catch(() => []);
        if (result !== undefined) return read(command.done(result));
      }
      const response = this.#ask(request, command, read, options, "first");
      isBorrowed = false;
      giveBack();
      return await response;
    }).finally(giveBack);
  }

  /** Tries without a limit, and does not keep the process alive between attempts. */
  async #inBackground(lane: Lane, command: Command): Promise<Done> {
    if (this.#state === "closed") throw new QuorateError(this.#closed());
    const result = await new Promise<Result>((answered, reject) => {
      const failed = (reason: Failure): void => reject(new QuorateError(reason));
      lane.add({ command, bytes: 0, state: { sent: false }, isWanted: true, answered, failed });
    });
    return command.done(result);
  }

  async #poll(): Promise<void> {
    const clock = idle(this.#options.clock);
    while (this.#state !== "closed") {
      const { signal } = (this.#pause = new AbortController());
      try {
        this.#watches.reach((await this.#inBackground(this.#reads, new Command())).revision);
        // Each commit first ends the leases that are due.
        if (this.#nextExpiry <= this.#messages.now())
          await this.#inBackground(this.#commits, new Command());
      } catch {
        // Calls meet the same error, and report it.
        this.#nextExpiry = Infinity;
      }
      const isDeaf = !this.#listener.works && this.#watches.size > 0;
      const dueInMs = Math.max(1, this.#nextExpiry - this.#messages.now());
      await sleep(clock, Math.min(dueInMs, isDeaf ? FAST_POLL_MS : POLL_MS), signal);
    }
  }

  #heard({ revision, nextExpiry, notice }: Reply): void {
    this.#nextExpiry = nextExpiry ?? Infinity;
    this.#trouble = undefined;
    this.#setState("connected");
    if (notice !== undefined && notice !== null) this.#watches.notice(notice);
    else if (!this.#listener.works) this.#watches.reach(revision);
  }

  #troubled(error: unknown): void {
    this.#trouble = new QuorateError(failureOf(error, this.label, "definite"), error);
    this.#setState("suspended");
  }

  #setState(state: keyspace.WireState): void {
    if (this.#state === state || this.#state === "closed") return;
    this.#state = state;
    for (const observer of this.#observers) observer(state);
  }

  #closed(): Failure {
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
