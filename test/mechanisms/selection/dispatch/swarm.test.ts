/** The features and steps of the dispatch's swarm. Its promises are in `swarm-promises.ts`. */
import { must } from "../../../../src/base/assert.ts";
import type { DispatchedJob } from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import {
  type Call,
  checkCalls,
  checkJobs,
  checkTakers,
  type Job,
  type Verb,
  VERBS,
} from "./swarm-promises.ts";

const FEATURES = [
  ...[...VERBS, "cancel", "holdMs", "waitMs", "again", "rush", "many", "strangers", "offerId"],
  ...["loops", "processes", "pause", "delete"],
] as const;
type Feature = (typeof FEATURES)[number];

const TAKERS = ["ann", "bob", "cy"];

interface Caller {
  readonly process?: number | undefined;
  /** Counts from the latest job. An offer without it starts a new job. */
  readonly back?: number | undefined;
}

interface Search extends Caller {
  readonly holdMs?: number | undefined;
  readonly waitMs?: number | undefined;
  readonly times?: number | undefined;
}

interface Response extends Caller {
  /** Default: the candidate that has the job. */
  readonly taker?: string | undefined;
  readonly holdMs?: number | undefined;
  /** Passes the id of the last offer that `current` returned for the job. */
  readonly isPinned?: boolean | undefined;
}

type Step =
  | { readonly do: "offer"; readonly to: string[]; respondMs: number; readonly options: Search }
  | { readonly do: Verb | "cancel"; readonly options: Response }
  /** Starts the taker's loop. It calls each of `verbs` after `ms`. */
  | { readonly do: "loop"; readonly taker: string; readonly verbs: Verb[]; readonly ms: number }
  | { readonly do: "advance" | "pause"; readonly ms: number }
  | { readonly do: "look" };

interface Program {
  /** With `deletes`, the ended jobs are deleted, and do not expire. */
  readonly options: { readonly deletes?: boolean | undefined };
  readonly steps: readonly Step[];
}

function generate(draw: Draw<Feature>): Program {
  const process = (): number | undefined => draw.sometimes("processes", () => 1);
  const holdMs = (): number | undefined => draw.sometimes("holdMs", () => draw.durationMs(1));
  const offer = (): Step => {
    const some = Array.from({ length: 1 + draw.below(3) }, () => draw.pick(TAKERS));
    const many = draw.has("many") && draw.chance(1, 8) ? draw.pick([8, 61]) : 0;
    return {
      do: "offer",
      to: [...new Set(some), ...Array.from({ length: many }, (_, at) => `driver/${at}`)],
      respondMs: many > 0 ? 10 : draw.durationMs(1),
      options: {
        process: process(),
        back: draw.sometimes("again", () => draw.below(4)),
        holdMs: holdMs(),
        waitMs: draw.sometimes("waitMs", () => draw.durationMs()),
        times: draw.sometimes("rush", () => draw.pick([2, 3, 6])),
      },
    };
  };
  const respond = (verb: Verb | "cancel") => (): Step => ({
    do: verb,
    options: {
      process: process(),
      back: draw.below(6),
      taker: draw.sometimes("strangers", () => draw.pick(TAKERS)),
      holdMs: verb === "extend" ? holdMs() : undefined,
      isPinned: draw.sometimes("offerId", () => true),
    },
  });
  const loop = (): Step => ({
    do: "loop",
    taker: draw.pick(TAKERS),
    verbs: draw.pick<Verb[]>([["decline"], ["accept", "complete"], ["accept", "release"], []]),
    ms: draw.durationMs(),
  });
  const steps = draw.steps<Step>([
    [undefined, 8, offer],
    [undefined, 4, () => ({ do: "advance", ms: draw.durationMs() % 2_000 })],
    [undefined, 1, () => ({ do: "look" })],
    ...[...VERBS, "cancel" as const].map((verb) => [verb, 4, respond(verb)] as const),
    ["loops", 2, loop],
    ["pause", 1, () => ({ do: "pause", ms: draw.durationMs() % 5_000 })],
  ]);
  return { options: { deletes: draw.has("delete") || undefined }, steps };
}

const HOUR_MS = 3_600_000;
const KEEP_MS = 24 * HOUR_MS;

async function run(world: World, { steps, options: { deletes } }: Program): Promise<void> {
  const phone = await world.start();
  const options = { keepMs: KEEP_MS };
  const [rides, theirs] = [world.q.dispatch("d", options), phone.q.dispatch("d", options)];
  const jobs = new Map<string, Job>();
  const offerIds = new Map<string, string>();
  const calls: Call[] = [];
  const stop = new AbortController();
  const { signal } = stop;
  const tasks = new Set<Promise<unknown>>();
  const loops = new Map<string, Promise<unknown>>();
  const inBackground = (work: Promise<unknown>): Promise<unknown> => {
    const task = work.catch((error: unknown) => {
      if (error !== signal.reason) world.check("no-error", false, () => String(error));
    });
    tasks.add(task);
    return task.catch(() => {}).finally(() => tasks.delete(task));
  };
  const record = async (
    given: Pick<Call, "verb" | "job" | "taker" | "offerId">,
    send: () => Promise<Call["result"]>,
  ): Promise<void> => {
    const known = jobs.get(given.job)?.phases.at(-1);
    const result = await send();
    world.note(`${given.verb} ${given.job} ${given.taker ?? ""}`, result);
    calls.push({ ...given, known, result, endedAt: world.now() });
  };
  const follow = async (job: string, { phases }: Job): Promise<void> => {
    for await (const state of rides.follow(job)) {
      world.note(`  ${job} is ${state.state} ${state.taker ?? ""}`);
      const [from, until] = [state.changedAt.getTime(), state.expiresAt?.getTime() ?? Infinity];
      const last = phases.at(-1);
      if (last?.state === "taken" && state.state === "taken") last.until = until;
      else {
        if (last !== undefined) last.to = from;
        phases.push({ ...state, from, until, to: Infinity });
      }
    }
  };
  const loop = async ({ taker, verbs, ms }: Step & { do: "loop" }): Promise<void> => {
    const seen = new Set<string>();
    for await (const offer of theirs.offersFor(taker, { signal })) {
      const { job, id: offerId, accepted } = offer;
      world.check("offered-once", !seen.has(offerId + accepted), () => `${job} came again`);
      world.check("payload", offer.payload === `to ${job}`, () => `${job} has another payload`);
      seen.add(offerId + accepted);
      for (const verb of verbs) {
        await phone.sleep(ms, signal);
        await record({ verb, job, taker, offerId }, () => offer[verb]());
      }
    }
  };
  const jobAt = (back = 0): string => [...jobs.keys()].at(-1 - (back % jobs.size)) ?? "";
  const viewsAgree = async (): Promise<boolean> => {
    const open = [...jobs.values()].flatMap(({ phases }) => phases.slice(-1));
    const inState = (state: string): DispatchedJob[] => open.filter((each) => each.state === state);
    const { offered, taken } = await rides.explain();
    for (const taker of TAKERS) {
      const wanted = [...inState("offered"), ...inState("taken")].find((p) => p.taker === taker);
      const offer = await rides.current(taker);
      if (offer?.job !== wanted?.job) return false;
      if (offer !== undefined) offerIds.set(offer.job, offer.id);
    }
    return offered === inState("offered").length && taken === inState("taken").length;
  };

  for (const step of steps) {
    if (!world.isExact) await checkTakers(world);
    if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "pause") phone.pause(step.ms);
    else if (step.do === "look")
      world.check("views-agree", await world.until(viewsAgree, 100), () => "the views differ");
    else if (step.do === "loop") {
      if (!loops.has(step.taker)) loops.set(step.taker, inBackground(loop(step)));
    } else if (step.do === "offer") {
      const { process, back, times = 1, waitMs = 0, holdMs = HOUR_MS } = step.options;
      const isNew = back === undefined || jobs.size === 0;
      const names = Array.from({ length: times }, (_, at) =>
        isNew ? `job${jobs.size + at}` : jobAt(back),
      );
      for (const name of isNew ? names : []) {
        jobs.set(name, { to: step.to, respondMs: step.respondMs, holdMs, phases: [] });
        void inBackground(follow(name, must(jobs.get(name), "the job")));
      }
      // `follow` must have read the job before it changes, or it misses the first state.
      for (const name of [...names, ...names]) await world.wait("get", rides.get(name));
      const offers = names.map((job) => {
        const { to, respondMs, holdMs } = must(jobs.get(job), "the job");
        const search = { to, respondMs, holdMs, waitMs, payload: `to ${job}` };
        const send = () => (process === 1 ? theirs : rides).offer(job, search);
        return inBackground(record({ verb: "offer", job }, send));
      });
      if (waitMs === 0) await world.wait("offer", Promise.all(offers));
      // A response in the same commit would hide the offer from `follow`.
      else await world.advance(Math.min(world.slackMs, 100));
    } else if ("options" in step && jobs.size > 0) {
      const [verb, { process, back, holdMs, isPinned }] = [step.do, step.options];
      const [on, job] = [process === 1 ? theirs : rides, jobAt(back)];
      const { taker = jobs.get(job)?.phases.at(-1)?.taker ?? "ann" } = step.options;
      const offerId = isPinned === true ? offerIds.get(job) : undefined;
      const given = verb === "extend" ? { offerId, holdMs } : { offerId };
      const call =
        verb === "cancel"
          ? record({ verb, job }, () => on.cancel(job))
          : record({ verb, job, taker, offerId }, () => on[verb](job, taker, given));
      await world.wait(verb, call);
    }
  }

  // In virtual time, every search and hold ends by itself. Cancelling ends each `follow`.
  const isVirtual = world.isExact;
  await world.advance(isVirtual ? 4 * HOUR_MS : 1_000);
  stop.abort();
  await world.wait("the loops", Promise.all(loops.values()));
  for (const job of jobs.keys())
    await world.wait(
      "cancel",
      record({ verb: "cancel", job }, () => rides.cancel(job)),
    );
  await world.wait("follow and offer", Promise.all(tasks));
  checkJobs(world, jobs);
  checkCalls(world, jobs, calls);
  if (deletes === true && jobs.size > 0) {
    const { ok } = await world.wait("delete", rides.delete(jobAt()));
    const count = await world.wait("deleteAll", rides.deleteAll());
    const { entries } = await world.wait("range", world.q.kv.range({ prefix: "dispatch/d/j/job" }));
    const isTrue = ok && count === jobs.size - 1 && entries.length === 0;
    world.check("ended-jobs-are-deleted", isTrue, () => `${count} of ${jobs.size}`);
  }
  // "An ended job stays in the backend for `keepMs`". Only virtual time can wait that long.
  const isLeft = (key: string): boolean => isVirtual || !key.startsWith("dispatch/d/j/");
  const isClean = async (): Promise<boolean> =>
    !(await world.q.kv.range({ prefix: "dispatch/" })).entries.some(({ key }) => isLeft(key));
  if (isVirtual) await world.advance(2 * KEEP_MS);
  world.check("nothing-is-left", await world.until(isClean, 0), () => "keys are left");
}

swarmTest("[DIS-1] [DIS-3] [DIS-8] [DIS-12] [DIS-13] a dispatch keeps the promises of its guide", {
  features: FEATURES,
  generate,
  run,
});
