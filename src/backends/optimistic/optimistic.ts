/** Sets up a pump that commits optimistically, and holds what its queues share. */
import type { Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { CallOptions, Keyspace } from "../../contract/keyspace.ts";
import type { TxnRequest, TxnResponse } from "../../contract/requests.ts";
import type { EvaluationContext } from "./batch.ts";
import type { CallQueue } from "./call-queue.ts";
import { OptimisticCommitter } from "./committer.ts";
import { Fairness } from "./fairness.ts";
import { LeasedKeys } from "./leased-keys.ts";
import { Pump } from "./pump.ts";
import type { Read } from "./reads.ts";

/** Sends each request at once. In a send queue, it would wait behind the calls that need it. */
type Backend = Pick<Keyspace, "label" | "call">;

/**
 * Sends a commit. `deadline` returns the monotonic time after which it should not take effect. If
 * the backend drops it for that reason, it throws a definite TIMEOUT.
 */
type Commit = (
  request: TxnRequest,
  options: CallOptions,
  deadline: () => number,
) => Promise<TxnResponse>;

export interface OptimisticOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  /** Returns keyspace time, in ms since 1970. */
  readonly now: () => number | Promise<number>;
  /**
   * Returns the offset that is added to a revision to form a fencing token. Called only after `now`
   * has resolved. The default offset is 0.
   */
  readonly tokenBase?: (() => number) | undefined;
  /** Enables `fairness.ts`. */
  readonly isFair?: boolean;
  /** Default: the backend's `call`. */
  readonly commit?: Commit | undefined;
}

export class OptimisticClient {
  readonly pump: Pump;
  readonly backend: Backend;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly commit: Commit;
  readonly fairness: Fairness | undefined;
  readonly leasedKeys: LeasedKeys = new LeasedKeys();
  /** The queues whose first call is a deadline that keeps conflicting, with its reads. */
  readonly starvingDeadlines: Map<CallQueue, readonly Read[]> = new Map();
  readonly #options: OptimisticOptions;
  #latestNow = 0;

  constructor(backend: Backend, options: OptimisticOptions) {
    const { clock, entropy, isFair } = options;
    this.backend = backend;
    this.clock = clock;
    this.entropy = entropy;
    this.commit = options.commit ?? ((request, given) => backend.call(request, given));
    this.#options = options;
    if (isFair) this.fairness = new Fairness(backend, clock, entropy, () => this.#latestNow);
    this.pump = new Pump(
      clock,
      backend.label,
      (queue, pump) => new OptimisticCommitter(this, queue, pump),
    );
  }

  /** Returns what a procedure sees besides the keys. Its time never goes back. */
  async context(): Promise<EvaluationContext> {
    const now = await this.#options.now();
    this.#latestNow = Math.max(this.#latestNow, now);
    return { now: this.#latestNow, tokenBase: this.#options.tokenBase?.() ?? 0 };
  }
}
