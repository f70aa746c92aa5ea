/**
 * The etcd backend: implements the Keyspace contract on the etcd v3 API. Leases and revisions are
 * etcd's own, so other etcd clients can see which locks are held.
 *
 * Every call waits in the send queue. A plain request then goes to the `Transport`. A procedure goes
 * to the pump, which runs it in this process, and sends its reads and commits to the transport.
 *
 * Not supported: request deduplication, and alarm kinds that etcd does not have.
 */
import { QuorateError } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { GrpcStatus } from "../../base/ports/grpc.ts";
import { closedError } from "../../contract/connection-errors.ts";
import { connectStep } from "../await-reply.ts";
import { lostEventsFailure } from "../../contract/epoch.ts";
import type { Guarantee } from "../../contract/guarantee.ts";
import type {
  CallOptions,
  Keyspace,
  SendOptions,
  Watch,
  WatchRequest,
  WireState,
  Status,
} from "../../contract/keyspace.ts";
import type { Reply, Request, ResponseOf } from "../../contract/requests.ts";
import { OptimisticClient } from "../optimistic/optimistic.ts";
import type { Outgoing } from "../send-queue/call.ts";
import { SendQueue } from "../send-queue/send-queue.ts";
import { failureOf, UNAVAILABLE } from "./errors.ts";
import { CLOSED_KEY } from "./gate.ts";
import { type EtcdOptions, Transport } from "./transport.ts";
import { Watches } from "./watches.ts";

/**
 * The guarantees of the etcd backend. Deadlines use the clients' wall clocks, because etcd does not
 * report its time.
 */
export const ETCD_GUARANTEE: Guarantee = {
  consistency: "linearizable",
  durability: "majority",
  time: "clients",
  fencing: "monotonic",
  watch: "resumable",
};

const CONNECT_MS = 5_000;

/**
 * Opens the backend. Rejects with UNAVAILABLE if etcd cannot be reached, or with ABORTED if
 * `signal` aborts first.
 */
export async function openEtcd(options: EtcdOptions, signal?: AbortSignal): Promise<Keyspace> {
  try {
    await connectStep(options.label, signal, () => options.client.ready(CONNECT_MS));
  } catch (error) {
    options.client.close();
    if (QuorateError.is(error)) throw error;
    const status = new GrpcStatus(UNAVAILABLE, (error as Error).message, true);
    throw new QuorateError(failureOf(status, options.label), error);
  }
  return new Etcd(options);
}

/** Upgrades the keys of an earlier release, or begins to. Throws LAYOUT if this release cannot use etcd. */
export async function checkFormat(keyspace: Keyspace, signal?: AbortSignal): Promise<void> {
  try {
    await keyspace.call({ kind: "range", key: CLOSED_KEY }, { signal, timeoutMs: CONNECT_MS });
  } catch (error) {
    // Later calls report any other error.
    if (!QuorateError.is(error, "LAYOUT")) return;
    await keyspace.close();
    throw error;
  }
}

class Etcd implements Keyspace {
  readonly guarantee: Guarantee = ETCD_GUARANTEE;
  readonly label: string;
  readonly #options: EtcdOptions;
  readonly #sendQueue: SendQueue;
  readonly #transport: Transport;
  readonly #watches: Watches;
  /** The requests that procedures are waiting for, oldest first. */
  readonly #awaited = new Set<Promise<unknown>>();
  #procedures: OptimisticClient;

  constructor(options: EtcdOptions) {
    const { clock, label } = options;
    this.label = label;
    this.#options = options;
    this.#sendQueue = new SendQueue({
      clock,
      label,
      merges: false,
      connectionError: () => this.#transport.connectionError(),
    });
    this.#transport = new Transport(options, () => this.#onRestore());
    this.#watches = new Watches(options, this.#transport);
    this.#procedures = this.#createProcedures();
    // The first procedure call waits for this read, and repeats it if it has failed.
    this.#transport.tokenBase.load().catch(() => {});
  }

  #createProcedures(): OptimisticClient {
    const { clock, entropy } = this.#options;
    const transport = this.#transport;
    const call: Transport["call"] = (request, options, deadline) =>
      this.#track(transport.call(request, options, deadline));
    return new OptimisticClient(
      { label: this.label, call },
      {
        clock,
        entropy,
        now: async () => {
          if (!transport.tokenBase.isFresh) await this.#track(transport.tokenBase.load());
          return clock.wallMs();
        },
        tokenBase: () => transport.tokenBase.value,
        isFair: true,
        commit: call,
      },
    );
  }

  #track<R>(request: Promise<R>): Promise<R> {
    const forget = (): void => void this.#awaited.delete(request);
    this.#awaited.add(request);
    request.then(forget, forget);
    return request;
  }

  /** A restored etcd uses revisions again, so cached reads and the positions of watches are void. */
  #onRestore(): void {
    this.#procedures = this.#createProcedures();
    this.#watches.endAll(lostEventsFailure(this.label));
  }

  call<R extends Request>(request: R, options?: SendOptions): Promise<ResponseOf[R["kind"]]> {
    // A write that waits in the queue during a restore may depend on data that is gone.
    const epoch = this.#transport.tokenBase.epoch;
    return this.#sendQueue.call(request, options, (outgoing) => this.#send(outgoing, epoch));
  }

  readonly run: Keyspace["run"] = (procedure, args, options) =>
    this.#sendQueue.run(procedure, args, options, (outgoing) =>
      this.#procedures.pump.submit(procedure.contention(args), outgoing),
    );

  #send(outgoing: Outgoing, epoch: number): Cancel {
    const { request } = outgoing;
    const done = (reply: Reply): void => {
      if (!reply.ok || request.kind !== "status") return outgoing.done(reply);
      const own = {
        watchers: this.#watches.size,
        time: this.#options.clock.wallMs(),
        tokenBase: this.#transport.tokenBase.value,
      };
      outgoing.done({ ok: true, response: { ...reply.response, ...own } });
    };
    return this.#transport.send({ request, state: outgoing, epoch, done });
  }

  watch(request: WatchRequest, options?: CallOptions): Watch {
    return this.#watches.open(request, options?.signal);
  }

  status(): Status {
    const { value: store, epoch } = this.#transport.tokenBase;
    // A base that has not been read yet would look like another store.
    const lineage = store === 0 ? undefined : { store, skips: [] };
    return { error: this.#transport.connectionError(), epoch, lineage };
  }

  observe(listener: (state: WireState) => void): () => void {
    return this.#transport.observe(listener);
  }

  /**
   * A call takes several round trips, so each reply shows progress. Only the oldest request counts,
   * because etcd can serve reads while a commit is stalled.
   */
  async checkHealth(): Promise<boolean> {
    if (this.#procedures.fairness?.isContended === true) return true;
    const [oldest] = this.#awaited;
    if (oldest === undefined) return false;
    return await oldest.then(
      () => true,
      () => false,
    );
  }

  close(): Promise<void> {
    if (this.#transport.state === "closed") return Promise.resolve();
    this.#sendQueue.close();
    this.#transport.close();
    this.#watches.endAll(closedError(this.label).failure);
    return Promise.resolve();
  }
}
