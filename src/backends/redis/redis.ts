/**
 * The Redis backend: implements the Keyspace contract on a Lua script (`lua/script.ts`). It adds the
 * connections to `commands/client.ts`. Rate limits have a script of their own (`limits/script.ts`).
 *
 * Invariants:
 * - I1 The client keeps two connections: one for the script, and one for notifications. Other
 *   clients of the process may share their sockets.
 * - I2 Only the first `hello` of a client may create the store. If the store is lost later, every
 *   call and watch fails with DAMAGED until the same store is back.
 *
 * Not supported: users, alarms and quotas. Use the ACL and `maxmemory` of Redis instead.
 */
import type { Bytes } from "../../base/bytes.ts";
import { crc32c } from "../../base/crc32c.ts";
import { QuorateError } from "../../base/errors.ts";
import { retry } from "../../base/ports/backoff.ts";
import { type Cancel, type Clock, sleep } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { RedisConnect } from "../../base/ports/redis.ts";
import { connectStep } from "../await-reply.ts";
import type { Guarantee, Shortfall } from "../../contract/guarantee.ts";
import { decodeData, encodeArgs } from "../../contract/json-data.ts";
import type {
  CallOptions,
  Keyspace,
  Status,
  ProcedureResult,
  RunOptions,
} from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { HistoryDropper } from "../../contract/object-history.ts";
import type { Procedure, ProcedureSet } from "../../contract/procedure.ts";
import { selectRange } from "../../contract/range.ts";
import type * as contract from "../../contract/requests.ts";
import { OPEN_END } from "../../contract/requests.ts";
import { take } from "../../mechanisms/aggregation/limit/procedures.ts";
import { DATA_FORMAT } from "../../contract/formats.ts";
import { isEntryKey } from "../../mechanisms/aggregation/limit/entry.ts";
import type { Change } from "../../upgrade/change.ts";
import { upgradeKeys } from "../../upgrade/keys.ts";
import { storeBehind } from "../../upgrade/stores.ts";
import { CommandClient } from "../commands/client.ts";
import type { Executed } from "../commands/commands.ts";
import { SILENCE_MS } from "../commands/dialect.ts";
import { Dialer } from "../commands/dialer.ts";
import type { Lane } from "../commands/lane.ts";
import type { MoveLink } from "../commands/moves.ts";
import { isPaged } from "../commands/paged-range.ts";
import type { RolePolicy } from "../executor/role.ts";
import { Runner } from "../executor/runner.ts";
import type { Outgoing } from "../send-queue/call.ts";
import { Capacity } from "./capacity.ts";
import { CommitLock } from "./commit-lock.ts";
import { Connection } from "./connection.ts";
import { failureOf, FAULTS, isTransient, Postponed } from "./errors.ts";
import { ExecutorLink } from "./executor-link.ts";
import { takeCommand } from "./limits/calls.ts";
import { Listener } from "./listener.ts";
import { LOCK_PASSED } from "./lua/callers.ts";
import { EMPTY_READ, Messages } from "./messages.ts";
import { moveLink } from "./move-link.ts";
import { DIALECT } from "./replies.ts";
import { Successor } from "./successor.ts";

/** How long to retry the first connection, because Redis may still be starting. */
const CONNECT_MS = 5_000;
/**
 * How long `close` waits for a running `dropHistory`. If all clients of a store are short-lived,
 * the deletion might otherwise never finish.
 */
const DROP_MS = 2_000;

const NO_NOTIFICATIONS =
  "refuses SSUBSCRIBE on the channels of its prefix. This process polls instead, and cannot use the executor. Allow these channels to make it faster.";

const LIMITS_RESTART =
  "has lost its data. Rate limits count again from zero. Every other call fails until you restart this process.";

export interface RedisOptions {
  readonly connect: RedisConnect;
  /** The start of every key and channel, such as `{quorate}:`. On a Cluster it needs a hash tag. */
  readonly prefix: string;
  /** If false, `openRedis` throws CONFIG if the store is missing. */
  readonly creates: boolean;
  /** What the server's persistence and replication provide. It may change at any time. */
  readonly server: { readonly guarantee: Guarantee; readonly shortfall?: Shortfall | undefined };
  readonly label: string;
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** The procedures that this client runs for others while it is the executor. */
  readonly procedures: ProcedureSet;
  readonly policy: RolePolicy;
  /** Names this client in `status` while it is the executor. */
  readonly clientName: string;
  readonly logger?: CommitmentLayer["logger"];
  readonly standardError?: CommitmentLayer["logger"];
  /** Set for the connection of a `Successor`, which gets none of its own. */
  readonly isSuccessor?: boolean;
}

/**
 * Connects, and creates the store if none of its keys exists and `creates` is set.
 *
 * Throws UNAVAILABLE if Redis cannot be reached, and ABORTED if the caller aborts. Throws
 * UNAUTHENTICATED or PERMISSION_DENIED if Redis refuses access, and CONFIG for a replica. Throws
 * DAMAGED if some keys of the store are missing, and LAYOUT if a later release has written it.
 */
export async function openRedis(options: RedisOptions, signal?: AbortSignal): Promise<Keyspace> {
  const { clock, label } = options;
  const until = clock.monotonicMs() + CONNECT_MS;
  const canRetry = (error: unknown): boolean =>
    isTransient(error) &&
    failureOf(error, label, "definite").code !== "UNAUTHENTICATED" &&
    clock.monotonicMs() < until;
  const client = new Redis(options);
  try {
    const retries = { canRetry, signal, maxMs: 1_000 };
    await connectStep(label, signal, () => retry(options, () => client.start(), retries));
    return client;
  } catch (error) {
    await client.close();
    if (QuorateError.is(error)) throw error;
    throw new QuorateError({ ...failureOf(error, label, "definite"), outcome: "definite" }, error);
  }
}

class Redis extends CommandClient {
  protected readonly reads: Lane;
  protected readonly commits: Lane;
  protected readonly listener: Listener;
  protected readonly runner: Runner;
  protected readonly moves: MoveLink;
  readonly #limits: Lane;
  readonly #clock: Clock;
  readonly #history: HistoryDropper;
  readonly #connection: Connection;
  readonly #server: RedisOptions["server"];
  readonly #successor: Successor | undefined;

  constructor(options: RedisOptions) {
    const dialer = new Dialer(options);
    super({ ...options, dialect: DIALECT, faults: FAULTS, dialer });
    const { label, logger, clientName: name } = options;
    const shared = { ...options, time: this.time, isNotified: () => this.isNotified() };
    this.#server = options.server;
    if (options.isSuccessor !== true)
      this.#successor = new Successor(options.clock, async (signal) => {
        const opened = await openRedis({ ...options, isSuccessor: true }, signal);
        (logger ?? options.standardError)?.warn(`${label} ${LIMITS_RESTART}`);
        return opened;
      });
    const connection = (this.#connection = new Connection({
      ...shared,
      dialer,
      onReply: (reply) => this.onReply(reply),
      usesNotices: () => this.listener.isSubscribed || this.needsNotices(),
      epoch: this.losses,
      onChange: () => {
        this.listener.drop();
        this.watches.forgetNotices();
      },
      onGone: (error) => this.watches.end(failureOf(error, label, "definite")),
    }));
    const lock = new CommitLock({ ...shared, connection });
    this.#clock = options.clock;
    this.#history = new HistoryDropper(this, options.clock);
    const capacity = new Capacity(connection, lock, this.#history);
    const senders = { connection, lock, capacity };
    const messages = new Messages({ ...shared, ...senders });
    this.moves = moveLink(connection, capacity, label);
    this.listener = new Listener({
      ...options,
      scripts: connection,
      onNotice: (payload) => this.onNotice(payload),
      onOwn: (payload) => (payload === LOCK_PASSED ? lock.onPassed() : this.onOwn(payload)),
      needsNotices: () => this.needsNotices(),
      changed: () => this.onListenerChange(),
      onRefused: () => logger?.warn(`${label} ${NO_NOTIFICATIONS}`),
    });
    const open = (): Promise<void> => connection.open();
    this.reads = this.addLane({
      connection: { open, release: () => undefined },
      limitMs: SILENCE_MS,
      message: (entries) => (limitMs) => messages.read(entries, limitMs),
    });
    this.commits = this.addLane({
      connection: { open, release: () => lock.release() },
      limitMs: SILENCE_MS,
      message: (entries) => messages.commit(entries),
    });
    const limitMessages = new Messages({ ...shared, ...senders });
    this.#limits = this.addLane({
      connection: { open, release: () => undefined },
      limitMs: SILENCE_MS,
      message: (entries) => limitMessages.take(entries),
    });
    this.runner = new Runner({
      ...options,
      backend: new ExecutorLink({ ...shared, ...senders, name, lane: this.commits }),
    });
  }

  get guarantee(): Guarantee {
    return this.#server.guarantee;
  }

  override status(): Status {
    const { id = "", skips = [] } = this.#connection.store ?? {};
    const lineage = { store: crc32c(id as Bytes), skips };
    return { ...super.status(), lineage, shortfall: this.#server.shortfall };
  }

  async start(): Promise<void> {
    await this.#connection.open();
    if (this.#connection.dataFormat !== DATA_FORMAT) await this.#upgrade();
  }

  /** Upgrades the rows of an earlier release. Other clients may do the same meanwhile. */
  async #upgrade(): Promise<void> {
    const store = storeBehind((request) => this.call(request), this.time.now());
    const commit = async (change: Change): Promise<boolean> => {
      if (![...change.writes.keys()].some(isEntryKey)) return await store.commit(change);
      const changes = [...change.writes].map(([key, value]) => [
        key,
        change.reads.get(key)?.value ?? false,
        value ?? false,
      ]);
      return (await this.#connection.send({ op: "upgradeEntries", changes })) === 1;
    };
    await upgradeKeys({ ...store, commit });
    await this.#connection.send({ op: "upgraded" });
  }

  override async call<R extends contract.Request>(
    request: R,
    options?: CallOptions,
  ): Promise<contract.ResponseOf[R["kind"]]> {
    type Response = contract.ResponseOf[R["kind"]];
    if (request.kind === "hash") return (await this.#hash(request, options)) as Response;
    try {
      return await super.call(request, options);
    } catch (error) {
      if (request.kind !== "range" || !QuorateError.is(error, "TOO_LARGE")) throw error;
      return (await this.#readLarge(request, options)) as Response;
    }
  }

  override async close(): Promise<void> {
    const [{ dropping }, dropped] = [this.#history, new AbortController()];
    void dropping?.then(() => dropped.abort());
    if (dropping) await sleep(this.#clock, DROP_MS, dropped.signal);
    await Promise.all([super.close(), this.#successor?.close()]);
  }

  override run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: RunOptions,
  ): Promise<ProcedureResult<R>> {
    if (!this.runsApart(procedure) || this.#successor === undefined)
      return super.run(procedure, args, options);
    return this.#successor.send(
      (next) => next?.run(procedure, args, options) ?? super.run(procedure, args, options),
    );
  }

  runsApart(procedure: { readonly name: string }): boolean {
    return procedure.name === take.name;
  }

  protected override sendRun(outgoing: Outgoing): Cancel {
    const { procedure: name, args, prefix } = outgoing.request as contract.RunRequest;
    const command = name === take.name ? takeCommand(decodeData(args), prefix) : undefined;
    if (command === undefined) return super.sendRun(outgoing);
    const read = ({ answers }: Executed): contract.RunResponse => ({
      revision: this.losses.seen,
      result: encodeArgs(answers, name),
    });
    return this.sendCommand(outgoing, this.#limits, { command, bytes: args.length }, read);
  }

  /** Redis runs one script at a time, so it is healthy if it answers and has not refused commits. */
  async checkHealth(): Promise<boolean> {
    const next = this.#successor?.keyspace;
    if (next?.checkHealth !== undefined) return await next.checkHealth();
    const fault = this.#limits.writeFault ?? this.commits.writeFault;
    if (fault !== undefined && !(fault instanceof Postponed)) return false;
    return await this.#connection.send(EMPTY_READ).then(
      () => true,
      () => false,
    );
  }

  protected isNotified(): boolean {
    return this.listener.works;
  }

  protected disconnect(): void {
    this.#connection.close();
    this.listener.drop();
  }

  /** Reads a range that is too large for one script in pages, and sorts it here. */
  async #readLarge(
    range: contract.RangeRequest,
    options: CallOptions | undefined,
  ): Promise<contract.RangeResponse> {
    if (isPaged({ ...range, keysOnly: false })) return await this.readRange(range, options);
    const keysOnly = range.keysOnly === true && range.sort?.target !== "value";
    const { kind, key, end, revision, bytesMax } = range;
    const all = await this.readRange({ kind, key, end, revision, keysOnly, bytesMax }, options);
    return selectRange(all.kvs, range, all.revision);
  }

  async #hash(
    request: contract.HashRequest,
    options: CallOptions | undefined,
  ): Promise<contract.HashResponse> {
    const all = {
      kind: "range",
      key: OPEN_END,
      end: OPEN_END,
      revision: request.revision,
    } as const;
    const { kvs, revision } = await this.call(all, options);
    const { compactRevision } = await this.call({ kind: "status" }, options);
    const hash = kvs.reduce(
      (sum, kv) => crc32c(`${kv.key.length} ${Object.values(kv).join(" ")}` as Bytes, sum),
      0,
    );
    return { revision, hash, compactRevision };
  }
}
