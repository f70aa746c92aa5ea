/**
 * The HTTP backend: implements the Keyspace contract with one POST for each call. The handler keeps
 * no state, so it cannot recognise a repeated request.
 *
 * Invariants:
 * - I1 A write is sent again only if it has certainly not happened. Otherwise its error is
 *   indefinite.
 * - I2 A read is repeated until its timeout, and its errors are definite.
 * - I3 A call that timed out or was aborted is cancelled, and never sent later.
 * - I4 No request waits longer than `SILENCE_MS` for its reply, whatever the call's timeout is.
 *
 * Cost: one round trip per call, plus one to connect.
 */
import { Limiter } from "../../base/limiter.ts";
import { fail, failure, QuorateError, type Failure } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import {
  changesState,
  type Command,
  type Reply,
  type Request,
  type ResponseOf,
  type RunResponse,
} from "../../contract/requests.ts";
import { connectAbortedError, closedError } from "../../contract/connection-errors.ts";
import type { CallState } from "../await-reply.ts";
import { showsLatest } from "../../contract/epoch.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import { decodeData, encodeArgs } from "../../contract/json-data.ts";
import type * as keyspace from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { SqlSupport } from "../../contract/sql.ts";
import { validateRequest } from "../../contract/validate.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import {
  BODY_BYTES_MAX,
  CALL_MS_MAX,
  encodeBody,
  type ServerMessage,
  SQL_CALL,
  type SqlCall,
} from "../../wire/http/messages.ts";
import type { Outgoing, Send } from "../send-queue/call.ts";
import { SendQueue } from "../send-queue/send-queue.ts";
import { brokenRequest } from "./errors.ts";
import { Link, type LinkOptions, type Received } from "./link.ts";
import { sqlOverHttp } from "./sql.ts";
import { HttpWatch } from "./watch.ts";

/** The route replies within `CALL_MS_MAX`. After a longer silence, the reply is lost. */
const SILENCE_MS = CALL_MS_MAX + 5_000;

export interface HttpOptions extends LinkOptions {
  /** The most calls in flight. With `Infinity`, no call ever waits for another. */
  readonly callsMax: number;
}

/**
 * Asks the handler for its guarantee. Throws UNAVAILABLE if it cannot be reached, CONFIG if another
 * program replies, and the handler's error if it refuses the credentials. All are definite.
 */
export async function openHttp(
  options: HttpOptions,
  signal?: AbortSignal,
): Promise<keyspace.Keyspace> {
  const { label } = options;
  const isAborted = (): boolean => signal?.aborted === true;
  const link = new Link(options);
  const reply = isAborted() ? undefined : await link.hello(signal);
  if (reply === undefined || isAborted()) throw connectAbortedError(label, signal?.reason);
  if (reply.kind === "hello") return new Http(options, link, reply);
  const reason = { ...failureOf(label, reply), outcome: "definite" } as const;
  const isOtherProgram = reply.kind === "lost" && Number(reason.details?.["status"]) < 500;
  throw isOtherProgram ? fail("CONFIG", { ...reason, retry: "never" }) : new QuorateError(reason);
}

/** A call that has no reply yet. */
interface Call {
  readonly request: Request;
  readonly isWrite: boolean;
  readonly state: CallState;
  /** When the call times out, by the monotonic clock. */
  readonly deadlineMs: number;
  /** Aborts when nobody waits for the call any more. */
  readonly signal: AbortSignal;
}

class Http implements keyspace.Keyspace {
  readonly guarantee: Guarantee;
  readonly label: string;
  readonly sql?: () => Promise<SqlSupport>;
  readonly #options: HttpOptions;
  readonly #queue: SendQueue;
  readonly #link: Link;
  /** Limits the calls in flight, because each needs a connection of its own. */
  readonly #limiter: Limiter;
  readonly #urgentLimiter: Limiter;
  readonly #closing = new AbortController();

  constructor(
    options: HttpOptions,
    link: Link,
    { guarantee, hasSql }: ServerMessage & { kind: "hello" },
  ) {
    this.guarantee = guarantee;
    this.label = options.label;
    this.#options = options;
    this.#queue = new SendQueue({
      clock: options.clock,
      label: options.label,
      callsMax: options.callsMax,
      merges: true,
      connectionError: () => link.connectionError,
    });
    this.#link = link;
    this.#limiter = new Limiter(options.callsMax, options.clock);
    this.#urgentLimiter = new Limiter(options.callsMax, options.clock);
    const sql = hasSql
      ? sqlOverHttp(this, options, (...args) => this.#callSql(...args))
      : undefined;
    if (sql !== undefined) this.sql = () => Promise.resolve(sql);
  }

  call<R extends Request>(
    request: R,
    options?: keyspace.SendOptions,
  ): Promise<ResponseOf[R["kind"]]> {
    const refused = this.#closing.signal.aborted ? undefined : validateRequest(request as Command);
    if (refused !== undefined) return Promise.reject(new QuorateError(refused));
    return this.#queue.call(request, options, this.#send);
  }

  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: keyspace.RunOptions,
  ): Promise<keyspace.ProcedureResult<R>> {
    return this.#queue.run(procedure, args, options, this.#send);
  }

  async #callSql(call: SqlCall, options?: keyspace.SendOptions): Promise<unknown> {
    const request = { kind: "run", procedure: SQL_CALL, args: encodeArgs(call, SQL_CALL) } as const;
    // Every `run` counts as a write, for retries and errors. So the queue sees a read in its place.
    const isWrite = call.do === "raise" || call.do === "clear";
    const queued = isWrite ? request : ({ kind: "status" } as const);
    const send: Send = (outgoing) => this.#post(request, outgoing);
    const { result } = (await this.#queue.call(queued, options, send)) as RunResponse;
    return decodeData(result) ?? undefined;
  }

  readonly #send: Send = (outgoing) => this.#post(outgoing.request, outgoing);

  #post(request: Request, outgoing: Outgoing): Cancel {
    const isWrite = changesState(outgoing.request);
    const abandoned = new AbortController();
    const stopListening = onAbort(this.#closing.signal, () => {
      abandoned.abort();
      const outcome = outgoing.sent && isWrite ? "indefinite" : "definite";
      outgoing.done({ ok: false, failure: { ...closedError(this.label).failure, outcome } });
    });
    const { signal } = abandoned;
    const call = { request, isWrite, state: outgoing, deadlineMs: outgoing.deadline, signal };
    // A renewal must not wait behind other calls. The send queue bounds those of each namespace.
    const limiters = { new: this.#limiter, finish: this.#urgentLimiter, renew: undefined };
    void this.#sendUntilReply(call, limiters[outgoing.priority]).then((reply) => {
      stopListening();
      if (reply !== undefined) outgoing.done(reply);
    });
    return () => abandoned.abort();
  }

  /** Sends `call` until it has a reply. Returns undefined if it was abandoned. Never rejects. */
  async #sendUntilReply(call: Call, limiter: Limiter | undefined): Promise<Reply | undefined> {
    const { request, isWrite, state, signal } = call;
    const isHeartbeat = request.kind === "leaseKeepAlive";
    if (limiter !== undefined && !(await limiter.acquire(call))) return undefined;
    try {
      for (;;) {
        const reply = await this.#attempt(call);
        if (reply === undefined || signal.aborted) return undefined;
        if (reply.kind === "response" && reply.of === request.kind)
          return { ok: true, response: reply.response };
        const reason = failureOf(this.label, reply);
        const hasNoEffect = reason.outcome === "definite" || !isWrite;
        if (reply.kind !== "lost" || !(hasNoEffect || isHeartbeat))
          return { ok: false, failure: hasNoEffect ? { ...reason, outcome: "definite" } : reason };
        if (hasNoEffect && !isHeartbeat) state.sent = false;
      }
    } finally {
      limiter?.release();
    }
  }

  async #attempt({ request, state, deadlineMs, signal }: Call): Promise<Received | undefined> {
    await this.#link.whenReachable(signal);
    if (signal.aborted) return undefined;
    const leftMs = Math.ceil(deadlineMs - this.#options.clock.monotonicMs());
    // The timer of the call is due. It reports the timeout.
    if (leftMs <= 0) return undefined;
    const body = encodeCall(request, Math.min(leftMs, CALL_MS_MAX), this.label);
    if (typeof body !== "string") return { kind: "failed", failure: body };
    state.sent = true;
    const isLatest = showsLatest(request);
    return await this.#link.call(body, signal, { isLatest, silenceMs: SILENCE_MS });
  }

  watch(request: keyspace.WatchRequest, options?: keyspace.CallOptions): keyspace.Watch {
    return watchStream((sink) => {
      const watch = new HttpWatch(this.#options, request, sink);
      void watch.run(this.#link, this.#closing.signal);
      return watch;
    }, options?.signal);
  }

  status(): keyspace.Status {
    const { connectionError, epoch, lineage } = this.#link;
    return { error: connectionError, epoch: epoch.number, lineage };
  }

  observe(listener: (state: keyspace.WireState) => void): () => void {
    return this.#link.observe(listener);
  }

  close(): Promise<void> {
    this.#queue.close();
    this.#closing.abort();
    this.#link.close();
    return Promise.resolve();
  }
}

function encodeCall(request: Request, timeoutMs: number, label: string): string | Failure {
  const object = `${request.kind} at ${label}`;
  try {
    const body = encodeBody({ kind: "call", request, timeoutMs });
    if (body.length <= BODY_BYTES_MAX) return body;
    const what = `is longer than ${BODY_BYTES_MAX} bytes when it is encoded`;
    return failure("TOO_LARGE", { object, what, remedy: "Send less at once." });
  } catch (error) {
    const remedy = "Check that each field has the declared type.";
    return failure("INVALID", { object, what: `cannot be encoded: ${String(error)}`, remedy });
  }
}

function failureOf(label: string, reply: Received): Failure {
  return "failure" in reply ? reply.failure : brokenRequest(label, "it fits another request");
}
