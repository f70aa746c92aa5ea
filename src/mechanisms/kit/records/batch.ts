/**
 * Declares procedures that take a list of steps. Each caller contributes one step, and the send
 * queue combines the steps of concurrent calls, so that they share a round trip and a flush.
 *
 * Invariants:
 * - I1 Steps run in their order.
 * - I2 A step that throws changes nothing, and the other steps still commit.
 * - I3 The procedure stops before a step if it has read `READ_BYTES` already. That bounds its reply,
 *   which would delay the renewals behind it. The send queue sends the remaining steps again.
 */
import { asFailure, QuorateError, type Failure } from "../../../base/errors.ts";
import { BATCH_KEYS_MAX, type Procedure, type Tx } from "../../../contract/procedure.ts";
import { deferCall, type DeferredCall } from "../../../contract/sql.ts";
import { readArguments } from "./procedure.ts";
import { json, list, type Schema } from "./schema.ts";

const READ_BYTES = 1 << 20;
/** Each step is checked separately, so that an invalid one does not fail the others. */
const ANY_STEPS = list(json, BATCH_KEYS_MAX);

export type StepResult<R> = { readonly result: R } | { readonly failure: Failure };

export interface BatchProcedure<S, R> extends Procedure<readonly S[], readonly StepResult<R>[]> {
  /**
   * Returns a call of `step` to run after an SQL transaction. Throws INVALID now if the step is
   * invalid, because no caller would see that error later.
   */
  defer(step: S): DeferredCall;
  /** A handle passes this as `RunOptions.fold`. */
  readonly fold: Folding<S>["fold"] | undefined;
}

/**
 * Sends neighbouring steps as one, so that what they have in common is encoded and checked once.
 * Each of them still runs alone and has its own result.
 */
export interface Folding<S> {
  readonly fold: (steps: readonly S[]) => readonly S[];
  /** Returns the steps that a valid step stands for. Each must read a key, which bounds the work. */
  unfold(step: S): readonly S[];
}

/**
 * Declares a procedure that takes a list of operations, called steps. `run` executes one step. If
 * it throws, its writes are undone.
 */
export function batchProcedure<S, R>(
  name: string,
  schema: Schema<S>,
  run: (tx: Tx, step: S) => R,
  folding?: Folding<S>,
): BatchProcedure<S, R> {
  const read = (step: unknown): S => readArguments(name, schema, step);
  const batch: BatchProcedure<S, R> = {
    name,
    isBatch: true,
    // A folded step has many results. A gateway that merged two of them could not tell whose they are.
    hasSteps: folding === undefined ? true : undefined,
    fold: folding?.fold,
    contention: () => name,
    run: (tx, given) => {
      const steps = readArguments(name, ANY_STEPS, given);
      const isFullAt = tx.readBytes + READ_BYTES;
      const results: StepResult<R>[] = [];
      for (const step of steps) {
        if (tx.readBytes >= isFullAt) break;
        if (folding === undefined) {
          results.push(attemptStep(name, tx, () => run(tx, read(step))));
          continue;
        }
        // An invalid step stands for an unknown number of results, so it fails the whole batch.
        for (const part of folding.unfold(read(step)))
          results.push(attemptStep(name, tx, () => run(tx, part)));
      }
      return results;
    },
    defer: (step) => deferCall(batch, [read(step)]),
  };
  return batch;
}

/** Runs one step of the procedure `name`. If it throws, its writes are undone. */
export function attemptStep<R>(name: string, tx: Tx, step: () => R): StepResult<R> {
  try {
    return { result: tx.atomically(step) };
  } catch (error) {
    // The limits apply to the whole batch. Fail it, so that the client resends it in parts.
    if (!QuorateError.is(error) || exceedsLimit(error)) throw error;
    return { failure: asFailure(error, name) };
  }
}

/** Returns the result of a step, or throws the step's error. */
export function unwrapStep<R>(outcome: StepResult<R> | undefined): R {
  if (outcome === undefined) throw new Error("a batch procedure has a result for each step");
  if ("failure" in outcome) throw new QuorateError(outcome.failure);
  return outcome.result;
}

/** Reports whether a batch was refused because it is too large or contains an invalid item. */
export function shouldSplit(error: unknown): boolean {
  return exceedsLimit(error) || QuorateError.is(error, "INVALID");
}

export function exceedsLimit(error: unknown): boolean {
  return QuorateError.is(error, "TOO_MANY_OPERATIONS") || QuorateError.is(error, "TOO_LARGE");
}
