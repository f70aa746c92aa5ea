/**
 * Cuts a history down to an excerpt that violates a model.
 *
 * Deleting arbitrary operations could create a false violation: a read is wrong once its write is
 * gone. An excerpt therefore keeps every write that its reads may have seen. Any order that
 * explains the history also explains the excerpt, so an invalid excerpt proves the history invalid.
 *
 * Invariants:
 * - I1 Every excerpt contains all writes that its reads may have seen.
 * - I2 A part is left out only if the checker finds the rest invalid. `unknown` keeps it.
 * - I3 The work is bounded. Within the bound, no single part of the result can be left out.
 *
 * Source: Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input" (2002).
 */
import type { Operation } from "../history/history.ts";
import { addTo, changes, type Checker, isAnswered, pairOf, type Step, stepsOf } from "./steps.ts";

/** One step of a transaction, or another operation as a whole. */
interface Part {
  readonly at: number;
  readonly operation: Operation;
  readonly steps: readonly Step[];
  /** The parts whose writes this part may have read. */
  sources: readonly Part[];
}

/** The numbers of consecutive parts in which `findLocal` looks. */
const WINDOWS = [16, 64, 256];
/** One trial may use this fraction of the steps, so that a hard one cannot use them all. */
const TRIAL_SHARE = 1 / 8;

export class Excerpts {
  readonly #parts: Part[] = [];
  readonly #checker: Checker;
  readonly #trialStepsMax: number;
  #stepsLeft: number;

  /** Set `inRealTime` if the model lets a read see only the latest writes in real time. */
  constructor(
    operations: readonly Operation[],
    model: { readonly checker: Checker; readonly inRealTime?: boolean | undefined },
    stepsMax: number,
  ) {
    this.#checker = model.checker;
    this.#stepsLeft = stepsMax;
    this.#trialStepsMax = stepsMax * TRIAL_SHARE;
    for (const operation of operations) {
      const all = stepsOf(operation);
      for (const steps of operation.call.kind === "transact" ? all.map((one) => [one]) : [all])
        this.#parts.push({ at: this.#parts.length, operation, steps, sources: [] });
    }
    this.#findSources(model.inRealTime === true);
  }

  /** Returns a small invalid excerpt of a history that is known to be invalid. */
  minimise(): readonly Operation[] {
    let kept: readonly Part[] = this.#parts;
    for (let size = Math.ceil(kept.length / 2); this.#stepsLeft > 0; size = Math.ceil(size / 2)) {
      const before = kept.length;
      for (let end = kept.length; end > 0 && this.#stepsLeft > 0; end -= size) {
        const from = Math.max(0, end - size);
        const rest = this.#close(kept.toSpliced(from, end - from));
        if (rest.length < kept.length && this.#isInvalid(rest)) kept = rest;
      }
      if (size <= 1 && kept.length === before) break;
    }
    return operationsOf(kept);
  }

  /** Looks for a violation among operations that are close in time. It may miss one. */
  findLocal(): readonly Operation[] | undefined {
    for (const size of WINDOWS)
      for (let from = 0; from < this.#parts.length && this.#stepsLeft > 0; from += size / 2) {
        const window = this.#close(this.#parts.slice(from, from + size));
        if (this.#isInvalid(window)) return operationsOf(window);
      }
    return undefined;
  }

  #isInvalid(parts: readonly Part[]): boolean {
    const { result, steps } = this.#checker(operationsOf(parts), this.#trialStepsMax);
    this.#stepsLeft -= steps;
    return result === "invalid";
  }

  #close(parts: readonly Part[]): readonly Part[] {
    const closed = new Set(parts);
    // The loop also visits the parts that it adds.
    for (const { sources } of closed) {
      this.#stepsLeft -= 1 + sources.length;
      for (const source of sources) closed.add(source);
    }
    return [...closed].sort((a, b) => a.at - b.at);
  }

  /** If the steps run out here, the sources are incomplete, and no excerpt is tried. */
  #findSources(inRealTime: boolean): void {
    const [byKey, byPair] = [new Map<string, Part[]>(), new Map<string, Part[]>()];
    const appended = new Set<string>();
    for (const part of this.#parts)
      for (const step of part.steps.filter(changes)) {
        addTo(byKey, step.key, part);
        addTo(byPair, pairOf(step), part);
        if (step.kind === "append") appended.add(step.key);
      }
    const overwrites = new Overwrites(this.#parts);
    for (const part of this.#parts) {
      const read = part.steps.find((step) => !changes(step));
      if (read === undefined || this.#stepsLeft <= 0) continue;
      const isExact = read.kind === "read" && !appended.has(read.key);
      const writes = (isExact ? byPair.get(pairOf(read)) : byKey.get(read.key)) ?? [];
      this.#stepsLeft -= writes.length;
      part.sources = inRealTime ? overwrites.visible(writes, read.key, part.operation) : writes;
    }
  }
}

/** Knows which writes were certainly overwritten before a read began. */
class Overwrites {
  /** The answered writes that are not yet in `#latest`. The first to return is last. */
  readonly #ahead: Part[];
  /** For each key, the latest invocation of a write that has returned. */
  readonly #latest = new Map<string, number>();

  constructor(parts: readonly Part[]) {
    this.#ahead = parts
      .filter(({ operation }) => isAnswered(operation))
      .sort((a, b) => b.operation.returned - a.operation.returned);
  }

  /**
   * Returns the `writes` that `read` may have seen. If there is none, returns the nearest, which
   * shows the reader where the value came from. Call it in the order of invocation.
   */
  visible(writes: readonly Part[], key: string, read: Operation): readonly Part[] {
    while ((this.#ahead.at(-1)?.operation.returned ?? Infinity) < read.invoked)
      for (const { operation, steps } of this.#ahead.splice(-1))
        for (const step of steps.filter(({ kind }) => kind === "write"))
          this.#latest.set(step.key, Math.max(this.#latest.get(step.key) ?? 0, operation.invoked));
    const begun = writes.filter(({ operation }) => operation.invoked < read.returned);
    const latest = this.#latest.get(key) ?? 0;
    const visible = begun.filter(({ operation }) => operation.returned > latest);
    if (visible.length > 0) return visible;
    return begun.length > 0 ? begun.slice(-1) : writes.slice(0, 1);
  }
}

/** Joins parts to operations. A transaction has only the steps that are among `parts`. */
function operationsOf(parts: readonly Part[]): readonly Operation[] {
  const kept = new Map<Operation, Step[]>();
  for (const { operation, steps } of parts) for (const step of steps) addTo(kept, operation, step);
  return Array.from(kept, ([operation, all]): Operation => {
    if (operation.call.kind !== "transact") return operation;
    const steps = all.map(({ kind, key, value }) =>
      kind === "write" ? { kind, key, value } : { kind: "read" as const, key },
    );
    const values = all.filter(({ kind }) => kind === "read").map(({ value }) => value);
    const outcome = isAnswered(operation)
      ? { kind: "answer" as const, answer: { values } }
      : operation.outcome;
    return { ...operation, call: { kind: "transact", steps }, outcome };
  });
}
