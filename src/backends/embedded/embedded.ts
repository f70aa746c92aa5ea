/**
 * The embedded backend: implements the Keyspace contract on a driver in this process.
 *
 * A call never leaves the process, so its outcome is lost only if the process dies. In that case,
 * the `memory:` backend also loses all its data. Calls are not authenticated, because the process
 * has direct access to the data.
 */
import { SYSTEM } from "../../contract/auth.ts";
import { clusterLineage, type Lineage } from "../../contract/epoch.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type {
  CallOptions,
  Keyspace,
  ProcedureResult,
  RunOptions,
  Watch,
  WatchRequest,
  WireState,
} from "../../contract/keyspace.ts";
import type { Procedure } from "../../contract/procedure.ts";
import type { Request, ResponseOf, RunResponse } from "../../contract/requests.ts";
import type { Driver } from "../../store/driver/api.ts";
import { encodeArgs, decodeData } from "../../contract/json-data.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { awaitReply, closedError } from "../../contract/await-reply.ts";
import { watchStream } from "../../contract/watch-stream.ts";

/** The guarantees of the `file:` backend. */
export const FILE_GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "disk",
  time: "backend",
  fencing: "monotonic",
  watch: "resumable",
};
/** The guarantees of the `memory:` backend. */
export const MEMORY_GUARANTEE: Guarantee = { ...FILE_GUARANTEE, durability: "process" };

export interface EmbeddedOptions {
  readonly driver: Driver;
  readonly clock: Clock;
  readonly guarantee: Guarantee;
}

export function embeddedKeyspace(options: EmbeddedOptions): Keyspace {
  const { driver, clock } = options;
  const listeners = new Set<(state: WireState) => void>();
  let closed: Promise<void> | undefined;
  let lineage: Lineage | undefined;
  driver.onStopped(() => notifyState("closed"));
  const notifyState = (state: WireState): void => {
    for (const listener of listeners) listener(state);
  };
  function call<R extends Request>(
    request: R,
    callOptions?: CallOptions,
  ): Promise<ResponseOf[R["kind"]]> {
    if (closed !== undefined) return Promise.reject(closedError(driver.label));
    return awaitReply(clock, driver.label, request, callOptions, (state, done) => {
      state.sent = true;
      driver.submit(request, undefined, done, SYSTEM);
    });
  }
  const keyspace: Keyspace = {
    guarantee: options.guarantee,
    label: driver.label,
    call,
    watch: (request: WatchRequest, callOptions?: CallOptions): Watch => {
      if (closed === undefined)
        return watchStream((sink) => driver.watch(request, sink, SYSTEM), callOptions?.signal);
      const failed = closedError(driver.label).failure;
      return watchStream((sink) => {
        clock.soon(() => sink.ended(failed));
        return { resume: () => {}, cancel: () => {} };
      }, callOptions?.signal);
    },
    run: async <A, R>(
      procedure: Procedure<A, R>,
      args: A,
      runOptions: RunOptions = {},
    ): Promise<ProcedureResult<R>> => {
      const request = {
        kind: "run" as const,
        procedure: procedure.name,
        args: encodeArgs(args, procedure.name),
        prefix: runOptions.prefix,
      };
      const response: RunResponse = await call(request, runOptions);
      return { result: decodeData(response.result) as R, revision: response.revision };
    },
    lineage: () => (lineage ??= clusterLineage(String(driver.status().clusterId))),
    observe: (listener) => {
      listeners.add(listener);
      listener(closed === undefined ? "connected" : "closed");
      return () => listeners.delete(listener);
    },
    close: () => {
      closed ??= driver.close().finally(() => notifyState("closed"));
      return closed;
    },
  };
  return keyspace;
}
