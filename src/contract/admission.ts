/**
 * Admission control in a client. A backend answers the oldest requests first, so under lasting
 * overload they would all time out. A long backlog also costs the client memory and CPU.
 *
 * The client begins to refuse new calls of one kind only if both of these hold:
 * - The last reply of that kind took more than half of the call's timeout.
 * - At the recent rate of replies, the call would time out. One stall does not lower that rate.
 *
 * It then keeps that backlog short, so that heartbeats get through. `shedding.ts` handles the calls
 * that were already admitted.
 *
 * Source: Little's law. The wait is the backlog divided by the rate.
 */
import { fail, type QuorateError } from "../base/errors.ts";
import type { Clock } from "../base/ports/clock.ts";
import { awaitReply, type SendRequest } from "./await-reply.ts";
import { type CallOptions, TIMEOUT_MS } from "./keyspace.ts";
import type { Request, ResponseOf } from "./requests.ts";

/** A smaller backlog is never an overload. */
const BACKLOG_MIN = 32;
const WINDOW_MS = 250;
/** During an overload, a call may wait for this share of its timeout. */
const WAIT_SHARE = 1 / 4;
/** During an overload, this many calls keep a backend busy. More would only burden the garbage collector. */
const BACKLOG_MAX = 1_024;

/** Decides about the calls of one kind. Its user counts the calls that wait, and passes that `size`. */
export class Backlog {
  readonly #clock: Clock;
  readonly #object: string;
  #lastWaitMs = 0;
  #repliedAtMs = 0;
  #window: { readonly startMs: number; replies: number } | undefined;
  /** Replies per millisecond, in the last two windows. */
  #lastRate = Infinity;
  #earlierRate = Infinity;
  /** The overload applies to calls with at most this timeout. */
  #overloadedMs = 0;
  #refusedAtMs = 0;
  #refusal: Promise<never> | undefined;

  constructor(clock: Clock, object: string) {
    this.#clock = clock;
    this.#object = object;
  }

  admits(size: number, timeoutMs: number): boolean {
    if (size < BACKLOG_MIN) {
      // Without a backlog, the rate says nothing about the backend.
      this.#window = undefined;
      this.#lastRate = this.#earlierRate = Infinity;
      return true;
    }
    const nowMs = this.#clock.monotonicMs();
    if (nowMs > this.#refusedAtMs + this.#overloadedMs) this.#overloadedMs = 0;
    const waitMs = size / Math.max(this.#lastRate, this.#earlierRate);
    // A silent backend has an outage, whose cause the call should report.
    const isAnswering = nowMs - this.#repliedAtMs < timeoutMs;
    if (!isAnswering || (size < BACKLOG_MAX && waitMs <= timeoutMs * WAIT_SHARE)) return true;
    if (waitMs > timeoutMs && this.#lastWaitMs > timeoutMs / 2)
      this.#overloadedMs = Math.max(this.#overloadedMs, timeoutMs);
    if (timeoutMs > this.#overloadedMs) return true;
    this.#refusedAtMs = nowMs;
    return false;
  }

  /** Notes that the backend has answered `count` calls, of which the first began at `calledAtMs`. */
  noteReplies(count: number, calledAtMs: number): void {
    const nowMs = (this.#repliedAtMs = this.#clock.monotonicMs());
    this.#lastWaitMs = nowMs - calledAtMs;
    if (this.#window !== undefined && nowMs >= this.#window.startMs + WINDOW_MS) {
      this.#earlierRate = this.#lastRate;
      this.#lastRate = this.#window.replies / (nowMs - this.#window.startMs);
      this.#window = undefined;
    }
    this.#window ??= { startMs: nowMs, replies: 0 };
    this.#window.replies += count;
  }

  /**
   * Rejects with a definite OVERLOADED. It waits for the next turn, so that a caller who retries at
   * once does not block the replies. The calls of one turn share their error.
   */
  refuse(): Promise<never> {
    return (this.#refusal ??= new Promise((_, reject) => {
      const what = "too many calls of this client wait for the backend, so this one was not sent";
      const remedy = "Make fewer calls at once, and try again later.";
      const error = fail("OVERLOADED", { object: this.#object, what, remedy });
      this.#clock.soon(() => {
        this.#refusal = undefined;
        reject(error);
      });
    }));
  }
}

/** Keeps a backlog for each kind of request and for each procedure of one backend. */
export class Admission {
  readonly #clock: Clock;
  readonly #label: string;
  readonly #kinds = new Map<string, { readonly backlog: Backlog; size: number }>();

  constructor(clock: Clock, label: string) {
    this.#clock = clock;
    this.#label = label;
  }

  /** Like `awaitReply`, but refuses the call during an overload. */
  call<R extends Request>(
    request: R,
    options: CallOptions | undefined,
    send: SendRequest,
    onAbandon: () => QuorateError | undefined,
  ): Promise<ResponseOf[R["kind"]]> {
    const kind = this.#kindOf(request);
    const { backlog } = kind;
    if (!backlog.admits(kind.size, options?.timeoutMs ?? TIMEOUT_MS)) return backlog.refuse();
    const calledAtMs = this.#clock.monotonicMs();
    let isCounted = false;
    const leave = (): void => {
      if (isCounted) kind.size--;
      isCounted = false;
    };
    const countAndSend: SendRequest = (state, done) => {
      isCounted = true;
      kind.size++;
      send(state, (reply) => {
        if (reply.ok || reply.failure.retry === "never") backlog.noteReplies(1, calledAtMs);
        leave();
        done(reply);
      });
    };
    return awaitReply(this.#clock, this.#label, request, options, countAndSend, () => {
      leave();
      return onAbandon();
    });
  }

  /** Refuses a request that exceeds a fixed limit of the backend. */
  refuse(request: Request): Promise<never> {
    return this.#kindOf(request).backlog.refuse();
  }

  #kindOf(request: Request) {
    const name = request.kind === "run" ? request.procedure : request.kind;
    let kind = this.#kinds.get(name);
    if (kind === undefined)
      this.#kinds.set(name, (kind = { backlog: new Backlog(this.#clock, this.#label), size: 0 }));
    return kind;
  }
}
