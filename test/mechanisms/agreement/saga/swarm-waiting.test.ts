/** The swarm test of steps that call other services: snoozes, limits, jobs and the end hook. */
import { define, JobError, Snooze, steps, type TxOptions } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import type { Draw } from "../../swarm/draw.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { Process, World } from "../../swarm/world.ts";

const FEATURES = [
  ...["snooze", "pause", "rate", "totalConcurrency", "concurrency", "tenant", "priority"],
  ...["progress", "fail", "cancel", "resume", "kill", "flaky-hook", "tx"],
] as const;
type Feature = (typeof FEATURES)[number];

interface Plan {
  readonly items?: number | undefined;
  readonly runsMs?: number | undefined;
  readonly snoozeMs?: number | undefined;
  readonly pause?: "tenant" | "queue" | undefined;
  readonly tenant?: string | undefined;
  readonly priority?: number | undefined;
  readonly failsIn?: "first" | "model" | "ocr" | undefined;
  readonly reports?: boolean | undefined;
  readonly hasFlakyHook?: boolean | undefined;
  /** It gets its signal and its cancellation in a transaction. */
  readonly usesTx?: boolean | undefined;
}

type Step =
  | { readonly do: "start"; readonly options: Plan }
  | { readonly do: "advance"; readonly ms: number }
  | { readonly do: "cancel"; readonly back: number }
  | { readonly do: "kill" | "resume" };

interface Program {
  readonly options: { perSecond?: number; totalConcurrency?: number; concurrency?: number };
  readonly steps: readonly Step[];
}

function generate(draw: Draw<Feature>): Program {
  const shortMs = (): number => 1 + (draw.durationMs() % 5_000);
  const plan = (): Plan => {
    const tenant = draw.sometimes("tenant", () => draw.pick(["a", "b"]));
    return {
      items: draw.below(4),
      runsMs: shortMs() % 500,
      tenant,
      snoozeMs: draw.sometimes("snooze", shortMs),
      pause: draw.sometimes("pause", () => (tenant === undefined ? "queue" : "tenant")),
      priority: draw.sometimes("priority", () => draw.pick([-1, 1])),
      failsIn: draw.sometimes("fail", () => draw.pick(["first", "model", "ocr"] as const)),
      reports: draw.sometimes("progress", () => true),
      usesTx: draw.sometimes("tx", () => true),
      hasFlakyHook: draw.sometimes("flaky-hook", () => true),
    };
  };
  const options = {
    ...(draw.has("rate") && { perSecond: draw.pick([2, 10]) }),
    ...(draw.has("totalConcurrency") && { totalConcurrency: 1 + draw.below(3) }),
    ...(draw.has("concurrency") && { concurrency: 1 + draw.below(2) }),
  };
  const all = draw.steps<Step>([
    [undefined, 4, () => ({ do: "start", options: plan() })],
    [undefined, 6, () => ({ do: "advance", ms: shortMs() % 1_000 })],
    ["cancel", 2, () => ({ do: "cancel", back: draw.below(3) })],
    ["resume", 1, () => ({ do: "resume" })],
    ["kill", 1, () => ({ do: "kill" })],
  ]);
  return { options, steps: all.slice(0, 25) };
}

const DRAIN_MS = 3_600_000;
const Doc = define.saga<Plan>("doc");
const Ocr = define.queue<Plan & { readonly id: string }, string>("ocr");

class Service {
  /** What the hook and the compensations have been told, by run. */
  readonly ends = new Map<string, string>();
  readonly causes = new Map<string, unknown>();
  readonly #calls = new Set<{ readonly process: Process; readonly id: string }>();
  readonly #starts: number[] = [];
  readonly #world: World;
  readonly #program: Program;

  constructor(world: World, program: Program) {
    [this.#world, this.#program] = [world, program];
  }

  async startWorker(): Promise<Process> {
    const process = await this.#world.wait("start", this.#world.start());
    const { perSecond, ...caps } = this.#program.options;
    const act = async (name: string, plan: Plan, snoozes: number): Promise<void> => {
      await process.sleep(plan.runsMs ?? 0);
      if (plan.snoozeMs !== undefined && snoozes === 0)
        throw new Snooze({
          delayMs: plan.snoozeMs,
          pause: name === "ocr" ? undefined : plan.pause,
        });
      if (plan.failsIn === name) throw new JobError("refused", { retry: false });
    };
    const list = steps(Doc)
      .step("first", {
        run: async ({ input, snoozes, progress }) => {
          if (input.reports === true) void progress(0.5);
          await act("first", input, snoozes);
        },
        compensate: ({ id, cause }) => void this.causes.set(id, cause),
      })
      .each("model", {
        items: ({ input }) => upTo(input.items ?? 0),
        ...caps,
        ...(perSecond && { rate: `${perSecond}/s` as const }),
        run: async ({ id, input, snoozes }) => {
          const call = { process, id };
          this.#begin(call);
          await act("model", input, snoozes).finally(() => this.#calls.delete(call));
        },
      })
      .signal("approval")
      .job("ocr", { queue: Ocr, payload: ({ id, input }) => ({ ...input, id }) })
      .onEnd(({ id, input, state, attempt }) => {
        if (input.hasFlakyHook === true && attempt === 1) throw new Error("down");
        this.ends.set(id, state);
      });
    const options = { concurrency: 4, onError: () => {} };
    process.q.saga(Doc).work(list, options);
    process.q.queue(Ocr).work(async ({ payload, snoozes }) => {
      const isLate = this.ends.has(payload.id);
      this.#world.check("job-ends-first", !isLate, () => `the job of ${payload.id}`);
      await act("ocr", payload, snoozes);
      return payload.id;
    }, options);
    return process;
  }

  #begin(call: { readonly process: Process; readonly id: string }): void {
    const world = this.#world;
    const { perSecond = Infinity, totalConcurrency = Infinity } = this.#program.options;
    const { concurrency = Infinity } = this.#program.options;
    const alive = [...this.#calls.add(call)].filter(({ process }) => !process.isKilled);
    const own = alive.filter(({ id }) => id === call.id);
    const isCapped = alive.length <= totalConcurrency && own.length <= concurrency;
    world.check("step-cap", isCapped, () => `${alive.length} calls, ${own.length} of ${call.id}`);
    const count = this.#starts.push(world.now());
    const spanMs = world.now() - (this.#starts[0] ?? 0) + world.slackMs + world.stallMs;
    world.check("step-rate", count <= perSecond * (1 + spanMs / 1_000), () => `${count} calls`);
  }
}

async function run(world: World, program: Program): Promise<void> {
  const [service, runs] = [new Service(world, program), world.q.saga(Doc)];
  const workers = [await service.startWorker(), await service.startWorker()];
  const [plans, cancelled] = [new Map<string, Plan>(), new Set<string>()];
  const inTxIf = (plan: Plan | undefined, call: (options: TxOptions) => Promise<unknown>) =>
    world.wait(
      "call",
      plan?.usesTx && world.transaction ? world.transaction((tx) => call({ tx })) : call({}),
    );
  let kills = 0;
  for (const [at, step] of program.steps.entries()) {
    world.note("step", step);
    if (step.do === "advance") await world.advance(step.ms);
    else if (step.do === "resume") await world.wait("resume", runs.resume());
    else if (step.do === "start") {
      const { tenant, priority } = step.options;
      plans.set(`r${at}`, step.options);
      await world.wait("start", runs.start(step.options, { id: `r${at}`, tenant, priority }));
      await inTxIf(step.options, (call) => runs.signal(`r${at}`, "approval", true, call));
    } else if (step.do === "cancel") {
      const id = [...plans.keys()].at(-1 - step.back);
      if (id === undefined) continue;
      await inTxIf(plans.get(id), (call) => runs.cancel(id, call));
      const { state, cause } = (await world.wait("get", runs.get(id))) ?? {};
      world.check("cancel-is-applied", state === "done" || cause !== undefined, () => id);
      if (cause !== undefined) cancelled.add(id);
    } else if (kills++ < 2 && workers.shift()?.kill() === true)
      workers.push(await service.startWorker());
  }
  for (const [id, { failsIn, items = 0 }] of plans) {
    const result = await world.wait(id, runs.result(id), DRAIN_MS);
    const fails = failsIn === "model" ? items > 0 : failsIn !== undefined;
    const isDone = !fails && !cancelled.has(id);
    const isRight = result.ok ? isDone && result.results["ocr"] === id : !isDone;
    world.check("runs-end-as-told", isRight, () => `${id}: ${JSON.stringify(result)}`);
    const isTold = () => service.ends.get(id) === (isDone ? "done" : "compensated");
    world.check("hook-runs", await world.until(isTold, DRAIN_MS), () => id);
    const hasCause = !service.causes.has(id) || service.causes.get(id) !== undefined;
    world.check("compensation-has-cause", hasCause, () => id);
  }
  const { ready, running, delayed } = await world.wait("explain", world.q.queue(Ocr).explain());
  world.check("no-job-is-left", ready + running + delayed === 0, () => `${ready} ready`);
}

swarmTest("[SAG-71] [SAG-72] [SAG-74] [SAG-76] runs that wait for other services end as told", {
  features: FEATURES,
  generate,
  run,
});
