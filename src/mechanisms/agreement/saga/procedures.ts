/**
 * The procedures of a saga: the requests of clients, the turns of workers, and deadlines.
 * `machine.ts` and `runs.ts` list the invariants.
 */
import type { Bytes } from "../../../base/bytes.ts";
import type { Procedure, Tx } from "../../../contract/procedure.ts";
import type { ExpireArgs, FoundJob, QueueArgs } from "../../assignment/queue/jobs.ts";
import { afterInstant, instantOf, ranges } from "../../assignment/queue/layout.ts";
import type { PolicyInfo } from "../../assignment/queue/policy-calls.ts";
import { heartbeats, ripen, settle } from "../../assignment/queue/procedures.ts";
import { inspect } from "../../assignment/queue/inspect.ts";
import { LARGEST_AMONG } from "../../assignment/queue/tenants.ts";
import {
  claimsOf,
  takeTurn,
  type TurnResult,
  type WorkerStep,
  workerStepFields,
} from "../../assignment/queue/turn.ts";
import { expireArgs, expireWorker } from "../../assignment/queue/worker-records.ts";
import { batchProcedure, type BatchProcedure } from "../../kit/records/batch.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { byPrefix, deadlineProcedure, rangeByBytes } from "../../kit/records/procedure.ts";
import { readJson } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import type { WorkerCode } from "./conflicts.ts";
import { fanOutsPart } from "./item-layout.ts";
import {
  entryOf,
  failuresOf,
  OVERDUE,
  planSchema,
  type RunRef,
  shortened,
  STATE_PARTS,
  targetSchema,
} from "./layout.ts";
import {
  applyRequest,
  type Deferring,
  requestSchema,
  type RunReply,
  type RunRequest,
} from "./requests.ts";
import type { Assignment } from "./assignment.ts";
import { STUCK_HOOKS, stuckHookSchema } from "./end-hook.ts";
import { BEGUN_PRIORITY, isNewData, type Runs } from "./runs.ts";
import { purgeSchema, type SagaDeadlines, Sagas } from "./sagas.ts";
import { requireAccepted } from "./staged.ts";
import { Versions, type WorkerVersion } from "./versions.ts";

/** How many wake-ups may run inside a request. A worker's turn gets more for each report. */
const WAKE_UPS = 8;
const WAKE_UPS_PER_REPORT = 2;

/** Applies a batch of requests about single runs. */
export const sagaRequests: BatchProcedure<RunRef & Deferring & RunRequest, RunReply> =
  batchProcedure("agreement/saga/requests@2", requestSchema, (tx, request) => {
    if (request.do !== "start") tx.useReserve("work");
    const reply = withRuns(tx, request, (runs) => applyRequest(runs, request), WAKE_UPS);
    if (request.isStaged === true) requireAccepted(request, reply);
    return reply;
  });

type SagaTurn = QueueArgs & Deferring & WorkerStep & WorkerCode;

/** Applies the turns of workers. The payload of each claimed job is its `Assignment`. */
export const sagaTurns: BatchProcedure<SagaTurn, TurnResult> = batchProcedure(
  "agreement/saga/turns@2",
  is.variants<SagaTurn, "do", "prefix" | "plan" | "hasEndHook" | "defers">(
    "do",
    {
      prefix: is.prefix,
      plan: planSchema,
      hasEndHook: is.optional(is.flag),
      defers: is.optional(is.flag),
    },
    workerStepFields,
  ),
  (tx, step) => {
    const isFull = tx.room === "none";
    tx.useReserve("work");
    const wakeUps = step.do === "turn" ? WAKE_UPS + WAKE_UPS_PER_REPORT * step.reports.length : 0;
    return withRuns(tx, step, (runs) => applyTurn(runs, step, isFull), wakeUps);
  },
);

function applyTurn(runs: Runs, step: SagaTurn, isFull: boolean): TurnResult {
  const [{ jobs }, versions] = [runs, new Versions(runs.jobs)];
  if (step.do === "claims") {
    if (step.isStopped === true) return claimsOf(jobs, step);
    const release = versions.releaseOf(step);
    return withAssignments(runs, claimsOf(jobs, step), (name, id) =>
      runs.assignment(name, id, release),
    );
  }
  runs.sagas.isFull = isFull;
  const version = versions.arrive(step);
  const release = (runs.reporter = versions.releaseOf(step, version));
  const priority = release.hasNewer ? BEGUN_PRIORITY : undefined;
  const turn = versions.count(step.worker, () => {
    const taken = takeTurn(jobs, { ...step, version, priority });
    const isIdle = taken.is === "claimed" && taken.idleSince !== undefined;
    if (priority !== undefined && isIdle && jobs.hasReady()) versions.awaitNewerThan(version);
    return taken;
  });
  const { lastNumber } = jobs;
  // The reply's list of failures is complete. Store later failures for any worker to take.
  jobs.reporter = undefined;
  const result = withAssignments(runs, turn, (name, id) => {
    const claimed = runs.claim(name, id, release);
    return isFull && claimed && isNewData(claimed) ? { ...claimed, lacksRoom: true } : claimed;
  });
  runs.sagas.drain();
  if (jobs.lastNumber === lastNumber || result.is === "lost") return result;
  // The claims have added jobs, such as parallel steps. A worker with room comes back for them at once.
  if (result.idleSince === undefined) jobs.wakeIfReady();
  return { ...result, idleSince: undefined };
}

/** Summarises the workers, and finds a refused step and a run that needs attention. Writes nothing. */
export const survey: BatchProcedure<QueueArgs, Survey> = batchProcedure(
  "agreement/saga/survey@2",
  is.shape({ prefix: is.prefix }),
  (tx, args) =>
    withRuns(tx, args, (runs) => {
      const { jobs } = runs;
      const id = jobs.scan(STATE_PARTS["needs-attention"], 1)[0]?.rest;
      const run = id === undefined ? undefined : runs.read(id);
      const name = jobs.firstRefused();
      const reply = name === undefined ? undefined : inspect(jobs, name);
      const [hook] = jobs.scan(STUCK_HOOKS, 1);
      return {
        policy: jobs.stored.policy,
        override: jobs.stored.override,
        largest: jobs.scan(ranges.largest, LARGEST_AMONG).map(({ rest }) => rest),
        versions: new Versions(jobs).live,
        refused: reply?.is === "found" ? reply.found : undefined,
        stuck: id === undefined ? undefined : { id, why: run && shortened(failuresOf(run)) },
        overdue: jobs.scan(OVERDUE, 1)[0]?.rest,
        stuckHook: hook && readJson(hook.value, stuckHookSchema),
      };
    }),
);

export interface Survey extends PolicyInfo {
  readonly largest: readonly string[];
  readonly versions: readonly WorkerVersion[];
  readonly refused?: FoundJob | undefined;
  /** A run that is open after its time limit. */
  readonly overdue?: string | undefined;
  readonly stuckHook?: is.Read<typeof stuckHookSchema> | undefined;
  /** `why` is absent if the run is unreadable. */
  readonly stuck?: { readonly id: string; readonly why?: string | undefined } | undefined;
}

/** Runs a wake-up whose time has come, or for which its request had no room. */
export const wake: SagaDeadlines["wake"] = deadlineProcedure(
  "agreement/saga/wake@1",
  targetSchema,
  (tx, target) => withRuns(tx, target, (runs) => runs.resume(target)),
  byPrefix,
);

/** Expires the claims of a worker that has stopped reporting. */
export const expire: Procedure<ExpireArgs, void> = deadlineProcedure(
  "agreement/saga/expire@2",
  expireArgs,
  (tx, args) =>
    withRuns(tx, args, ({ jobs }) => {
      // The end of one step can start or cancel all steps of a stage, which fills a transaction.
      new Versions(jobs).count(args.worker, () => expireWorker(jobs, args, 1));
      // Older workers may begin runs once the last newer one has left.
      if (!jobs.hasWorker(args.worker)) jobs.wakeIfReady();
    }),
  byPrefix,
);

export const sagaHeartbeats: ReturnType<typeof heartbeats> = heartbeats("agreement/saga", expire);

const PURGE_PAGE = 32;
const ITEM_KEYS_PAGE = 60;

/** Deletes one page of the finished runs whose retention has passed, or of a deleted run's items. */
export const purge: SagaDeadlines["purge"] = deadlineProcedure(
  "agreement/saga/purge@1",
  purgeSchema,
  (tx, args) =>
    withRuns(tx, args, (runs) => {
      if (args.nonce === undefined) return purgeRuns(runs);
      const from = (args.prefix + fanOutsPart(args.nonce)) as Bytes;
      const { kvs, more } = rangeByBytes(tx, from, prefixEnd(from), ITEM_KEYS_PAGE);
      for (const { key } of kvs) tx.delete(key);
      if (more) runs.purgeItems(args.nonce);
    }),
  byPrefix,
);

function purgeRuns(runs: Runs): void {
  const [{ jobs }, { tx, prefix }] = [runs, runs.jobs];
  let left = PURGE_PAGE;
  for (const part of [STATE_PARTS.done, STATE_PARTS.compensated])
    for (const { rest } of jobs.scan(part, left)) {
      if (!(instantOf(rest) <= tx.now)) break;
      const id = afterInstant(rest);
      const run = runs.read(id);
      jobs.delete(part + rest);
      if (run?.endedAt !== undefined && entryOf(id, run) === part + rest) {
        // Double the retention at each check, so that a long-lived ancestor causes few checks.
        const keepMs = Math.min(1e13, Math.ceil(2 * (tx.now - run.endedAt)) + 1_000);
        if (runs.sagas.ancestryOf(run).isOpen) runs.change(id, run, () => (run.keepMs = keepMs));
        else runs.forget(id, run);
        // A deadline without access to the parent would never delete the run. Let a worker check instead.
        if (run.parent) runs.handsOver({ prefix, id }, [run.parent.prefix]);
      }
      if (--left === 0 || jobs.isPageFull)
        return tx.setDeadline(tx.now, `${prefix}S`, purge, { prefix });
    }
}

/**
 * Runs `work`, and then up to `wakeUps` wake-ups. A deadline runs none, because it cannot be
 * retried as a smaller transaction.
 */
function withRuns<R>(
  tx: Tx,
  { prefix, defers }: QueueArgs & Deferring,
  work: (runs: Runs) => R,
  wakeUps = 0,
): R {
  const sagas = new Sagas(tx, { ripen, settle, expire, wake, purge }, defers ? 0 : wakeUps);
  const result = work(sagas.of(prefix));
  sagas.finish(prefix, wakeUps === 0 || defers === true);
  return result;
}

function withAssignments(
  { jobs }: Runs,
  result: TurnResult,
  assign: (job: string, payload: unknown) => Assignment | undefined,
): TurnResult {
  if (result.is === "lost") return result;
  const claimed = result.jobs.map((job) => {
    const payload = assign(job.name, job.payload);
    if (payload === undefined || !jobs.isCancelled(job.name)) return { ...job, payload };
    return { ...job, payload: { ...payload, cancelled: jobs.cancelReason(job.name) } };
  });
  return { ...result, jobs: claimed };
}
