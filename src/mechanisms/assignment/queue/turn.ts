/**
 * The backend's side of a worker's turn. A turn stores outcomes, renews all of the worker's claims
 * and claims new jobs.
 *
 * Invariant: a turn has no effect if it arrives out of order, or after the worker's claims have
 * expired.
 *
 * Cost: a turn reads and writes about 6 keys for each job that it claims or ends.
 */
import type { KeyValue } from "../../../contract/requests.ts";
import { outageGraceMs } from "../../kit/worker/attempt-history.ts";
import { RENEW_SHARE } from "../../kit/holds/claim.ts";
import * as is from "../../kit/records/schema.ts";
import { claimForWorker } from "./alone.ts";
import { shareOfBurst } from "./bursts.ts";
import { type ClaimedJob, claimedJob, type ClaimResult } from "./claiming.ts";
import { keys, PRIORITY_MAX, ranges, RETIRED_TURN, triesOf, workerId, workerOf } from "./layout.ts";
import type { Jobs } from "./jobs.ts";
import { confirmNotices, type FailedJob, takeNotices, wakeForNotices } from "./notices.ts";
import { applyLateReport, applyReport, type Report, reportSchema } from "./reports.ts";
import { arrive, countWorker, removeWorker, storeWorker } from "./worker-records.ts";
import { type DefinedPolicy, policySchema } from "./policy.ts";

export interface Turn {
  readonly worker: string;
  /** The worker's process, such as `billing@pod-7`. */
  readonly by: string;
  /** The sequence number of this turn, starting at 1. */
  readonly turn: number;
  /** True if turn 1 has had no reply, so it may arrive after this one. */
  readonly mayPassFirst?: boolean | undefined;
  /** The policy of the worker's definition, if it has one. */
  readonly policy?: DefinedPolicy | undefined;
  /** How long the worker stays registered without jobs, if that is more than `IDLE_MS`. */
  readonly restMs?: number | undefined;
  readonly reports: readonly Report[];
  /** The number of jobs that the worker can start. */
  readonly want: number;
  /** `TurnRequest` in the kit explains these four. */
  readonly sharesBursts?: boolean | undefined;
  readonly told?: readonly string[] | undefined;
  readonly wantsFailures?: boolean | undefined;
  readonly busyMs?: number | undefined;
  /** True if the worker is stopping, so its entry can be deleted. */
  readonly leaves?: boolean | undefined;
  /** If set, the worker claims only jobs with this priority. */
  readonly priority?: number | undefined;
  /** If set, the worker stops claiming at the first job with an id. See `Replacements`. */
  readonly stopsAtId?: boolean | undefined;
  /** True if the store has refused outcomes of this worker for lack of room. `explain` reports it. */
  readonly lacksRoom?: boolean | undefined;
  /** Stored in the worker's record. */
  readonly version?: string | undefined;
}

export type TurnResult =
  | {
      readonly is: "claimed";
      readonly tokenBase: number;
      readonly jobs: readonly ClaimedJob[];
      readonly failures?: readonly FailedJob[] | undefined;
      /** The policy in force, if it is not the worker's. */
      readonly policy?: DefinedPolicy | undefined;
      /** Set if the claims count against a rate. */
      readonly hasRate?: true | undefined;
      /** When to ask again, in ms, because the queue's rate limit then allows another job. */
      readonly pauseMs?: number | undefined;
      /**
       * Set only if the worker holds claims from earlier turns. True if the queue is paused.
       * Otherwise lists the paused tenants that have running jobs.
       */
      readonly paused?: true | readonly string[] | undefined;
      /** Set if `stopsAtId` has stopped the turn. */
      readonly hasMetId?: true | undefined;
      /** Set if the worker gets no jobs until its own have ended. See `alone.ts`. */
      readonly mustDrain?: true | undefined;
      /** Set if the worker is idle, so it is woken when there is work. */
      readonly idleSince?: number | undefined;
    }
  /** The worker's claims have expired. */
  | { readonly is: "lost" };

const turnFields: is.FieldsOf<Turn> = {
  worker: workerId,
  by: is.shortText,
  turn: is.count,
  mayPassFirst: is.optional(is.flag),
  policy: is.optional(policySchema),
  restMs: is.optional(is.durationMs),
  reports: is.list(reportSchema),
  want: is.count,
  sharesBursts: is.optional(is.flag),
  told: is.optional(is.list(is.key)),
  wantsFailures: is.optional(is.flag),
  busyMs: is.optional(is.count),
  leaves: is.optional(is.flag),
  priority: is.optional(is.integerBetween(-PRIORITY_MAX, PRIORITY_MAX)),
  stopsAtId: is.optional(is.flag),
  lacksRoom: is.optional(is.flag),
  version: is.optional(is.shortText),
};

/** The requests of a worker. */
export type WorkerStep =
  | ({ readonly do: "turn" } & Turn)
  | ({ readonly do: "claims" } & KnownClaims);

/** Asks for the worker's claims, except those in `knows`. A worker asks after a reply was lost. */
interface KnownClaims {
  readonly worker: string;
  readonly knows: Record<string, number>;
  /** True if the worker only gives the jobs back. The reply then has no payloads. */
  readonly isStopped?: boolean | undefined;
}

export const workerStepFields: {
  readonly turn: is.FieldsOf<Turn>;
  readonly claims: is.FieldsOf<KnownClaims>;
} = {
  turn: turnFields,
  claims: {
    worker: workerId,
    knows: is.numbersByName,
    isStopped: is.optional(is.flag),
  },
};

/** A worker without jobs stays registered for this long, so that it rarely has to take a turn. */
export const IDLE_MS = 90_000;
export const IDLE_TURN_MS: number = IDLE_MS * RENEW_SHARE;
/** The maximum number of claimed jobs that `claimsOf` reads. */
const CLAIMS_MAX = 10_000;
/** On etcd, each paused tenant that a turn reads is one of 128 conditions. */
const PAUSING_MAX = 32;

/** Functions that tests replace to inject bugs. */
export interface QueueRules {
  /** Returns the claim that a report refers to, or undefined if the worker has lost it. */
  readonly claimOf: (jobs: Jobs, worker: string, report: Report) => KeyValue | undefined;
}

export const RULES: QueueRules = {
  claimOf: (jobs, worker, { job, claim }) => {
    const kv = jobs.get(keys.claim(worker, job));
    return kv?.modRevision === claim ? kv : undefined;
  },
};

export function takeTurn(jobs: Jobs, step: Turn): TurnResult {
  const { worker, by, turn, leaves, version } = step;
  const { tx } = jobs;
  // Claims are small and may use the reserve. Otherwise a store full of jobs could not drain.
  if (step.reports.every((report) => report.is === "release")) tx.useReserve("locks");
  const before = workerOf(jobs.get(keys.worker(worker)));
  if (before === undefined && step.mayPassFirst === true) retireName(jobs, step);
  if (before === undefined ? turn !== 1 : before.turn >= turn) return { is: "lost" };
  const definition = leaves === true ? before?.definition : arrive(jobs, step.policy);
  const { claimMs, rate, tenantRate, keyRate } = jobs.policy;
  jobs.isInTurn = true;
  jobs.idle.arrive(worker);
  confirmNotices(jobs, step.told ?? []);
  const { failures = [], isLarge = false } = step.wantsFailures ? takeNotices(jobs, worker) : {};
  const want = isLarge ? 0 : step.want;
  let claims = before?.claims ?? 0;
  jobs.reporter = { worker, failures, claims };
  for (const report of step.reports) {
    const claim = RULES.claimOf(jobs, report.worker ?? worker, report);
    const isOwn = report.worker === undefined;
    // A claim expires only with its worker. So the report of a missing own claim has already counted.
    if (claim === undefined && !isOwn) applyLateReport(jobs, report);
    if (claim !== undefined && applyReport(jobs, report, claim, by) && isOwn) claims--;
  }
  jobs.owner?.beforeClaims();
  const share =
    before?.awaits === undefined ? shareOfBurst(jobs, { ...step, want }, claims) : undefined;
  const result = claimForWorker(
    jobs,
    { ...step, want: share ?? want, passedTo: before?.passedTo },
    before?.awaits,
  );
  const { taken, isCutShort, isAtLimit, awaits, passedTo } = result;
  claims = Math.max(0, claims + taken.length);
  const isGone = leaves === true && claims === 0;
  if (isGone) removeWorker(jobs, worker, before);
  else {
    const idleMs = Math.max(claimMs, IDLE_MS, step.restMs ?? 0);
    // Never shorten existing claims. If this reply is lost, the worker keeps the old `claimMs`.
    const promised = before?.claims && claims > taken.length ? before.until : 0;
    const until = Math.max(promised, Math.ceil(tx.now + (claims === 0 ? idleMs : claimMs)));
    const graceMs = outageGraceMs(claimMs);
    const record = { by, turn, claims, until, graceMs, version, definition, awaits, passedTo };
    const lacksRoom = Number(step.lacksRoom === true);
    storeWorker(jobs, worker, { ...record, lacksRoom }, before?.dueAt);
  }
  const isIdle = want > taken.length && !isCutShort && leaves !== true;
  if (!isIdle) jobs.idle.remove(worker);
  countWorker(jobs, before?.definition, isGone ? undefined : definition);
  const claimed = {
    is: "claimed",
    tokenBase: tx.tokenBase,
    jobs: taken,
    policy: jobs.stored.otherThan(step.policy),
    hasRate: (rate ?? tenantRate ?? keyRate) && true,
    ...(result.hasMetId === true && { hasMetId: true as const }),
    ...(awaits !== undefined && { mustDrain: true as const }),
    ...(failures.length > 0 && { failures }),
    paused: claims > taken.length ? pausedIn(jobs) : undefined,
  } as const;
  if (isIdle) {
    const idle = goIdle(jobs, worker, step, result);
    // The worker is idle first, so that it gets the rest if the woken one does not come.
    if (taken.length === share && isAtLimit !== true) jobs.wakeIfReady();
    return { ...claimed, ...idle };
  }
  if (isAtLimit !== true) jobs.wakeIfReady();
  if (leaves === true) wakeForNotices(jobs);
  return claimed;
}

/** Stores a record that makes all turns of `worker` come too late. It expires like an idle worker. */
function retireName(jobs: Jobs, { worker, by }: Turn): void {
  // Claims show that turn 1 has arrived. A record would halt their expiry.
  if (jobs.scan(ranges.claims(worker), 1).length > 0) return;
  jobs.tx.useReserve("locks");
  const until = Math.ceil(jobs.tx.now + IDLE_MS);
  storeWorker(jobs, worker, { by, turn: RETIRED_TURN, claims: 0, until, graceMs: 0 }, undefined);
}

function pausedIn(jobs: Jobs): true | readonly string[] | undefined {
  if (jobs.get(keys.paused) !== undefined) return true;
  const tenants = jobs.scan(ranges.pausing, PAUSING_MAX).map(({ rest }) => rest);
  return tenants.length > 0 ? tenants : undefined;
}

/** Marks a worker as idle, because it got fewer jobs than it wanted. See `TurnResult`. */
export function goIdle(
  jobs: Jobs,
  worker: string,
  { priority, restMs = 0 }: Pick<Turn, "priority" | "restMs">,
  { pauseMs, awaits }: ClaimResult,
): { readonly idleSince: number; readonly pauseMs: number | undefined } {
  const waitMs = Math.min(pauseMs ?? Infinity, Math.max(IDLE_TURN_MS, restMs * RENEW_SHARE));
  const isAwaited = pauseMs !== undefined && jobs.idle.expect(worker, jobs.tx.now + waitMs);
  const isHeldBack = (priority ?? awaits) !== undefined && jobs.hasReady();
  return {
    idleSince: jobs.idle.add(worker, JSON.stringify([priority, awaits]), isHeldBack),
    pauseMs: isAwaited ? waitMs : undefined,
  };
}

/** Lists the jobs that a worker has claimed, except those in `knows`. Writes nothing. */
export function claimsOf(jobs: Jobs, { worker, knows, isStopped }: KnownClaims): TurnResult {
  const unknown = jobs
    .scan(ranges.claims(worker), CLAIMS_MAX)
    .flatMap(({ rest: name, value, modRevision: claim }) => {
      const job = knows[name] === claim ? undefined : jobs.job(name);
      return job === undefined ? [] : { name, job, claim, tries: triesOf(value) };
    });
  const reply = { is: "claimed", tokenBase: jobs.tx.tokenBase } as const;
  const claimed = unknown.flatMap(({ name, job, claim, tries }) => {
    const sent = isStopped === true ? { ...job, payload: undefined } : jobs.withPayload(name, job);
    if (sent.isUnreadable === true) return [];
    return claimedJob(name, sent, claim, tries.count, tries, jobs.salt());
  });
  return { ...reply, jobs: claimed };
}
