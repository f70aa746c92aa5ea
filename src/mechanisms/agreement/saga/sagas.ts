/**
 * The sagas that one request or deadline touches. No run changes the record of another.
 * Runs and fan-outs wake each other, and the one that is woken reads what it needs.
 *
 * Invariants:
 * - I1 A wake-up carries no data, so it is harmless if it comes late, twice or out of order.
 * - I2 The transaction runs each wake-up, or stores it as a deadline or as a job (`HandOver`).
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { Deadlines } from "../../assignment/queue/jobs.ts";
import * as is from "../../kit/records/schema.ts";
import { definitionId } from "../../kit/records/stored-policy.ts";
import { DEPTH_MAX, type ItemRef, type Run, runPart, type Target } from "./layout.ts";
import { Runs } from "./runs.ts";

/** `purge` deletes expired runs. With `nonce`, it deletes the items of that run instead. */
export const purgeSchema = is.shape({ prefix: is.prefix, nonce: is.optional(is.shortText) });

export interface SagaDeadlines extends Deadlines {
  readonly wake: Procedure<Target, void>;
  readonly purge: Procedure<is.Read<typeof purgeSchema>, void>;
}

/** What the ancestors of a child run mean for it. */
export interface Ancestry {
  /** True while an ancestor is open. The child is kept for that long. */
  readonly isOpen: boolean;
  /** True if an ancestor can still compensate and reach the child, without an operator. */
  readonly mayUndo: boolean;
}

/** Limits the wake-ups of one target, so that a large fan-out cannot fill a transaction alone. */
const REPEATS_MAX = 3;

export class Sagas {
  readonly tx: Tx;
  readonly deadlines: SagaDeadlines;
  /** Set in a worker's turn while the store refuses new data. */
  isFull = false;
  readonly #runs = new Map<string, Runs>();
  readonly #due = new Map<string, Target>();
  readonly #repeats = new Map<string, number>();
  #wakeUps: number;

  /** Up to `wakeUps` wake-ups run in this transaction. */
  constructor(tx: Tx, deadlines: SagaDeadlines, wakeUps: number) {
    [this.tx, this.deadlines, this.#wakeUps] = [tx, deadlines, wakeUps];
  }

  of(prefix: string): Runs {
    const known = this.#runs.get(prefix);
    if (known !== undefined) return known;
    const [[first], runs] = [this.#runs.values(), new Runs(this, prefix)];
    first?.jobs.share(runs.jobs);
    this.#runs.set(prefix, runs);
    return runs;
  }

  /** Returns undefined unless the caller has this access to the saga of `target`. */
  ifAllowed(access: "read" | "write", { prefix, id }: Target): Runs | undefined {
    return this.tx.may(access, (prefix + runPart(id)) as Bytes) ? this.of(prefix) : undefined;
  }

  /** With `isDeferred`, the wake-up is left to a deadline. */
  wake({ prefix, id, nonce, step, index }: Target, isDeferred = false): void {
    const target = { prefix, id, nonce, step, index };
    this.#due.set(JSON.stringify(target), target);
    if (isDeferred) this.#repeats.set(JSON.stringify(target), REPEATS_MAX);
  }

  /** Runs the wake-ups for which there is room. */
  drain(): void {
    for (const [key, target] of this.#due) {
      if (this.#wakeUps === 0) return;
      const [repeats, runs] = [this.#repeats.get(key) ?? 0, this.ifAllowed("write", target)];
      if (repeats === REPEATS_MAX || runs === undefined) continue;
      this.#wakeUps--;
      this.#repeats.set(key, repeats + 1);
      this.#due.delete(key);
      runs.resume(target);
    }
  }

  /** Ends a request to the saga with `prefix`. `isTight` is true if the caller cannot retry with a smaller transaction. */
  finish(prefix: string, isTight: boolean): void {
    this.drain();
    for (const [key, target] of this.#due)
      this.tx.setDeadline(
        this.tx.now,
        `${prefix}W${definitionId(key)}`,
        this.deadlines.wake,
        target,
      );
    for (const runs of this.#runs.values()) runs.fanOuts.store();
    this.of(prefix).jobs.finish(isTight);
  }

  /**
   * Returns the cause of an ancestor's compensation, if the child of the item `parent` must
   * compensate too. Each claim checks this, because a cancellation takes many transactions to reach
   * all descendants.
   */
  causeAbove(parent: ItemRef | undefined): string | undefined {
    for (let [at, depth] = [parent, 0]; at !== undefined && depth < DEPTH_MAX; depth++) {
      const record = this.ifAllowed("read", at)?.fanOuts.get(at)?.record;
      if (record?.cause !== undefined || record?.isPastPivot) return record.cause;
      at = record?.parent;
    }
    return undefined;
  }

  ancestryOf({ parent }: Run): Ancestry {
    let mayUndo = true;
    for (let [at, depth] = [parent, 0]; at !== undefined && depth < DEPTH_MAX; depth++) {
      const runs = this.ifAllowed("read", at);
      if (runs === undefined) return { isOpen: true, mayUndo };
      const run = runs.outlineOf(at.nonce) ?? runs.read(at.id);
      if (run?.nonce !== at.nonce) break;
      const pivot = run.steps.find(({ kind }) => kind === "pivot")?.state;
      if (run.cause ? run.state === "compensated" : pivot === "done" || pivot === "skipped")
        mayUndo = false;
      if (run.endedAt === undefined) return { isOpen: true, mayUndo };
      at = run.parent;
    }
    return { isOpen: false, mayUndo: false };
  }
}
