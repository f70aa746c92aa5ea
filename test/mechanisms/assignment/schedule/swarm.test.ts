/** The swarm test of schedules, with `work` and with `addTo`. */
import assert from "node:assert/strict";
import { define, type RunningJob } from "../../../../src/sdk/index.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { Process, World } from "../../swarm/world.ts";
import { type Behaviour, FEATURES, generate, type Program, type Step } from "./swarm-program.ts";
import { type Attempt, History, type Worker } from "./swarm-promises.ts";
import { EXPLICIT, Releases, SPELLINGS } from "./swarm-releases.ts";

interface Pod extends Worker {
  readonly process: Process;
  readonly release: number;
  readonly stop: AbortController;
}

interface Run {
  readonly plannedAt?: Date | undefined;
  readonly signal: AbortSignal;
}

const PODS_MAX = 3;
/** "A schedule keeps the missed times of eight changes." */
const CHANGES_MAX = 8;

class Deployment {
  behaviour: Behaviour = {};
  readonly #world: World;
  readonly #program: Program;
  readonly #pods: Pod[] = [];
  readonly #attempts = new WeakMap<Run, Attempt>();
  readonly #history: History;
  #hasBackfilled = false;
  #changes = 0;
  #release = 0;
  readonly #releases: Releases;
  /** The processes that have called `addTo`. */
  readonly #installers: Process[] = [];
  /** The release of the last `addTo` or `setPolicy`. */
  #lastStored = 0;

  constructor(world: World, program: Program, history: History) {
    [this.#world, this.#program, this.#history] = [world, program, history];
    this.#releases = new Releases(world);
  }

  /** Only in virtual time does the test know the order in which the releases have appeared. */
  get #checksReleases(): boolean {
    return this.#world.isExact && this.#program.options.cron === true && this.#changes > 0;
  }

  async endDeployment(withinMs: number): Promise<void> {
    if (!this.#checksReleases) return;
    for (const process of this.#installers.splice(0)) process.kill();
    if (this.#program.options.addTo) return await this.#releases.checkLast(this.#lastStored);
    await this.take({ do: "start" });
    await this.#releases.checkEnd(
      this.#pods.map(({ release }) => release),
      withinMs,
    );
  }

  async take(step: Step): Promise<void> {
    const [world, { pauses }] = [this.#world, this.#history];
    world.note("step", step);
    if (step.do === "behave") this.behaviour = step.options;
    else if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "start") await this.#start();
    else if (step.do === "change" || step.do === "setPolicy" || step.do === "replace")
      await this.#change(step);
    else if (step.do === "runNow") await this.#runNow();
    else if (step.do === "backfill") await this.#backfill(step.back, step.count);
    else if (step.do === "pause" || step.do === "resume") {
      const open = pauses.find((pause) => pause.to === Infinity);
      const reply = await world.wait(step.do, world.q.schedule("s")[step.do]());
      const isDuplicate = (open !== undefined) === (step.do === "pause");
      world.check("true-replies", reply.ok && reply.duplicate === isDuplicate, () => step.do);
      if (step.do === "pause" && open === undefined)
        pauses.push({ from: world.now(), to: Infinity });
      if (step.do === "resume" && open !== undefined) open.to = world.now();
    } else if (this.#program.options.addTo !== true) await this.#disturb(step);
    else if ("worker" in step) this.#installers.splice(step.worker, 1)[0]?.kill();
    await world.advance(0);
    if (!this.#checksReleases) return;
    if (this.#program.options.addTo) return await this.#releases.checkLast(this.#lastStored);
    const healthy = this.#pods.filter(({ faults }) => faults.length === 0);
    await this.#releases.checkNotBefore(healthy.map(({ release }) => release));
  }

  async #change(step: Step): Promise<void> {
    const [world, program] = [this.#world, this.#program];
    if (++this.#changes > CHANGES_MAX) return;
    if (step.do === "change") return void (this.#release = step.release);
    const schedule = world.q.schedule("s", optionsOf(program, EXPLICIT));
    const { timeoutMs: _, claimMs: __, ...policy } = optionsOf(program, EXPLICIT);
    const set = () =>
      program.setsData ? world.q.schedule("s").setPolicy(policy) : schedule.setPolicy();
    const call: Promise<{ readonly ok: boolean }> =
      step.do === "replace" && program.options.addTo
        ? schedule.addTo(targetOf(program), null, { ...program.job, replace: true })
        : set();
    world.check("true-replies", (await world.wait(step.do, call)).ok, () => step.do);
    this.#releases.note(EXPLICIT);
    this.#lastStored = EXPLICIT;
  }

  /** Not for `addTo`: only a healthy worker shows the test when each job was added. */
  async #disturb(step: Step): Promise<void> {
    const world = this.#world;
    const stop = (pod: Pod): void => {
      this.#pods.splice(this.#pods.indexOf(pod), 1);
      pod.to = world.now();
      const die = (): void => void pod.faults.push({ from: world.now(), to: Infinity });
      // A handler that outlives its connection cannot report, like that of a dead process.
      // "If the process dies, the work runs again" (reference).
      if (step.do === "close") void pod.process.close().then(die);
      else if (step.do === "kill" && pod.process.kill()) die();
      else pod.stop.abort();
    };
    if (step.do === "outage") {
      for (const pod of this.#pods.slice()) stop(pod);
      await world.advance(step.ms);
      return await this.#start();
    }
    const pod = "worker" in step ? this.#pods[step.worker] : undefined;
    if (pod === undefined || pod.process.pausedUntil > world.now()) return;
    if (step.do !== "freeze") stop(pod);
    else if (pod.process.pause(step.ms))
      pod.faults.push({ from: world.now(), to: pod.process.pausedUntil });
  }

  async #start(): Promise<void> {
    const [world, program] = [this.#world, this.#program];
    const release = this.#release;
    if (program.options.addTo && this.#installers.length < PODS_MAX) {
      const process = await world.start();
      const schedule = process.q.schedule("s", optionsOf(program, release));
      await world.wait("addTo", schedule.addTo(targetOf(program), null, program.job));
      this.#installers.push(process);
      this.#lastStored = release;
      this.#releases.note(release);
    }
    if (this.#pods.length >= (program.options.addTo ? 1 : PODS_MAX)) return;
    const [process, stop] = [await world.start(), new AbortController()];
    const pod: Pod = { process, release, stop, from: world.now(), to: Infinity, faults: [] };
    this.#pods.push(pod);
    this.#releases.note(release);
    this.#history.workers.push(pod);
    const onError = (_: unknown, run: Run, { isFinal }: { readonly isFinal: boolean }): void =>
      this.#end(run, isFinal ? "failed" : "retry");
    const options = { signal: stop.signal, drainMs: program.drainMs, onError };
    if (program.options.addTo)
      process.q
        .queue(queueOf(program))
        .work((job) => this.#handleJob(pod, job), { ...options, concurrency: 1_000 });
    else
      process.q
        .schedule("s", optionsOf(program, release))
        .work((run) => this.#handle(pod, run, run.token), options);
  }

  async #handleJob(worker: Pod, job: RunningJob<null>): Promise<void> {
    const { key, tenant } = this.#program.job;
    const isTrue = job.key === key && job.tenant === tenant;
    this.#world.check("facts-are-true", isTrue, () => `key ${job.key}, tenant ${job.tenant}`);
    this.#world.check("policy-in-force", job.maxAttempts === 1, () => "a job has a second attempt");
    await this.#handle(worker, job, undefined);
  }

  async #handle(worker: Pod, run: Run, token: number | undefined): Promise<void> {
    const [{ ms = 0, throws, ignoresSignal }, { signal }] = [this.behaviour, run];
    const at = Number(run.plannedAt);
    // On a slow backend, planned times pass before the history begins.
    if (at < this.#history.first && this.#history.isPlanned(at) && !this.#hasBackfilled) return;
    this.#world.note(`${worker.process.name} begins ${at - this.#history.first}`);
    this.#attempts.set(run, this.#history.begin({ at, worker, token, signal }));
    try {
      if (ms > 0) await worker.process.sleep(ms, ignoresSignal ? undefined : signal);
      if (throws) throw new Error("no report");
      // "Work that has seen the abort has not succeeded, even if it returns."
      this.#end(run, signal.aborted ? "interrupted" : "done");
    } catch (error) {
      this.#end(run, "interrupted");
      throw error;
    }
  }

  /** `onError` tells a failure from an interruption. "On timeout, the attempt fails" (reference). */
  #end(run: Run, end: NonNullable<Attempt["end"]>): void {
    const attempt = this.#attempts.get(run);
    if (attempt === undefined || (attempt.end ?? "interrupted") !== "interrupted") return;
    [attempt.end, attempt.to] = [end, this.#world.now()];
    this.#world.note(`${attempt.at - this.#history.first} ends: ${end}`);
  }

  async #runNow(): Promise<void> {
    const [world, history] = [this.#world, this.#history];
    // Only its time tells the run from a planned one.
    while ([0, 1].some((ms) => history.isPlanned(world.now() + ms))) await world.advance(1);
    const askedAt = world.now();
    const reply = await world.wait("runNow", world.q.schedule("s").runNow());
    world.note("runNow", reply);
    const isPaused = history.pauses.some((pause) => pause.to === Infinity);
    const isTrue = (!reply.ok && reply.reason === "paused") === isPaused;
    world.check("true-replies", isTrue, () => JSON.stringify(reply));
    if (!reply.ok || reply.duplicate) return;
    const { running } = await world.wait("explain", world.q.schedule("s").explain());
    const at = Number(reply.plannedAt);
    const claimed = Number(running?.startedAt) <= at ? Number(running?.plannedAt) : NaN;
    history.requests.push({ at, askedAt, isNow: true, claimed });
  }

  async #backfill(back: number, count: number): Promise<void> {
    const [world, history, { everyMs }] = [this.#world, this.#history, this.#program];
    const [to, askedAt] = [history.latest - back * everyMs, world.now()];
    const from = to - (count - 1) * everyMs;
    this.#hasBackfilled = true;
    const call = world.q.schedule("s").backfill(new Date(from), new Date(to));
    const reply = await world.wait("backfill", call);
    world.note("backfill", reply);
    world.check("true-replies", !reply.ok || reply.count === count, () => JSON.stringify(reply));
    if (!reply.ok || reply.duplicate) return;
    for (let at = from; at <= to; at += everyMs)
      history.requests.push({ at, askedAt, isNow: false });
  }
}

function optionsOf({ everyMs, options }: Program, release: number) {
  const { addTo: _, keepResultMs: __, cron, ...policies } = options;
  return {
    ...policies,
    ...(cron ? { cron: `*/${everyMs / 1_000} ${SPELLINGS[release]} * * *` } : { everyMs }),
  };
}

function queueOf({ job, options: { keepResultMs } }: Program, attempts = 1) {
  return define.queue<null>("jobs", {
    keepResultMs,
    retry: { attempts },
    // The history needs each job to start when it is added.
    ...(job.key && { key: () => "wrong", perKey: { concurrency: 1_000 } }),
    ...(job.tenant && { tenant: () => "wrong" }),
  });
}

function targetOf(program: Program) {
  return queueOf(program, program.hasOtherPolicy ? 2 : 1);
}

/** Stores the schedule without running anything. */
async function declare(world: World, program: Program): Promise<void> {
  const schedule = world.q.schedule("s", optionsOf(program, 0));
  if (program.hasOtherPolicy) await world.q.queue(queueOf(program)).setPolicy();
  if (program.options.addTo && program.usesTx && world.transaction) {
    await world.transaction((tx) =>
      schedule.addTo(targetOf(program), null, { ...program.job, tx }),
    );
    const deleting = world.transaction(async (tx) => {
      await schedule.delete({ tx });
      throw new Error("rolled back");
    });
    await assert.rejects(deleting, /rolled back/);
    return void (await schedule.explain());
  }
  if (program.options.addTo)
    return void (await schedule.addTo(targetOf(program), null, program.job));
  const stop = new AbortController();
  const { done } = schedule.work(() => {}, { signal: stop.signal });
  for await (const _ of schedule.watch())
    if ((await schedule.explain()).policy !== undefined) break;
  stop.abort();
  await done;
}

async function run(world: World, drawn: Program): Promise<void> {
  // `claimMs` is "How long an unresponsive process keeps its claim" (reference). Only a fault may
  // cost a claim, and not a busy machine.
  const claimMs = drawn.options.claimMs && Math.max(drawn.options.claimMs, 3 * world.slackMs);
  const program = { ...drawn, options: { ...drawn.options, ...(claimMs && { claimMs }) } };
  const schedule = world.q.schedule("s");
  // No planned time may pass before the history begins.
  if (program.options.cron)
    await world.advance(program.everyMs + 1 - (world.now() % program.everyMs));
  const declaredAt = world.now();
  await world.wait("declare", declare(world, program));
  const first = Number((await schedule.explain()).next[0]?.plannedAt);
  const history = new History(world, program, first);
  const deployment = new Deployment(world, program, history);
  const healthy: Step[] = [{ do: "behave", options: {} }, { do: "resume" }, { do: "start" }];
  for (const step of [{ do: "start" } as const, ...program.steps, ...healthy])
    await deployment.take(step);
  const endedAt = world.now();
  const isOver = (): boolean =>
    history.requests.every((request) => history.hasRun(request)) &&
    history.attempts.some((each) => !each.isExtra && each.at > endedAt && each.end === "done");
  const withinMs = 40 * program.everyMs + 200_000 + 6 * (endedAt - first);
  const hasDrained = await world.until(isOver, withinMs);
  world.check("work-drains", hasDrained, () => "a request or a planned time is still waiting");
  await deployment.endDeployment(withinMs);
  history.checkAll(declaredAt, endedAt);
  const { trouble = "", last } = await schedule.explain();
  const ends = await schedule.lastEnded();
  const hasLast =
    !last || ends.some(({ plannedAt }) => Number(plannedAt) === Number(last.plannedAt));
  world.check("last-runs", hasLast, () => "the last run is missing");
  for (const { plannedAt, state } of ends) {
    const own = history.attempts.filter(({ at }) => at === Number(plannedAt));
    const isTrue =
      state !== "done" || Number(plannedAt) < first || own.some(({ end }) => end === "done");
    world.check("last-runs", isTrue, () => `${Number(plannedAt) - first} is ${state}`);
  }
  world.check("trouble-ends", !trouble.includes("overdue"), () => trouble);
}

swarmTest(
  "[SCH-1] [SCH-8] [SCH-9] [SCH-21] [SCH-25] [SCH-27] [SCH-28] a schedule keeps the promises of its guide",
  {
    features: FEATURES,
    generate,
    run,
  },
);
