/** What a worker gets in place of the payload of a saga's job. */
import type { Outcome } from "../../assignment/queue/flows.ts";
import type { RunEnd } from "./end-hook.ts";
import type { Item } from "./item-layout.ts";
import {
  actionOf,
  causeOf,
  type Earlier,
  earlierOf,
  type Run,
  type RunCause,
  stageAt,
  type Step,
  type StepAction,
} from "./layout.ts";
import { isPastPivot } from "./machine.ts";

/** What a worker needs for one action. For an item, `input` is absent and `earlier` is empty. */
export interface Assignment extends Pick<Run, "input" | "nonce" | "traceparent" | "tracedAt"> {
  readonly id: string;
  readonly action: StepAction | "end";
  /** Set if the job only forwards a wake-up. `problem` says why this worker may not forward it. */
  readonly handOver?: { readonly problem?: string } | undefined;
  readonly step: Pick<Step, "name" | "kind" | "hasCompensation" | "result">;
  /** The steps of earlier stages that have a result, and a step whose own result is being checked. */
  readonly earlier: readonly Earlier[];
  /** The number of the round that runs. For a compensation, of the last that may have begun. */
  readonly round?: number | undefined;
  readonly item?: Pick<Item, "index" | "value" | "child"> & { hasChildren?: boolean | undefined };
  /** Why the run compensates. */
  readonly cause?: RunCause | undefined;
  /** How the job has ended that a `job` step has added. */
  readonly handed?: Outcome | undefined;
  /** Set for the action "end". See `end-hook.ts`. */
  readonly hook?: { readonly state: RunEnd["state"]; readonly isExpected: boolean } | undefined;
  /** Set if giving up would leave the run half done: for a compensation, and from the pivot on. */
  readonly mustFinish?: boolean | undefined;
  /** Why the worker must not begin the action. */
  readonly cancelled?: string | undefined;
  /** Why the worker must not call its functions for this step. */
  readonly conflict?: string | undefined;
  /** Set if the worker must report that the step begins, because parallel steps may wait for that. */
  readonly reportsStart?: boolean | undefined;
  /** The worker's rank, for an item. Its claim does not read the run, so the worker looks for conflicts. */
  readonly rank?: number | undefined;
  /** Set if the worker must refuse the action, because the store is full. */
  readonly lacksRoom?: boolean | undefined;
}

export function assignmentOf(id: string, run: Run, found: Step): Assignment {
  const { input, nonce, traceparent, tracedAt, steps } = run;
  const { name, kind, hasCompensation, rounds = 0, claims = 0 } = found;
  const action = actionOf(found);
  const result = action === "skip" ? found.skip?.result : found.result;
  const [from, to] = stageAt(steps, steps.indexOf(found));
  const isCheck = action === "run" && (kind === "signal" || found.items !== undefined);
  const earlier = earlierOf(steps.slice(0, isCheck ? to : from));
  const step = { name, kind, hasCompensation, result };
  const last = Math.max(1, action === "compensate" && claims === 0 ? rounds : rounds + 1);
  const round = kind === "repeat" ? last : undefined;
  const isBound = action === "compensate" || (run.cause === undefined && isPastPivot(run));
  const mustFinish = (isBound && action !== "skip") || undefined;
  const cause = action === "compensate" ? causeOf(run) : undefined;
  return {
    id,
    input,
    nonce,
    traceparent,
    tracedAt,
    action,
    step,
    earlier,
    round,
    cause,
    mustFinish,
  };
}
