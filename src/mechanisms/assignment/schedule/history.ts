/**
 * Keeps the last runs of a schedule, each in a key of its own that is reused.
 *
 * Invariants:
 * - I1 A run is stored by the transaction that ends it, with one small write and no read.
 * - I2 Successes and failures have separate keys, so a frequent schedule keeps last night's failures.
 * - I3 While room is scarce, no run is stored. The store then deletes these keys (`object-history.ts`).
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { Tx } from "../../../contract/procedure.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { abridge } from "../../kit/values/error-text.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { relatedObject, type PrimitiveObject } from "../../kit/object/object.ts";
import { record } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import { QUEUE } from "../queue/definition.ts";
import { type EndedJob, parseEnd, readLastEnded } from "../queue/history.ts";
import { endedAtOf, formatJobId, keys } from "../queue/layout.ts";
import { queueSteps } from "../queue/procedures.ts";
import { lastJobKey } from "./last-job.ts";
import { scheduleState, type ScheduleState } from "./state.ts";

/** A run of a schedule that has ended. */
export interface EndedRun extends Omit<EndedJob, "id" | "startedAt"> {
  readonly plannedAt: Date;
  /** When its first attempt began. With `addTo`, when the last attempt of its job began. */
  readonly startedAt?: Date | undefined;
  /** With `work`: the worker of its last attempt, as `service@host`. */
  readonly by?: string | undefined;
  /** With `addTo`: the id of its job. */
  readonly id?: string | undefined;
}

const KEPT = 20;
/** Ids are read oldest first, because a descending read costs its whole range. */
const FAILED_IDS_MAX = 1_000;
const ERROR_LENGTH_MAX = 200;

const endedRun = record(
  "schedule",
  is.shape({
    /** How many runs have ended before it. */
    number: is.count,
    at: is.instantMs,
    startedAt: is.instantMs,
    endedAt: is.instantMs,
    attempt: is.count,
    by: is.shortText,
    error: is.optional(is.shortText),
  }),
);

/** Stores the run that has just ended. `key` is that of the schedule's record. */
export function keepRun(tx: Tx, key: string, { ended, done = 0, failed = 0 }: ScheduleState): void {
  if (ended === undefined || tx.room !== "ample") return;
  const { at, startedAt, endedAt, attempt, by, ok } = ended;
  const [number, error] = [
    done + failed - 1,
    ended.error && abridge(ended.error, ERROR_LENGTH_MAX),
  ];
  const slot = ok ? `d${done % KEPT}` : `f${failed % KEPT}`;
  tx.put(
    `${key}.${slot}` as Bytes,
    endedRun.encode({ number, at, startedAt, endedAt, attempt, by, error }),
  );
}

export function dropRuns(tx: Tx, key: string): void {
  const from = `${key}.` as Bytes;
  for (const kv of tx.range(from, prefixEnd(from), { limit: 2 * KEPT })) tx.delete(kv.key);
}

export async function readLastRuns(on: PrimitiveObject, call: CallOptions): Promise<EndedRun[]> {
  requireCallOptions(on.object, call, {});
  const key = on.withNamespace(on.key("state"));
  const range = { key, end: prefixEnd(`${key}.` as Bytes), limit: 1 + 2 * KEPT, skipCount: true };
  const { kvs } = await on.call({ kind: "range", ...range }, call);
  const runs = kvs
    .flatMap((kv) => endedRun.read(kv) ?? [])
    .sort((a, b) => b.number - a.number)
    .map(({ at, startedAt, endedAt, attempt: attempts, by, error }): EndedRun => ({
      plannedAt: dateOf(at),
      state: error === undefined ? "done" : "failed",
      ...{ startedAt: dateOf(startedAt), endedAt: dateOf(endedAt), attempts, by },
      ...(error !== undefined && { error }),
    }));
  const target = kvs[0] && scheduleState.read(kvs[0])?.plan.target;
  if (target === undefined) return runs;
  const queue = relatedObject(on.layer, QUEUE, target.queue);
  const [jobs, failed, last] = await Promise.all([
    readLastEnded(queue, call, (id) => plannedAtOf(on.name, id) !== undefined),
    readFailedJobs(queue, `${on.name}@`, call),
    queue.read(lastJobKey(target), call).then(({ kv }) => kv && parseEnd(kv.value)),
  ]);
  for (const other of last ? [last, ...failed] : failed)
    if (!jobs.some(({ id }) => id === other.id)) jobs.push(other);
  const own = jobs.flatMap((job) => runOfJob(on.name, job) ?? []);
  return [...own, ...runs].sort((a, b) => Number(b.endedAt) - Number(a.endedAt));
}

/** Returns undefined unless the schedule has added the job. */
export function runOfJob(schedule: string, job: EndedJob | undefined): EndedRun | undefined {
  const plannedAt = job && plannedAtOf(schedule, job.id);
  return plannedAt && { plannedAt, ...job };
}

function plannedAtOf(schedule: string, id: string): Date | undefined {
  return id.startsWith(`${schedule}@`) ? is.date.read(id.slice(schedule.length + 1)) : undefined;
}

/** Reads the failed jobs, which the queue keeps for longer than its history of ended jobs. */
async function readFailedJobs(
  queue: PrimitiveObject,
  idStart: string,
  call: CallOptions,
): Promise<EndedJob[]> {
  const [{ prefix }, start] = [queue, utf8(idStart)];
  const key = queue.withNamespace((prefix + keys.failedWithId(start)) as Bytes);
  const range = {
    key,
    end: prefixEnd(key),
    limit: FAILED_IDS_MAX,
    keysOnly: true,
    skipCount: true,
  };
  const { kvs } = await queue.call({ kind: "range", ...range }, call);
  const own = kvs.filter((kv) => is.date.read(kv.key.slice(key.length)) !== undefined);
  const jobs = own.slice(-KEPT).map(async (kv): Promise<EndedJob[]> => {
    const step = { do: "look", prefix, name: start + kv.key.slice(key.length) } as const;
    const reply = await queue.step(queueSteps, step, call);
    if (!("found" in reply) || reply.found?.state !== "failed") return [];
    const { name, job, tries } = reply.found;
    const last = tries.history?.at(-1);
    const end = {
      ...(last && { startedAt: dateOf(last.startedAt) }),
      endedAt: dateOf(endedAtOf(job) ?? job.addedAt),
      ...(tries.error && { error: abridge(tries.error, ERROR_LENGTH_MAX) }),
    };
    return [{ id: formatJobId(name, job), state: "failed", attempts: tries.count, ...end }];
  });
  return (await Promise.all(jobs)).flat();
}
