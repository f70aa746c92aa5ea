/**
 * Decides whether a worker's functions fit a run that has another list of steps. A release must
 * expect the runs of earlier lists, but cannot know those of later ones.
 */
import { actionOf, LACKS_CODE, type PlannedStep, type Run, stageAt, type Step } from "./layout.ts";

/** The start of the error for a conflict. The action then waits without a time limit. */
export const CONFLICT: string = `${LACKS_CODE} list of steps that fits this run`;

/** What a worker says about its code. */
export interface WorkerCode {
  readonly plan: readonly PlannedStep[];
  readonly hasEndHook?: boolean | undefined;
}

/** A worker's code, and the rank of its version. */
export interface Release extends WorkerCode {
  readonly rank: number;
  /** Set if a newer version is live. */
  readonly hasNewer?: boolean;
}

export function conflictText(step: string, what: string): string {
  // After a rollback, the run's release may be faulty, and its worker would begin all new runs.
  const other = /condition|left out/.test(what) ? `, or deploy ${step} with a "when"` : "";
  return `${CONFLICT}: in the run, step ${step} ${what}. Start a worker of the run's release${other}`;
}

/** Returns why a worker must not call its functions for the step `name`, if so. */
export function conflictOf(run: Run, name: string, release: Release): string | undefined {
  const { plan, rank, hasNewer } = release;
  const isOlder = rank < (run.rank ?? 0);
  if (!isOlder && !run.steps.some(({ items }) => items)) return undefined;
  const seen = withEarlier(run.steps, name);
  const current = seen.at(-1);
  const hasSchema = plan.some((own) => own.name === name && own.hasSchema);
  // A rollback removes the schema, so this applies only while a newer worker can check the result.
  if (isOlder && hasNewer && current?.hasSchema && !hasSchema)
    return conflictText(name, "has a schema");
  if (current?.skip !== undefined) return undefined;
  for (const own of withEarlier(plan, name)) {
    const step = seen.find((each) => each.name === own.name);
    const findChange = own.name === name ? changedOption : missingResult;
    const what = changedItems(own, step) ?? (isOlder ? findChange(own, step) : undefined);
    if (what !== undefined) return conflictText(own.name, what);
  }
  return undefined;
}

/** Returns a step and those of earlier stages, or nothing if the list lacks it. */
function withEarlier<S extends PlannedStep>(steps: readonly S[], name: string): readonly S[] {
  const at = steps.findIndex((each) => each.name === name);
  const [from] = stageAt(steps, at);
  return steps.filter((_, index) => index < from || index === at);
}

function changedItems(own: PlannedStep, step: Step | undefined): string | undefined {
  if (step?.items === undefined || step.state.startsWith("compensat")) return undefined;
  const { childSaga, collects, count, counts } = step.items;
  if (childSaga !== own.childSaga) return "has another saga";
  // If all items have succeeded, the worker converts their results.
  const hasGaps = step.hasAllItems && (counts["done"] ?? 0) < count;
  return hasGaps && collects !== own.collects ? "has another onFailure" : undefined;
}

function changedOption(own: PlannedStep, step: Step | undefined): string | undefined {
  if (step === undefined || actionOf(step) !== "prepare") return undefined;
  if (step.hasCondition && !own.hasCondition) return "has a condition";
  if (step.childSaga !== own.childSaga) return "has another saga";
  return step.collects === own.collects ? undefined : "has another onFailure";
}

function missingResult(own: PlannedStep, step: Step | undefined): string | undefined {
  if (own.isRetired || own.hasCondition || own.kind === "sleep") return undefined;
  if (step === undefined) return "is left out or comes later";
  return step.isExcluded ? "was skipped by its condition" : undefined;
}
