/** What the handlers of a schedule have seen, and what `docs/guide/cron.md` promises about it. */
import type { World } from "../../swarm/world.ts";
import type { Program } from "./swarm-program.ts";

export interface Period {
  readonly from: number;
  to: number;
}

export interface Worker extends Period {
  /** The periods in which its process was frozen or dead. `to` is when it was told to stop. */
  readonly faults: Period[];
}

/** One call of a handler. */
export interface Attempt extends Period {
  readonly at: number;
  /** True if `runNow` or `backfill` has asked for it. */
  readonly isExtra: boolean;
  readonly worker: Worker;
  readonly token: number | undefined;
  readonly signal: AbortSignal;
  end?: "done" | "retry" | "failed" | "interrupted";
}

interface Request {
  readonly at: number;
  readonly askedAt: number;
  readonly isNow: boolean;
  /** The run that was in progress before the request. */
  readonly claimed?: number;
}

export class History {
  readonly attempts: Attempt[] = [];
  readonly workers: Worker[] = [];
  readonly pauses: Period[] = [];
  readonly requests: Request[] = [];
  /** The first planned time. */
  readonly first: number;
  /** The latest planned time that has begun. */
  latest: number;
  readonly #world: World;
  readonly #everyMs: number;
  readonly #options: Program["options"];
  readonly #overlap: string;
  /** How far the backend's view of an event may be from the handler's. */
  readonly #edgeMs: number;

  constructor(world: World, { everyMs, options }: Program, first: number) {
    [this.#world, this.#everyMs, this.#options] = [world, everyMs, options];
    [this.first, this.latest] = [first, first - everyMs];
    this.#overlap = options.overlap ?? (options.addTo ? "allow" : "skip");
    // A server fires a schedule "up to 200 ms after the planned time".
    this.#edgeMs = world.slackMs + (options.addTo ? 200 : 0);
  }

  isPlanned(at: number): boolean {
    return (at - this.first) % this.#everyMs === 0;
  }

  /** Records the start of a handler, and checks that it may start. */
  begin(given: Pick<Attempt, "at" | "worker" | "token" | "signal">): Attempt {
    const [world, { at, token = Infinity }] = [this.#world, given];
    const [now, before] = [world.now(), this.attempts.at(-1)];
    const isRetry = before?.at === at && !this.#endsRun(before);
    const isExtra = isRetry ? before.isExtra : at <= this.latest || !this.isPlanned(at);
    const check = (promise: string, holds: boolean): void =>
      world.check(promise, holds, () => `the run of ${at - this.first} has begun`);
    check("never-early", now >= at - world.slackMs);
    check("tokens-increase", token > (before?.token ?? 0));
    // "`allow` adds the job anyway". After a timeout, later runs wait only up to a bound.
    // A frozen process "loses its run to another pod".
    const running = this.attempts.filter((each) => each.to === Infinity && this.#isHealthy(each));
    check("one-at-a-time", this.#overlap === "allow" || running.every((a) => a.signal.aborted));
    const isPaused = this.pauses.some((pause) => within(now, pause, -this.#edgeMs));
    check("paused-starts-nothing", !isPaused || wakesAt(given.worker, now));
    if (!isExtra && !isRetry) this.latest = at;
    const attempt = { ...given, isExtra, from: now, to: Infinity };
    this.attempts.push(attempt);
    return attempt;
  }

  hasRun({ at, askedAt }: Request): boolean {
    // "A job that is still waiting or running is not added again."
    const time = this.#options.addTo ? "to" : "from";
    return this.attempts.some((each) => each.at === at && each[time] >= askedAt);
  }

  /** Checks the fate of each request, and of each planned time up to `until`. */
  checkAll(declaredAt: number, until: number): void {
    const world = this.#world;
    for (const at of new Set(this.attempts.map((each) => each.at))) {
      const ends = this.attempts.filter((each) => each.at === at && this.#endsRun(each)).length;
      const asked = this.requests.filter((each) => each.at === at).length;
      const allowed = asked + (at > declaredAt && this.isPlanned(at) ? 1 : 0);
      world.check("runs-once", ends <= allowed, () => `${at - this.first} ran ${ends} times`);
    }
    for (const request of this.requests) if (request.isNow) this.#checkRunNow(request);
    for (let at = this.first; at <= until; at += this.#everyMs) {
      const run = this.attempts.find((each) => each.at === at && !each.isExtra);
      const what = (): string => `${at - this.first} ${run ? "ran" : "did not run"}`;
      if (run === undefined) world.check("each-time-runs", this.#maySkip(at), what);
      else {
        world.check("policies-skip", !this.#mustSkip(at), what);
        const isPrompt = run.from <= at + this.#edgeMs;
        world.check("runs-on-time", isPrompt || this.#mayWait(at) || this.#isInRun(at, true), what);
      }
    }
  }

  /** "A worker starts it as soon as no other run is in progress." */
  #checkRunNow({ at, askedAt, claimed }: Request): void {
    const own = this.attempts.findIndex((each) => each.at === at);
    const overtakes = this.attempts.slice(0, Math.max(0, own)).some((each, index) => {
      const before = this.attempts[index - 1];
      if (wakesAt(each.worker, each.from)) return false;
      // "A run is in progress from its first claim, even if that worker stops before the handler begins."
      const hasStopped = ({ to }: Worker): boolean => to >= each.at && to <= askedAt;
      if (each.at === claimed && this.workers.some(hasStopped)) return false;
      return each.from > askedAt + this.#edgeMs && before !== undefined && before.at !== each.at;
    });
    const what = (): string => `another run began before ${at - this.first}`;
    this.#world.check("run-now-is-next", !overtakes, what);
  }

  #maySkip(at: number): boolean {
    // "`resume()` skips the times that have passed."
    const couldWait = this.#mayWait(at) || this.#isInRun(at, true);
    // "With `misfire: "all"`, those that were due before the pause still run."
    const skips = ({ from, to }: Period): boolean =>
      within(at, { from: this.#options.misfire === "all" ? from : -Infinity, to }, this.#edgeMs);
    if (this.pauses.some(skips) && couldWait) return true;
    // "The previous run has not finished": "`skip` drops the new time."
    if (this.#overlap === "skip" && this.#overlaps(at)) return true;
    const { misfire = "latest" } = this.#options;
    if (misfire === "all" || !this.#isMissed(at)) return false;
    // "`latest` runs the last missed time immediately and skips earlier times."
    return misfire === "skip" || this.#isMissed(at + this.#everyMs);
  }

  #mustSkip(at: number): boolean {
    if (this.pauses.some((pause) => within(at, pause, -this.#edgeMs))) return true;
    const isInside = (each: Attempt): boolean =>
      within(at, each, -this.#edgeMs) &&
      this.#isHealthy(each) &&
      !this.#countsAsExtra(each, this.#edgeMs);
    if (this.#overlap === "skip" && this.attempts.some(isInside)) return true;
    const both = { from: at - this.#edgeMs, to: at + this.#everyMs + this.#edgeMs };
    const isOutage =
      !this.workers.some((worker) => intersect(worker, both)) &&
      !this.attempts.some((each) => intersect(this.#occupied(each), both));
    return this.#options.misfire !== "all" && isOutage;
  }

  /** Whether `at` became due during a run to which `overlap` may apply. */
  #overlaps(at: number): boolean {
    const isIn = (each: Attempt): boolean => within(at, this.#occupied(each), this.#edgeMs);
    return this.attempts.some((each) => isIn(each) && !this.#countsAsExtra(each, -this.#edgeMs));
  }

  /**
   * "A regular run that an extra run has delayed skips no time either, if it takes less than
   * the interval." A positive `edgeMs` includes the doubtful cases, and a negative one excludes them.
   */
  #countsAsExtra(attempt: Attempt, edgeMs: number): boolean {
    let extraUntil = -Infinity;
    for (const each of this.attempts) {
      const { to } = this.#occupied(each);
      const { from } = this.attempts.find(({ at }) => at === each.at) ?? each;
      const last = this.attempts.findLast(({ at, isExtra }) => at === each.at && !isExtra) ?? each;
      const ms = edgeMs > 0 ? each.to - each.from : this.#occupied(last).to - from;
      // The test does not see how long the run of a frozen or dead process has lasted in the store.
      const isShort = this.#isHealthy(each) ? ms < this.#everyMs + edgeMs : edgeMs > 0;
      const counts = each.isExtra || (isShort && each.at <= extraUntil + edgeMs);
      if (each === attempt) return counts;
      if (counts && (edgeMs > 0 || this.#isHealthy(each))) extraUntil = edgeMs > 0 ? to : each.to;
    }
    return false;
  }

  /** Whether anything but a run that somebody asked for kept `at` from starting. */
  #mayWait(at: number): boolean {
    const isPaused = this.pauses.some((pause) => within(at, pause, this.#edgeMs));
    return isPaused || this.#isMissed(at) || this.#isInRun(at, false);
  }

  /** "A planned time is missed if no process could run it." */
  #isMissed(at: number): boolean {
    const edgeMs = this.#edgeMs;
    // A run takes up to four calls. A busy machine can hold them up for a whole interval.
    if (4 * this.#world.stallMs >= this.#everyMs) return true;
    // "`wait` waits for the run to end. `misfire` then decides which overdue times run."
    if (this.#overlap === "wait" && this.#overlaps(at)) return true;
    const isUp = (worker: Worker): boolean =>
      within(at, worker, -edgeMs) && !worker.faults.some((fault) => within(at, fault, edgeMs));
    if (!this.workers.some(isUp)) return true;
    // "If the pod dies during the report, another pod builds it again within about 30 seconds."
    const claimMs = this.#options.claimMs ?? 30_000;
    const isStalled = ({ from, to }: Period): boolean =>
      within(at, { from: from - claimMs, to: Math.min(to, from + 2 * claimMs) }, edgeMs);
    const faults = (each: Attempt): Period[] =>
      each.worker.faults.filter((fault) => intersect(fault, each));
    if (this.attempts.some((each) => faults(each).some(isStalled))) return true;
    // "A run is in progress from its first claim, even if that worker stops before the handler begins."
    const holdsClaim = ({ from, to }: Period): boolean => {
      const next = this.attempts.find((each) => each.from > from);
      const held = { from, to: Math.min(to, from + claimMs) };
      const waits = next !== undefined && next.at <= from && next.from >= held.to - edgeMs - 1;
      return waits && within(at, held, edgeMs);
    };
    return this.workers.some((worker) => worker.faults.some(holdsClaim));
  }

  #isInRun(at: number, isExtra: boolean): boolean {
    if (this.#overlap === "allow") return false;
    const isIn = (each: Attempt): boolean => within(at, this.#occupied(each), this.#edgeMs);
    return this.attempts.some((each) => each.isExtra === isExtra && isIn(each));
  }

  /** The period in which an attempt, or the pause before its retry, keeps other runs out. */
  #occupied(attempt: Attempt): Period {
    const { at, end, worker } = attempt;
    const { retry, addTo } = this.#options;
    // "no job is added until the previous one has ended", also while a busy machine delays its start.
    const waitedMs = addTo ? Math.min(attempt.from - at, 4 * this.#world.stallMs) : 0;
    // "A run is in progress from its first claim, even if that worker stops before the handler begins."
    const before = this.attempts[this.attempts.indexOf(attempt) - 1];
    const due = { from: Math.max(at, before?.to ?? 0, attempt.from - 1_001), to: attempt.from };
    const claimer = this.workers.find((each) => within(each.to, due, 0));
    const from = claimer?.to ?? attempt.from - Math.max(0, waitedMs);
    let to = Math.min(attempt.to, worker.faults.find((f) => f.to === Infinity)?.from ?? Infinity);
    // The store learns of the end only when a frozen process wakes.
    for (const fault of worker.faults)
      if (fault.to < Infinity && within(to, fault, 1)) to = fault.to;
    // "A run includes the pauses before its retries."
    if (end === "retry") to += retry?.maxMs ?? 2_000;
    // "A gap of up to a second between two attempts or overdue runs counts as part of them."
    const next = this.attempts[this.attempts.indexOf(attempt) + 1];
    // "While a planned time waits, the previous job is checked at least once a second."
    const gapMs = 1_000 + (addTo ? this.#edgeMs : 1);
    const isBehind = addTo === true || next?.isExtra === true || Number(next?.at) <= to;
    const follows = next !== undefined && isBehind && next.from <= to + gapMs;
    if (follows) return { from, to: Math.max(to, next.from) };
    // A pause can come before that check.
    const pause = this.pauses.find(
      (each) => addTo && within(each.from, { from: to, to: to + gapMs }, 0),
    );
    return { from, to: pause?.from ?? to };
  }

  #isHealthy(attempt: Attempt): boolean {
    return !attempt.worker.faults.some((fault) => intersect(fault, attempt));
  }

  /** "If the process dies, the work runs again" (reference). So it does after a lost claim. */
  #endsRun(attempt: Attempt): boolean {
    return (attempt.end === "done" || attempt.end === "failed") && this.#isHealthy(attempt);
  }
}

/** The test sees no claims. A process that is frozen after its claim begins when it wakes. */
function wakesAt({ faults }: Worker, at: number): boolean {
  return faults.some(({ to }) => Math.abs(at - to) <= 1);
}

function within(at: number, { from, to }: Period, edgeMs: number): boolean {
  return at >= from - edgeMs && at <= to + edgeMs;
}

function intersect(a: Period, b: Period): boolean {
  return a.from <= b.to && b.from <= a.to;
}
