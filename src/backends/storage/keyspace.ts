/**
 * Implements the Keyspace contract on a `Storage`. Each request is one transaction. Procedures run
 * in this process, inside a transaction, and concurrent calls share it.
 *
 * The storage has no timers. So every active client ends overdue leases, by the storage's clock.
 */
import { QuorateError } from "../../base/errors.ts";
import { type Cancel, type Clock, idle, sleep } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { closedError } from "../../contract/connection-errors.ts";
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
import type { Command, Request, ResponseOf } from "../../contract/requests.ts";
import { validateRequest } from "../../contract/validate.ts";
import { watchStream } from "../../contract/watch-stream.ts";
import type { ForeignKeyspace } from "../foreign.ts";
import { Pump } from "../optimistic/pump.ts";
import type { Outgoing } from "../send-queue/call.ts";
import { SendQueue } from "../send-queue/send-queue.ts";
import { StorageCommitter } from "./committer.ts";
import { Feed } from "./feed.ts";
import type { Storage } from "./port.ts";
import { execute, expireLease, overdueLeases } from "./requests.ts";
import { Transactions } from "./transactions.ts";

const EXPIRY_POLL_MS = 500;
/**
 * The most calls of one kind that have left the send queue. A call takes dozens of statements, and
 * all of these must end well within their timeout.
 */
const CALLS_MAX = 32;

interface Ports {
  readonly clock: Clock;
  readonly entropy: Entropy;
}

/** Rejects with a definite UNAVAILABLE if the first transaction fails. */
export async function openStorage(
  storage: Storage,
  ports: Ports,
  signal?: AbortSignal,
): Promise<ForeignKeyspace> {
  const keyspace = new StorageKeyspace(storage, ports);
  await keyspace.call({ kind: "leases" }, { signal });
  return keyspace;
}

class StorageKeyspace implements ForeignKeyspace {
  readonly guarantee: Guarantee;
  readonly label: string;
  readonly #ports: Ports;
  readonly #sendQueue: SendQueue;
  readonly #transactions: Transactions;
  readonly #pump: Pump;
  readonly #feed: Feed;
  #polling = new AbortController();

  constructor(storage: Storage, ports: Ports) {
    const { label, durability } = storage;
    const { clock } = ports;
    const levels = { consistency: "linearizable", time: "backend", fencing: "monotonic" } as const;
    this.guarantee = { ...levels, durability, watch: "resumable" };
    this.label = label;
    this.#ports = ports;
    this.#sendQueue = new SendQueue({
      clock,
      label,
      callsMax: CALLS_MAX,
      merges: false,
      connectionError: () => this.#transactions.connectionError,
    });
    this.#transactions = new Transactions(storage, clock, () => this.#feed.wake());
    this.#feed = new Feed(clock, (work) => this.#transactions.transact(work));
    this.#pump = new Pump(
      clock,
      label,
      (queue) => new StorageCommitter(queue, this.#transactions, ports),
    );
  }

  call<R extends Request>(request: R, options?: SendOptions): Promise<ResponseOf[R["kind"]]> {
    const invalid = validateRequest(request as Command);
    if (invalid !== undefined) return Promise.reject(new QuorateError(invalid));
    return this.#sendQueue.call(request, options, (outgoing) => this.#send(outgoing));
  }

  readonly run: Keyspace["run"] = (procedure, args, options) =>
    this.#sendQueue.run(procedure, args, options, (outgoing) =>
      this.#pump.submit(procedure.contention(args), outgoing),
    );

  #send(outgoing: Outgoing): Cancel {
    const { request, priority, done } = outgoing;
    return this.#transactions.start({
      request,
      work: (rows) => execute(rows, request, this.#ports.entropy),
      isRenewal: priority === "renew",
      // The send queue cancels the request at its timeout.
      deadline: () => Infinity,
      state: outgoing,
      done,
    });
  }

  watch(request: WatchRequest, options?: CallOptions): Watch {
    return watchStream((sink) => {
      const handle = this.#feed.add(request, sink);
      if (this.#isClosed)
        this.#ports.clock.soon(() => this.#feed.endAll(closedError(this.label).failure));
      return handle;
    }, options?.signal);
  }

  async setPolling(isOn: boolean): Promise<void> {
    this.#polling.abort();
    if (!isOn) return;
    this.#polling = new AbortController();
    const { signal } = this.#polling;
    await this.#expireLeases();
    void this.#keepExpiringLeases(signal);
  }

  async #keepExpiringLeases(signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !this.#isClosed) {
      await sleep(idle(this.#ports.clock), EXPIRY_POLL_MS, signal);
      if (!signal.aborted) await this.#expireLeases();
    }
  }

  /** Ends each overdue lease in its own transaction. After an error, the next poll tries again. */
  async #expireLeases(): Promise<void> {
    for (const id of await this.#transactions.transact(overdueLeases).catch(() => []))
      await this.#transactions.transact((rows) => expireLease(rows, id)).catch(() => {});
  }

  observe(listener: (state: WireState) => void): () => void {
    return this.#transactions.observe(listener);
  }

  checkHealth(): Promise<boolean> {
    return this.#transactions.health.check();
  }

  status(): Status {
    return { error: this.#transactions.connectionError, epoch: 0 };
  }

  close(): Promise<void> {
    this.#sendQueue.close();
    const closing = this.#transactions.close();
    this.#feed.endAll(closedError(this.label).failure);
    return closing;
  }

  get #isClosed(): boolean {
    return this.#transactions.state === "closed";
  }
}
