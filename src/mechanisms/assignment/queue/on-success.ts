/** Collects the changes that commit in the same transaction as a job's success. */
import { utf8 } from "../../../base/bytes.ts";
import { idle, sleep } from "../../../base/ports/clock.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { type Name, nameText } from "../../kit/values/name.ts";
import { relatedObject, type PrimitiveObject, waitForStaged } from "../../kit/object/object.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { unstorableResult } from "../../kit/worker/outcome.ts";
import { isTransient } from "../../kit/object/transient.ts";
import { definitionOf, QUEUE, type QueueDefinition } from "./definition.ts";
import { JOB_OPTIONS, type JobOptions, prepareJob } from "./producer.ts";
import { type Change, CHANGES_MAX } from "./reports.ts";

/**
 * Up to 8 changes that take effect exactly once, if and when the job succeeds. They are dropped if
 * the attempt fails, the job is cancelled, or another worker has claimed it.
 *
 * The methods do no I/O, and throw INVALID for invalid arguments or a ninth change. The job fails for
 * good if the handler catches that error and returns, or if the backend refuses the changes.
 *
 * Cost: the changes travel with the job's outcome. On PostgreSQL, that
 * first waits one round trip for the calls that transactions have committed to each queue of `add`.
 */
export interface OnSuccess {
  /** Writes a key of `q.kv`. */
  put(key: Name, value: string): void;
  /** Deletes a key of `q.kv`. */
  delete(key: Name): void;
  /** Adds a job to a queue. Resolves when its payload has been validated. */
  add<In, Out>(
    queue: QueueDefinition<In, Out> | Name,
    payload: NoInfer<In>,
    options?: Omit<JobOptions, "children">,
  ): Promise<void>;
}

const RETRY_MS = 250;

export class StagedChanges implements OnSuccess {
  readonly #on: PrimitiveObject;
  readonly #changes: (Change | Promise<Change>)[] = [];
  readonly #targets = new Map<string, PrimitiveObject>();
  /** Why the first refused change was not staged. */
  #refusal: string | undefined;
  #isFinished: boolean;

  constructor(on: PrimitiveObject, isFinished: boolean) {
    this.#on = on;
    this.#isFinished = isFinished;
  }

  put(key: Name, value: string): void {
    this.#stage(() => {
      if (typeof value !== "string") throw this.#on.invalidValue("value", value, "Give a string.");
      return { do: "write", key: utf8(nameText(key, "key")), value: utf8(value) };
    });
  }

  delete(key: Name): void {
    this.#stage(() => ({ do: "write", key: utf8(nameText(key, "key")) }));
  }

  async add<In, Out>(
    queue: QueueDefinition<In, Out> | Name,
    payload: In,
    options: Omit<JobOptions, "children"> = {},
  ): Promise<void> {
    await this.#stage(async () => {
      const definition = definitionOf(queue);
      const target = relatedObject(this.#on.layer, QUEUE, definition.name);
      requireKnownOptions(target.object, options, JOB_OPTIONS);
      const job = await prepareJob(target, definition, payload, options);
      this.#targets.set(target.prefix, target);
      return { do: "add", prefix: target.prefix, ...job };
    });
  }

  /** Returns all changes. A handler cannot succeed with only some of them. */
  async finish(): Promise<readonly Change[]> {
    this.#isFinished = true;
    if (this.#refusal !== undefined) throw unstorableResult(this.#refusal);
    const changes = this.#changes.map(async (each) => await each);
    return await Promise.all(changes).catch((error: unknown) => {
      throw unstorableResult(errorText(error));
    });
  }

  /**
   * Waits for the staged `tx` calls of each target queue, so that the added jobs cannot overtake
   * them. Retries during an outage.
   */
  async awaitCommitted(): Promise<void> {
    for (const target of this.#targets.values())
      while (await waitForStaged(target, {}, target.inSql).then(() => false, isTransient))
        await sleep(idle(this.#on.layer.clock), RETRY_MS);
  }

  #stage<C extends Change | Promise<Change>>(create: () => C): C {
    if (this.#isFinished)
      throw this.#on.invalid("onSuccess was used after the handler returned", "Use it earlier.");
    try {
      if (this.#changes.length >= CHANGES_MAX)
        throw this.#on.invalid(
          `onSuccess has more than ${CHANGES_MAX} changes`,
          "Add one job that makes the other changes.",
        );
      const change = create();
      this.#changes.push(change);
      return change;
    } catch (error) {
      this.#refusal ??= errorText(error);
      throw error;
    }
  }
}
