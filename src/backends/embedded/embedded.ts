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
  Watch,
  WatchRequest,
  WireState,
} from "../../contract/keyspace.ts";
import type { Driver } from "../../store/driver/api.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { closedError } from "../../contract/connection-errors.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import type { Send } from "../send-queue/call.ts";
import { SendQueue } from "../send-queue/send-queue.ts";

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
  const queue = new SendQueue({ clock, label: driver.label, merges: true });
  const send: Send = (outgoing) => {
    outgoing.sent = true;
    driver.submit(outgoing.request, undefined, outgoing.done, SYSTEM);
    return () => {};
  };
  const keyspace: Keyspace = {
    guarantee: options.guarantee,
    label: driver.label,
    call: (request, callOptions) => queue.call(request, callOptions, send),
    watch: (request: WatchRequest, callOptions?: CallOptions): Watch => {
      if (closed === undefined)
        return watchStream((sink) => driver.watch(request, sink, SYSTEM), callOptions?.signal);
      const failed = closedError(driver.label).failure;
      return watchStream((sink) => {
        clock.soon(() => sink.ended(failed));
        return { resume: () => {}, cancel: () => {} };
      }, callOptions?.signal);
    },
    run: (procedure, args, runOptions) => queue.run(procedure, args, runOptions, send),
    status: () => {
      lineage ??= clusterLineage(String(driver.status().clusterId));
      return { epoch: 0, lineage };
    },
    observe: (listener) => {
      listeners.add(listener);
      listener(closed === undefined ? "connected" : "closed");
      return () => listeners.delete(listener);
    },
    close: () => {
      queue.close();
      closed ??= driver.close().finally(() => notifyState("closed"));
      return closed;
    },
  };
  return keyspace;
}
