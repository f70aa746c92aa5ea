/**
 * Sends requests to etcd without a queue, retries them while that is safe, and tracks the state of
 * the connection.
 *
 * Invariants:
 * - I1 A write that may have reached etcd is never retried. A write that was certainly not sent is
 *   retried until its timeout.
 * - I2 Reads are retried.
 * - I3 A call that times out or is aborted is cancelled at the server.
 * - I4 After a broken connection, no request is sent before the token base was read again.
 */
import { asFailure, type Failure, QuorateError } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Cancel, Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { type GrpcClient, GrpcStatus } from "../../base/ports/grpc.ts";
import { awaitReply, type CallState } from "../await-reply.ts";
import {
  changesState,
  type Reply,
  type Request,
  type Response,
  type ResponseOf,
} from "../../contract/requests.ts";
import { closedError } from "../../contract/connection-errors.ts";
import type { CallOptions, WireState } from "../../contract/keyspace.ts";
import { EtcdApi } from "./api.ts";
import { failureOf, UNAVAILABLE } from "./errors.ts";
import { Gate } from "./gate.ts";
import { isAboutTokenBase, TokenBase } from "./token-base.ts";

const PAUSES = { minMs: 20, maxMs: 1_000 };

export interface EtcdOptions {
  readonly client: GrpcClient;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly label: string;
}

interface Task {
  readonly request: Request;
  readonly state: CallState;
  /** The epoch in which the caller made the request. A write is not sent in a later one. */
  readonly epoch: number;
  readonly deadline?: (() => number) | undefined;
  readonly done: (reply: Reply) => void;
}

export class Transport {
  readonly label: string;
  readonly tokenBase: TokenBase;
  state: WireState = "connected";
  readonly #options: EtcdOptions;
  readonly #api: EtcdApi;
  readonly #gate: Gate;
  readonly #listeners = new Set<(state: WireState) => void>();
  /** Set if the last attempt could not reach etcd. */
  #connectionError: QuorateError | undefined;

  /** Calls `onRestore` when the token base has changed, before it tells the observers. */
  constructor(options: EtcdOptions, onRestore: () => void) {
    this.label = options.label;
    this.#options = options;
    this.#api = new EtcdApi(options.client, options.label);
    this.#gate = new Gate(
      (request, signal) => this.#sendOnce(request, signal),
      this.label,
      options.clock,
    );
    this.tokenBase = new TokenBase(this, options.clock, () => {
      onRestore();
      this.#notify();
    });
  }

  /** The request is not sent again after the monotonic time that `deadline` returns. */
  call<R extends Request>(
    request: R,
    options?: CallOptions,
    deadline?: () => number,
  ): Promise<ResponseOf[R["kind"]]> {
    let cancel: Cancel | undefined;
    return awaitReply(
      this.#options.clock,
      this.label,
      request,
      options,
      (state, done) => {
        cancel = this.send({ request, state, epoch: this.tokenBase.epoch, deadline, done });
      },
      () => {
        cancel?.();
        return this.#connectionError;
      },
    );
  }

  /** Like `call`, for a caller that has its own timeout. It must call the result when it gives up. */
  send(task: Task): Cancel {
    const abandoned = new AbortController();
    void this.#sendWithRetry(task, abandoned.signal).then(task.done);
    return () => abandoned.abort();
  }

  observe(listener: (state: WireState) => void): () => void {
    this.#listeners.add(listener);
    listener(this.state);
    return () => this.#listeners.delete(listener);
  }

  connectionError(): QuorateError | undefined {
    return this.#connectionError;
  }

  close(): void {
    this.#setState("closed");
    this.#options.client.close();
  }

  async #sendWithRetry(task: Task, signal: AbortSignal): Promise<Reply> {
    if (this.state === "closed") return { ok: false, failure: closedError(this.label).failure };
    const { tokenBase } = this;
    const { request, state, epoch, deadline = () => Infinity } = task;
    const backoff = new Backoff(this.#options, PAUSES);
    const isWanted = (): boolean => !signal.aborted && this.state !== "closed";
    const isLate = (): boolean => this.#options.clock.monotonicMs() >= deadline();
    tokenBase.refreshEarly();
    for (;;) {
      if ((tokenBase.isInDoubt || epoch !== tokenBase.epoch) && !isAboutTokenBase(request)) {
        await tokenBase.load().catch(() => {});
        // A write may depend on data that this client read before etcd was restored.
        if (epoch !== tokenBase.epoch && changesState(request))
          return this.#unsent(request, "it was restored meanwhile");
        if (!isWanted() || isLate()) return this.#unsent(request, "it was away for too long");
      }
      state.sent = true;
      try {
        const response = await this.#gate.pass(request, signal);
        this.#connectionError = undefined;
        this.#setState("connected");
        return { ok: true, response };
      } catch (error) {
        if (!(error instanceof GrpcStatus))
          return { ok: false, failure: asFailure(error, `${request.kind} at ${this.label}`) };
        if (error.code === UNAVAILABLE) this.#suspend(error);
        const canRetry = error.code === UNAVAILABLE && (error.unsent || !changesState(request));
        state.sent = !canRetry;
        if (canRetry && isWanted()) await backoff.pause(signal);
        // Never resend a call that timed out or was aborted. Its caller has already received a
        // definite error.
        const failure = this.#failure(request, error);
        if (!canRetry || !isWanted()) return { ok: false, failure };
        if (isLate()) return { ok: false, failure: { ...failure, code: "TIMEOUT" } };
      }
    }
  }

  async #sendOnce(request: Request, signal: AbortSignal): Promise<Response> {
    // The token base is part of a store's identity, so it must not appear during a move.
    if (request.kind === "move") await this.tokenBase.loading?.catch(() => {});
    return await this.#api.send(request, signal);
  }

  #unsent(request: Request, reason: string): Reply {
    const status = new GrpcStatus(UNAVAILABLE, reason, true);
    return { ok: false, failure: this.#failure(request, status) };
  }

  #failure(request: Request, status: GrpcStatus): Failure {
    const failure = failureOf(status, `${request.kind} at ${this.label}`);
    return changesState(request) ? failure : { ...failure, outcome: "definite" };
  }

  #suspend(status: GrpcStatus): void {
    this.tokenBase.doubt();
    this.#connectionError = new QuorateError(failureOf(status, this.label), status);
    this.#setState("suspended");
  }

  #setState(state: WireState): void {
    if (this.state === state || this.state === "closed") return;
    this.state = state;
    this.#notify();
  }

  #notify(): void {
    for (const listener of this.#listeners) listener(this.state);
  }
}
