/** The swarm test of a queue's snoozes, pauses, bounds on waiting and limits of one tenant. */
import { define, type RunningJob, Snooze } from "../../../../src/sdk/index.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { Process, World } from "../../swarm/world.ts";

const FEATURES = [
  ...["key", "tenant", "concurrency", "snooze", "at", "pause", "resume", "fail"],
  ...["maxDelayMs", "startWithinMs", "override", "cancel", "kill", "slow"],
] as const;
type Feature = (typeof FEATURES)[number];
type Scope = "key" | "tenant" | "queue";

interface Plan {
  readonly key?: string | undefined;
  readonly tenant?: string | undefined;
  readonly startWithinMs?: number | undefined;
  readonly runsMs?: number | undefined;
  readonly failures?: number | undefined;
  readonly snoozes?: number | undefined;
  readonly snoozeMs?: number | undefined;
  readonly usesAt?: boolean | undefined;
  readonly pause?: Scope | undefined;
}

type Step =
  | { readonly do: "add"; readonly options: Plan }
  | { readonly do: "edit"; readonly delayMs: number }
  | { readonly do: "advance"; readonly ms: number }
  | { readonly do: "cancel"; readonly back: number }
  | { readonly do: "resume"; readonly options: Pick<Plan, "key" | "tenant"> }
  | { readonly do: "kill" };

interface Program {
  readonly options: { concurrency?: number; capOfA?: number };
  readonly maxDelayMs: number;
  readonly steps: readonly Step[];
}

function generate(draw: Draw<Feature>): Program {
  const shortMs = (): number => 1 + (draw.durationMs() % 20_000);
  const place = () => ({
    key: draw.sometimes("key", () => draw.pick(["k", "l"])),
    tenant: draw.sometimes("tenant", () => draw.pick(["a", "b"])),
  });
  const plan = (): Plan => {
    const where = place();
    const scopes = (["key", "tenant"] as const).filter((scope) => where[scope] !== undefined);
    return {
      ...where,
      startWithinMs: draw.sometimes("startWithinMs", shortMs),
      runsMs: draw.sometimes("slow", () => shortMs() % 2_000),
      failures: draw.sometimes("fail", () => 1 + draw.below(7)),
      snoozes: draw.sometimes("snooze", () => 1 + draw.below(2)),
      snoozeMs: shortMs(),
      usesAt: draw.sometimes("at", () => true),
      pause: draw.sometimes("pause", () => draw.pick<Scope>([...scopes, ...scopes, "queue"])),
    };
  };
  const steps = draw.steps<Step>([
    [undefined, 8, () => ({ do: "add", options: plan() })],
    [undefined, 5, () => ({ do: "advance", ms: shortMs() })],
    ["maxDelayMs", 4, () => ({ do: "edit", delayMs: shortMs() })],
    ["cancel", 1, () => ({ do: "cancel", back: draw.below(4) })],
    [
      "resume",
      1,
      () => ({ do: "resume", options: draw.pick([{}, { key: "k" }, { tenant: "a" }]) }),
    ],
    ["kill", 1, () => ({ do: "kill" })],
  ]);
  const options = {
    ...(draw.has("concurrency") && { concurrency: 4 }),
    ...(draw.has("override") && { capOfA: 1 + draw.below(2) }),
  };
  return { options, maxDelayMs: shortMs(), steps };
}

interface Job {
  readonly id: string;
  readonly plan: Plan;
  addedAt: number;
  starts: number;
  isCancelled?: boolean;
}

interface Pause {
  readonly by: Job;
  /** Undefined if it holds back only its job. */
  readonly scope: Scope | undefined;
  readonly from: number;
  until: number;
}

const NAME = "waiting";
const DRAIN_MS = 3_600_000;
/** The store may act on a deadline this much later. */
const LATE_MS = 100;

/** A key belongs to its tenant. */
function holdsBack({ by, scope }: Pause, { id, plan }: Job): boolean {
  if (scope === undefined) return id === by.id;
  const isOfTenant = plan.tenant === by.plan.tenant;
  return scope === "queue" || (isOfTenant && (scope === "tenant" || plan.key === by.plan.key));
}

class Service {
  readonly jobs = new Map<string, Job>();
  readonly pauses: Pause[] = [];
  readonly edits: number[] = [];
  readonly #runningOfA = new Set<Process[]>();
  readonly #world: World;
  readonly #program: Program;

  constructor(world: World, program: Program) {
    [this.#world, this.#program] = [world, program];
  }

  get definition() {
    return define.queue<string | number>(NAME, {
      keepResultMs: 2 * DRAIN_MS,
      retry: { attempts: Infinity, minMs: 10, maxMs: 50 },
    });
  }

  async startWorker(): Promise<Process> {
    const process = await this.#world.wait("start", this.#world.start());
    const options = { concurrency: this.#program.options.concurrency ?? 1, onError: () => {} };
    process.q.queue(this.definition).work((job) => this.#handle(process, job), options);
    return process;
  }

  async #handle(process: Process, running: RunningJob<string | number>): Promise<void> {
    const [world, job] = [this.#world, this.jobs.get(running.id)];
    const { attempt, snoozes } = running;
    world.note("run", { id: running.id, attempt, snoozes });
    if (job === undefined) return void this.edits.push(Number(running.payload));
    this.#checkStart(job);
    const { runsMs = 0, failures = 0, snoozeMs = 1, usesAt, pause, tenant } = job.plan;
    const mine = [process];
    if (tenant === "a") this.#runningOfA.add(mine);
    const ofA = [...this.#runningOfA].filter(([each]) => each?.isKilled === false).length;
    const { capOfA = Infinity } = this.#program.options;
    world.check("tenant-cap", ofA <= capOfA, () => `${ofA} jobs of tenant a`);
    await process.sleep(runsMs);
    this.#runningOfA.delete(mine);
    if (snoozes < (job.plan.snoozes ?? 0)) {
      world.check("snooze-is-free", attempt === 1 || this.#hasKills, () => job.id);
      const [from, until] = [world.now(), world.now() + snoozeMs];
      // The store ignores the outcome of a job that has been cancelled.
      if (job.isCancelled !== true) this.pauses.push({ by: job, scope: pause, from, until });
      throw new Snooze({ ...(usesAt ? { at: new Date(until) } : { delayMs: snoozeMs }), pause });
    }
    if (attempt <= failures) throw new Error("down");
  }

  get #hasKills(): boolean {
    return this.#program.steps.some((step) => step.do === "kill");
  }

  #checkStart(job: Job): void {
    const world = this.#world;
    const [now, slackMs] = [world.now(), world.slackMs + world.stallMs];
    const pause = this.pauses.find(
      (each) => holdsBack(each, job) && each.from + slackMs < now && now < each.until - slackMs,
    );
    world.check("pause-holds", pause === undefined, () => `${job.id} despite ${pause?.by.id}`);
    const { startWithinMs = Infinity } = job.plan;
    const isInTime = now <= job.addedAt + startWithinMs + LATE_MS + slackMs;
    // A claim of a killed worker counts as a start, even if its handler never ran.
    world.check("starts-in-time", job.starts++ > 0 || isInTime || this.#hasKills, () => job.id);
  }
}

async function run(world: World, program: Program): Promise<void> {
  const service = new Service(world, program);
  const { jobs, pauses, edits } = service;
  const queue = world.q.queue(service.definition);
  const { capOfA } = program.options;
  if (capOfA !== undefined)
    await world.wait("override", queue.override({ concurrency: capOfA }, { tenant: "a" }));
  const workers = [await service.startWorker(), await service.startWorker()];
  let lastEdit: number | undefined;
  for (const [at, step] of program.steps.entries()) {
    world.note("step", step);
    if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "kill") {
      if (workers.shift()?.kill() === true) workers.push(await service.startWorker());
    } else if (step.do === "edit") {
      const { maxDelayMs } = program;
      const options = { id: "doc", replace: true, delayMs: step.delayMs, maxDelayMs };
      await world.wait("edit", queue.add((lastEdit = at), options));
      const { state, dueAt } = (await world.wait("get", queue.get("doc"))) ?? {};
      const isBounded =
        state !== "delayed" || Number(dueAt) <= world.now() + maxDelayMs + world.slackMs;
      world.check("debounce-ends", isBounded, () => String(dueAt));
    } else if (step.do === "add") {
      const { key, tenant, startWithinMs } = step.options;
      const job = { id: `j${at}`, plan: step.options, addedAt: Infinity, starts: 0 };
      jobs.set(job.id, job);
      await world.wait("add", queue.add(job.id, { id: job.id, key, tenant, startWithinMs }));
      job.addedAt = world.now();
    } else if (step.do === "cancel") {
      const job = [...jobs.values()].at(-1 - step.back);
      if (job === undefined) continue;
      job.isCancelled = true;
      if (!world.isExact) for (const pause of pauses) if (pause.by === job) pause.until = 0;
      await world.wait("cancel", queue.cancel(job.id));
    } else {
      const { key, tenant } = step.options;
      const scope = key === undefined ? (tenant === undefined ? "queue" : "tenant") : "key";
      const end = (): void => {
        for (const pause of pauses) if (pause.scope === scope) pause.until = 0;
      };
      end();
      await world.wait("resume", queue.resume(step.options).then(end));
    }
    await world.advance(0);
  }
  for (const job of jobs.values()) {
    const result = await world.wait(job.id, queue.result(job.id), DRAIN_MS);
    const mayExpire = job.starts === 0 && job.plan.startWithinMs !== undefined;
    const allowed = [mayExpire && "expired", job.isCancelled && "cancelled"];
    const isRight = result.ok ? job.starts > 0 : allowed.includes(result.reason);
    world.check("accepted-work-ends", isRight, () => JSON.stringify(result));
  }
  const isHandled = await world.until(() => edits.at(-1) === lastEdit, DRAIN_MS);
  world.check("last-edit-runs", isHandled, () => `${lastEdit} is not last in ${edits.join()}`);
  const hasNoPause = async () =>
    (await world.wait("explain", queue.explain())).pauses === undefined;
  world.check("pauses-end", await world.until(hasNoPause, 60_000), () => "a pause is left");
}

swarmTest("[QUE-131] [QUE-135] [QUE-136] [QUE-137] jobs wait as long as they are told to", {
  features: FEATURES,
  generate,
  run,
});
