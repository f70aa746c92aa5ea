/**
 * Decides which workers begin runs during a deployment. A version is all that a run stores about
 * its steps. The key `V` lists the versions, which the kit's `Definitions` orders.
 *
 * Invariants:
 * - I1 Only the workers of the newest live version begin runs.
 * - I2 A version is live while it has workers, unless none of them takes a turn for `claimMs` while
 *   a run waits. An idle worker is silent, so only waiting work shows that it is dead.
 */
import type { Jobs } from "../../assignment/queue/jobs.ts";
import { keys, workerOf } from "../../assignment/queue/layout.ts";
import { OUTAGE_MS } from "../../kit/worker/attempt-history.ts";
import { WAKE_TIMEOUT_MS } from "../../kit/worker/idle-workers.ts";
import * as is from "../../kit/records/schema.ts";
import type { Release, WorkerCode } from "./conflicts.ts";
import type { PlannedStep } from "./layout.ts";
import {
  type Appeared,
  appearedFields,
  definitionId,
  Definitions,
  DEFINITIONS_MAX,
} from "../../kit/records/stored-policy.ts";

interface Version extends Appeared {
  /** The names of the steps, separated by spaces. */
  readonly steps: string;
  readonly hasEndHook?: boolean | undefined;
  /** How many versions came before it. Default: 0. */
  readonly rank?: number | undefined;
  /** While a run waits for this version: when one of its workers must have taken a turn. */
  dueAt?: number | undefined;
  /** Set if none of its workers took a turn by `dueAt`. */
  isSilent?: boolean | undefined;
}

/** The placeholder name in `jobs.idle` for any worker of a newer version. */
const ANY_WORKER = "";
const versionsSchema = is.list(
  is.struct<Version>({
    ...appearedFields,
    steps: is.text,
    hasEndHook: is.optional(is.flag),
    rank: is.optional(is.count),
    dueAt: is.optional(is.instantMs),
    isSilent: is.optional(is.flag),
  }),
  DEFINITIONS_MAX,
);

/** The workers that have one list of steps. */
export interface WorkerVersion {
  readonly steps: readonly string[];
  readonly workers: number;
}

/** The versions of one saga within a transaction. Only `count` stores their changes. */
export class Versions {
  readonly #jobs: Jobs;
  readonly #versions: Definitions<Version>;
  readonly #before: string;

  constructor(jobs: Jobs) {
    this.#jobs = jobs;
    const isLive = ({ workers = 0, isSilent }: Version): boolean => workers > 0 && !isSilent;
    this.#versions = new Definitions(jobs.getJson("V", versionsSchema), jobs.tx.now, isLive);
    this.#before = JSON.stringify(this.#versions.all);
  }

  /** The live versions, newest first. */
  get live(): readonly WorkerVersion[] {
    return this.#versions
      .newerThan()
      .map(({ steps, workers = 0 }) => ({ steps: steps.split(" "), workers }))
      .toReversed();
  }

  /** Asks the live versions, or else the newest. Without any version, the workers are still unknown. */
  get mayHaveEndHook(): boolean {
    const [live, newest] = [this.#versions.newerThan(), this.#versions.all.at(-1)];
    if (live.length > 0) return live.some(({ hasEndHook }) => hasEndHook);
    return newest === undefined || newest.hasEndHook === true;
  }

  /** A list that is not registered counts as the oldest. */
  releaseOf(
    { plan, hasEndHook }: WorkerCode,
    id: string = identify({ plan, hasEndHook }).id,
  ): Release {
    const hasNewer = this.#versions.newerThan(id).length > 0;
    return { plan, hasEndHook, rank: this.#versions.find(id)?.rank ?? 0, hasNewer };
  }

  /** Registers a worker that is about to take a turn. Returns the id of its version. */
  arrive(code: WorkerCode): string {
    const last = this.#versions.all.at(-1);
    const own = this.#versions.arrive({ ...identify(code), rank: last && (last.rank ?? 0) + 1 });
    if (own.dueAt !== undefined) this.#jobs.idle.arrive(ANY_WORKER);
    [own.dueAt, own.isSilent] = [undefined, undefined];
    for (const newer of this.#versions.newerThan(own.id)) {
      const lateMs = this.#jobs.tx.now - (newer.dueAt ?? Infinity);
      // Older workers take a turn at `dueAt`. If this turn is much later, assume that the backend
      // had an outage, and do not mark the newer version as silent.
      if (lateMs >= 0) [newer.dueAt, newer.isSilent] = [undefined, lateMs <= OUTAGE_MS];
    }
    return own.id;
  }

  /**
   * Records that a worker of `version` has left a run to newer workers. Until a newer worker takes
   * a turn, all idle workers are woken once a second. Newer workers can then show that they are
   * alive, and older ones can take over if they do not.
   */
  awaitNewerThan(version: string): void {
    const { idle, tx, policy } = this.#jobs;
    const times = this.#versions
      .newerThan(version)
      .map(
        (newer) =>
          (newer.dueAt ??= Math.ceil(tx.now + Math.max(policy.claimMs, 2 * WAKE_TIMEOUT_MS))),
      );
    idle.expect(ANY_WORKER, Math.min(tx.now + WAKE_TIMEOUT_MS, ...times) - WAKE_TIMEOUT_MS);
  }

  /** Calls `change`, which may store or delete the record of `worker`, and stores the counts. */
  count<R>(worker: string, change: () => R): R {
    const versionOf = (): string | undefined =>
      workerOf(this.#jobs.get(keys.worker(worker)))?.version;
    const [before, result] = [versionOf(), change()];
    this.#versions.count(before, versionOf());
    if (JSON.stringify(this.#versions.all) !== this.#before)
      this.#jobs.putJson("V", this.#versions.all);
    return result;
  }
}

function identify({ plan, hasEndHook }: WorkerCode): Pick<Version, "id" | "steps" | "hasEndHook"> {
  const steps = plan.flatMap(({ name, isRetired }) => (isRetired ? [] : name)).join(" ");
  const traits = plan.map(traitsOf).join() + (hasEndHook === true ? " end" : "");
  return { id: definitionId([steps, traits]), steps, hasEndHook };
}

function traitsOf(step: PlannedStep): string {
  const flags = [step.isParallel, step.hasCondition, step.hasCompensation, step.hasSchema];
  if (step.collects) flags.push(true);
  const digits = flags.map((flag) => (flag ? 1 : 0));
  return [step.isRetired ? step.name : step.kind, ...digits, step.childSaga].join("");
}
