/**
 * Decides which workers may begin runs during a deployment. A version is all that a run stores about
 * its steps. The key `V` lists the versions in the order in which they first appeared.
 *
 * Invariants:
 * - I1 Only the workers of the newest live version begin runs.
 * - I2 A restarted worker of an older version does not make that version the newest. `V` therefore
 *   outlives all workers.
 * - I3 A version is live while it has workers, unless none of them takes a turn for `claimMs` while
 *   a run waits. An idle worker is silent, so only waiting work shows that it is dead.
 */
import type { Jobs } from "../../assignment/queue/jobs.ts";
import { keys, workerOf } from "../../assignment/queue/layout.ts";
import { OUTAGE_MS } from "../../kit/attempt-history.ts";
import { WAKE_TIMEOUT_MS } from "../../kit/idle-workers.ts";
import * as is from "../../kit/schema.ts";
import type { PlannedStep } from "./layout.ts";

interface Version {
  readonly number: number;
  /** The names of the steps, separated by spaces. */
  readonly steps: string;
  /** The other fields of the steps, in short. */
  readonly traits: string;
  workers: number;
  /** That of the worker that started last. */
  claimMs: number;
  /** While a run waits for this version: when one of its workers must have taken a turn. */
  dueAt?: number | undefined;
  /** Set if none did. */
  isSilent?: boolean | undefined;
}

/** The name under which a newer worker is awaited. */
const ANY_WORKER = "";
const VERSIONS_MAX = 8;
const versionsSchema = is.list(
  is.struct<Version>({
    number: is.integerBetween(0, 2 ** 32),
    steps: is.text,
    traits: is.text,
    workers: is.count,
    claimMs: is.durationMs,
    dueAt: is.optional(is.instantMs),
    isSilent: is.optional(is.flag),
  }),
  VERSIONS_MAX,
);

/** The workers that have one list of steps. */
export interface WorkerVersion {
  readonly steps: readonly string[];
  readonly workers: number;
}

/** The versions of one saga within a transaction. Only `count` stores their changes. */
export class Versions {
  readonly #jobs: Jobs;
  readonly #all: Version[];
  readonly #before: string;

  constructor(jobs: Jobs) {
    this.#jobs = jobs;
    this.#all = [...(jobs.getJson("V", versionsSchema) ?? [])];
    this.#before = JSON.stringify(this.#all);
  }

  /** The live versions, newest first. */
  get live(): readonly WorkerVersion[] {
    return this.#newerThan(-1)
      .map(({ steps, workers }) => ({ steps: steps.split(" "), workers }))
      .toReversed();
  }

  /** Registers a worker that is about to take a turn. Returns the number of its version. */
  arrive(
    plan: readonly PlannedStep[],
    { turn, claimMs }: Record<"turn" | "claimMs", number>,
  ): number {
    const [steps, traits] = [plan.map(({ name }) => name).join(" "), plan.map(traitsOf).join(" ")];
    const own =
      this.#all.find((each) => each.steps === steps && each.traits === traits) ??
      this.#add({ steps, traits, claimMs });
    if (own.dueAt !== undefined) this.#jobs.idle.arrive(ANY_WORKER);
    [own.dueAt, own.isSilent] = [undefined, undefined];
    if (turn === 1) own.claimMs = claimMs;
    for (const newer of this.#newerThan(own.number)) {
      const lateMs = this.#jobs.tx.now - (newer.dueAt ?? Infinity);
      // Older workers come on time. If they did not, the backend was away for the newer ones too.
      if (lateMs >= 0) [newer.dueAt, newer.isSilent] = [undefined, lateMs <= OUTAGE_MS];
    }
    return own.number;
  }

  isNewest(version: number): boolean {
    return this.#newerThan(version).length === 0;
  }

  /**
   * Notes that a worker of `version` has left a new run to newer ones. Until one of those takes a
   * turn, all idle workers are woken once a second: newer ones to answer, older ones to take over.
   */
  awaitNewerThan(version: number): void {
    const { idle, tx } = this.#jobs;
    const times = this.#newerThan(version).map(
      (newer) => (newer.dueAt ??= Math.ceil(tx.now + Math.max(newer.claimMs, 2 * WAKE_TIMEOUT_MS))),
    );
    idle.expect(ANY_WORKER, Math.min(tx.now + WAKE_TIMEOUT_MS, ...times) - WAKE_TIMEOUT_MS);
  }

  /** Calls `change`, which may store or delete the record of `worker`, and stores the counts. */
  count<R>(worker: string, change: () => R): R {
    const versionOf = (): Version | undefined => {
      const number = workerOf(this.#jobs.get(keys.worker(worker)))?.version;
      return this.#all.find((each) => each.number === number);
    };
    const [before, result, after] = [versionOf(), change(), versionOf()];
    if (before !== undefined) before.workers = Math.max(0, before.workers - 1);
    if (after !== undefined) after.workers++;
    if (JSON.stringify(this.#all) !== this.#before) this.#jobs.putJson("V", this.#all);
    return result;
  }

  #newerThan(version: number): readonly Version[] {
    return this.#all.filter(
      ({ number, workers, isSilent }) => number > version && workers > 0 && isSilent !== true,
    );
  }

  #add(fields: Pick<Version, "steps" | "traits" | "claimMs">): Version {
    const all = this.#all;
    const added = { number: (all.at(-1)?.number ?? 0) + 1, ...fields, workers: 0 };
    // A version that is dropped while it has workers would return as the newest.
    const unused = all.findIndex(({ workers }) => workers === 0);
    if (all.length === VERSIONS_MAX) all.splice(Math.max(0, unused), 1);
    all.push(added);
    return added;
  }
}

function traitsOf(step: PlannedStep): string {
  const flags = [step.isParallel, step.hasCondition, step.hasCompensation, step.hasSchema];
  return (step.kind ?? "") + flags.map((flag) => (flag ? 1 : 0)).join("");
}
