/**
 * Decides which workers may begin runs during a deployment. A version is a list of step names. The
 * key `V` lists the versions in the order in which they first appeared.
 *
 * Invariants:
 * - I1 Only the workers of the newest version that has a worker begin runs.
 * - I2 A restarted worker of an older version does not make that version the newest. `V` therefore
 *   outlives all workers.
 */
import type { Jobs } from "../../assignment/queue/jobs.ts";
import { workerOf } from "../../assignment/queue/layout.ts";
import { WORKERS_MAX } from "../../assignment/queue/turn.ts";
import * as is from "../../kit/schema.ts";
import type { PlannedStep } from "./layout.ts";

interface Version {
  readonly number: number;
  /** The names of the steps, separated by spaces. */
  readonly steps: string;
}

const VERSIONS_MAX = 8;
const versionsSchema = is.list(
  is.struct<Version>({ number: is.integerBetween(0, 2 ** 32), steps: is.text }),
  VERSIONS_MAX,
);

/** Registers the version of a worker that is about to take a turn. */
export function registerVersion(
  jobs: Jobs,
  plan: readonly PlannedStep[],
): { readonly version: number; readonly isNewest: boolean } {
  const steps = plan.map(({ name }) => name).join(" ");
  const all = jobs.getJson("V", versionsSchema) ?? [];
  const at = all.findIndex((each) => each.steps === steps);
  const version = all[at]?.number ?? (all.at(-1)?.number ?? 0) + 1;
  if (at < 0) jobs.putJson("V", [...all, { number: version, steps }].slice(-VERSIONS_MAX));
  if (at < 0 || at === all.length - 1) return { version, isNewest: true };
  const isOutdated = workersOf(jobs).some((each) => each > version);
  // After a rollback, forget the later versions. That saves reading all workers in each turn.
  if (!isOutdated) jobs.putJson("V", all.slice(0, at + 1));
  return { version, isNewest: !isOutdated };
}

/** Call this when a worker may have left. It may have kept older workers from beginning runs. */
export function workerLeft(jobs: Jobs): void {
  if (jobs.scan("w", 1).length > 0) jobs.wakeIfReady();
}

/** The workers that have one list of steps. */
export interface WorkerVersion {
  readonly steps: readonly string[];
  readonly workers: number;
}

/** Returns the versions that have workers, newest first. */
export function liveVersions(jobs: Jobs): readonly WorkerVersion[] {
  const workers = workersOf(jobs);
  return (jobs.getJson("V", versionsSchema) ?? [])
    .map(({ number, steps }) => ({
      steps: steps.split(" "),
      workers: workers.filter((each) => each === number).length,
    }))
    .filter((each) => each.workers > 0)
    .toReversed();
}

/** Returns the version of each worker. */
function workersOf(jobs: Jobs): readonly number[] {
  return jobs.scan("w", WORKERS_MAX).map((each) => workerOf(each)?.version ?? 0);
}
