/**
 * Runs the transactions of one connection on a `Storage`, a few at a time, and tracks whether the
 * storage works.
 *
 * Invariants:
 * - I1 No transaction is retried. An error of the storage is indefinite if the request is a write.
 * - I2 A request that timed out or was aborted before its last write is rolled back.
 * - I3 Renewals and polls do not wait behind the calls of their own connection.
 */
import { utf8 } from "../../base/bytes.ts";
import { asFailure, fail, QuorateError } from "../../base/errors.ts";
import { Limiter } from "../../base/limiter.ts";
import { type Cancel, type Clock, sleep } from "../../base/ports/clock.ts";
import { awaitReply } from "../await-reply.ts";
import {
  changesState,
  type Reply,
  type Request,
  type Response,
  type TxnRequest,
  type TxnResponse,
} from "../../contract/requests.ts";
import { closedError } from "../../contract/connection-errors.ts";
import type { WireState } from "../../contract/keyspace.ts";
import { Health } from "./health.ts";
import type { Storage } from "./port.ts";
import { Rows } from "./rows.ts";

/** How long `close` waits for the transactions in flight. */
const CLOSE_MS = 1_000;
/**
 * The storage runs one transaction at a time, so more calls than this would queue in its driver.
 * They would delay renewals and polls there, and could not be dropped after a timeout.
 */
const RUNNING_MAX = 2;
/** Stands for a commit that is not evaluated yet, so that its errors are those of a write. */
const SOME_WRITE: TxnRequest = {
  kind: "txn",
  compare: [],
  success: [{ kind: "deleteRange", key: utf8("unused") }],
  failure: [],
};

/** A transaction for which a caller waits. */
interface Task {
  readonly request: Request;
  readonly work: (rows: Rows) => Promise<Response>;
  readonly isRenewal: boolean;
  /** Returns the monotonic time after which the transaction must not commit. */
  readonly deadline: () => number;
  readonly state: { sent: boolean };
  readonly done: (reply: Reply) => void;
}

export class Transactions {
  readonly label: string;
  readonly health: Health;
  state: WireState = "connected";
  /** Set if the last transaction has failed. */
  connectionError: QuorateError | undefined;
  /** The latest time that a transaction has seen on the storage's clock. */
  nowMs = 0;
  readonly #storage: Storage;
  readonly #clock: Clock;
  readonly #onChange: () => void;
  readonly #limiter: Limiter;
  readonly #listeners = new Set<(state: WireState) => void>();
  readonly #inFlight = new Set<Promise<unknown>>();

  /** Calls `onChange` after each transaction that has changed a key. */
  constructor(storage: Storage, clock: Clock, onChange: () => void) {
    this.label = storage.label;
    this.health = new Health(clock);
    this.#storage = storage;
    this.#clock = clock;
    this.#onChange = onChange;
    this.#limiter = new Limiter(RUNNING_MAX, clock);
  }

  /** Runs the task once it has a slot. Call the returned function when its caller has given up. */
  start(task: Task): Cancel {
    let isAbandoned = false;
    const run = (): Promise<void> => this.#run(task, () => isAbandoned);
    let stopWaiting: Cancel | undefined;
    if (task.isRenewal) void run();
    else stopWaiting = this.#limiter.request(() => void run().then(() => this.#limiter.release()));
    return () => {
      isAbandoned = true;
      stopWaiting?.();
      this.health.endCommit(task, this.health.isHung(task));
    };
  }

  /** Like `start`, for a batch of procedure calls, which has a timeout of its own. */
  commit(
    work: (rows: Rows) => Promise<TxnResponse>,
    options: Pick<Task, "isRenewal" | "deadline"> & { readonly timeoutMs: number },
  ): Promise<TxnResponse> {
    const { timeoutMs, isRenewal, deadline } = options;
    let cancel: Cancel | undefined;
    return awaitReply(
      this.#clock,
      this.label,
      SOME_WRITE,
      { timeoutMs },
      (state, done) => {
        cancel = this.start({ request: SOME_WRITE, work, isRenewal, deadline, state, done });
      },
      () => {
        cancel?.();
        return this.connectionError;
      },
    );
  }

  async #run(task: Task, isAbandoned: () => boolean): Promise<void> {
    const { request } = task;
    const object = `${request.kind} at ${this.label}`;
    const isWrite = changesState(request);
    task.state.sent = true;
    if (request.kind === "txn" && isWrite) this.health.beginCommit(task);
    try {
      const response = await this.transact(async (rows) => {
        const result = await task.work(rows);
        if (!isAbandoned() && this.#clock.monotonicMs() < task.deadline()) return result;
        const what = "was withdrawn before it took effect";
        throw fail("TIMEOUT", { object, what, remedy: "Try again.", outcome: "definite" });
      });
      this.health.endCommit(task, false);
      if (request.kind === "txn") this.health.noteSuccess();
      task.done({ ok: true, response });
    } catch (error) {
      const failure = asFailure(error, object);
      this.health.endCommit(task, failure.outcome !== "definite");
      task.done({ ok: false, failure: isWrite ? failure : { ...failure, outcome: "definite" } });
    }
  }

  /** Runs `work` in a transaction at once, without a timeout. */
  async transact<T>(work: (rows: Rows) => Promise<T>): Promise<T> {
    if (this.state === "closed") throw closedError(this.label);
    let running: Promise<T> | undefined;
    let hasChanged = false;
    try {
      running = this.#storage.transaction(async (tx) => {
        const rows = await Rows.open(tx, this.label);
        const before = rows.revision;
        this.nowMs = Math.max(this.nowMs, rows.nowMs);
        const result = await work(rows);
        await rows.finish();
        hasChanged = rows.revision > before;
        return result;
      });
      this.#inFlight.add(running);
      const result = await running;
      this.connectionError = undefined;
      this.#setState("connected");
      if (hasChanged) this.#onChange();
      return result;
    } catch (error) {
      if (QuorateError.is(error)) throw error;
      this.connectionError = new QuorateError(asFailure(error, this.label), error);
      this.#setState("suspended");
      throw this.connectionError;
    } finally {
      if (running !== undefined) this.#inFlight.delete(running);
    }
  }

  observe(listener: (state: WireState) => void): () => void {
    this.#listeners.add(listener);
    listener(this.state);
    return () => this.#listeners.delete(listener);
  }

  async close(): Promise<void> {
    this.#setState("closed");
    const settled = new AbortController();
    void Promise.allSettled(this.#inFlight).then(() => settled.abort());
    await sleep(this.#clock, CLOSE_MS, settled.signal);
  }

  #setState(state: WireState): void {
    if (this.state === state || this.state === "closed") return;
    this.state = state;
    for (const listener of this.#listeners) listener(state);
  }
}
