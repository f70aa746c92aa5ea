/**
 * Wraps a keyspace to record the request, process, time and outcome of each call.
 *
 * Invariant: at most one outcome is recorded per call. If there is none, the call is still pending
 * or its process died. Such a call may have taken effect.
 */
import type {
  CallOptions,
  Keyspace,
  ProcedureResult,
  RunOptions,
} from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { Request, ResponseOf } from "../../contract/requests.ts";
import { encodeArgs } from "../../contract/json-data.ts";
import { QuorateError } from "../../base/errors.ts";
import type { RunHistory } from "./run-history.ts";

/** One operation of a process. */
export interface Invocation {
  /** Increases with every invocation in the run. */
  readonly id: number;
  readonly process: string;
  /** The virtual time of the invocation, in ms. */
  readonly atMs: number;
  readonly request: Request;
}

/** How an operation ended. `indefinite` means that it may have taken effect or may do so later. */
export type Ending =
  | { readonly kind: "ok"; readonly response: unknown }
  | { readonly kind: "definite" | "indefinite"; readonly error: unknown };

/** Receives the start and end of every client call. Each run creates a new recorder. */
export interface Recorder {
  invoked(invocation: Invocation): void;
  /** Called when invocation `id` ends. `atMs` is the virtual time. */
  ended(id: number, atMs: number, ending: Ending): void;
}

/**
 * Wraps `keyspace` so that calls are reported to `recorders` and watches to `runHistory`, under the
 * name `process`.
 */
export function recordCalls(
  keyspace: Keyspace,
  process: string,
  nowMs: () => number,
  nextId: () => number,
  recorders: readonly Recorder[],
  runHistory?: RunHistory | undefined,
): Keyspace {
  const record = async <T>(request: Request, act: () => Promise<T>): Promise<T> => {
    const id = nextId();
    for (const each of recorders) each.invoked({ id, process, atMs: nowMs(), request });
    const ended = (ending: Ending): void => {
      for (const each of recorders) each.ended(id, nowMs(), ending);
    };
    try {
      const response = await act();
      ended({ kind: "ok", response });
      return response;
    } catch (error) {
      ended({ kind: outcomeOf(error), error });
      throw error;
    }
  };
  return {
    get guarantee() {
      return keyspace.guarantee;
    },
    label: keyspace.label,
    call: <R extends Request>(request: R, options?: CallOptions): Promise<ResponseOf[R["kind"]]> =>
      record(request, () => keyspace.call(request, options)),
    run: <A, R>(
      procedure: Procedure<A, R>,
      args: A,
      options?: RunOptions,
    ): Promise<ProcedureResult<R>> => {
      const shown = {
        kind: "run",
        procedure: procedure.name,
        args: encodeArgs(args, procedure.name),
      } as const;
      return record({ ...shown, prefix: options?.prefix }, () =>
        keyspace.run(procedure, args, options),
      );
    },
    watch: (request, options) => {
      const watch = keyspace.watch(request, options);
      return runHistory === undefined ? watch : runHistory.recordWatch(process, request, watch);
    },
    status: () => keyspace.status(),
    observe: (listener) => keyspace.observe(listener),
    close: () => keyspace.close(),
  };
}

/**
 * Returns `definite` if the error states that the operation did not happen, and `indefinite` for
 * any other error.
 */
function outcomeOf(error: unknown): "definite" | "indefinite" {
  return QuorateError.is(error) && error.failure.outcome === "definite" ? "definite" : "indefinite";
}
