/**
 * Passes the failures that the backend has stored to a worker's listener.
 *
 * Invariants:
 * - I1 The listener is called for a final failure only after the backend has stored the failure.
 * - I2 The backend keeps a failure until a worker confirms that its listener has handled it.
 */
import { idle, sleep } from "../../../base/ports/clock.ts";
import { Attempt, type AttemptContext } from "./attempt.ts";
import type { StoredFailure, Task } from "./work-source.ts";

/** If the listener hangs, the failure counts as handled after this time. */
const LISTENER_MS_MAX = 60_000;

export class FinalFailures<T extends Task, J, D> {
  readonly #context: AttemptContext<T, J, D>;
  readonly #flush: () => void;
  /** The ids of the failures that the listener is handling, and of those that it has handled. */
  readonly #telling = new Set<string>();
  readonly #told = new Set<string>();

  /** `flush` asks for a turn. */
  constructor(context: AttemptContext<T, J, D>, flush: () => void) {
    [this.#context, this.#flush] = [context, flush];
  }

  get size(): number {
    return this.#telling.size + this.#told.size;
  }

  /** Returns the ids that the next turn confirms. */
  told(limit: number): readonly string[] {
    return [...this.#told].slice(0, limit);
  }

  /** Handles the reply to a turn that confirmed `told` and reported the attempts in `sent`. */
  accept(
    told: readonly string[],
    sent: readonly Attempt<T, J, D>[],
    failures: readonly StoredFailure<T>[] = [],
  ): void {
    for (const id of told) this.#told.delete(id);
    if (this.#told.size > 0) this.#flush();
    for (const failure of failures) {
      const { key, attempt, resets } = failure.task;
      const own = sent.find(
        ({ task }) => task.key === key && task.attempt === attempt && task.resets === resets,
      );
      void this.#tell(failure, own ?? new Attempt(this.#context, failure.task));
    }
    for (const attempt of sent) attempt.tellUnconfirmed();
  }

  async #tell(failure: StoredFailure<T>, attempt: Attempt<T, J, D>): Promise<void> {
    this.#telling.add(failure.id);
    const ended = new AbortController();
    void attempt.tellFinal(failure).then(() => ended.abort());
    await sleep(idle(this.#context.on.layer.clock), LISTENER_MS_MAX, ended.signal);
    this.#telling.delete(failure.id);
    this.#told.add(failure.id);
    this.#flush();
  }
}
