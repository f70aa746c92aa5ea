/**
 * One call that waits: ends with its answer, an abort or a timeout, whichever is first, exactly once.
 *
 * Rule: an abort or timeout before the request was sent is definite, after it indefinite for what changes something.
 */
import { fail } from "../base/errors.ts";
import { QuorateError } from "../base/errors.ts";
import { wrongCallOption } from "./call-options.ts";
import type { CallOptions } from "./keyspace.ts";
import { TIMEOUT_MS } from "./keyspace.ts";
import type { Reply, Request, ResponseOf } from "./requests.ts";
import type { Clock } from "../base/ports/clock.ts";
import { onAbort } from "../base/ports/on-abort.ts";

/** What may still be known when a call is given up. */
export interface CallState {
  /** The request may have reached the backend. */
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

/** Whether giving up on a sent request leaves open what happened. */
export function changesState(request: Request): boolean {
  if (request.kind !== "txn") return !READS.has(request.kind);
  return [...request.success, ...request.failure].some(changesState);
}

/**
 * Starts `send` and waits for its answer within the bounds of `options`. `givenUp` is called when nobody waits for it any
 * more, and returns what has kept the backend from answering, if that is known: the cause of a TIMEOUT.
 */
export function pending<R extends Request>(
  clock: Clock,
  label: string,
  request: R,
  options: CallOptions | undefined,
  send: (state: CallState, done: (reply: Reply) => void) => void,
  givenUp: () => QuorateError | undefined = () => undefined,
): Promise<ResponseOf[R["kind"]]> {
  const wrong = wrongCallOption(options);
  if (wrong !== undefined)
    return Promise.reject(fail("INVALID", { object: `${request.kind} at ${label}`, ...wrong }));
  const { signal, timeoutMs = TIMEOUT_MS } = options ?? {};
  return new Promise((resolve, reject) => {
    const state: CallState = { sent: false };
    let over = false;
    const end = (): boolean => {
      if (over) return false;
      over = true;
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
      givenUp();
    };
    const late = (): void => {
      if (!end()) return;
      const trouble = givenUp();
      const what = `had no answer within ${timeoutMs} ms${because(trouble)}`;
      const remedy =
        outcome() === "definite"
          ? "Nothing happened; try again."
          : "Read the state before repeating it, or raise timeoutMs.";
      reject(
        fail(
          "TIMEOUT",
          { object: `${request.kind} at ${label}`, what, remedy, outcome: outcome() },
          trouble,
        ),
      );
    };
    const cancelTimer = timeoutMs === Infinity ? (): void => {} : clock.after(timeoutMs, late);
    const stopWaiting = onAbort(signal, abort);
    if (signal?.aborted === true) return abort();
    send(state, (reply) => {
      if (!end()) return;
      if (reply.ok) resolve(reply.response as ResponseOf[R["kind"]]);
      else reject(new QuorateError(reply.failure));
    });
  });
}

/** How a message goes on that names the cause of a timeout. */
export function because(cause: unknown): string {
  return QuorateError.is(cause) ? `; ${cause.object} ${cause.failure.what}` : "";
}

/** Connecting to `label` was given up. */
export function abandoned(label: string, reason: unknown): QuorateError {
  const what = "connecting was aborted";
  const remedy = "Nothing was begun.";
  return fail("ABORTED", { object: label, what, remedy, outcome: "definite" }, reason);
}
