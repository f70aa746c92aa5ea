/** A call in the send queue, and the request that carries it to the backend. */
import { fail, type QuorateError } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { causeSuffix } from "../../contract/connection-errors.ts";
import type { Priority, RunOptions } from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import { changesState, type Reply, type Request } from "../../contract/requests.ts";

/** What an engine gets from the send queue: one call, or several that were merged. */
export interface Outgoing {
  readonly request: Request;
  /** Set if the request comes from `Keyspace.run`. */
  readonly procedure: Procedure<never, unknown> | undefined;
  readonly priority: Priority;
  readonly timeoutMs: number;
  /** The monotonic time after which nobody waits for the reply. */
  readonly deadline: number;
  /**
   * The engine sets this before the request can take effect, and may clear it when it knows that the
   * request has had none. It decides whether a timeout or an abort is definite.
   */
  sent: boolean;
  /** Takes the reply. It does nothing after the first time, or after a cancellation. */
  readonly done: (reply: Reply) => void;
}

/**
 * Hands a request to an engine. The queue calls the returned function when nobody waits for the reply
 * any more. If `sent` is false at that moment, the request must never take effect.
 */
export type Send = (outgoing: Outgoing) => Cancel;

/** A request that the engine has, with the calls that it carries. */
export interface Flight extends Outgoing {
  readonly calls: readonly Call[];
  /** What it takes of the window. */
  readonly bytes: number;
  cancel: Cancel | undefined;
  hasLanded: boolean;
}

export interface Call {
  readonly request: Request;
  readonly procedure: Procedure<never, unknown> | undefined;
  /** Set if the call may share a request with its neighbours. */
  readonly step: { readonly value: unknown; readonly fold: RunOptions["fold"] } | undefined;
  readonly bytes: number;
  readonly timeoutMs: number;
  /** When the call was made, by the monotonic clock. */
  readonly calledAt: number;
  readonly send: Send;
  /** Undefined while the call waits. */
  flight: Flight | undefined;
  hasEnded: boolean;
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** How far a call had come when its caller gave up. Only a sent write may have had an effect. */
export type Progress = "unsent" | "sent read" | "sent write";

export function abortedError(object: string, progress: Progress, reason: unknown): QuorateError {
  const what = `was aborted ${progress === "unsent" ? "before" : "after"} it was sent`;
  if (progress !== "sent write")
    return fail(
      "ABORTED",
      { object, what, remedy: "Nothing happened.", outcome: "definite" },
      reason,
    );
  const remedy = "It may have happened. Read the state before repeating it.";
  return fail("ABORTED", { object, what, remedy, outcome: "indefinite" }, reason);
}

/** `cause` is the error of the connection, if it has one. */
export function timeoutError(
  object: string,
  progress: Progress,
  timeoutMs: number,
  cause: QuorateError | undefined,
): QuorateError {
  const what = `got no reply within ${Math.round(timeoutMs)} ms${causeSuffix(cause)}`;
  if (progress !== "sent write") {
    const remedy = "Nothing happened; try again.";
    return fail("TIMEOUT", { object, what, remedy, outcome: "definite" }, cause);
  }
  const remedy = "It may have happened. Read the state before repeating it, or raise timeoutMs.";
  return fail("TIMEOUT", { object, what, remedy, outcome: "indefinite" }, cause);
}

export function progressOf({ flight, request }: Call): Progress {
  if (flight?.sent !== true) return "unsent";
  return changesState(request) ? "sent write" : "sent read";
}
