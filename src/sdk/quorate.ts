/**
 * `Quorate`: the facade. Each primitive is one line that calls the mechanism's function; the handle it returns is synchronous and
 * holds nothing.
 */
import type { Bytes } from "../base/bytes.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import type { Keyspace, WireState } from "../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../contract/layer.ts";
import type { CounterHandle, CounterOptions } from "../mechanisms/aggregation/counter/counter.ts";
import { counter } from "../mechanisms/aggregation/counter/counter.ts";
import type { LimitHandle } from "../mechanisms/aggregation/limit/limit.ts";
import { limit } from "../mechanisms/aggregation/limit/limit.ts";
import type { LimitOptions } from "../mechanisms/aggregation/limit/policy.ts";
import type { ScheduleOptions } from "../mechanisms/assignment/schedule/plan.ts";
import type { ScheduleHandle } from "../mechanisms/assignment/schedule/schedule.ts";
import { schedule } from "../mechanisms/assignment/schedule/schedule.ts";
import type { QueueDefinition, QueueOptions } from "../mechanisms/assignment/queue/definition.ts";
import type { QueueHandle } from "../mechanisms/assignment/queue/queue.ts";
import { queue } from "../mechanisms/assignment/queue/queue.ts";
import type {
  InventoryDefinition,
  InventoryOptions,
} from "../mechanisms/selection/inventory/definition.ts";
import type { InventoryHandle } from "../mechanisms/selection/inventory/handle.ts";
import { inventory } from "../mechanisms/selection/inventory/inventory.ts";
import type { Explained, ExplainOptions } from "../mechanisms/explain.ts";
import type { Kv } from "../mechanisms/kv/kv.ts";
import { kv } from "../mechanisms/kv/kv.ts";
import { barrier } from "../mechanisms/selection/barrier/barrier.ts";
import type { BarrierHandle } from "../mechanisms/selection/barrier/barrier.ts";
import type { BarrierOptions } from "../mechanisms/selection/barrier/arrival.ts";
import type { DispatchHandle, DispatchOptions } from "../mechanisms/selection/dispatch/dispatch.ts";
import { dispatch } from "../mechanisms/selection/dispatch/dispatch.ts";
import type { DoubleBarrierHandle } from "../mechanisms/selection/double-barrier/double-barrier.ts";
import { doubleBarrier } from "../mechanisms/selection/double-barrier/double-barrier.ts";
import type { ElectionHandle, ElectionOptions } from "../mechanisms/selection/election/election.ts";
import { election } from "../mechanisms/selection/election/election.ts";
import type { GuardHandle } from "../mechanisms/selection/guard/stored-guard.ts";
import { storedGuard } from "../mechanisms/selection/guard/stored-guard.ts";
import type { LatchHandle, LatchOptions } from "../mechanisms/selection/latch/latch.ts";
import { latch } from "../mechanisms/selection/latch/latch.ts";
import type { LockHandle, LockOptions } from "../mechanisms/selection/lock/lock.ts";
import { lock } from "../mechanisms/selection/lock/lock.ts";
import type { LocksHandle, LocksOptions } from "../mechanisms/selection/locks/locks.ts";
import { locks } from "../mechanisms/selection/locks/locks.ts";
import type { RwLockHandle, RwLockOptions } from "../mechanisms/selection/rwlock/rwlock.ts";
import { rwlock } from "../mechanisms/selection/rwlock/rwlock.ts";
import type {
  SemaphoreHandle,
  SemaphoreOptions,
} from "../mechanisms/selection/semaphore/semaphore.ts";
import { semaphore } from "../mechanisms/selection/semaphore/semaphore.ts";
import type {
  WaitingRoomHandle,
  WaitingRoomOptions,
} from "../mechanisms/selection/waiting-room/waiting-room.ts";
import { waitingRoom } from "../mechanisms/selection/waiting-room/waiting-room.ts";
import type { OnceHandle, OnceOptions } from "../mechanisms/suppression/once/once.ts";
import { once } from "../mechanisms/suppression/once/once.ts";
import {
  inbox,
  type InboxHandle,
  type InboxOptions,
} from "../mechanisms/suppression/inbox/inbox.ts";
import { outbox, type OutboxHandle } from "../mechanisms/suppression/outbox/outbox.ts";
import type {
  OutboxDefinition,
  OutboxOptions,
} from "../mechanisms/suppression/outbox/definition.ts";
import { explaining } from "./explaining.ts";
import type { OwnedLayer, LayerOptions } from "./layer.ts";
import { commitmentLayer } from "./layer.ts";
import type { ConnectionState } from "./states.ts";
import { states } from "./states.ts";
import type { Name } from "../mechanisms/kit/name.ts";
import { nameText, prefixOf } from "../mechanisms/kit/name.ts";
import type { StandardSchema } from "../mechanisms/kit/standard-schema.ts";

/** The primitives, over any commitment layer: a connection, or a namespace of one. */
export class Primitives implements OnCommitment {
  readonly commitment: CommitmentLayer;

  constructor(commitment: CommitmentLayer) {
    this.commitment = commitment;
  }

  /** One owner at a time, in order of asking. */
  lock(name: Name, options?: LockOptions): LockHandle {
    return lock(this, name, options);
  }
  /** Several names at once, all or none: the same locks as those of each name. */
  locks(names: readonly Name[], options?: LocksOptions): LocksHandle {
    return locks(this, names, options);
  }
  /** Many readers or one writer. */
  rwlock(name: Name, options?: RwLockOptions): RwLockHandle {
    return rwlock(this, name, options);
  }
  /** A number of permits, shared in order of asking. */
  semaphore(name: Name, options: SemaphoreOptions): SemaphoreHandle {
    return semaphore(this, name, options);
  }
  /** One leader at a time. */
  election(name: Name, options?: ElectionOptions): ElectionHandle {
    return election(this, name, options);
  }
  /** What is called `name`, of every primitive: who holds it, since when, who waits and why, or what is stored. */
  async explain(name: Name, options?: ExplainOptions): Promise<readonly Explained[]> {
    return await (await explaining()).explain(this, name, options);
  }
  /** Refuses an owner that has been replaced, in any process: the rule of the fencing token, stored. */
  guard(name: Name): GuardHandle {
    return storedGuard(this, name);
  }
  /** Opens when it has been counted down to nothing, for all who wait. */
  latch(name: Name, options: LatchOptions): LatchHandle {
    return latch(this, name, options);
  }
  /** Nobody goes on until all parties have arrived; again and again. */
  barrier(name: Name, options: BarrierOptions): BarrierHandle {
    return barrier(this, name, options);
  }
  /** Parties begin together and end together. */
  doubleBarrier(name: Name, options: BarrierOptions): DoubleBarrierHandle {
    return doubleBarrier(this, name, options);
  }
  /** Admits visitors in the order of arrival, at a rate, and only so many at a time. */
  waitingRoom(name: Name, options: WaitingRoomOptions): WaitingRoomHandle {
    return waitingRoom(this, name, options);
  }
  /** Offers a job to one candidate at a time until one accepts. `T` is the type of payloads. */
  dispatch<T = unknown>(name: Name, options?: DispatchOptions): DispatchHandle<T> {
    return dispatch(this, name, options);
  }
  /** The plain keyspace: get, put, delete, range, watch. */
  get kv(): Kv {
    return kv(this);
  }
  /** Does the work of an idempotency key one time, and returns its result to every repetition. */
  once(name: Name, options: OnceOptions): OnceHandle {
    return once(this, name, options);
  }
  /** Publishes messages, also in your SQL transaction, and sends each at least once. */
  outbox<In, Out>(definition: OutboxDefinition<In, Out>): OutboxHandle<In, Out>;
  outbox<In, Out = In>(
    name: Name,
    options: OutboxOptions<Out> & { readonly payload: StandardSchema<In, Out> },
  ): OutboxHandle<In, Out>;
  outbox<T = unknown>(name: Name, options?: OutboxOptions<T>): OutboxHandle<T>;
  outbox(given: OutboxDefinition | Name, options?: OutboxOptions<unknown>): OutboxHandle {
    return outbox(this, given as Name, options);
  }
  /** Applies each message once, inside your database transaction. */
  inbox(name: Name, options?: InboxOptions): InboxHandle {
    return inbox(this, name, options);
  }
  /** One exact number for all processes, with bounds if wanted. */
  counter(name: Name, options?: CounterOptions): CounterHandle {
    return counter(this, name, options);
  }
  /** How often something may happen, for all processes together. */
  limit(name: Name, options: LimitOptions): LimitHandle {
    return limit(this, name, options);
  }
  /** Work at planned times, each run by one process. Its options are needed only to work on it. */
  schedule(name: Name, options?: ScheduleOptions): ScheduleHandle {
    return schedule(this, name, options);
  }
  /** Seats or tickets that are held until a deadline and sold once. */
  inventory(definition: InventoryDefinition): InventoryHandle;
  inventory(name: Name, options?: InventoryOptions): InventoryHandle;
  inventory(given: InventoryDefinition | Name, options?: InventoryOptions): InventoryHandle {
    return inventory(this, given as Name, options);
  }
  /** Jobs that any process adds and any worker does, at least once. */
  queue<In, Out>(definition: QueueDefinition<In, Out>): QueueHandle<In, Out>;
  queue<In, Out = In>(
    name: Name,
    options: QueueOptions<Out> & { readonly payload: StandardSchema<In, Out> },
  ): QueueHandle<In, Out>;
  queue<T = unknown>(name: Name, options?: QueueOptions<T>): QueueHandle<T>;
  queue(given: QueueDefinition | Name, options?: QueueOptions<unknown>): QueueHandle {
    return queue(this, given as Name, options);
  }
  /** The same primitives under a prefix of their own; the same connection and session. */
  namespace(name: Name): Primitives {
    const { prefix } = this.commitment;
    const under = (prefix + prefixOf("ns", nameText(name, "namespace"))) as Bytes;
    return new Primitives({ ...this.commitment, prefix: under });
  }
}

export class Quorate extends Primitives implements AsyncDisposable {
  readonly #layer: OwnedLayer;
  readonly #keyspace: Keyspace;
  #closed: Promise<void> | undefined;

  constructor(keyspace: Keyspace, options: LayerOptions) {
    const layer = commitmentLayer(keyspace, options);
    super(layer);
    this.#layer = layer;
    this.#keyspace = keyspace;
  }

  /** Calls `listener` with the state of the connection, now and at each change. Returns how to stop. */
  observe(listener: (state: WireState) => void): () => void {
    return this.#keyspace.observe(listener);
  }

  /** The state now and at each change, until the connection is closed or `signal` aborts. */
  states(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<ConnectionState, void> {
    requireKnownOptions("connection", options ?? {}, { signal: true });
    return states(this.#keyspace, (listener) => this.#layer.onLost(listener), options?.signal);
  }

  /** Calls `listener` when what is held has been lost (not when it is closed). Returns how to stop. */
  onLost(listener: (reason: unknown) => void): () => void {
    return this.#layer.onLost(listener);
  }

  /**
   * Asks running callbacks to stop: their signals abort with SHUTDOWN. Waits until they have ended, up to 25 s. Then it releases what is
   * held and disconnects. So do not await it in such a callback. Idempotent. Later calls fail with CLOSED, which says `because`,
   * by default the line of this call. Throws only what the backend reports about its data directory.
   */
  close(options: { readonly because?: string | undefined } = {}): Promise<void> {
    requireKnownOptions("connection", options, { because: true });
    this.#closed ??= this.#layer
      .close(options.because ?? callerOf())
      .finally(() => this.#keyspace.close());
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close({ because: callerOf() });
  }
}

/** The line that called the method that calls this, as stacks write it. */
function callerOf(): string | undefined {
  const [, , , caller] = new Error("where").stack?.split("\n") ?? [];
  return caller?.trim();
}
