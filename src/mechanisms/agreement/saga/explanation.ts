/** Explains a saga: its runs by state, its workers, and what needs a person. */
import { type Bytes, text } from "../../../base/bytes.ts";
import { plural } from "../../../base/plural.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import type { FoundJob } from "../../assignment/queue/jobs.ts";
import { findWorkersWithoutRoom } from "../../assignment/queue/no-room.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { ranges, STATE_LETTERS, WORKERS_MAX } from "../../assignment/queue/layout.ts";
import {
  describeFull,
  largestTenants,
  type TenantInfo,
} from "../../assignment/queue/tenant-views.ts";
import { type Explanation, explanationOf, joinFacts } from "../../kit/methods/explanation.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readActivity } from "../../kit/records/stats.ts";
import { handOverSchema, itemRefSchema, LOCK_WAITS, STATE_PARTS } from "./layout.ts";
import {
  describeOverrides,
  describePauses,
  type ExceptionsInfo,
  readExceptions,
} from "../../assignment/queue/pause-views.ts";
import { runEndSchema } from "./end-hook.ts";
import { findLockWait } from "./lock-wait.ts";
import { survey, type Survey } from "./procedures.ts";
import { readStepLimits, type StepLimitInfo } from "./step-limits.ts";
import type { WorkerVersion } from "./versions.ts";
import type { PolicyInfo } from "../../assignment/queue/policy-calls.ts";
import { describeWait, findLongestWait } from "../../assignment/queue/longest-wait.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import { slowestOf, slowWaitMs } from "../../kit/methods/slowness.ts";
import type { SagaOptions } from "./definition.ts";

/** The number of runs in each state, and the workers. */
export interface SagaExplanation
  extends Explanation<"saga">, PolicyInfo<SagaOptions>, ExceptionsInfo {
  readonly running: number;
  readonly waiting: number;
  readonly compensating: number;
  readonly needsAttention: number;
  readonly done: number;
  readonly compensated: number;
  /** The steps that a worker has refused, with one of their runs and the reason. Absent if none. */
  readonly refused?: { readonly steps: number; readonly id: string; readonly why: string };
  /** The limits of the steps that have calls running, waiting or counted by their rate. Absent if none. */
  readonly stepLimits?: readonly StepLimitInfo[] | undefined;
  /** The 10 tenants with the most unfinished steps, as in a queue. */
  readonly tenants?: readonly TenantInfo[] | undefined;
  /** The number of workers. A dead one counts for up to 90 s. */
  readonly workers: number;
  /** The workers by their steps. Only the first entry begins new runs. */
  readonly versions: readonly WorkerVersion[];
}

const COUNTED = {
  ...STATE_PARTS,
  refused: ranges.refused,
  ready: STATE_LETTERS.ready,
  parked: STATE_LETTERS.parked,
  delayed: STATE_LETTERS.delayed,
  locking: LOCK_WAITS,
};

export async function explainSaga(
  on: PrimitiveObject,
  call: CallOptions,
): Promise<SagaExplanation> {
  const counts = await on.countEach(COUNTED, call);
  const [surveyed, exceptions, stepLimits, activity] = await Promise.all([
    on.step(survey, { prefix: on.prefix }, call),
    readExceptions(on, call),
    readStepLimits(on, call),
    readActivity(
      on.unordered,
      [on.key(ranges.history)],
      counts.running + counts.compensating,
      call,
    ),
  ]);
  const { versions, refused: job, stuck, stuckHook, overdue, policy, override } = surveyed;
  const {
    "needs-attention": needsAttention,
    refused: steps,
    ready,
    parked,
    delayed,
    locking,
    ...runs
  } = counts;
  const workers = versions.reduce((sum, each) => sum + each.workers, 0);
  const refused = job && describeRefused(job, steps);
  const [waiting, pauses] = [ready + parked + delayed, describePauses("run", exceptions)];
  const attention =
    needsAttention > 0 && `${plural(needsAttention, "run needs", "runs need")} attention`;
  const states = Object.entries(runs).map(([state, count]) => count > 0 && `${count} ${state}`);
  const summary = joinFacts(
    joinFacts(attention, ...states) || "no runs",
    workers === 0 ? "no worker" : plural(workers, "worker"),
    pauses,
    override && "limits overridden",
    describeOverrides(exceptions),
  );
  // A run that waits for children needs a worker to start them, and to fetch their results.
  const active = runs.running + runs.compensating || Math.min(runs.waiting, ready);
  const [largest, longest, locked, records] = await Promise.all([
    largestTenants(on, surveyed.largest, call),
    findLongestWait(on, { ready, parked, delayed }, surveyed.largest, policy, call),
    locking > 0 ? findLockWait(on, policy?.slowMs, call) : undefined,
    workers > 0 && active + runs.waiting > 0 ? readWorkers(on, call) : [],
  ]);
  const waitedMs = workers === 0 && active > 0 ? Infinity : (longest?.wait.longestMs ?? 0);
  const trouble = joinFacts(
    await findWorkersWithoutRoom(on, records, waitedMs, call),
    stuck && describeStuck(stuck, needsAttention - 1),
    workers === 0 && active > 0 && `${plural(active, "run has", "runs have")} no worker`,
    refused && `workers refuse a step of run ${refused.id}: ${refused.why}`,
    overdue && `run ${text(overdue as Bytes)} is past its pivot and its time limit`,
    stuckHook && `onEnd of run ${text(stuckHook.id as Bytes)} keeps failing: ${stuckHook.error}`,
    longest &&
      slowWaitMs(longest.wait) > 0 &&
      joinFacts(`the oldest step ${describeWait(longest, waiting, largest.tenants)}`, pauses),
    slowWaitMs(locked?.wait) > 0 && locked?.why,
    describeFull(waiting, largest.tenants, policy),
  );
  const shared = {
    ...explanationOf("saga", on, summary, trouble),
    ...largest,
    ...exceptions,
    ...(stepLimits.length > 0 && { stepLimits }),
    ...withoutUndefined({
      policy,
      override,
      activity,
      wait: slowestOf([longest, locked].flatMap((each) => each ?? []))?.wait,
    }),
  };
  return { ...shared, ...runs, needsAttention, ...(refused && { refused }), workers, versions };
}

function describeRefused(
  { job: { payload }, tries }: FoundJob,
  steps: number,
): SagaExplanation["refused"] {
  const named =
    itemRefSchema.read(payload) ??
    handOverSchema.read(payload)?.target ??
    runEndSchema.read(payload);
  const id = text(String(named?.id ?? payload) as Bytes);
  return { steps, id, why: tries.error ?? "a worker has just claimed it again" };
}

async function readWorkers(on: PrimitiveObject, call: CallOptions): Promise<readonly KeyValue[]> {
  const key = on.withNamespace(on.key(ranges.workers));
  const range = { key, end: prefixEnd(key), limit: WORKERS_MAX, skipCount: true };
  return (await on.unordered.call({ kind: "range", ...range }, call)).kvs;
}

function describeStuck({ id, why }: NonNullable<Survey["stuck"]>, others: number): string {
  const more = others > 0 ? ` (and ${plural(others, "other run")})` : "";
  return `run ${text(id as Bytes)}${more}: ${why ?? "this version cannot read it"}`;
}
