/**
 * Waits for the reply to a request. The call ends exactly once: on the reply, an abort or a
 * timeout.
 *
 * If a request that changes state has already been sent, an abort or timeout is indefinite: the
 * request may have taken effect. In all other cases, the error is definite.
 */
import { fail, QuorateError } from "../base/errors.ts";
import { findInvalidCallOption } from "../contract/call-options.ts";
import { causeSuffix, connectAbortedError } from "../contract/connection-errors.ts";
import { TIMEOUT_MS, type CallOptions } from "../contract/keyspace.ts";
import { changesState, type Reply, type Request, type ResponseOf } from "../contract/requests.ts";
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
