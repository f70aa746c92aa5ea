/**
 * The promises of the dispatch guide, checked on the states that `follow` yielded and on the
 * results of all calls. The states carry the backend's time, so most checks need no tolerance.
 */
import type { DispatchedJob } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";

export const VERBS = ["accept", "decline", "extend", "complete", "release"] as const;
export type Verb = (typeof VERBS)[number];

/** A state of a job, from the time `from` until the job's next state. */
export interface Phase extends DispatchedJob {
  readonly from: number;
  to: number;
  /** The deadline of an offer or hold, with its extensions. */
  until: number;
}

export interface Job {
  readonly respondMs: number;
  readonly holdMs: number;
  readonly to: readonly string[];
  readonly phases: Phase[];
}

export interface Call {
  readonly verb: Verb | "cancel" | "offer";
  readonly job: string;
  readonly taker?: string | undefined;
  /** Set if the call names an offer, which may be an old one. */
  readonly offerId?: string | undefined;
  /** The latest state that was known when the call began. */
  readonly known: Phase | undefined;
  readonly endedAt: number;
  readonly result: {
    readonly ok: boolean;
    readonly reason?: string;
    readonly taker?: string | undefined;
  };
}

const occupies = ({ state }: Phase): boolean => state === "offered" || state === "taken";
const show = (value: unknown) => (): string => JSON.stringify(value);

/** Checks all stored jobs at one revision. */
export async function checkTakers(world: World): Promise<void> {
  const { entries } = await world.wait("range", world.q.kv.range({ prefix: "dispatch/d/j/job" }));
  const stored = entries.map(({ value }) => JSON.parse(value) as Phase);
  const takers = stored.filter(occupies).map(({ taker }) => taker);
  world.check("one-job-per-taker", new Set(takers).size === takers.length, show(stored));
}

export function checkJobs(world: World, jobs: ReadonlyMap<string, Job>): void {
  const all = [...jobs.values()].flatMap(({ phases }) => phases);
  // The test sees the times of steps, and not their order. A step takes its time before it reads, so
  // the two can differ by the delay of a few requests. `checkTakers` needs no times.
  const skewMs = 4 * world.stallMs;
  const isBefore = (a: number, b: number): boolean => a + skewMs < b;
  const waitEndOf = ({ job, from }: Phase): number => from + 2 * (jobs.get(job)?.respondMs ?? 0);
  const waitersOf = (taker: string): Phase[] =>
    all.filter(({ state, remaining }) => state === "waiting" && remaining.includes(taker));
  const usesOf = (taker: string): Phase[] => all.filter((p) => occupies(p) && p.taker === taker);
  /** "When a candidate becomes free, the job that has waited longest gets that candidate." */
  const isBusy = (taker: string, { job, from: at }: Phase): boolean =>
    [...usesOf(taker), ...waitersOf(taker)].some(
      (p) =>
        p.job !== job &&
        p.from <= at + skewMs &&
        at <= p.to + (occupies(p) ? skewMs : world.slackMs),
    );

  for (const { phases, respondMs, to } of jobs.values())
    for (const [at, phase] of phases.entries()) {
      const { state, taker = "", from, remaining, asked } = phase;
      const before = phases[at - 1];
      const end = state === "waiting" ? waitEndOf(phase) : phase.until;
      if (state === "waiting" || occupies(phase))
        world.check("deadlines-fire", phase.to <= end + world.slackMs, show(phase));
      const isFinal = before?.state === "completed" || before?.state === "cancelled";
      world.check("ends-are-final", !isFinal, show([before, phase]));
      world.check("asked-once", new Set(asked).size === asked.length, show(phase));
      if (occupies(phase)) {
        const other = usesOf(taker).find(
          (p) => p !== phase && isBefore(p.from, phase.to) && isBefore(from, p.to),
        );
        world.check("one-job-per-taker", other === undefined, show([phase, other]));
      }
      // "If a job changes twice in one commit, `follow` yields only the later state."
      if (state === "taken" && before?.state !== "nobody" && before?.asked.includes(taker)) {
        const wasOpen = before.state === "offered" && before.taker === taker;
        world.check("open-offer-only", wasOpen && from < before.until, show([before, phase]));
      }
      if (state === "offered") {
        world.check("time-to-respond", phase.until === from + respondMs, show(phase));
        const passed = to.slice(0, to.indexOf(taker)).filter((each) => remaining.includes(each));
        const better = passed.find((each) => !isBusy(each, phase));
        world.check("best-first", better === undefined, show([better, phase]));
        const since = before?.state === "waiting" ? before.from : from;
        const older = waitersOf(taker).find((p) => isBefore(p.from, since) && isBefore(from, p.to));
        world.check("oldest-first", older === undefined, show([phase, older]));
      }
      if (state === "waiting")
        for (const each of remaining) {
          const freeAt = [from, ...usesOf(each).map((p) => p.to)].filter((t) => t >= from);
          const isIdle = (t: number): boolean =>
            t + world.slackMs < phase.to &&
            !usesOf(each).some((p) => p.from <= t + world.slackMs && t < p.to);
          world.check("no-idle-candidate", !freeAt.some(isIdle), show([each, phase]));
        }
      // "If all remaining candidates are busy, but one is only considering another offer, the job
      // waits for up to twice `respondMs`."
      if (state === "nobody" && !(before?.state === "waiting" && waitEndOf(before) <= from)) {
        const isConsidering = (each: string): boolean =>
          usesOf(each).some(
            (p) => p.state === "offered" && isBefore(p.from, from) && isBefore(from, p.to),
          );
        const chance = remaining.find((each) => !isBusy(each, phase) || isConsidering(each));
        world.check("nobody-has-cause", chance === undefined, show([chance, phase]));
      }
    }
}

export function checkCalls(world: World, jobs: ReadonlyMap<string, Job>, calls: Call[]): void {
  for (const call of calls) {
    const { verb, taker, known, result, endedAt, offerId } = call;
    const phases = jobs.get(call.job)?.phases ?? [];
    const later = phases.slice(known === undefined ? 0 : phases.indexOf(known));
    const saw = (state: string, who?: string): boolean =>
      later.some((p) => p.state === state && (who === undefined || p.taker === who));
    const isTrue = (holds: boolean): void => world.check("results-are-true", holds, show(call));
    const { ok, reason = "" } = result;
    if (["taken", "completed", "cancelled", "nobody"].includes(reason))
      isTrue(saw(reason, result.taker));
    // "If a job changes twice in one commit, `follow` yields only the later state."
    if (verb === "offer")
      isTrue(!ok || saw("taken", result.taker) || saw("completed", result.taker));
    else if (verb === "cancel") isTrue(!ok || later.at(-1)?.taker === result.taker);
    else if (ok) {
      const state = { decline: "offered", complete: "completed" }[verb as string] ?? "taken";
      // So an offer that is declined in the same commit shows only in `asked`.
      const wasAsked =
        later.some(({ asked }) => asked.includes(taker ?? "")) &&
        !known?.asked.includes(taker ?? "");
      isTrue(saw(state, taker) || (verb === "decline" && wasAsked));
    } else if (known !== undefined && known.taker === taker) {
      // "With `offerId`, a late tap cannot accept a newer offer of the same job"
      const earlier = phases.slice(0, phases.indexOf(known) + 1);
      const searches = earlier.filter(({ state }) => state === "offered" || state === "nobody");
      if (offerId !== undefined && (known.asked.length > 1 || searches.length > 1)) continue;
      const needed = verb === "accept" || verb === "decline" ? "offered" : "taken";
      const wasOpen = endedAt + Math.min(world.slackMs, 200) < Math.min(known.to, known.until);
      world.check("refusal-has-cause", !(known.state === needed && wasOpen), show(call));
    }
  }
  for (const [job, { phases, holdMs }] of jobs)
    for (const phase of phases.filter(occupies)) {
      const did = (...verbs: Call["verb"][]): boolean =>
        calls.some(
          (call) =>
            call.job === job &&
            call.result.ok &&
            verbs.includes(call.verb) &&
            (call.taker ?? phase.taker) === phase.taker,
        );
      const ends: Verb[] =
        phase.state === "taken" ? ["complete", "release"] : ["accept", "decline"];
      world.check("end-has-cause", phase.to >= phase.until || did("cancel", ...ends), show(phase));
      if (phase.state !== "taken") continue;
      const extraMs = phase.until - phase.from - holdMs;
      world.check("hold-lasts", extraMs === 0 || (extraMs > 0 && did("extend")), show(phase));
    }
}
