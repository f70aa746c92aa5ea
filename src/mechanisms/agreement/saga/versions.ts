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
import { workersOf } from "../../assignment/queue/worker-records.ts";
import * as is from "../../kit/schema.ts";
import type { PlannedStep } from "./layout.ts";

const VERSIONS_MAX = 8;
const versionsSchema = is.list(
  is.shape({
    number: is.integerBetween(0, 2 ** 32),
    /** The names of the steps, separated by spaces. */
    steps: is.text,
    /** Set after a rollback, so that older workers need not look for its workers in each turn. */
    isUnused: is.optional(is.flag),
  }),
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
  const own = all[at] ?? { number: (all.at(-1)?.number ?? 0) + 1, steps };
  if (at < 0) {
    jobs.putJson("V", [...all, own].slice(-VERSIONS_MAX));
    return { version: own.number, isNewest: true };
  }
  const hasLater = all.slice(at + 1).some((each) => each.isUnused !== true);
  const isNewest = !hasLater || workersOf(jobs).every(({ version = 0 }) => version <= own.number);
  if (own.isUnused === true || (hasLater && isNewest)) {
    const later = all.slice(at + 1).map((each) => (isNewest ? { ...each, isUnused: true } : each));
    jobs.putJson("V", [...all.slice(0, at), { ...own, isUnused: undefined }, ...later]);
  }
  return { version: own.number, isNewest };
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
      workers: workers.filter(({ version }) => version === number).length,
    }))
    .filter((each) => each.workers > 0)
    .toReversed();
}
