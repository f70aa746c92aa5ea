/**
 * Says which consistency models a history of registers and transactions satisfies.
 *
 * Invariants:
 * - I1 `valid` needs a finished check of the model, or of linearizability, which implies all the
 *   models but eventual consistency.
 * - I2 `invalid` comes with a counter-example: an excerpt that proves the violation by itself.
 * - I3 If a search gives up, a weaker model or a short excerpt may still prove a violation.
 *   Otherwise the result is `unknown`.
 * - I4 No model applies if all operations failed, or all reads: such a run has tested nothing.
 */
import { must } from "../../../base/assert.ts";
import { isRegisterCall } from "../history/calls.ts";
import type { History, Operation } from "../history/history.ts";
import type { Model, Result, Verdict } from "../verdict.ts";
import { DEFINITIONS } from "./definitions.ts";
import { Excerpts } from "./excerpts.ts";
import { type Decision, isAnswered, stepsOf } from "./steps.ts";

/** The search for a small counter-example may take this many times the steps of a check. */
const MINIMISING_FACTOR = 2;

type Finding =
  | { readonly result: Exclude<Result, "invalid"> }
  | { readonly result: "invalid"; readonly excerpt: readonly Operation[] };

export class Models {
  readonly #all: readonly Operation[];
  readonly #operations: readonly Operation[];
  readonly #stepsMax: number;
  readonly #findings = new Map<Model, Finding>();
  #linearizable: Decision | undefined;

  constructor({ operations }: History, stepsMax: number) {
    this.#all = operations;
    this.#operations = operations.filter((each) => stepsOf(each).length > 0);
    this.#stepsMax = stepsMax;
  }

  /** True if the history has no read, write or transaction that may have happened. */
  get isEmpty(): boolean {
    return this.#operations.length === 0;
  }

  verdict(model: Model): Verdict {
    const why = this.#whyNot(model);
    const empty = { check: model, counts: {}, violations: [] };
    if (why !== undefined) return { ...empty, result: "not-applicable", why };
    const counts = { operations: this.#operations.length };
    const finding = this.#find(model);
    if (finding.result !== "invalid") return { ...empty, counts, result: finding.result };
    const { excerpt } = finding;
    const { rule, checker } = DEFINITIONS[model];
    const decision = checker(excerpt, this.#stepsMax);
    const what = decision.what ?? "these operations violate a weaker model";
    const last = must(decision.culprit ?? excerpt.findLast(isAnswered), "a read has a result");
    const operations = [last, ...excerpt.filter((each) => each !== last)].map(({ id }) => id);
    const violations = [{ rule, what, place: last.returned, operations }];
    return { check: model, result: "invalid", counts, violations, counterExample: excerpt };
  }

  #whyNot(model: Model): string | undefined {
    return findUntested(this.#all) ?? DEFINITIONS[model].whyNot(this.#operations, this.#all);
  }

  #find(model: Model): Finding {
    const finding = this.#findings.get(model) ?? this.#search(model);
    this.#findings.set(model, finding);
    return finding;
  }

  #search(model: Model): Finding {
    const { result } = this.#decide(model);
    if (result === "valid") return { result };
    const invalid = result === "invalid" ? this.#operations : this.#findExcerpt(model);
    if (invalid === undefined) return { result: "unknown" };
    return { result: "invalid", excerpt: this.#excerpts(model, invalid).minimise() };
  }

  #decide(model: Model): Decision {
    const run = (name: Model): Decision =>
      DEFINITIONS[name].checker(this.#operations, this.#stepsMax);
    if (model === "eventual") return run(model);
    const strongest = (this.#linearizable ??= run("linearizable"));
    return model === "linearizable" || strongest.result === "valid" ? strongest : run(model);
  }

  #findExcerpt(model: Model): readonly Operation[] | undefined {
    for (const weaker of DEFINITIONS[model].implies) {
      const finding = this.#whyNot(weaker) === undefined ? this.#find(weaker) : undefined;
      if (finding?.result === "invalid") return finding.excerpt;
    }
    return this.#excerpts(model, this.#operations).findLocal();
  }

  #excerpts(model: Model, operations: readonly Operation[]): Excerpts {
    return new Excerpts(operations, DEFINITIONS[model], MINIMISING_FACTOR * this.#stepsMax);
  }
}

/** Says why a run could not have shown a violation, for example because the system was down. */
export function findUntested(all: readonly Operation[]): string | undefined {
  const calls = all.filter(({ call }) => call.kind === "transact" || isRegisterCall(call));
  if (calls.length === 0) return "no read, write or transact calls";
  if (!calls.some(isAnswered)) return "no operation has a result";
  const reads = calls.filter(({ call }) =>
    call.kind === "transact"
      ? call.steps.some(({ kind }) => kind === "read")
      : call.kind === "read" || call.kind === "cas",
  );
  return reads.length > 0 && !reads.some(isAnswered) ? "no read has a result" : undefined;
}
