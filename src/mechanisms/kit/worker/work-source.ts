/**
 * What a primitive provides to the worker loop in `worker-loop.ts`: where work comes from, and how its
 * outcomes are stored. `T` is a claimed piece of work, `J` is the handler's argument, and `D` is the
 * data that a successful attempt stores.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Traceable } from "../object/diagnostics.ts";
import type { Outcome } from "./outcome.ts";

/** One claim on a piece of work. */
export interface Task extends Traceable {
  /** Identifies the work. It is the same for all claims on that work, and for no other work. */
  readonly key: string;
  /** Names the work in messages, such as `job #17`. */
  readonly label: string;
  readonly attempt: number;
  /** The number of the last attempt. A failure of that attempt is final. */
  readonly lastAttempt: number;
  /** True if the work is retried even after that failure, until it succeeds or an operator ends it. */
  readonly mustFinish?: boolean | undefined;
  /** True if a failure is never final, because the parts of the work then run one at a time. */
  readonly isBatch?: boolean | undefined;
  /** The number of earlier claims that were lost. */
  readonly lost?: number | undefined;
  /** How often the work has snoozed. */
  readonly snoozes?: number | undefined;
  /** How often an operator's retry has reset `attempt` and `lost`. */
  readonly resets?: number | undefined;
  /** True if the work fails for good when this claim is lost too. */
  readonly isLastClaim: boolean;
  readonly timeoutMs?: number | undefined;
  /** The task runs alone for this long. A source gives such a task to no busy worker. */
  readonly aloneMs?: number | undefined;
  /** True if a rate limit or an ordering counts the claim as the start, so the task cannot wait. */
  readonly claimIsStart?: boolean | undefined;
  /** When the work was added or planned, by the backend's clock. */
  readonly addedAt?: number | undefined;
  /** Further fields for the log lines about this work. */
  readonly fields?: object | undefined;
}

/** Work that has failed for good. The backend keeps this until a turn has its id in `told`. */
export interface StoredFailure<T> {
  readonly id: string;
  readonly task: T;
  readonly error: string;
  /** False if `prepare` cannot build the handler's argument from `task`. */
  readonly hasPayload: boolean;
}

export interface TurnRequest<T, D> {
  /** The outcomes to store. They are sent again until a turn succeeds. */
  readonly reports: readonly { readonly task: T; readonly outcome: Outcome<D> }[];
  /** What `onProgress` has received last for some tasks. It must be stored before `reports`. */
  readonly progress: readonly object[];
  /** Returns all tasks that the worker believes it holds, including those in `reports`. */
  readonly held: () => readonly T[];
  /** The ids of the stored failures that `onError` or the logger has handled. */
  readonly told: readonly string[];
  /** True if the worker takes stored failures other than those that `reports` cause. */
  readonly wantsFailures: boolean;
  /** The number of tasks that the worker can start. */
  readonly want: number;
  /** True if the worker should leave a share of the waiting work to idle workers. */
  readonly sharesBursts: boolean;
  /** The age of the newest attempt outside `reports`, if any. Undefined after a stop. */
  readonly busyMs: number | undefined;
  /** True if the worker gives back every task that it gets, so that it needs no payloads. */
  readonly isStopped: boolean;
  /** True if the worker is stopping and holds nothing. */
  readonly leaves: boolean;
  /** The timeout of each request, in ms. */
  readonly timeoutMs: number;
}

export type TurnReply<T> =
  /** The outcomes are stored, and all claims are renewed. */
  | {
      readonly is: "ok";
      readonly tasks: readonly T[];
      readonly failures?: readonly StoredFailure<T>[] | undefined;
      /** When to ask for work again if nothing wakes the worker, in ms. */
      readonly pollInMs: number;
      /** The result of `IdleWorkers.add`, if the turn has marked the worker as idle. */
      readonly idleSince?: number | undefined;
      /** Selects the tasks that must be given back unless they have started. */
      readonly isPaused?: ((task: T) => boolean) | undefined;
      /** True if the worker gets no more tasks until its own have ended. A batch cannot fill then. */
      readonly mustDrain?: boolean | undefined;
      /** True if there will never be more work. */
      readonly isFinished?: boolean | undefined;
    }
  /** The backend has ended the worker's claims. No outcome was stored. */
  | { readonly is: "lost" };

/** What a source can tell its worker at any time. */
export interface WorkerEvents<T = Task> {
  /** Asks for a turn, because there may be work. */
  poll(): void;
  /** Asks for a turn, because the source has something to send. */
  flush(): void;
  /** Aborts the handlers of the matching tasks. */
  cancel(matches: (task: T) => boolean, reason: string): void;
}

/** The handler's argument, and a function that converts the handler's result. */
export interface Prepared<J, D> {
  readonly argument: J;
  /** Returns the data to store. Throws `unstorableResult` if there is no way to store it. */
  readonly dataOf?: ((result: unknown) => Promise<D | undefined>) | undefined;
  /** True if a handler's result counts although it has seen its cancellation. A compensation needs it. */
  readonly keepsResultIfCancelled?: boolean | undefined;
  /** Resolves when the data may be stored. Never rejects, and has no time limit. */
  readonly beforeReport?: (() => Promise<void> | undefined) | undefined;
  /** Called when the attempt continues under a new claim. `task` comes from the same source. */
  onReclaim?(task: Task): void;
}

export interface WorkSource<T extends Task, J, D> {
  /** How long a claim lasts. A turn may change this, but must not shorten an existing claim. */
  readonly claimMs: number;
  /** Stores outcomes, renews claims and claims new work. The worker takes one turn at a time. */
  turn(request: TurnRequest<T, D>): Promise<TurnReply<T>>;
  /** Renews the claims for `claimMs`, also while a turn is in flight. Returns false if they have ended. */
  renew(timeoutMs: number): Promise<boolean>;
  /** Returns the reason if the source already knows that a task is cancelled. Later it calls `cancel`. */
  whyCancelled?(task: T): string | undefined;
  /** The start of this worker's keys in `IdleWorkers`. When one is deleted, it takes a turn. */
  readonly idleKey?: Bytes | undefined;
  /** Each function watches the backend until `signal` aborts. It is restarted if it throws. */
  readonly watches: readonly ((signal: AbortSignal) => Promise<void>)[];
  /** Returns a problem, as a full sentence, if this worker cannot read or run the task. */
  prepare(
    task: T,
    signal: () => AbortSignal,
    onProgress: (progress: object) => void,
  ): Promise<Prepared<J, D> | { readonly problem: string }>;
}
