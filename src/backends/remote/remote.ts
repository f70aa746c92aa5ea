/**
 * The remote backend: implements the Keyspace contract over the native protocol. `caller-window.ts`
 * explains callers and stamps.
 *
 * Invariants:
 * - I1 After a reconnect, a command is resent with the same stamp, so it is executed at most once.
 * - I2 `callerOpen` is sent before the caller's commands. If the server does not know a caller, the
 *   client replaces the caller. The rejected command gets a new stamp only if it was sent exactly
 *   once. Otherwise an earlier copy might have been executed.
 * - I3 A watch resumes from the first undelivered revision. No event is missed or repeated.
 * - I4 Only calls that the application still waits for keep the process alive.
 * - I5 If a draining server or a non-leader rejects a request, the request does not fail. It is
 *   resent on the next connection.
 * - I6 After a leader change, the former leader might already have executed a request. Such a
 *   request is resent only if it is stamped or idempotent.
 * - I7 A request that timed out or was aborted is never sent again. Each request carries its
 *   timeout, so the server skips a copy that it reads too late.
 *
 * Cost: one round trip per call, plus one to open a caller.
 *
 * Source for I1: Lee et al., RIFL (SOSP 2015).
 */
import { failure, type Failure } from "../../base/errors.ts";
import { Slots } from "../../base/slots.ts";
import {
  clusterLineage,
  dataRevision,
  lostEventsFailure,
  showsLatest,
} from "../../contract/epoch.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type {
  Keyspace,
  ProcedureResult,
  RunOptions,
  SendOptions,
  WireState,
  Status,
} from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import {
  type Reply,
  type Request,
  type ResponseOf,
  changesState,
} from "../../contract/requests.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { Address, Network } from "../../base/ports/network.ts";
import { closedError } from "../../contract/connection-errors.ts";
import type { CallState } from "../await-reply.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import { encodingError } from "../../wire/native/framing.ts";
import {
  REQUEST_FRAME_BYTES_MAX,
  type ClientMessage,
  type RequestTiming,
} from "../../wire/native/messages.ts";
import { overloadedError } from "../../contract/overload.ts";
import type { Send } from "../send-queue/call.ts";
import { SendQueue } from "../send-queue/send-queue.ts";
import { CallerWindow, toWireStamp, type Stamp } from "./caller-window.ts";
import { FollowerReads } from "./follower-reads.ts";
import { Link, type SendResult } from "./link.ts";
import { RemoteWatches } from "./watches.ts";

/** The maximum number of pending requests, including those that nobody waits for any more. */
const PENDING_MAX = 16_384;

/** A request that has no reply yet. */
interface PendingRequest {
  id: number;
  /** Requests are resent in ascending order of this number. */
  place: number;
  readonly request: Request;
  stamp: Stamp | undefined;
  /** When the call times out, by the monotonic clock. */
  readonly deadlineMs: number;
  readonly state: CallState;
  readonly done: (reply: Reply) => void;
  /**
   * How many times the request was sent, not counting attempts that were certainly not executed.
   */
  sends: number;
  /** The highest revision seen when the call began. Replies can arrive out of order. */
  seen: number;
  /** True while the application waits for the reply. */
  wanted: boolean;
  /** True while the request waits for the connection, or after a rejection by a non-leader. */
  isParked: boolean;
}

export interface RemoteOptions {
  readonly addresses: readonly Address[];
  readonly network: Network;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly label: string;
  readonly guarantee: Guarantee;
  readonly program: string;
  /** Replaces `PING_AFTER_MS`. */
  readonly pingAfterMs?: number | undefined;
  /** Refuses the servers of every other cluster. */
  readonly cluster?: string | undefined;
  /** Required if the server has authentication enabled. */
  readonly credentials?: { readonly user: string; readonly password: string } | undefined;
}

/** The guarantees of the remote backend, which are those of the server's replica. */
export const REMOTE_GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "disk",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};

const STAMPED: ReadonlySet<Request["kind"]> = new Set([
  "put",
  "deleteRange",
  "txn",
  "run",
  "leaseGrant",
  "leaseRevoke",
  "auth",
]);

/** Requests that are safe to resend without deduplication. */
const IDEMPOTENT: ReadonlySet<Request["kind"]> = new Set([
  "range",
  "hash",
  "status",
  "leases",
  "leaseTimeToLive",
  "leaseKeepAlive",
  "authShow",
  "callerOpen",
  "move",
]);

/**
 * Opens the backend and resolves once it is connected. Rejects with UNAVAILABLE if no server can be
 * reached.
 */
export async function openRemote(options: RemoteOptions, signal?: AbortSignal): Promise<Keyspace> {
  const remote = new Remote(options);
  await remote.connect(signal);
  return remote;
}

class Remote implements Keyspace {
  readonly guarantee: Guarantee;
  readonly label: string;
  readonly #options: RemoteOptions;
  readonly #queue: SendQueue;
  readonly #link: Link;
  readonly #watches: RemoteWatches;
  readonly #callers: CallerWindow;
  readonly #followerReads: FollowerReads;
  readonly #waiting = new Slots<PendingRequest>();
  #epoch = 0;
  /** The highest revision at which this client has seen keys in this epoch. */
  #seen = 0;
  #wanted = 0;
  #places = 0;
  /** True if any request was resent. An earlier copy may then still reach the server. */
  #hasResent = false;
  #closed: Promise<void> | undefined;

  constructor(options: RemoteOptions) {
    this.guarantee = options.guarantee;
    this.label = options.label;
    this.#options = options;
    this.#queue = new SendQueue({
      clock: options.clock,
      label: options.label,
      merges: true,
      connectionError: () => this.#link.connectionError,
    });
    this.#callers = new CallerWindow(options.entropy);
    this.#link = new Link(options, {
      connected: () => this.#resend(),
      replaced: () => this.#onLoss(),
      gone: (reason) => {
        this.#watches.endAll(reason);
        this.#failAll(reason);
      },
      replied: (id, reply) => this.#onReply(id, reply),
      watch: (message) => {
        if (message.kind === "watchBatch") {
          this.#followerReads.saw(message.batch.revision);
          this.#seen = Math.max(this.#seen, message.batch.events.at(-1)?.kv.modRevision ?? 0);
        }
        this.#watches.handleMessage(message);
      },
      interrupted: () => this.#onDisconnect(),
      notExecuted: (id) => this.#onNotExecuted(id),
      readyToRetry: () => this.#sendParked(),
      refused: (reason) => this.#failAll(reason),
      expecting: () => this.#waiting.size > 0 || this.#watches.count > 0,
      watching: () => this.#watches.count > 0,
    });
    this.#watches = new RemoteWatches(
      (message) => this.#sendForWatch(message),
      () => this.#link.isServerDraining,
    );
    const first = options.addresses.slice(0, 1);
    this.#followerReads = new FollowerReads({
      clock: options.clock,
      isElsewhere: () => this.#link.isPastFirstEndpoint,
      open: (signal) =>
        openRemote({ ...options, addresses: first, cluster: this.#link.cluster }, signal),
      read: (request, limit) => this.#queue.call(request, limit, this.#send),
    });
  }

  status(): Status {
    const { connectionError, cluster = "" } = this.#link;
    return { error: connectionError, epoch: this.#epoch, lineage: clusterLineage(cluster) };
  }

  connect(signal: AbortSignal | undefined): Promise<void> {
    return this.#link.connect(signal);
  }

  call<R extends Request>(request: R, options?: SendOptions): Promise<ResponseOf[R["kind"]]> {
    if (request.kind !== "range" || (request.consistency ?? "linearizable") === "linearizable")
      return this.#queue.call(request, options, this.#send);
    return this.#followerReads.read(request, options) as Promise<ResponseOf[R["kind"]]>;
  }

  watch(...[request, options]: Parameters<Keyspace["watch"]>): ReturnType<Keyspace["watch"]> {
    if (this.#closed !== undefined) {
      const reason = closedError(this.label).failure;
      return watchStream((sink) => {
        this.#options.clock.soon(() => sink.ended(reason));
        return { resume: () => {}, cancel: () => {} };
      }, options?.signal);
    }
    const { signal, onHint: hint } = options ?? {};
    return watchStream(
      (sink) => this.#watches.open(request, hint ? { ...sink, hint } : sink),
      signal,
    );
  }

  run<A, R>(
    procedure: Procedure<A, R>,
    args: A,
    options?: RunOptions,
  ): Promise<ProcedureResult<R>> {
    return this.#queue.run(procedure, args, options, this.#send);
  }

  observe(listener: (state: WireState) => void): () => void {
    return this.#link.observe(listener);
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    const reason = closedError(this.label).failure;
    this.#queue.close();
    this.#followerReads.close();
    this.#watches.endAll(reason);
    this.#failAll(reason);
    const { current } = this.#callers;
    // If a delayed duplicate may still reach the server, keep this client's deduplication state
    // there. The server expires that state once it is idle.
    if (current.opened && !this.#hasResent) {
      const request = { kind: "callerClose" as const, id: current.id };
      this.#link.send({ kind: "request", id: 0, request });
    }
    this.#link.close();
  }

  #failAll(reason: Failure): void {
    this.#queue.failWaiting(reason);
    for (const waiting of this.#waiting.all()) {
      this.#remove(waiting);
      const { state, done, request } = waiting;
      const outcome = state.sent && changesState(request) ? "indefinite" : "definite";
      done({ ok: false, failure: { ...reason, outcome } });
    }
  }

  readonly #send: Send = (outgoing) => {
    const { request, deadline: deadlineMs, done } = outgoing;
    const isStamped = STAMPED.has(request.kind);
    // Callers can give up on sent requests without limit. Those still use stamps and buffers.
    const lacksStamp = isStamped && this.#callers.current.isFull;
    if (lacksStamp || this.#waiting.size >= PENDING_MAX || this.#link.full) {
      const refusal = overloadedError(this.label).failure;
      this.#options.clock.soon(() => done({ ok: false, failure: refusal }));
      return () => {};
    }
    const stamp = isStamped ? this.#stamp() : undefined;
    this.#wanted++;
    this.#link.keepAlive(true);
    const waiting = this.#enqueue({
      request,
      stamp,
      deadlineMs,
      state: outgoing,
      done,
      wanted: true,
    });
    return () => this.#abandon(waiting);
  };

  /**
   * Returns the next deduplication stamp (a caller id and a sequence number). If the caller id is
   * new, first queues a `callerOpen` request to register it. That request also goes first when
   * requests are resent.
   */
  #stamp(): Stamp {
    const { current } = this.#callers;
    if (!current.opened) {
      current.opened = true;
      const request = { kind: "callerOpen" as const, id: current.id };
      const done = (reply: Reply): void => {
        if (reply.ok) return;
        current.refused = reply.failure;
        this.#callers.retire(current);
      };
      const state = { sent: false };
      this.#enqueue({
        request,
        stamp: undefined,
        deadlineMs: Infinity,
        state,
        done,
        wanted: false,
      });
    }
    return current.stamp();
  }

  #enqueue(
    call: Pick<PendingRequest, "request" | "stamp" | "deadlineMs" | "state" | "done" | "wanted">,
  ): PendingRequest {
    const waiting: PendingRequest = {
      id: 0,
      place: ++this.#places,
      sends: 0,
      seen: this.#seen,
      isParked: false,
      ...call,
    };
    waiting.id = this.#waiting.add(waiting);
    this.#transmit(waiting);
    return waiting;
  }

  #transmit(waiting: PendingRequest): void {
    const { id, request, stamp, state } = waiting;
    waiting.isParked = false;
    const caller = stamp === undefined ? undefined : toWireStamp(stamp);
    let sent: SendResult;
    try {
      const forward = this.#link.needsForwarding || undefined;
      const timing = timingOf(waiting, this.#options.clock.monotonicMs());
      sent = this.#link.send({ kind: "request", id, request, caller, forward, timing });
    } catch (error) {
      return this.#failLocally(waiting, encodingError(`${request.kind} at ${this.label}`, error));
    }
    waiting.isParked = sent === "offline";
    if (waiting.isParked) return;
    if (sent === "tooLarge") return this.#failLocally(waiting, tooLarge(request.kind, this.label));
    state.sent = true;
    if (waiting.sends > 0) this.#hasResent = true;
    waiting.sends++;
  }

  /** Returns an error if the message cannot be encoded in a frame. */
  #sendForWatch(message: ClientMessage): Failure | undefined {
    try {
      return this.#link.send(message) === "tooLarge" ? tooLarge("watch", this.label) : undefined;
    } catch (error) {
      return encodingError(`watch at ${this.label}`, error);
    }
  }

  /** Fails a request locally, because it cannot be encoded in a frame. */
  #failLocally(waiting: PendingRequest, reason: Failure): void {
    const { id } = waiting;
    this.#options.clock.soon(() => {
      if (this.#waiting.get(id) === waiting) this.#onReply(id, { ok: false, failure: reason });
    });
  }

  /** The last copy of the request had no effect. The request is resent on the next connection. */
  #onNotExecuted(id: number): void {
    const waiting = this.#waiting.get(id);
    if (waiting !== undefined && --waiting.sends === 0) waiting.state.sent = false;
  }

  #onDisconnect(): void {
    this.#watches.onDisconnect();
    // Drop requests that timed out or were aborted. Their sequence numbers then count as
    // acknowledged, so the server rejects any delayed copy.
    for (const waiting of this.#waiting.all()) if (!isNeeded(waiting)) this.#remove(waiting);
  }

  /**
   * Resends all pending requests after a reconnect, in order. They keep their sequence numbers, so
   * the server can detect duplicates.
   */
  #resend(): void {
    this.#transmitAll(this.#waiting.all());
    this.#watches.resume();
  }

  #sendParked(): void {
    this.#transmitAll(this.#waiting.all().filter(({ isParked }) => isParked));
  }

  #transmitAll(all: readonly PendingRequest[]): void {
    // Drop requests that timed out or were aborted, instead of resending them.
    for (const waiting of all) if (!isNeeded(waiting)) this.#remove(waiting);
    const needed = all.filter(isNeeded);
    for (const waiting of needed.sort((a, b) => a.place - b.place)) this.#transmit(waiting);
  }

  #onReply(id: number, reply: Reply): void {
    const waiting = this.#waiting.get(id);
    if (waiting === undefined) return;
    if (!reply.ok && this.#retryIfSafe(waiting, reply.failure)) return;
    this.#remove(waiting);
    if (reply.ok) {
      const revision = dataRevision(waiting.request.kind, reply.response);
      // A server restored from old files keeps its cluster id, so only the revision shows the loss.
      if (revision < waiting.seen && showsLatest(waiting.request)) {
        this.#watches.cancelAll();
        this.#onLoss();
        this.#link.notify();
      }
      this.#seen = Math.max(this.#seen, revision);
      if ("revision" in reply.response) this.#followerReads.saw(reply.response.revision);
      return waiting.done(reply);
    }
    const { failure: reason } = reply;
    const reported = callerOpenError(waiting, reason) ?? accountForResends(waiting, reason);
    waiting.done({ ok: false, failure: reported });
  }

  #onLoss(): void {
    this.#epoch++;
    this.#seen = 0;
    for (const waiting of this.#waiting.all()) waiting.seen = 0;
    this.#watches.endAll(lostEventsFailure(this.label));
  }

  #remove(waiting: PendingRequest): void {
    this.#waiting.take(waiting.id);
    const { stamp } = waiting;
    if (stamp !== undefined) stamp.caller.acknowledge(stamp.sequence);
    if (waiting.wanted) this.#markUnwanted(waiting);
  }

  #markUnwanted(waiting: PendingRequest): void {
    waiting.wanted = false;
    if (--this.#wanted === 0) this.#link.keepAlive(false);
  }

  /**
   * Arranges a retry of a failed request if that is safe. Returns false if the error must go to the
   * application.
   */
  #retryIfSafe(waiting: PendingRequest, reason: Failure): boolean {
    const { stamp } = waiting;
    if (isLate(reason)) {
      if (!waiting.wanted || this.#options.clock.monotonicMs() >= waiting.deadlineMs) return false;
      // The call still has time, so the server's estimate of this client's clock is wrong. The
      // clock may have stopped while the machine was suspended. A new connection resets the
      // estimate.
      this.#onNotExecuted(waiting.id);
      this.#link.drop();
      return true;
    }
    const isDraining =
      reason.code === "SHUTDOWN" && this.#link.isServerDraining && isNeeded(waiting);
    const retriesOnReconnect =
      isDraining && (reason.outcome === "definite" || isRepeatable(waiting));
    if (retriesOnReconnect || this.#canRedirect(waiting, reason)) {
      if (reason.outcome === "definite" && --waiting.sends === 0) waiting.state.sent = false;
      // The server is shutting down. The request is resent on the next connection.
      if (retriesOnReconnect) return true;
      waiting.isParked = true;
      this.#link.redirect(reason);
      return true;
    }
    if (reason.code !== "CALLER_UNKNOWN" || stamp === undefined) return false;
    this.#callers.retire(stamp.caller);
    // Normally the request is retried with a new caller id. If the server refused to register the
    // old id, the request fails instead.
    if (waiting.sends !== 1 || !waiting.wanted || stamp.caller.refused !== undefined) return false;
    stamp.caller.acknowledge(stamp.sequence);
    waiting.sends = 0;
    waiting.stamp = this.#stamp();
    // Move the request to the end of the resend order, behind the `callerOpen` that registers its
    // new deduplication identity.
    waiting.place = ++this.#places;
    this.#transmit(waiting);
    return true;
  }

  /**
   * Returns true if the request failed because the server is not the leader, and can safely be
   * resent to the leader.
   */
  #canRedirect(waiting: PendingRequest, { code, outcome }: Failure): boolean {
    if (!isNeeded(waiting)) return false;
    if (code === "NOT_LEADER") return outcome === "definite";
    // TIMEOUT means that a member forwarded the request and the leader did not reply in time.
    return (code === "LEADER_CHANGED" || code === "TIMEOUT") && isRepeatable(waiting);
  }

  /**
   * Abandons a request after a timeout or abort. If it was already sent, its sequence number stays
   * unacknowledged until the reply arrives. The reply is discarded.
   */
  #abandon(waiting: PendingRequest): void {
    if (!waiting.wanted) return;
    this.#markUnwanted(waiting);
    if (waiting.sends === 0) this.#remove(waiting);
  }
}

/**
 * Returns true if the request still has to be sent. Either the application is waiting for it, or it
 * is a `callerOpen`, which later commands depend on.
 */
function isNeeded({ wanted, request }: PendingRequest): boolean {
  return wanted || request.kind === "callerOpen";
}

/**
 * Returns true if the request is safe to resend, because it is idempotent or the server
 * deduplicates it.
 */
function isRepeatable({ request, stamp }: PendingRequest): boolean {
  return stamp !== undefined || IDEMPOTENT.has(request.kind);
}

/**
 * Makes the error of a resent write indefinite if an earlier copy might have been executed. There
 * are two such cases:
 * - The error applies only to the last copy: SHUTDOWN, UNAUTHENTICATED, OVERLOADED, or a late
 *   arrival.
 * - The write is not deduplicated, so the success of its first copy might have caused the error.
 */
function accountForResends(waiting: PendingRequest, reason: Failure): Failure {
  const { request, sends } = waiting;
  const coversLastCopyOnly =
    reason.code === "SHUTDOWN" ||
    reason.code === "UNAUTHENTICATED" ||
    reason.code === "OVERLOADED" ||
    isLate(reason) ||
    !isRepeatable(waiting);
  if (sends < 2 || !coversLastCopyOnly || !changesState(request)) return reason;
  return { ...reason, outcome: "indefinite" };
}

/**
 * Returns the server's rejection of `callerOpen` as a definite error. Returns undefined unless that
 * rejection caused this command to fail.
 */
function callerOpenError({ sends, stamp }: PendingRequest, reason: Failure): Failure | undefined {
  if (reason.code !== "CALLER_UNKNOWN" || sends !== 1) return undefined;
  const refused = stamp?.caller.refused;
  return refused === undefined ? undefined : { ...refused, outcome: "definite" };
}

function timingOf({ deadlineMs }: PendingRequest, nowMs: number): RequestTiming | undefined {
  if (deadlineMs > Number.MAX_SAFE_INTEGER) return undefined;
  const sentMs = Math.floor(nowMs);
  return { sentMs, leftMs: Math.max(0, Math.ceil(deadlineMs) - sentMs) };
}

/** Reports whether the server skipped a request because its timeout had passed. */
function isLate({ code, details }: Failure): boolean {
  return code === "TIMEOUT" && details?.["late"] === true;
}

function tooLarge(kind: string, label: string): Failure {
  return failure("TOO_LARGE", {
    object: `${kind} at ${label}`,
    what: `is longer than ${REQUEST_FRAME_BYTES_MAX} bytes`,
    remedy: "Send less at once.",
  });
}
