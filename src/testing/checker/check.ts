/**
 * Checks a recorded history: linearizability of the keyspace and registers, and the rules for
 * locks, resources, watches, leases and state hashes. On request, it checks weaker models too.
 *
 * Invariants:
 * - I1 The overall result is the worst result of any check. `unknown` does not count as `valid`.
 * - I2 A check runs only if the history has events for it. A history with nothing to check is
 *   rejected with INVALID.
 * - I3 A model that was named but does not apply makes the result `unknown`. So does a history to
 *   which no check applies.
 *
 * Source and rules: docs/internals/spec/history.md.
 */
import { invalidHistory } from "./history/fields.ts";
import type { History } from "./history/history.ts";
import { checkKeyspace } from "./keyspace.ts";
import { checkLeases } from "./lease.ts";
import { LeaseTimes } from "./lease-times.ts";
import { findUntested, Models } from "./models/models.ts";
import { checkOwnership } from "./ownership.ts";
import { checkRegisters } from "./register.ts";
import { checkResources } from "./resource.ts";
import { checkStates } from "./state-hashes.ts";
import { type CheckName, MODELS, type Result, type Verdict } from "./verdict.ts";
import { checkWatches } from "./watch.ts";

export interface CheckOptions {
  /** Maximum search steps per check. Beyond this limit the verdict is unknown. */
  readonly stepsMax?: number | undefined;
  /** The checks to run. Default: all that apply. */
  readonly only?: readonly CheckName[] | undefined;
  /** Without `only`: checks registers against every model, and not only for linearizability. */
  readonly everyModel?: boolean | undefined;
}
export interface Report {
  readonly result: Result;
  readonly verdicts: readonly Verdict[];
}

/**
 * The default search limit is this number of steps, plus a few steps for each event in the history.
 */
const STEPS = 5_000_000;

/**
 * Checks `history`. Throws INVALID if there is nothing to check, or if an operation uses keys
 * outside the ranges declared in the history's header.
 */
export function check(history: History, options: CheckOptions = {}): Report {
  const stepsMax = options.stepsMax ?? STEPS + 8 * history.events;
  const times = new LeaseTimes(history);
  const wants = (name: CheckName): boolean => options.only?.includes(name) ?? true;
  const needsReplay = wants("keyspace") || wants("watch") || wants("lease");
  const keyspace = needsReplay ? checkKeyspace(history, times, stepsMax) : undefined;
  // The check `register` would overlook the writes of transactions.
  const hasTransactions = history.operations.some(({ call }) => call.kind === "transact");
  const everyModel = options.only === undefined && (options.everyModel === true || hasTransactions);
  const named = MODELS.filter((model) => options.only?.includes(model));
  const found: (Verdict | undefined)[] = [
    keyspace?.verdict,
    wants("register") && !everyModel && !hasTransactions
      ? registerVerdict(history, stepsMax, options.only !== undefined)
      : undefined,
    checkOwnership(history),
    checkResources(history),
    wants("watch") ? checkWatches(history, keyspace) : undefined,
    wants("lease") ? checkLeases(history, times, keyspace) : undefined,
    checkStates(history),
  ];
  if (everyModel || named.length > 0) {
    const models = new Models(history, stepsMax);
    for (const model of everyModel && !models.isEmpty ? MODELS : named)
      found.push(models.verdict(model));
  }
  const verdicts = found.filter((each) => each !== undefined).filter((each) => wants(each.check));
  if (verdicts.length === 0 && hasTransactions && wants("register"))
    throw invalidHistory("history", "has transactions, which the model register cannot check");
  if (verdicts.length === 0) throw invalidHistory("history", "has nothing that could be checked");
  return { result: worst(verdicts, options.only !== undefined), verdicts };
}

/** If `only` names this check and the run tested nothing, it is not applicable, as for a model. */
function registerVerdict(
  history: History,
  stepsMax: number,
  isNamed: boolean,
): Verdict | undefined {
  const verdict = checkRegisters(history, stepsMax);
  const why = isNamed ? findUntested(history.operations) : undefined;
  if (verdict?.result !== "valid" || why === undefined) return verdict;
  return { ...verdict, result: "not-applicable", why };
}

function worst(verdicts: readonly Verdict[], mustApply: boolean): Result {
  const results = new Set(verdicts.map(({ result }) => result));
  if (results.has("invalid")) return "invalid";
  if (results.has("unknown") || (mustApply && results.has("not-applicable"))) return "unknown";
  return results.has("valid") ? "valid" : "unknown";
}
