/**
 * The `Quorate` facade. Each primitive has a method that delegates to the primitive's own function.
 * Creating a handle is synchronous and acquires nothing.
 */
import type { Bytes } from "../base/bytes.ts";
import type {
  SagaDefinition,
  SagaOptions,
  SagaOptionsFor,
  SagaSchemas,
  NamedSchemas,
  SchemasOf,
} from "../mechanisms/agreement/saga/definition.ts";
import { saga, type SagaHandle } from "../mechanisms/agreement/saga/saga.ts";
import {
  sagaGuard,
  type SagaGuardHandle,
  type SagaGuardOptions,
} from "../mechanisms/agreement/saga-guard/saga-guard.ts";
import { requireKnownOptions } from "../contract/call-options.ts";
import type { CallOptions, Keyspace } from "../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../contract/layer.ts";
import {
  counter,
  type CounterHandle,
  type CounterOptions,
} from "../mechanisms/aggregation/counter/counter.ts";
import type {
  AggregatesByName,
  WindowsDefinition,
  WindowsOptions,
} from "../mechanisms/aggregation/windows/definition.ts";
import { windows, type WindowsHandle } from "../mechanisms/aggregation/windows/windows.ts";
import { config, type ConfigHandle } from "../mechanisms/agreement/config/config.ts";
import type {
  ConfigDefinition,
  ConfigOptions,
  OptionsWithSchema,
} from "../mechanisms/agreement/config/definition.ts";
import { limit, type LimitHandle } from "../mechanisms/aggregation/limit/limit.ts";
import type { LimitOptions } from "../mechanisms/aggregation/limit/policy.ts";
import {
  transact,
  type Transacted,
  type TransactOptions,
} from "../mechanisms/agreement/transact/transact.ts";
import type { Transaction } from "../mechanisms/agreement/transact/transaction.ts";
import type { Participants } from "../mechanisms/agreement/two-phase/participant.ts";
import {
  twoPhase,
  type TwoPhaseHandle,
  type TwoPhaseOptions,
} from "../mechanisms/agreement/two-phase/two-phase.ts";
import type { GroupDefinition, GroupOptions } from "../mechanisms/assignment/group/definition.ts";
import { group, type GroupHandle } from "../mechanisms/assignment/group/group.ts";
import type { ScheduleOptions } from "../mechanisms/assignment/schedule/plan.ts";
import { schedule, type ScheduleHandle } from "../mechanisms/assignment/schedule/schedule.ts";
import type {
  ShardsDefinition,
  ShardsOptions,
} from "../mechanisms/assignment/shards/definition.ts";
import { shards, type ShardsHandle } from "../mechanisms/assignment/shards/shards.ts";
import type { JsonOf } from "../contract/json-data.ts";
import type {
  QueueDefinition,
  QueueOptions,
  QueueOptionsFor,
  QueueSchemas,
} from "../mechanisms/assignment/queue/definition.ts";
import { queue, type QueueHandle } from "../mechanisms/assignment/queue/queue.ts";
import type {
  InventoryDefinition,
  InventoryOptions,
} from "../mechanisms/selection/inventory/definition.ts";
import type { InventoryHandle } from "../mechanisms/selection/inventory/handle.ts";
import { inventory } from "../mechanisms/selection/inventory/inventory.ts";
import type { Explained, ExplainOptions, Primitive } from "../mechanisms/explain.ts";
import type { FindResult } from "../mechanisms/find.ts";
import type { Listed } from "../mechanisms/kit/object/list.ts";
import { requireDrainMs } from "../mechanisms/kit/worker/worker.ts";
import type { ListObjectsOptions } from "../mechanisms/list-objects.ts";
import { document } from "../mechanisms/convergence/document/document.ts";
import type { DocumentHandle } from "../mechanisms/convergence/document/handle.ts";
import { kv, type Kv } from "../mechanisms/kv/kv.ts";
import type { TopicDefinition, TopicOptions } from "../mechanisms/ordering/topic/definition.ts";
import { topic, type TopicHandle } from "../mechanisms/ordering/topic/topic.ts";
import type {
  RegistryDefinition,
  RegistryOptions,
} from "../mechanisms/membership/registry/definition.ts";
import { registry, type RegistryHandle } from "../mechanisms/membership/registry/registry.ts";
import {
  blockSequence,
  type BlockSequenceHandle,
  type BlockSequenceOptions,
} from "../mechanisms/ordering/block-sequence/block-sequence.ts";
import {
  sequence,
  type SequenceHandle,
  type SequenceOptions,
} from "../mechanisms/ordering/sequence/sequence.ts";
import {
  leasedSnowflake,
  type SnowflakeOptions,
  type SnowflakeHandle,
} from "../mechanisms/ordering/snowflake/snowflake.ts";
import { barrier, type BarrierHandle } from "../mechanisms/selection/barrier/barrier.ts";
import type { BarrierOptions } from "../mechanisms/selection/barrier/arrival.ts";
import {
  dispatch,
  type DispatchHandle,
  type DispatchOptions,
} from "../mechanisms/selection/dispatch/dispatch.ts";
import {
  doubleBarrier,
  type DoubleBarrierHandle,
} from "../mechanisms/selection/double-barrier/double-barrier.ts";
import {
  election,
  type ElectionHandle,
  type ElectionOptions,
} from "../mechanisms/selection/election/election.ts";
import { storedGuard, type GuardHandle } from "../mechanisms/selection/guard/stored-guard.ts";
import { latch, type LatchHandle, type LatchOptions } from "../mechanisms/selection/latch/latch.ts";
import { lock, type LockHandle, type LockOptions } from "../mechanisms/selection/lock/lock.ts";
import { locks, type LocksHandle, type LocksOptions } from "../mechanisms/selection/locks/locks.ts";
import {
  rwlock,
  type RwLockHandle,
  type RwLockOptions,
} from "../mechanisms/selection/rwlock/rwlock.ts";
import {
  semaphore,
  type SemaphoreHandle,
  type SemaphoreOptions,
} from "../mechanisms/selection/semaphore/semaphore.ts";
import {
  waitingRoom,
  type WaitingRoomHandle,
  type WaitingRoomOptions,
} from "../mechanisms/selection/waiting-room/waiting-room.ts";
import { once, type OnceHandle, type OnceOptions } from "../mechanisms/suppression/once/once.ts";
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
import { loadExplain } from "./load-explain.ts";
import { commitmentLayer, type OwnedLayer, type LayerOptions } from "./layer.ts";
import { states, type ConnectionState } from "./states.ts";
import { trackWrites } from "./writes.ts";
import { finishBeforeClose } from "../mechanisms/kit/object/object.ts";
import { NAMESPACES, nameText, prefixOf, type Name } from "../mechanisms/kit/values/name.ts";
import type { StandardSchema } from "../mechanisms/kit/values/standard-schema.ts";
import type { HasSchema } from "../mechanisms/kit/values/typed-values.ts";

/**
 * Creates primitives on a connection or in a namespace. A primitive has only the methods that its
 * reference lists.
 */
export class Primitives implements OnCommitment {
  /** @internal */
  readonly commitment: CommitmentLayer;

  /** @internal */
  constructor(commitment: CommitmentLayer) {
    this.commitment = commitment;
  }

  /** Returns a lock, which has one holder at a time. Waiters acquire it in arrival order. */
  lock(name: Name, options?: LockOptions): LockHandle {
    return trackWrites(this, "lock", lock(this, name, options));
  }
  /**
   * Returns a handle that acquires several locks, all or nothing. Each name refers to the same lock
   * as `lock(name)`. A waiting call reserves its free locks. It lets other waiters use them once
   * one holder has blocked it for about a second.
   */
  locks(names: readonly Name[], options?: LocksOptions): LocksHandle {
    return trackWrites(this, "locks", locks(this, names, options));
  }
  /** Returns a read-write lock, which allows many readers or one writer. */
  rwlock(name: Name, options?: RwLockOptions): RwLockHandle {
    return trackWrites(this, "rwlock", rwlock(this, name, options));
  }
  /** Returns a semaphore, which grants a limited number of permits in arrival order. */
  semaphore(name: Name, options: SemaphoreOptions): SemaphoreHandle {
    return trackWrites(this, "semaphore", semaphore(this, name, options));
  }
  /** Returns an election, which has at most one leader at a time. */
  election(name: Name, options?: ElectionOptions): ElectionHandle {
    return trackWrites(this, "election", election(this, name, options));
  }
  /**
   * Describes every object called `name`, including its holders, its waiters and its stored state.
   */
  async explain<K extends Primitive = Primitive>(
    name: Name,
    options?: ExplainOptions<K>,
  ): Promise<readonly Explained<K>[]> {
    return await (await loadExplain()).explain(this, name, options);
  }
  /**
   * Explains the objects of this namespace, ordered by kind and name. It writes nothing, and is not
   * a snapshot. Cost: one round trip per kind, and one or two per object that you read.
   */
  async *list<K extends Primitive = Primitive>(
    options?: ListObjectsOptions<K>,
  ): AsyncGenerator<Listed<Explained<K>>, void> {
    yield* (await loadExplain()).listObjects(this, options);
  }
  /**
   * Finds the jobs, outbox messages, runs, idempotency keys, holds and locks of this namespace that have
   * exactly this id. A lock matches if the id is its name or the last part of it. The search returns no
   * payloads, writes nothing, and is not a snapshot.
   *
   * It searches up to 1,000 objects of each kind, and stops after half of `timeoutMs`. Check `skipped`
   * before you conclude that something does not exist. Throws INVALID unless `id` has 1 to 512 bytes.
   *
   * Cost: a few reads for each queue, outbox, saga, `once` and inventory, whatever their sizes, and
   * one read for up to 128 holders and waiters of locks.
   */
  async find(id: string, options?: CallOptions): Promise<FindResult> {
    return await (await loadExplain()).find(this, id, options);
  }
  /**
   * Returns a guard, which stores the highest fencing token that it has seen. It refuses stale
   * holders from any process. It has no options.
   */
  guard(name: Name, options?: Readonly<Record<string, never>>): GuardHandle {
    return trackWrites(this, "guard", storedGuard(this, name, options));
  }
  /** Returns a countdown latch, which releases all waiters when its count reaches zero. */
  latch(name: Name, options: LatchOptions): LatchHandle {
    return trackWrites(this, "latch", latch(this, name, options));
  }
  /** Returns a reusable barrier, which blocks each party until all parties have arrived. */
  barrier(name: Name, options: BarrierOptions): BarrierHandle {
    return barrier(this, name, options);
  }
  /** Returns a double barrier, which makes all parties start together and finish together. */
  doubleBarrier(name: Name, options: BarrierOptions): DoubleBarrierHandle {
    return doubleBarrier(this, name, options);
  }
  /**
   * Returns a waiting room, which admits visitors in arrival order. It limits both the admission
   * rate and the number of visitors inside.
   */
  waitingRoom(name: Name, options: WaitingRoomOptions): WaitingRoomHandle {
    return trackWrites(this, "waitingRoom", waitingRoom(this, name, options));
  }
  /**
   * Returns a dispatcher, which offers a job to one candidate at a time until one accepts. `T` is
   * the payload type.
   */
  dispatch<T = unknown>(name: Name, options?: DispatchOptions): DispatchHandle<T> {
    return trackWrites(this, "dispatch", dispatch(this, name, options));
  }
  /** Direct access to keys and values: `get`, `put`, `delete`, `range` and `watch`. */
  get kv(): Kv {
    return trackWrites(this, "kv", kv(this));
  }
  /**
   * Reads and writes several keys of `kv` in one serializable step. Calls `work` again after a
   * conflict, so `work` must have no other effects.
   *
   * If `work` throws, nothing is written and its error is rethrown. Throws CONTENTION if every
   * attempt had a conflict, TOO_MANY_OPERATIONS if a transaction that writes has read or written
   * over 96 keys, and TOO_LARGE if it writes more than 1.5 MiB (all definite).
   *
   * Cost of an attempt: one round trip per read, and one round trip and flush if it writes.
   */
  transact<T>(
    work: (tx: Transaction) => T | Promise<T>,
    options?: TransactOptions,
  ): Promise<Transacted<T>> {
    const on = { layer: this.commitment, object: "transact" };
    return finishBeforeClose(on, transact(this, work, options));
  }
  /**
   * Returns a coordinator of two-phase commit, which changes several databases or services, all or
   * none. You can omit `options` if you only inspect its transactions.
   */
  twoPhase<P extends Participants>(name: Name, options?: TwoPhaseOptions<P>): TwoPhaseHandle<P> {
    return trackWrites(this, "twoPhase", twoPhase(this, name, options));
  }
  /**
   * Returns a handle that runs work once per idempotency key. Repeated calls get the stored result.
   */
  once(name: Name, options: OnceOptions): OnceHandle {
    return trackWrites(this, "once", once(this, name, options));
  }
  /**
   * Returns an outbox, which sends each published message at least once. You can publish inside
   * your SQL transaction.
   */
  outbox<In, Out>(definition: OutboxDefinition<In, Out>): OutboxHandle<In, Out>;
  outbox<In, Out = In>(
    name: Name,
    options: OutboxOptions<Out> & {
      /** The schema of the payload, from any library that implements Standard Schema. */
      readonly payload: StandardSchema<In, Out>;
    },
  ): OutboxHandle<In, Out>;
  outbox<T = unknown>(name: Name, options?: OutboxOptions<JsonOf<T>>): OutboxHandle<T, JsonOf<T>>;
  outbox(given: OutboxDefinition | Name, options?: OutboxOptions<unknown>): OutboxHandle {
    return trackWrites(this, "outbox", outbox(this, given as Name, options));
  }
  /** Returns an inbox, which applies each message once, inside your database transaction. */
  inbox(name: Name, options?: InboxOptions): InboxHandle {
    return trackWrites(this, "inbox", inbox(this, name, options));
  }
  /** Returns a saga, which runs steps in other systems and undoes them if a run cannot finish. */
  saga<In, Out, S extends NamedSchemas, Results extends NamedSchemas>(
    definition: SagaDefinition<In, Out, S, Results>,
  ): SagaHandle<In, Out, S, Results>;
  saga<In, Out, S extends NamedSchemas, Results extends NamedSchemas>(
    name: Name,
    options: SagaOptions<NoInfer<Out>> &
      SagaSchemas<In, Out, S, Results> &
      HasSchema<"input" | "signals" | "results">,
  ): SagaHandle<In, Out, S, Results>;
  saga<T = unknown, Results = unknown, Signals = unknown>(
    name: Name,
    options?: SagaOptionsFor<T, Results, Signals>,
  ): SagaHandle<T, JsonOf<T>, SchemasOf<Signals>, SchemasOf<Results>>;
  saga(given: SagaDefinition | Name, options?: SagaOptions): SagaHandle {
    return trackWrites(this, "saga", saga(this, given, options));
  }
  /** Returns a guard for a receiver of saga steps. It refuses a step that arrives after its compensation. */
  sagaGuard<T = unknown>(name: Name, options: SagaGuardOptions): SagaGuardHandle<T> {
    return trackWrites(this, "sagaGuard", sagaGuard(this, name, options));
  }
  /** Returns an exact counter that all processes share, with optional bounds. */
  counter(name: Name, options?: CounterOptions): CounterHandle {
    return trackWrites(this, "counter", counter(this, name, options));
  }
  /** Returns a job that aggregates a topic by key and time. To run it, pass its definition. */
  windows<Value, T>(job: WindowsDefinition<Value, T> | Name): WindowsHandle;
  windows<T>(name: Name, options: WindowsOptions<T, AggregatesByName<T>>): WindowsHandle;
  windows(given: unknown, options?: unknown): WindowsHandle {
    return trackWrites(this, "windows", windows(this, given as Name, options as never));
  }
  /** Returns a config: a JSON document with compare-and-set, a history and a live value. */
  config<In, Out>(definition: ConfigDefinition<In, Out>): ConfigHandle<In, Out>;
  config<In, Out = In>(name: Name, options: OptionsWithSchema<In, Out>): ConfigHandle<In, Out>;
  config<T>(name: Name, options: { readonly default: T }): ConfigHandle<T, JsonOf<T>>;
  config(name: Name): ConfigHandle;
  config(given: ConfigDefinition | Name, options?: ConfigOptions<unknown>): ConfigHandle {
    return trackWrites(this, "config", config(this, given as Name, options));
  }
  /** Returns a registry: the live instances of a service, with their metadata and health. */
  registry<In, Out>(definition: RegistryDefinition<In, Out>): RegistryHandle<In, Out>;
  registry<In, Out = In>(
    name: Name,
    options: {
      /** A Standard Schema for the members' metadata. To accept any JSON, pass no options. */
      readonly meta: StandardSchema<In, Out>;
    },
  ): RegistryHandle<In, Out>;
  registry<T = unknown>(name: Name): RegistryHandle<T, JsonOf<T>>;
  registry(given: RegistryDefinition | Name, options?: RegistryOptions): RegistryHandle {
    return trackWrites(this, "registry", registry(this, given as Name, options));
  }
  /**
   * Returns a sequence without gaps, which issues each number to one key. `T` is the type of the
   * data that is stored with a number.
   */
  sequence<T = unknown>(name: Name, options?: SequenceOptions): SequenceHandle<T> {
    return trackWrites(this, "sequence", sequence(this, name, options));
  }
  /** Returns a fast sequence of unique numbers. It has gaps, because processes reserve blocks. */
  blockSequence(name: Name, options?: BlockSequenceOptions): BlockSequenceHandle {
    return trackWrites(this, "blockSequence", blockSequence(this, name, options));
  }
  /** Returns a source of unique 64-bit ids that sort by time. It leases its machine id. */
  snowflake(name: Name, options?: SnowflakeOptions): SnowflakeHandle {
    return trackWrites(this, "snowflake", leasedSnowflake(this, name, options));
  }
  /** Returns a rate limit that all processes share. */
  limit(name: Name, options: LimitOptions): LimitHandle {
    return trackWrites(this, "limit", limit(this, name, options));
  }
  /**
   * Returns a schedule, which runs work at planned times. One process executes each run. You can
   * omit `options` if you only inspect or manage an existing schedule.
   */
  schedule(name: Name, options?: ScheduleOptions): ScheduleHandle {
    return trackWrites(this, "schedule", schedule(this, name, options));
  }
  /** Returns a group, whose members share partitions. Each partition has at most one owner. */
  group(given: GroupDefinition | Name, options?: GroupOptions): GroupHandle {
    return trackWrites(this, "group", group(this, given, options));
  }
  /**
   * Returns a shard map, which divides keys into ranges with one owner each. You can omit `options`
   * if the map exists.
   */
  shards(definition: ShardsDefinition): ShardsHandle;
  shards(name: Name, options?: ShardsOptions): ShardsHandle;
  shards(given: ShardsDefinition | Name, options?: ShardsOptions): ShardsHandle {
    return trackWrites(this, "shards", shards(this, given, options));
  }
  /**
   * Returns an inventory of units, such as seats or tickets. A unit can be held until a deadline
   * and is sold only once.
   */
  inventory(definition: InventoryDefinition): InventoryHandle;
  inventory(name: Name, options?: InventoryOptions): InventoryHandle;
  inventory(given: InventoryDefinition | Name, options?: InventoryOptions): InventoryHandle {
    return trackWrites(this, "inventory", inventory(this, given as Name, options));
  }
  /** Returns a topic: a log of events, ordered within partitions, that many readers can replay. */
  topic<In, Out>(definition: TopicDefinition<In, Out>): TopicHandle<In, Out>;
  topic<In, Out = In>(
    name: Name,
    options: TopicOptions<Out> & {
      /** The schema of the payload, from any library that implements Standard Schema. */
      readonly payload: StandardSchema<In, Out>;
    },
  ): TopicHandle<In, Out>;
  topic<T = unknown>(name: Name, options?: TopicOptions<JsonOf<T>>): TopicHandle<T, JsonOf<T>>;
  topic(given: TopicDefinition | Name, options?: TopicOptions<unknown>): TopicHandle {
    return trackWrites(this, "topic", topic(this, given as Name, options));
  }
  /** Returns a document: an ordered log of binary updates with a snapshot, for editing together. */
  document(name: Name): DocumentHandle {
    return trackWrites(this, "document", document(this, name));
  }
  /** Returns a job queue. Any process can add jobs, and workers run each job at least once. */
  queue<In, Out, ResultIn, ResultOut>(
    definition: QueueDefinition<In, Out, ResultIn, ResultOut>,
  ): QueueHandle<In, Out, ResultIn, ResultOut>;
  queue<In, Out, ResultIn, ResultOut>(
    name: Name,
    options: QueueOptions<NoInfer<Out>> &
      QueueSchemas<In, Out, ResultIn, ResultOut> &
      HasSchema<"payload" | "result">,
  ): QueueHandle<In, Out, ResultIn, ResultOut>;
  queue<T = unknown, Result = unknown>(
    name: Name,
    options?: QueueOptionsFor<T, Result>,
  ): QueueHandle<T, JsonOf<T>, Result, JsonOf<Result>>;
  queue(given: QueueDefinition | Name, options?: QueueOptions<unknown>): QueueHandle {
    return trackWrites(this, "queue", queue(this, given, options));
  }
  /**
   * Returns the primitives under a separate key prefix. The namespace shares this connection and
   * its session. Objects of different namespaces are independent, even if they have the same name. So a
   * worker gets only the jobs of its own namespace. Namespaces can be nested.
   *
   * A namespace alone restricts nobody: code with the connection's credentials can open any namespace
   * that those allow. Throws INVALID (definite) for an invalid name.
   *
   * Cost: no I/O.
   */
  namespace(name: Name): Primitives {
    const { prefix } = this.commitment;
    const nested = (prefix + prefixOf(NAMESPACES, nameText(name, "namespace"))) as Bytes;
    return new Primitives({ ...this.commitment, prefix: nested });
  }
}

export class Quorate extends Primitives implements AsyncDisposable {
  readonly #layer: OwnedLayer;
  readonly #keyspace: Keyspace;
  #closed: Promise<void> | undefined;

  /** @internal */
  constructor(keyspace: Keyspace, options: LayerOptions) {
    const layer = commitmentLayer(keyspace, options);
    super(layer);
    this.#layer = layer;
    this.#keyspace = keyspace;
  }

  /**
   * Yields the current state and then each change, until the connection is closed or `signal`
   * aborts.
   */
  states(options?: {
    readonly signal?: AbortSignal | undefined;
  }): AsyncGenerator<ConnectionState, void> {
    requireKnownOptions("connection", options ?? {}, { signal: true });
    return states(this.#keyspace, (listener) => this.#layer.onLost(listener), options?.signal);
  }

  /**
   * Closes the connection. First it stops all workers, and aborts the signals of locks, leaders and
   * groups with SHUTDOWN. Running jobs, steps, events and the work of `once` get `drainMs` to finish,
   * and can still make any call.
   *
   * Then it aborts their signals too, and ends the calls that wait, such as `acquire` and `result`.
   * It waits for all callbacks, and for every earlier call that writes, such as `add` and `publish`.
   * That ends 25 s after the call, or 2 s after the aborts if that is later. Finally it releases all
   * holds and disconnects.
   *
   * Do not await `close` inside a callback, because it would wait for itself.
   *
   * It waits neither for reads nor for later calls, so those can fail with CLOSED. Once it has
   * returned, every call does. The message includes `because`, which defaults to the source location
   * of this call.
   *
   * Idempotent. Rejects only if the backend reports an error about its data directory.
   */
  close(
    options: {
      readonly because?: string | undefined;
      /** How long running handlers may finish before their signals abort, in ms. Default: 25,000. */
      readonly drainMs?: number | undefined;
    } = {},
  ): Promise<void> {
    requireKnownOptions("connection", options, { because: true, drainMs: true });
    if (options.drainMs !== undefined) requireDrainMs("connection", options.drainMs);
    this.#closed ??= this.#layer
      .close(options.because ?? callSite(), options.drainMs)
      .finally(() => this.#keyspace.close());
    return this.#closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close({ because: callSite() });
  }
}

/** Returns the stack frame of the code that called `close` or disposed of the connection. */
function callSite(): string | undefined {
  const [, , , caller] = new Error("where").stack?.split("\n") ?? [];
  return caller?.trim();
}
