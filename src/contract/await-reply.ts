/**
 * Waits for the reply to a request. The call ends exactly once: on the reply, an abort or a
 * timeout.
 *
 * If a request that changes state has already been sent, an abort or timeout is indefinite: the
 * request may have taken effect. In all other cases, the error is definite.
 */
import { fail, QuorateError } from "../base/errors.ts";
import { findInvalidCallOption } from "./call-options.ts";
import { TIMEOUT_MS, type CallOptions } from "./keyspace.ts";
import type { Reply, Request, ResponseOf } from "./requests.ts";
import type { Clock } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";

/**
 * Tracks whether a request was sent. If it was not, an aborted or timed-out call certainly had no
 * effect.
 */
export interface CallState {
  /** True if the request may have reached the backend. */
  sent: boolean;
}

const READS: ReadonlySet<Request["kind"]> = new Set([
  "range",
  "hash",
  "status",
  "leases",
  "leaseTimeToLive",
  "authShow",
]);

/** Reports whether `request` may change the backend's state. */
export function changesState(request: Request): boolean {
  if (request.kind === "move") return request.step.kind !== "show" && request.step.kind !== "read";
  if (request.kind !== "txn") return !READS.has(request.kind);
  return [...request.success, ...request.failure].some(changesState);
}

/**
 * Calls `send` and waits for the reply, subject to the signal and timeout in `options`. After an
 * abort or timeout, it calls `onAbandon`. If `onAbandon` returns an error, that error becomes the
 * cause of the TIMEOUT.
 */
export function awaitReply<R extends Request>(
  clock: Clock,
  label: string,
  request: R,
  options: CallOptions | undefined,
  send: (state: CallState, done: (reply: Reply) => void) => void,
  onAbandon: () => QuorateError | undefined = () => undefined,
): Promise<ResponseOf[R["kind"]]> {
  const problem = findInvalidCallOption(options);
  if (problem !== undefined)
    return Promise.reject(fail("INVALID", { object: `${request.kind} at ${label}`, ...problem }));
  const { signal, timeoutMs = TIMEOUT_MS } = options ?? {};
  return new Promise((resolve, reject) => {
    const state: CallState = { sent: false };
    let isSettled = false;
    const end = (): boolean => {
      if (isSettled) return false;
      isSettled = true;
      cancelTimer();
      stopWaiting();
      return true;
    };
    const outcome = (): "definite" | "indefinite" =>
      state.sent && changesState(request) ? "indefinite" : "definite";
    const abort = (): void => {
      if (!end()) return;
      const what = `was aborted ${state.sent ? "after" : "before"} it was sent`;
      const remedy =
        outcome() === "definite" ? "Nothing happened." : "Read the state before repeating it.";
      reject(
        fail(
          "ABORTED",
          { object: `${request.kind} at ${label}`, what, remedy, outcome: outcome() },
          signal?.reason,
        ),
      );
      onAbandon();
    };
    const onTimeout = (): void => {
      if (!end()) return;
      const cause = onAbandon();
      const what = `got no reply within ${Math.round(timeoutMs)} ms${causeSuffix(cause)}`;
      const remedy =
        outcome() === "definite"
          ? "Nothing happened; try again."
          : "Read the state before repeating it, or raise timeoutMs.";
      reject(
        fail(
          "TIMEOUT",
          { object: `${request.kind} at ${label}`, what, remedy, outcome: outcome() },
          cause,
        ),
      );
    };
    const cancelTimer = timeoutMs === Infinity ? (): void => {} : clock.after(timeoutMs, onTimeout);
    const stopWaiting = onAbort(signal, abort);
    if (signal?.aborted === true) return abort();
    send(state, (reply) => {
      if (!end()) return;
      if (reply.ok) resolve(reply.response as ResponseOf[R["kind"]]);
      else reject(new QuorateError(reply.failure));
    });
  });
}

/**
 * Formats `cause` as a suffix for a timeout message. Returns "" unless `cause` is a `QuorateError`.
 */
export function causeSuffix(cause: unknown): string {
  return QuorateError.is(cause) ? `; ${cause.object} ${cause.failure.what}` : "";
}

/** Returns the error for a call or watch on a connection to `label` that has been closed. */
export function closedError(label: string): QuorateError {
  const remedy = "Connect again, or close it later.";
  return fail("CLOSED", { object: label, what: "this connection has been closed", remedy });
}

/** Returns the error for an aborted attempt to connect to `label`. */
export function connectAbortedError(label: string, reason: unknown): QuorateError {
  const what = "connecting was aborted";
  const remedy = "Nothing happened.";
  return fail("ABORTED", { object: label, what, remedy, outcome: "definite" }, reason);
}

/** Runs one step of connecting to `label`. Stops waiting and throws ABORTED if `signal` aborts. */
export function connectStep<T>(
  label: string,
  signal: AbortSignal | undefined,
  step: () => Promise<T>,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const abandon = (): void => reject(connectAbortedError(label, signal?.reason));
    if (signal?.aborted === true) return abandon();
    const stopWaiting = onAbort(signal, abandon);
    step().finally(stopWaiting).then(resolve, reject);
  });
}
