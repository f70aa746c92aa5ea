/** The types of the list of a saga's steps, and of the arguments of their functions. */
import type { JsonOf } from "../../../contract/json-data.ts";
import type { RetryOptions } from "../../../contract/retry-options.ts";
import type { Name } from "../../kit/values/name.ts";
import type { InputOf, OutputOf } from "../../kit/values/standard-schema.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import type { Delay, Instant } from "../../kit/values/when.ts";
import type { NamedSchemas, SagaDefinition } from "./definition.ts";
import type { RunCause, StepAction } from "./layout.ts";
import type { QueueDefinition } from "../../assignment/queue/definition.ts";
import type { JobOptions } from "../../assignment/queue/producer.ts";
import type { Rate } from "../../kit/values/rate.ts";

/** The argument of a step's functions. `R` has the results of the earlier steps, by name. */
export interface StepContext<I = unknown, R = Readonly<Record<string, unknown>>> {
  /** The id of the run. */
  readonly id: string;
  readonly step: string;
  /** It is "end" only in the function of `onEnd`. */
  readonly action: StepAction | "end";
  readonly input: I;
  readonly results: R;
  /**
   * The idempotency key of this step, round or item. It is the same for all attempts and for the
   * compensation. Pass it to the receiver.
   */
  readonly key: string;
  /** The position of the item in an `each` step, from 0. */
  readonly index?: number | undefined;
  /** The number of the round in a `repeat` step, from 1. */
  readonly round?: number | undefined;
  /** The run's tenant, if it has one. */
  readonly tenant?: string | undefined;
  /** The attempt number, starting at 1. It also increases after a lost claim. */
  readonly attempt: number;
  /** How often this step, round or item has snoozed. */
  readonly snoozes: number;
  /** A fencing token. It grows with each attempt, and from a step to its compensation. */
  readonly token: FencingToken;
  /**
   * Aborts if the run compensates (CANCELLED), the attempt times out (TIMEOUT), its claim is lost
   * (LOST) or the worker shuts down (SHUTDOWN). Cancelling a run never aborts a compensation. A step
   * that has seen another abort than CANCELLED has not succeeded, even if it returns.
   */
  readonly signal: AbortSignal;
  /** Reports the progress of this attempt to `get` and `follow`. Throws INVALID unless `value` is JSON data of up to 64 KiB. */
  readonly progress: (value: unknown) => void;
}

/** The argument of the function of `onEnd`. Its `key` differs for each `state`. */
export interface EndContext<I = unknown> extends Pick<
  StepContext<I>,
  "id" | "input" | "key" | "tenant" | "attempt" | "snoozes" | "token" | "signal"
> {
  /** "deleted": an operator has deleted the run while it needed attention. */
  readonly state: "done" | "compensated" | "deleted";
  /** Absent unless the run had begun to compensate. */
  readonly cause?: RunCause | undefined;
}

/**
 * All items in a worker share `input` and `results`, so these are frozen. A schema may supply an
 * instance of a class, or an object of the application. That is shared but not frozen: do not change it.
 */
export interface ItemContext<I, R, Item> extends StepContext<I, R> {
  readonly item: Item;
  readonly index: number;
}

/** The rounds in a worker share the results of `each` and `child` steps, so these are frozen. */
export interface RoundContext<I, R, T> extends StepContext<I, R> {
  /** The result of the round before. Undefined in the first round. */
  readonly previous: JsonOf<T> | undefined;
  readonly round: number;
}

type Computed<Context, T> = (context: Context) => T | PromiseLike<T>;
type Given<I, R, T> = Computed<StepContext<I, R>, T>;
type Undo<Context, T> = Computed<
  Context & { readonly result: NoInfer<JsonOf<T>> | undefined; readonly cause: RunCause },
  unknown
>;

export interface Conditional<I, R> {
  /** The step is skipped unless this returns true. The decision is stored, in one round trip. */
  readonly when?: Given<I, R, boolean> | undefined;
  /** If true, new runs leave the step out, and older runs still find its code. Default: false. */
  readonly retired?: boolean | undefined;
}

interface Attempted<I, R> extends Conditional<I, R> {
  /** The retry policy of `run`. Default: for each field, that of the saga's definition. */
  readonly retry?: RetryOptions | undefined;
  /** The timeout of one attempt, also of the compensation. Default: that of the definition. */
  readonly timeoutMs?: number | undefined;
  /**
   * The maximum rate at which `run` starts, in all runs and processes together. Waiting for it holds
   * no handler and does not count against `timeoutMs`. Tenants take turns. Default: no limit.
   */
  readonly rate?: Rate | undefined;
}

interface Capped {
  /** The maximum number of calls of `run` at once, in all runs and processes together. It waits as `rate` does. Default: no limit. */
  readonly concurrency?: number | undefined;
}

export interface PivotOptions<I, R, T> extends Attempted<I, R>, Capped {
  /** Runs at least once. Its result is stored as JSON. If it throws, it is retried. */
  readonly run: Given<I, R, T>;
}

export interface StepOptions<I, R, T> extends PivotOptions<I, R, T> {
  /**
   * Undoes the step. It runs at least once if `run` may have begun, even if `run` threw or timed
   * out. `result` is then undefined, and the step may have had no effect, so undo by `key`. `cause` says why.
   */
  readonly compensate?: Undo<StepContext<I, R>, T> | undefined;
}

type AfterRound<I, R, T, V> = Computed<
  StepContext<I, R> & { readonly round: number; readonly result: NoInfer<T> },
  V
>;

export interface RepeatOptions<I, R, T, Previous = T> extends Attempted<I, R>, Capped {
  /** Runs one round, at least once. Each round has its own `key` and attempts. */
  readonly run: Computed<RoundContext<I, R, Previous>, T>;
  /** Returns true if the round that has just run is the last. It is part of that round's attempt. */
  readonly until: AfterRound<I, R, T, boolean>;
  /** The pause before the next round, in ms. It holds no worker. Default: 0. */
  readonly delayMs?: number | AfterRound<I, R, T, number> | undefined;
  /**
   * Undoes all rounds. `key` and `round` are those of the last round that may have begun, and `keys`
   * yields the key of each round, newest first. `result` is the latest that was stored.
   */
  readonly compensate?:
    | Undo<StepContext<I, R> & { readonly round: number; readonly keys: Iterable<string> }, T>
    | undefined;
}

type OnFailure = "fail-step" | "collect";

interface Listing<I, R, Item, F> extends Conditional<I, R> {
  /** Returns the list, which is stored once: up to 100,000 items, 1 MB in all and 64 KiB each. */
  readonly items: Given<I, R, readonly Item[]>;
  /** How many items of one run, or their compensations, are in progress at once. Up to 1,000. Default: 16. */
  readonly concurrency?: number | undefined;
  /**
   * What happens when an item fails for good. With "collect", the other items continue, and each
   * result is an `ItemOutcome`. Default: "fail-step".
   */
  readonly onFailure?: F | undefined;
}

export interface EachOptions<I, R, Item, T, F = OnFailure>
  extends Listing<I, R, Item, F>, Attempted<I, R> {
  /** The maximum number of calls of `run` at once, in all runs and processes together. Default: no limit. */
  readonly totalConcurrency?: number | undefined;
  /** Runs one item, at least once. Each item has its own `key`, attempts and result. */
  readonly run: Computed<ItemContext<I, R, NoInfer<JsonOf<Item>>>, T>;
  /** Undoes one item. It runs for each item that may have begun, as the compensation of a step does. */
  readonly compensate?: Undo<ItemContext<I, R, NoInfer<JsonOf<Item>>>, T> | undefined;
}

export interface ChildRunOptions<
  I,
  R,
  In,
  Results extends NamedSchemas,
  Context = StepContext<I, R>,
> extends Conditional<I, R> {
  /** The definition of the child's saga. That saga needs workers of its own. */
  readonly saga: SagaDefinition<In, unknown, NamedSchemas, Results>;
  /** Returns the child's input. If the child's schema refuses it, the step fails without a retry. */
  readonly input: Computed<Context, NoInfer<In>>;
}

export interface EachChildOptions<I, R, Item, In, Results extends NamedSchemas, F = OnFailure>
  extends
    Listing<I, R, Item, F>,
    ChildRunOptions<I, R, In, Results, ItemContext<I, R, NoInfer<JsonOf<Item>>>> {}

export interface JobStepOptions<I, R, In, Result> extends Conditional<I, R> {
  /** The queue, as a definition or a name. Its policy decides the attempts and timeouts of the job. */
  readonly queue:
    | Pick<QueueDefinition<In, unknown, Result, unknown>, "kind" | "name" | "payload" | "result">
    | Name;
  /** Returns the job's payload. If the queue's schema refuses it, the step fails without a retry. */
  readonly payload: Given<I, R, NoInfer<In>>;
  /** Returns further options of the job, such as `tenant` or `startWithinMs`. Default: none. */
  readonly options?: Given<I, R, Omit<JobOptions, "children">> | undefined;
  /** Undoes the job, as the compensation of a step does. It runs after the job has ended. */
  readonly compensate?: Undo<StepContext<I, R>, Result> | undefined;
}

/** The result of an item whose step collects failures. */
export type ItemOutcome<T> =
  | { readonly ok: true; readonly result: T }
  | { readonly ok: false; readonly error: string };

/** A JSON list cannot hold `undefined`. */
type OrNull<T> = T extends undefined | void ? null : T;
type Outcomes<T, F> = (F extends "collect" ? ItemOutcome<OrNull<T>> : OrNull<T>)[];
type StoredResults<Results> = { readonly [N in keyof Results]: JsonOf<InputOf<Results[N]>> };

export interface SignalOptions<I, R> extends Conditional<I, R> {
  /**
   * After this many ms without the signal, the run continues, and the result is undefined. Default:
   * no limit.
   */
  readonly waitMs?: number | undefined;
  /** After this many ms without the signal, the step fails. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

export interface SagaLockOptions<I, R> extends Conditional<I, R> {
  /** Returns the names of up to 4 locks, such as `[["accounts", input.from]]`. */
  readonly names: Given<I, R, readonly Name[]>;
  /**
   * After this many ms without all locks, the step fails. Default: no limit. A child run whose
   * ancestor holds a lock fails by default once the same run has kept it waiting for 60 s.
   */
  readonly timeoutMs?: number | undefined;
}

export interface SleepOptions<I, R> extends Conditional<I, R> {
  /**
   * When the pause ends. Give one of `at` and `delayMs`, as a value or as a function of the run.
   */
  readonly at?: Instant | Given<I, R, Instant> | undefined;
  /** How long to pause, in ms. Give one of `at` and `delayMs`. */
  readonly delayMs?: Delay | Given<I, R, Delay> | undefined;
}

type With<R, N extends string, T> = R & { readonly [K in N]: T };
type Always = { readonly when?: undefined; readonly retired?: false | undefined };
/**
 * What the definition requires the step `N` to return. The last branch accepts every value. With
 * `unknown` there, the compiler would widen a returned `"a"` to `string` before it knows `N`.
 */
type Returns<Results, N> = [N] extends [keyof Results]
  ? { [K in keyof Results]: InputOf<Results[K]> }[N]
  : {} | null | undefined | void;
type Declared<I, R, Results> = {
  readonly [N in keyof Results as string extends N ? never : N]?: {
    readonly run: Given<I, R, InputOf<Results[N]>>;
  };
};
/** A `Response`, or the result of a query of pg. */
type NotJson = { arrayBuffer(): unknown } | { rowCount: unknown; oid: unknown; fields: unknown };
type Marked<Mark> = { readonly arrayBuffer?: Mark; readonly oid?: Mark };
/** Refuses the usual results that are not JSON. `Mark` stays unknown for a generic result, which therefore compiles. */
type Storable<Context, T, Mark> = {
  readonly run: Computed<Context, Marked<Mark>> | ((context: Context) => void);
} & (unknown extends Mark
  ? object
  : [Extract<T, NotJson>] extends [never]
    ? object
    : { readonly "A step's result is stored as JSON. Return the data, or nothing": never });
type Stage<I, R, T, More = unknown> = { readonly [N in keyof T]: StepOptions<I, R, T[N]> & More };

/** The results that a list of steps must have, so that it fits the definition. */
export type RequiredResults<Results> = string extends keyof Results
  ? unknown
  : StoredResults<Results>;

/**
 * The steps of a saga, in order. Each method returns a longer list, and throws INVALID for invalid
 * arguments. A saga has up to 64 steps with different names. A run keeps the names that it began
 * with, and calls the functions that its worker has for them.
 */
export interface Steps<
  I,
  R = object,
  S extends NamedSchemas = NamedSchemas,
  Results extends NamedSchemas = NamedSchemas,
> {
  /** @internal Never set. It lets the compiler find a declared result that no step gives. */
  readonly "~results"?: R;
  /** Adds a step. If it fails for good before the pivot, the run is compensated. */
  step<N extends string, T extends Returns<Results, N>, Mark = unknown>(
    name: N,
    options: StepOptions<I, R, T> & Storable<StepContext<I, R>, T, Mark> & Always,
  ): Steps<I, With<R, N, JsonOf<T>>, S, Results>;
  step<N extends string, T extends Returns<Results, N>, Mark = unknown>(
    name: N,
    options: StepOptions<I, R, T> & Storable<StepContext<I, R>, T, Mark>,
  ): Steps<I, With<R, N, JsonOf<T> | undefined>, S, Results>;
  /**
   * Adds the step that cannot be undone. If its first attempt throws a `JobError` with
   * `retry: false`, the run is compensated. After any other failure the step may have had an
   * effect, so the run needs attention. It also needs attention if a later step fails for good.
   */
  pivot<N extends string, T extends Returns<Results, N>, Mark = unknown>(
    name: N,
    options: PivotOptions<I, R, T> & Storable<StepContext<I, R>, T, Mark> & Always,
  ): Steps<I, With<R, N, JsonOf<T>>, S, Results>;
  pivot<N extends string, T extends Returns<Results, N>, Mark = unknown>(
    name: N,
    options: PivotOptions<I, R, T> & Storable<StepContext<I, R>, T, Mark>,
  ): Steps<I, With<R, N, JsonOf<T> | undefined>, S, Results>;
  /** Adds up to 8 steps that run side by side. If one makes the run compensate, the others abort. */
  parallel<T>(
    steps: Stage<I, R, T, Always> & Declared<I, R, Results>,
  ): Steps<I, R & { [N in keyof T]: JsonOf<T[N]> }, S, Results>;
  parallel<T>(
    steps: Stage<I, R, T> & Declared<I, R, Results>,
  ): Steps<I, R & { [N in keyof T]: JsonOf<T[N]> | undefined }, S, Results>;
  /**
   * Adds a step that runs in rounds, without a bound. Only the latest result is stored. TypeScript cannot
   * infer `previous` from `run`, so declare the result in the definition, or write `repeat<"import", Page>`.
   */
  repeat<N extends string, T extends Returns<Results, N>, Previous = T>(
    name: N,
    options: RepeatOptions<I, R, T, Previous> & Always,
  ): Steps<I, With<R, N, JsonOf<T>>, S, Results>;
  repeat<N extends string, T extends Returns<Results, N>, Previous = T>(
    name: N,
    options: RepeatOptions<I, R, T, Previous>,
  ): Steps<I, With<R, N, JsonOf<T> | undefined>, S, Results>;
  /**
   * Adds a step that runs a function or a child run for each item of a list. Its result is a
   * list in the order of the items, of up to 8 MiB. An item without a result has `null`. After a final
   * failure, no further item begins.
   */
  each<N extends string, Item, In, Its extends NamedSchemas, F extends OnFailure = "fail-step">(
    name: N,
    options: EachChildOptions<I, R, Item, In, Its, F> & Always,
  ): Steps<I, With<R, N, Outcomes<StoredResults<Its>, F>>, S, Results>;
  each<N extends string, Item, In, Its extends NamedSchemas, F extends OnFailure = "fail-step">(
    name: N,
    options: EachChildOptions<I, R, Item, In, Its, F>,
  ): Steps<I, With<R, N, Outcomes<StoredResults<Its>, F> | undefined>, S, Results>;
  each<N extends string, Item, T, F extends OnFailure = "fail-step">(
    name: N,
    options: EachOptions<I, R, Item, T, F> & Always,
  ): Steps<I, With<R, N, Outcomes<JsonOf<T>, F>>, S, Results>;
  each<N extends string, Item, T, F extends OnFailure = "fail-step">(
    name: N,
    options: EachOptions<I, R, Item, T, F>,
  ): Steps<I, With<R, N, Outcomes<JsonOf<T>, F> | undefined>, S, Results>;
  /**
   * Starts a run of another saga exactly once, and waits for it without holding a worker. The step's
   * result has the child's results by name. If the child is compensated, the step fails. If this run
   * compensates, the child does too, even if it is done.
   */
  child<N extends string, In, Its extends NamedSchemas>(
    name: N,
    options: ChildRunOptions<I, R, In, Its> & Always,
  ): Steps<I, With<R, N, StoredResults<Its>>, S, Results>;
  child<N extends string, In, Its extends NamedSchemas>(
    name: N,
    options: ChildRunOptions<I, R, In, Its>,
  ): Steps<I, With<R, N, StoredResults<Its> | undefined>, S, Results>;
  /**
   * Adds a job to a queue exactly once, and waits for it without holding a worker. The step gets the
   * job's result. It fails if the job fails for good, expires or is cancelled. If the run compensates,
   * it cancels the job and waits for its end.
   */
  job<N extends string, In, Result>(
    name: N,
    options: JobStepOptions<I, R, In, Result> & Always,
  ): Steps<I, With<R, N, JsonOf<Result>>, S, Results>;
  job<N extends string, In, Result>(
    name: N,
    options: JobStepOptions<I, R, In, Result>,
  ): Steps<I, With<R, N, JsonOf<Result> | undefined>, S, Results>;
  /** Adds a pause, by the backend's clock. It holds no worker. */
  sleep(name: string, options: SleepOptions<I, R>): Steps<I, R, S, Results>;
  /** Waits for the signal with this name, without holding a worker. Its value is the result. */
  signal<N extends keyof S & string>(
    name: N,
    options?: SignalOptions<I, R> & Always & { readonly waitMs?: undefined },
  ): Steps<I, With<R, N, OutputOf<S[N]>>, S, Results>;
  signal<N extends keyof S & string>(
    name: N,
    options: SignalOptions<I, R>,
  ): Steps<I, With<R, N, OutputOf<S[N]> | undefined>, S, Results>;
  /**
   * Takes semantic locks, and holds them until the run is done or compensated. Runs of all sagas
   * share them, and get them in the order of asking. A saga has one such step, so runs cannot
   * deadlock, unless their children take locks too.
   */
  lock(name: string, options: SagaLockOptions<I, R>): Steps<I, R, S, Results>;
  /**
   * Sets the function that runs at least once after a run has ended, even if no step has begun. It is
   * retried as a compensation is, but changes nothing in the run. A child that is done and is
   * compensated later ends twice.
   */
  onEnd(hook: (context: EndContext<I>) => unknown): Steps<I, R, S, Results>;
}
