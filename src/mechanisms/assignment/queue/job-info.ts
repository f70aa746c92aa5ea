/** The public view of jobs. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { dateOf, optionalDate } from "../../kit/values/date-of.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages, type Paging } from "../../kit/object/pages.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { withoutUndefined } from "../../kit/object/results.ts";
import type { QueueDefinition } from "./definition.ts";
import type { Ending } from "./endings.ts";
import { childSchema, type Outcome } from "./flows.ts";
import {
  dueAtOf,
  endedAtOf,
  formatJobId,
  formatJobNumber,
  type JobRef,
  type JobState,
  partText,
  queueOf,
  ranges,
  type Tries,
} from "./layout.ts";
import { SAGA_PREFIX } from "./policy.ts";
import { etagOf } from "./states.ts";
import type { FoundJob } from "./jobs.ts";
import { type AttemptInfo, attemptInfoOf } from "../../kit/worker/attempt-history.ts";
import type { Name } from "../../kit/values/name.ts";
import { readJson } from "../../kit/records/record.ts";
import type { Mismatch } from "../../kit/values/typed-values.ts";

export const PAGING: Paging = { limit: 32, isSnapshot: false };

export const CHILD_STATES: readonly ChildInfo["state"][] = [
  "pending",
  "done",
  "failed",
  "cancelled",
];

/** The current state of a job. */
export interface JobInfo<T = unknown, Result = unknown> {
  /** The id given to `add`, or `number` if none was given. */
  readonly id: string;
  /** The job number, such as `#17`. It identifies this job even after another job reuses the id. */
  readonly number: string;
  readonly state: JobState;
  /** Pass it as `ifMatch`. It changes when an attempt starts or ends, and when the job is retried or edited. */
  readonly etag: string;
  /** As a handler receives it. Undefined if the schema refuses it, or the job is unreadable. */
  readonly payload: T | undefined;
  readonly addedAt: Date;
  /**
   * When the job became or becomes due. That is when it was added, or when its delay, backoff or
   * last child ended. Absent while it is blocked, and after its end.
   */
  readonly dueAt?: Date | undefined;
  /** The planned time, if a schedule has added the job. */
  readonly plannedAt?: Date | undefined;
  /** When a delayed job becomes due. */
  readonly runAt?: Date | undefined;
  /** When the running attempt began, and its process, such as `billing@pod-7`. */
  readonly startedAt?: Date | undefined;
  readonly by?: string | undefined;
  readonly endedAt?: Date | undefined;
  /** The job's ordering key. */
  readonly key?: string | undefined;
  readonly tenant?: string | undefined;
  /** Absent if `add` gave none. */
  readonly priority?: number | undefined;
  /** The number of the job that a parked job waits for, such as `#4`. */
  readonly waitsFor?: string | undefined;
  /**
   * The number of attempts started. `lostClaims` counts those whose worker stopped responding. They
   * do not count against `retry.attempts`.
   */
  readonly attempts: number;
  readonly lostClaims: number;
  /** How often its handler has snoozed. Absent if it never has. */
  readonly snoozes?: number | undefined;
  /** When the snoozes since its last failure began, and the reason of the latest. Absent after its end. */
  readonly snoozed?: { readonly startedAt: Date; readonly reason?: string | undefined } | undefined;
  /** When it expires, unless it has started by then. See `startWithinMs`. */
  readonly expiresAt?: Date | undefined;
  /** The most recent error, unless the job is done. */
  readonly error?: string | undefined;
  /** The attempts that have ended: the first, and up to nine of the latest. */
  readonly history?: readonly AttemptInfo[] | undefined;
  /** The last progress that a handler reported. `logs` holds the most recent log lines. */
  readonly progress?: unknown;
  readonly logs?: readonly string[] | undefined;
  readonly parent?: { readonly queue: string; readonly number: string } | undefined;
  /** The saga whose `job` step waits for this job. */
  readonly saga?: string | undefined;
  readonly result?: Result | undefined;
  /** The stored values that the schemas of the definition refuse. */
  readonly mismatch?: { readonly payload?: Mismatch; readonly result?: Mismatch } | undefined;
}

/** A job as `follow` yields it. The `error` of a cancelled job is the reason of the cancellation. */
export interface FollowedJob<T = unknown, Result = unknown> extends Omit<
  JobInfo<T, Result>,
  "state"
> {
  readonly state: JobState | "cancelled" | "replaced" | "expired";
}

/** A child of a job, with its result or error once it has ended. */
export interface ChildInfo<Result = unknown> extends Outcome {
  readonly queue: string;
  readonly number: string;
  readonly result?: Result | undefined;
  /** The stored result, if the schema of the child's queue refuses it. */
  readonly mismatch?: { readonly result?: Mismatch } | undefined;
}

/** The queue of some children: its definition, which types their results, or its name. */
export type ChildQueue<Result> =
  | Pick<QueueDefinition<unknown, unknown, unknown, Result>, "kind" | "name" | "result">
  | Name;

export function infoOf(found: FoundJob): JobInfo {
  const { name, state, job, tries, runAt, notes, by, ahead } = found;
  const { payload, parent, end } = job;
  return withoutUndefined({
    id: formatJobId(name, job),
    number: formatJobNumber(name),
    state,
    etag: etagOf(found),
    payload,
    addedAt: dateOf(job.addedAt),
    dueAt: end || state === "blocked" ? undefined : dateOf(dueAtOf(job, tries)),
    plannedAt: optionalDate(job.plannedAt),
    runAt: optionalDate(runAt),
    endedAt: optionalDate(endedAtOf(job)),
    startedAt: optionalDate(tries.startedAt),
    by,
    key: partText(job.key),
    tenant: partText(job.tenant),
    priority: job.demotedAt === undefined ? job.priority : undefined,
    waitsFor: ahead === undefined ? undefined : formatJobNumber(ahead),
    attempts: tries.count,
    lostClaims: tries.lost ?? 0,
    snoozes: tries.snoozes,
    snoozed: end ? undefined : snoozedOf(tries),
    expiresAt: end || state === "running" ? undefined : optionalDate(tries.startBy),
    error: state === "done" ? undefined : tries.error,
    history: tries.history?.map(attemptInfoOf),
    progress: notes?.progress,
    logs: notes && [...notes.earlier, ...notes.lines],
    result: end?.result,
    ...(parent && describeParent(parent)),
  });
}

function describeParent(parent: JobRef): Pick<JobInfo, "parent" | "saga"> {
  if (parent.prefix.startsWith(`${SAGA_PREFIX}/`)) return { saga: queueOf(parent) };
  return { parent: { queue: queueOf(parent), number: formatJobNumber(parent.name) } };
}

export function snoozedOf({ snoozed }: Tries): JobInfo["snoozed"] {
  return snoozed && withoutUndefined({ startedAt: dateOf(snoozed.since), reason: snoozed.reason });
}

/** Describes a deleted job by its ending, and by its `last` known state if there is one. */
export function endedInfoOf(
  ending: Ending & { readonly name: string },
  last?: JobInfo,
): FollowedJob {
  const { name, is: state, why: error, addedAt, endedAt } = ending;
  const names = { id: formatJobId(name, ending), number: formatJobNumber(name) };
  const known = {
    ...names,
    etag: "",
    payload: undefined,
    addedAt: dateOf(addedAt),
    attempts: 0,
    lostClaims: 0,
  };
  return asEnded(last ?? known, { state, error, endedAt: dateOf(endedAt) });
}

/** Returns a job's last known state with an end, and without the fields of an unfinished job. */
export function asEnded(
  last: Omit<JobInfo, "state">,
  end: Pick<FollowedJob, "state" | "error" | "endedAt">,
): FollowedJob {
  const { runAt: _runAt, startedAt: _startedAt, by: _by, waitsFor: _waitsFor, ...kept } = last;
  const cleared = { dueAt: undefined, error: undefined, snoozed: undefined, expiresAt: undefined };
  return withoutUndefined({ ...kept, ...cleared, ...end });
}

export async function* childrenOf(
  on: PrimitiveObject,
  parent: string,
  call: CallOptions,
): AsyncGenerator<ChildInfo, void> {
  for await (const { kvs } of readPages(on, ranges.children(parent), call, PAGING))
    yield* kvs.flatMap((kv) => childOf(kv) ?? []);
}

/** Decodes a child entry. Returns undefined if it is unreadable or hidden by its `onFailure`. */
export function childOf({ value }: KeyValue): ChildInfo | undefined {
  const entry = readJson(value, childSchema);
  if (entry === undefined) return undefined;
  const { prefix, name, onFailure, ...outcome } = entry;
  if (onFailure === "remove" && ["failed", "cancelled"].includes(outcome.state)) return undefined;
  return { queue: queueOf({ prefix }), number: formatJobNumber(name), ...outcome };
}
