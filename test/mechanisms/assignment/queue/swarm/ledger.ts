/** What the queue's users were told and what its handlers saw, and the promises about each run. */
import type { ChildJob, JobFacts } from "../../../../../src/sdk/index.ts";
import type { World } from "../../../swarm/world.ts";
import type { JobSpec, Options } from "./program.ts";

export interface Payload {
  readonly n: number;
  readonly pad?: string;
  readonly edits?: number;
}

/** One call of a handler, or one claim by id. */
export interface Run {
  readonly job: Entry;
  readonly startedAt: number;
  readonly token: number;
  readonly attempt: number;
  /** The `edits` of the payload that it got. */
  readonly edits: number | undefined;
  /** When the run ended, or may have lost its claim. */
  heldUntil: number;
  outcome?: "done" | "threw";
  /** Set if a fault, a timeout or an expiry may have kept the outcome from counting. */
  isDisturbed?: boolean;
  /** Set if its handler was told to stop before it ended, except by a cancellation. */
  sawAbort?: boolean;
  /** Set if the run has reported an error of its own. */
  hasFailed?: boolean;
  isById?: boolean;
  /** The job that it has given to `onSuccess`. */
  next?: Entry;
}

export interface Entry {
  readonly n: number;
  readonly spec: JobSpec;
  readonly parent: Entry | undefined;
  readonly runs: Run[];
  /** When `add` was called, and when it accepted the job. */
  readonly addedAt: number;
  acceptedAt?: number;
  number?: string | undefined;
  /** Set if its queue was deleted. */
  isDeleted?: boolean;
  effectKey?: string;
  /** The later calls that may have ended the job. */
  readonly namedBy: Set<"cancelled" | "replaced">;
  /** When a call that certainly stopped the job returned. */
  stoppedAt?: number;
  /** A token from after that call. Every later claim has a higher one. */
  stoppedToken?: number;
  /** The run of a later job of its key that began while this job waited. */
  overtakenBy?: Run | undefined;
  /** The most lost claims that a view has shown. */
  lostClaims?: number;
  isRolledBack?: boolean;
  wasRetried?: boolean;
  /** How many edits were accepted. */
  edits?: number;
  wasSeenFailed?: boolean;
  wasReported?: boolean;
}

export class Ledger {
  readonly world: World;
  /** The ids of the jobs whose final failure a logger has had. */
  readonly logged = new Set<unknown>();
  /** The options in force, and when their limits last changed. */
  options: Options;
  changedAt = -Infinity;
  readonly jobs: Entry[] = [];
  pausedAt = Infinity;
  /** When each paused tenant was paused. */
  readonly pausedTenants = new Map<string | undefined, number>();
  /** Set once a worker was stopped, closed, killed or paused. */
  hadFault = false;
  /** When the latest fault ends. */
  faultEndsAt = -Infinity;
  /** The number of faults and claims by id. Each can cost a job one claim. */
  risks = 0;
  kills = 0;
  /** The longest `waitMs` of a worker. Guide: "While a batch fills, its jobs count as running". */
  fillMs = 0;
  hasBatches = false;
  readonly #runs: Run[] = [];

  constructor(world: World, options: Options) {
    [this.world, this.options] = [world, options];
  }

  /** False on a real backend, where jobs move between two calls, and claims can expire under load. */
  get isExact(): boolean {
    return this.world.isExact;
  }

  /** How long the machine may have held up a worker. The probe misses a stall below 100 ms. */
  get lagMs(): number {
    return this.isExact ? 1 : 100 + 4 * this.world.stallMs;
  }

  /** Guide: a worker that is silent "for longer than `claimMs` can still lose its job". */
  get hasStalled(): boolean {
    return this.lagMs >= (this.options.claimMs ?? 30_000);
  }

  create(spec: JobSpec, parent?: Entry): Entry {
    const [n, addedAt] = [this.jobs.length, this.world.now()];
    const job: Entry = { n, spec, parent, runs: [], addedAt, namedBy: new Set() };
    this.jobs.push(job);
    return job;
  }

  policyOf({ key, tenant }: JobSpec): Pick<ChildJob, "key" | "tenant" | "weight"> {
    return { key, tenant, weight: tenant === "gold" ? 4 : undefined };
  }

  of(payload: Payload | undefined): Entry {
    return this.jobs[payload?.n ?? -1] as Entry;
  }

  /** Returns the job and its descendants. */
  treeOf(job: Entry): Entry[] {
    const children = job.spec.children ? this.jobs.filter(({ parent }) => parent === job) : [];
    return [job, ...children.flatMap((child) => this.treeOf(child))];
  }

  hasSucceeded({ runs }: Entry): boolean {
    // Guide: "A handler that has noticed the abort has not succeeded, whether it throws or returns."
    return runs.some(({ outcome, sawAbort }) => outcome === "done" && sawAbort !== true);
  }

  /** Reports whether the job, or a child that fails it, has had enough failures or lost claims. */
  mayHaveFailed(job: Entry): boolean {
    const { attempts = 5 } = this.options.retry ?? {};
    if (job.spec.rejects && job.runs.some(({ hasFailed }) => hasFailed)) return true;
    // Reference: "On timeout, the attempt fails". The test does not see when a disturbed run ends.
    const failed = job.runs.filter(
      (run) =>
        run.hasFailed || this.mayHaveTimedOut(run, run.isDisturbed ? Infinity : run.heldUntil),
    );
    if (failed.length >= attempts) return true;
    // Guide: "A job fails after `max(attempts, 3)` lost claims." Its handler need not have begun in
    // each, but a lost claim "still raises `job.attempt`".
    const disturbed = job.runs.filter(({ isDisturbed }) => isDisturbed);
    const lost = Math.max(0, ...disturbed.map(({ attempt }) => Math.max(attempt, this.kills)));
    if (Math.max(lost, job.lostClaims ?? 0) >= Math.max(attempts, 3)) return true;
    // Guide: "when the child fails permanently or is cancelled", "The parent fails without running."
    if (job.spec.onFailure !== "fail-parent") return false;
    const descendants = this.treeOf(job).slice(1);
    return descendants.some((child) => child.namedBy.size > 0 || this.mayHaveFailed(child));
  }

  /** Reports whether the job is unfinished for certain, and no call has named it. */
  isOpen(job: Entry): boolean {
    const mayHaveEnded = job.namedBy.size > 0 || this.hasSucceeded(job) || this.mayHaveFailed(job);
    return job.acceptedAt !== undefined && !mayHaveEnded;
  }

  mayHaveTimedOut({ startedAt }: Run, endedAt: number): boolean {
    const tookMs = Math.min(endedAt, this.world.now()) - startedAt;
    return tookMs + this.lagMs >= (this.options.timeoutMs ?? Infinity);
  }

  /**
   * Checks the start of a run, and records it. `wasPaused` is true if its process has just resumed.
   * Guide: its handler then continues, "although another worker may now have the job".
   */
  start(given: JobFacts & { payload: Payload; effectKey: string }, wasPaused = false): Run {
    const [{ world }, job, { token, attempt, effectKey }] = [this, this.of(given.payload), given];
    const [now, last, { delayMs = 0 }] = [world.now(), job.runs.at(-1), job.spec];
    const check = (promise: string, holds: boolean, what: string): void =>
      world.check(promise, holds, () => `job ${job.n} starts ${what}`);
    world.note(`job ${job.n} starts`);
    check("rollback-adds-nothing", job.isRolledBack !== true, "after a rollback");
    // Guide: "`retry` also runs a delayed job now."
    check("never-early", job.wasRetried || now + 1 >= job.addedAt + delayMs, "before its time");
    const isAfter = (atMs = Infinity): boolean => !wasPaused && now > atMs + world.slackMs;
    check("stopped-never-starts", !isAfter(job.stoppedAt), "after its end");
    check(
      "stopped-never-starts",
      token <= (job.stoppedToken ?? token),
      "with a claim after its end",
    );
    check("paused", !isAfter(this.pausedAt), "in a paused queue");
    check("paused", !isAfter(this.pausedTenants.get(job.spec.tenant)), "for a paused tenant");
    const lost = given.maxAttempts - (this.options.retry?.attempts ?? 5);
    const isItsOwn = given.tenant === job.spec.tenant && given.key === job.spec.key;
    const isItsTime =
      Number(given.addedAt) + this.lagMs >= job.addedAt &&
      Number(given.addedAt) <= now + this.lagMs;
    check(
      "facts-are-true",
      isItsOwn && isItsTime && lost >= 0 && lost < attempt,
      "with wrong facts",
    );
    const isCurrent = (given.payload.edits ?? 0) >= (job.edits ?? 0);
    check("edit-applies", isCurrent || wasPaused || this.hasStalled, "with an old payload");
    check("token-grows", token > (last?.token ?? 0), "with an old token");
    if (last !== undefined) {
      // On a busy machine, a claim can expire before the outcome is stored.
      if (this.hasStalled && attempt > last.attempt) last.isDisturbed = true;
      // Guide: "If the handler throws", or if a worker dies, "a job can run twice".
      const hasCause =
        last.outcome === "threw" || last.isDisturbed || this.mayHaveTimedOut(last, last.heldUntil);
      check("runs-once", hasCause, "again, without a cause");
      check("claim-holds", !last.isById || last.heldUntil <= now + this.lagMs, "during a claim");
    }
    const isOwn = this.jobs.every((other) => other === job || other.effectKey !== effectKey);
    const isSame = typeof effectKey === "string" && effectKey === (job.effectKey ??= effectKey);
    check("effect-key", isOwn && isSame, `with the effect key ${effectKey}`);
    // Guide: "A job with `children` starts when its children have ended". With `start-parent`,
    // "The parent starts now." A child that was retried may have ended before.
    const children = this.treeOf(job).filter(({ parent }) => parent === job);
    const isStarted =
      job.spec.onFailure === "start-parent" &&
      children.some((child) => child.namedBy.size > 0 || this.mayHaveFailed(child));
    const waits = !isStarted && children.some((child) => this.isOpen(child) && !child.wasRetried);
    check("children-first", !waits, "before its children have ended");
    const heldUntil = now + (this.options.timeoutMs ?? Infinity);
    const run = { job, startedAt: now, token, attempt, heldUntil, edits: given.payload.edits };
    // Limits apply to claims. Only in virtual time does a handler begin at the time of its claim.
    if (this.isExact && !wasPaused) this.#checkLimits(run, check);
    job.runs.push(run);
    if (!wasPaused) this.#runs.push(run);
    return run;
  }

  #checkLimits(own: Run, check: (promise: string, holds: boolean, what: string) => void): void {
    const { job, startedAt: now } = own;
    const { key, id } = job.spec;
    const { concurrency = Infinity, slots = 1, perSecond, keyPerSecond } = this.options;
    const held = this.#runs.filter(({ heldUntil }) => heldUntil > now + 1);
    const recent = this.#runs.filter(({ startedAt }) => startedAt > now - 999);
    // Limits apply to claims, and a batch that fills may have its jobs from before a change.
    const limitedFrom = this.changedAt + this.fillMs + 1;
    const counted = recent.filter(({ startedAt }) => startedAt > limitedFrom);
    check(
      "concurrency",
      now <= limitedFrom || held.length < concurrency,
      `beside ${held.length} jobs`,
    );
    check("rate", counted.length < (perSecond ?? Infinity), "above the rate");
    const caps = job.spec.tenant !== undefined && now > limitedFrom ? this.options.caps : undefined;
    const ofTenant = (runs: Run[]): number =>
      runs.filter((run) => run.job.spec.tenant === job.spec.tenant).length;
    check("concurrency", ofTenant(held) < (caps?.slots ?? Infinity), "above its tenant's cap");
    check("rate", ofTenant(counted) < (caps?.perSecond ?? Infinity), "above its tenant's rate");
    check("one-per-id", !id || held.every((run) => run.job.spec.id !== id), "beside its id");
    if (key === undefined) return;
    const ofKey = (runs: Run[]): number => runs.filter((run) => run.job.spec.key === key).length;
    check("concurrency", ofKey(held) < slots, "above the concurrency of its key");
    check("rate", ofKey(recent) < (keyPerSecond ?? Infinity), "above the rate of its key");
    // Reference: later jobs may start while a job "waits for a delay, for its children or for a
    // running job with its id". Guide: "later jobs may start before its retry".
    const hasWaited = ({ spec, n, wasRetried, addedAt }: Entry): boolean =>
      Boolean(spec.delayMs || spec.children || wasRetried) ||
      this.jobs.some(
        (each) =>
          spec.id && each.spec.id === spec.id && each.n < n && this.#mayHaveRunAt(each, addedAt),
      );
    // Two processes can start their jobs in the same instant. The tokens then show the order.
    const { overtakenBy: later } = job;
    const isInOrder =
      later === undefined || (later.startedAt + 1 >= now && later.token > own.token);
    // Guide: with several slots, "a job that loses its claim or is released starts again
    // beside the later ones". A worker with a fault may do that before its handler begins.
    check(
      "key-order",
      isInOrder || (slots > 1 && this.faultEndsAt + 1 >= job.addedAt),
      `after job ${later?.job.n} of its key`,
    );
    job.overtakenBy = undefined;
    for (const each of this.jobs.slice(0, job.n)) {
      const waits = each.spec.key === key && (slots === 1 || each.runs.length === 0);
      if (waits && this.isOpen(each) && !hasWaited(each)) each.overtakenBy ??= own;
    }
  }

  /** Guide: "While a batch fills, its jobs count as running". */
  #mayHaveRunAt({ runs }: Entry, atMs: number): boolean {
    return this.fillMs > 0 || runs.some((run) => run.heldUntil + 1 >= atMs || run.isDisturbed);
  }

  /** Guide: "A running job also loses its claim", and the queue's "rates" start again. */
  forgetRuns(): void {
    for (const run of this.#runs.splice(0))
      run.heldUntil = Math.min(run.heldUntil, this.world.now());
  }

  /** Records that a run has ended, or may have lost its claim. */
  end(run: Run, outcome?: Run["outcome"]): void {
    if (run.outcome !== undefined) return;
    run.heldUntil = Math.min(run.heldUntil, this.world.now());
    if (outcome === undefined) run.isDisturbed = true;
    else run.outcome = outcome;
    this.world.note(`job ${run.job.n}: ${outcome ?? "disturbed"}`);
  }
}
