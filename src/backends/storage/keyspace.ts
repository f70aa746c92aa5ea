/**
 * Implements the Keyspace contract on a `Storage`. Each request is one transaction. Procedures run
 * in this process and commit optimistically, as on etcd. After two conflicts, a procedure runs
 * inside one transaction, where it cannot conflict.
 *
 * Invariants:
 * - I1 No transaction is retried. An error of the storage is indefinite if the request is a write.
 * - I2 A request that timed out or was aborted before its last write is rolled back.
 * - I3 Every active client ends overdue leases, by the storage's clock.
 * - I4 Heartbeats and polls do not wait behind the calls of their own connection. Renewals pass
 *   them too, and other urgent calls after `PASS_AFTER_MS`.
 */
import { onlyRenews } from "../../contract/shedding.ts";
import { utf8 } from "../../base/bytes.ts";
import { asFailure, failure, QuorateError } from "../../base/errors.ts";
import { Limiter } from "../../base/limiter.ts";
import { idle, sleep, type Cancel, type Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { awaitReply, changesState, closedError } from "../../contract/await-reply.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type {
  CallOptions,
  Keyspace,
  RunOptions,
  Watch,
  WatchRequest,
  WireState,
} from "../../contract/keyspace.ts";
import type {
  Command,
  Reply,
  Request,
  ResponseOf,
  TxnRequest,
  TxnResponse,
} from "../../contract/requests.ts";
import { validateRequest } from "../../contract/validate.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import { optimistic, type Evaluate, type Prepare } from "../optimistic/pump.ts";
import { Feed } from "./feed.ts";
import { Pace } from "./pace.ts";
import type { Storage } from "./port.ts";
import { execute, expireLease, overdueLeases } from "./requests.ts";
import { Rows } from "./rows.ts";

const EXPIRY_POLL_MS = 500;
/** How long `close` waits for the transactions in flight. */
const CLOSE_MS = 1_000;
/**
 * The maximum number of concurrent calls to the storage, which runs one transaction at a time. More
 * calls would queue in its driver. They would delay heartbeats and polls there, and could not be
 * dropped after a timeout.
 */
const RUNNING_MAX = 4;
/** An urgent call waits this long before it passes. Otherwise busy workers would slow all other calls. */
const PASS_AFTER_MS = 1_000;
/** A health check fails while a commit has had no reply for this long. */
const HUNG_MS = 3_000;
/** It also fails for this long after a failed commit, because reads may still work. */
const UNHEALTHY_MS = 5_000;
/** Stands for a commit that is not prepared yet, so that its errors are those of a write. */
const SOME_WRITE: TxnRequest = {
  kind: "txn",
  compare: [],
  success: [{ kind: "deleteRange", key: utf8("unused") }],
  failure: [],
};

interface Ports {
  readonly clock: Clock;
  readonly entropy: Entropy;
}

/** Rejects with a definite UNAVAILABLE if the first transaction fails. */
export async function openStorage(
  storage: Storage,
  ports: Ports,
  signal?: AbortSignal,
): Promise<Keyspace> {
  const keyspace = new StorageKeyspace(storage, ports);
  await keyspace.call({ kind: "leases" }, { signal });
  return keyspace;
}

class StorageKeyspace implements Keyspace {
  readonly guarantee: Guarantee;
  readonly label: string;
  readonly batchesCalls = true;
  readonly #storage: Storage;
  readonly #ports: Ports;
  readonly #pace: Pace;
  readonly #feed: Feed;
  readonly #evaluate: Evaluate;
  readonly #limiter: Limiter;
  readonly #listeners = new Set<(state: WireState) => void>();
  readonly #inFlight = new Set<Promise<unknown>>();
  #state: WireState = "connected";
  #connectionError: QuorateError | undefined;
  readonly #healthChecks: ((isHealthy: boolean) => void)[] = [];
  /** The writes in flight, each with the monotonic time at which it was sent. */
  readonly #commits = new Map<object, number>();
  #commitFailedAt = -Infinity;
  #polling = new AbortController();
  #tokenBase = 0;
  /** The latest time that a transaction has seen on the storage's clock. */
  #nowMs = 0;
  /** The number of calls of `run`, and how many of them began before `#nowMs` was read. */
  #runs = 0;
  #runsBeforeNow = 0;

  constructor(storage: Storage, ports: Ports) {
    const { label, durability } = storage;
    const levels = { consistency: "linearizable", time: "backend", fencing: "monotonic" } as const;
    this.guarantee = { ...levels, durability, watch: "resumable" };
    this.label = label;
    this.#storage = storage;
    this.#ports = ports;
    this.#limiter = new Limiter(RUNNING_MAX, ports.clock);
    this.#pace = new Pace(ports.clock);
    this.#feed = new Feed(ports.clock, this.#pace, (work) => this.#transact(work));
    this.#evaluate = optimistic(this, {
      ...ports,
      now: (options) => this.#readClock(options),
      tokenBase: () => this.#tokenBase,
      transact: (...given) => this.#call(...given),
      transactAlone: (prepare, options, deadline) =>
        this.#call(SOME_WRITE, options, deadline, prepare),
    });
  }

  call<R extends Request>(request: R, options?: CallOptions): Promise<ResponseOf[R["kind"]]> {
    return this.#call(request, options);
  }

  readonly run: Evaluate = (procedure, args, options) => {
    if (this.#state === "closed") return Promise.reject(closedError(this.label));
    this.#runs++;
    return this.#evaluate(procedure, args, options);
  };

  /** `deadline` returns the monotonic time after which the request should not take effect. */
  #call<R extends Request>(
    request: R,
    options: RunOptions | undefined,
    deadline = (): number => Infinity,
    prepare?: Prepare,
  ): Promise<ResponseOf[R["kind"]]> {
    const { clock, entropy } = this.#ports;
    const object = `${request.kind} at ${this.label}`;
    let isAbandoned = false;
    let withdraw: (() => void) | undefined;
    const work = async (rows: Rows): Promise<Reply> => {
      const response = await execute(
        rows,
        prepare ? await this.#prepare(rows, prepare) : request,
        entropy,
      );
      if (!isAbandoned && clock.monotonicMs() < deadline()) return { ok: true, response };
      const what = "was withdrawn before it took effect";
      throw new QuorateError(
        failure("TIMEOUT", { object, what, remedy: "Try again.", outcome: "definite" }),
      );
    };
    const failed = (error: unknown): Reply => {
      const reason = asFailure(error, object);
      return {
        ok: false,
        failure: changesState(request) ? reason : { ...reason, outcome: "definite" },
      };
    };
    const invalid = validateRequest(request as Command);
    if (invalid !== undefined) return Promise.reject(new QuorateError(invalid));
    return awaitReply(
      clock,
      this.label,
      request,
      options,
      (state, done) => {
        const send = (): Promise<void> => {
          state.sent = true;
          if (request.kind === "txn" && changesState(request))
            this.#commits.set(work, clock.monotonicMs());
          return this.#transact(work)
            .catch(failed)
            .then((reply) => {
              this.#endCommit(work, !reply.ok && reply.failure.outcome !== "definite");
              if (request.kind === "txn" && reply.ok) this.#noteHealth();
              done(reply);
            });
        };
        if (request.kind === "leaseKeepAlive") void send();
        else withdraw = this.#requestSlot(send, options);
      },
      () => {
        isAbandoned = true;
        this.#endCommit(
          work,
          clock.monotonicMs() - (this.#commits.get(work) ?? Infinity) >= HUNG_MS,
        );
        withdraw?.();
        return this.#connectionError;
      },
    );
  }

  /** Calls `send` once it has a slot. Returns a function that ends the wait. */
  #requestSlot(send: () => Promise<void>, options: RunOptions | undefined): Cancel | undefined {
    const [limiter, clock] = [this.#limiter, idle(this.#ports.clock)];
    let cancelTimer: Cancel | undefined;
    const start = (): void => {
      cancelTimer?.();
      void send().then(() => limiter.release());
    };
    const withdraw = limiter.request(start);
    if (withdraw === undefined) return undefined;
    // A batch becomes urgent if an urgent call arrives behind it, so ask again.
    const passLater = (): void => {
      cancelTimer = clock.after(PASS_AFTER_MS, () =>
        options?.isUrgent === true ? limiter.promote(start) : passLater(),
      );
    };
    if (options !== undefined && onlyRenews(options)) limiter.promote(start);
    else passLater();
    return () => (cancelTimer?.(), withdraw());
  }

  async #prepare(rows: Rows, prepare: Prepare): Promise<TxnRequest> {
    const read = (request: TxnRequest): Promise<TxnResponse> =>
      execute(rows, request, this.#ports.entropy) as Promise<TxnResponse>;
    const commit = await prepare({ nowMs: rows.nowMs, read });
    const invalid = validateRequest(commit);
    if (invalid !== undefined) throw new QuorateError(invalid);
    return commit;
  }

  /** Returns a time that was read after each waiting procedure call began. */
  async #readClock(options: RunOptions): Promise<number> {
    if (this.#runsBeforeNow < this.#runs)
      await this.#call({ kind: "txn", compare: [], success: [], failure: [] }, options);
    return this.#nowMs;
  }

  /** Runs `work` in a transaction, and notes whether the storage works. */
  async #transact<T>(work: (rows: Rows) => Promise<T>): Promise<T> {
    if (this.#state === "closed") throw closedError(this.label);
    let running: Promise<T> | undefined;
    let hasChanged = false;
    const [runs, sentAt] = [this.#runs, this.#ports.clock.monotonicMs()];
    try {
      running = this.#storage.transaction(async (tx) => {
        const rows = await Rows.open(this.#pace.measure(tx), this.label);
        const before = rows.revision;
        const result = await work(rows);
        await rows.finish();
        hasChanged = rows.revision > before;
        this.#tokenBase = rows.tokenBase;
        this.#nowMs = Math.max(this.#nowMs, rows.nowMs);
        this.#runsBeforeNow = Math.max(this.#runsBeforeNow, runs);
        return result;
      });
      this.#inFlight.add(running);
      const result = await running;
      this.#connectionError = undefined;
      this.#setState("connected");
      if (hasChanged) this.#feed.wake();
      return result;
    } catch (error) {
      if (QuorateError.is(error)) throw error;
      this.#connectionError = new QuorateError(asFailure(error, this.label), error);
      this.#setState("suspended");
      throw this.#connectionError;
    } finally {
      this.#pace.noteEnd(sentAt);
      if (running !== undefined) this.#inFlight.delete(running);
    }
  }

  watch(request: WatchRequest, options?: CallOptions): Watch {
    return watchStream((sink) => {
      const handle = this.#feed.add(request, sink);
      if (this.#state === "closed")
        this.#ports.clock.soon(() => this.#feed.endAll(closedError(this.label).failure));
      return handle;
    }, options?.signal);
  }

  async setPolling(isOn: boolean): Promise<void> {
    this.#polling.abort();
    if (!isOn) return;
    const { signal } = (this.#polling = new AbortController());
    await this.#expireLeases();
    void (async () => {
      while (!signal.aborted && this.#state !== "closed") {
        await sleep(idle(this.#ports.clock), EXPIRY_POLL_MS + this.#pace.pollPauseMs, signal);
        if (!signal.aborted) await this.#expireLeases();
      }
    })();
  }

  /** Ends each overdue lease in its own transaction. After an error, the next poll tries again. */
  async #expireLeases(): Promise<void> {
    for (const id of await this.#transact(overdueLeases).catch(() => []))
      await this.#transact((rows) => expireLease(rows, id)).catch(() => {});
  }

  observe(listener: (state: WireState) => void): () => void {
    this.#listeners.add(listener);
    listener(this.#state);
    return () => this.#listeners.delete(listener);
  }

  /** Waits for the next read or commit to succeed. A new transaction would only add load. */
  checkHealth(): Promise<boolean> {
    return new Promise((resolve) => this.#healthChecks.push(resolve));
  }

  #noteHealth(): void {
    const now = this.#ports.clock.monotonicMs();
    const hangs = [...this.#commits.values()].some((sentAt) => now - sentAt >= HUNG_MS);
    const isHealthy = !hangs && now - this.#commitFailedAt >= UNHEALTHY_MS;
    for (const end of this.#healthChecks.splice(0)) end(isHealthy);
  }

  #endCommit(commit: object, hasFailed: boolean): void {
    if (this.#commits.delete(commit) && hasFailed)
      this.#commitFailedAt = this.#ports.clock.monotonicMs();
  }

  keysMax(): number | undefined {
    return this.#pace.keysMax;
  }

  hasSlowQueue(): boolean {
    return this.#pace.hasQueue;
  }

  connectionError(): QuorateError | undefined {
    return this.#connectionError;
  }

  async close(): Promise<void> {
    this.#setState("closed");
    this.#feed.endAll(closedError(this.label).failure);
    const settled = new AbortController();
    void Promise.allSettled(this.#inFlight).then(() => settled.abort());
    await sleep(this.#ports.clock, CLOSE_MS, settled.signal);
  }

  #setState(state: WireState): void {
    if (this.#state === state || this.#state === "closed") return;
    this.#state = state;
    for (const listener of this.#listeners) listener(state);
  }
}
