/** The workers of the saga's swarm test. Their steps follow each run's script, and record their calls. */
import { z } from "zod";
import {
  define,
  JobError,
  type RunInfo,
  type SagaDefinition,
  type StepContext,
  steps,
  type Steps,
} from "../../../../src/sdk/index.ts";
import type { Process, World } from "../../swarm/world.ts";
import { isWait, type Plan, type SagaProgram, type Start } from "./swarm-program.ts";

/** Programs wait both for less and for more than this. */
export const SLOW_MS = 500;

export interface Worker {
  readonly process: Process;
  readonly version: number;
  readonly stop: AbortController;
  /** When the backend had certainly registered it. */
  readyAt: number;
  /** When it was first stopped, killed or paused. */
  disturbedAt: number;
}

/** One call of a step or of a compensation. */
export interface Call {
  readonly context: StepContext & { readonly result?: unknown };
  readonly worker: Worker;
  readonly beganAt: number;
  endedAt?: number;
  /** "rejected" is a `JobError` without a retry. "refused" is a result that must not be stored. */
  end?: "returned" | "threw" | "rejected" | "refused";
  result?: unknown;
}

/** What the test knows about one run. Its input has its number, which no other run has. */
export interface Run {
  readonly number: number;
  readonly start: Start;
  readonly calls: Call[];
  /** The accepted values of signals and of skipped steps, by the step's name. */
  readonly given: Map<string, unknown[]>;
  /** The operator's calls that were accepted or have no reply yet, such as `cancel` and `skip a`. */
  readonly decisions: string[];
  /** Set once a reply has accepted `cancel` or `compensate`. */
  mustTurnBack?: true;
  /** The steps that have failed for good, and those for which `onError` got a final failure. */
  readonly mustReport: Set<string>;
  readonly reported: Set<string>;
  /** When the test first saw that the run has begun to compensate. */
  turnedBackAt: number;
  /** When a worker last computed the names of its locks. The run cannot queue before that. */
  namedLocksAt?: number;
  last?: RunInfo;
}

export class Workers {
  readonly all: Worker[] = [];
  readonly runs: Run[] = [];
  /** The workers that a step has killed, until they are restarted. */
  readonly crashed: Worker[] = [];
  /** Once this is set, every step and compensation succeeds. */
  isHealed = false;
  readonly program: SagaProgram;
  readonly #world: World;

  constructor(world: World, program: SagaProgram) {
    [this.#world, this.program] = [world, program];
  }

  /** The workers that take work now. */
  get healthy(): readonly Worker[] {
    return this.all.filter(
      ({ process, stop }) =>
        !process.isKilled && !stop.signal.aborted && process.pausedUntil < this.#world.now(),
    );
  }

  definition(version: number, isOfWorker = false): SagaDefinition {
    const { givesTenant, isAhead } = this.program.options;
    // Only in virtual time is the first worker certain to store its policy before the client.
    const isBehind = isOfWorker && isAhead && this.#world.isExact;
    const { attempts, hasSchemas, timeoutMs, claimMs, keepMs, maxWaiting } = this.program.options;
    const { hasTenants, tenantSlots, tenantPerSecond, tenantWaiting } = this.program.options;
    const rate = tenantPerSecond === undefined ? undefined : (`${tenantPerSecond}/s` as const);
    const perTenant = { concurrency: tenantSlots, rate, maxWaiting: tenantWaiting };
    const tenant = (input: unknown) => (givesTenant ? "wrong" : this.tenantOf(input));
    const tenants = hasTenants && { tenant, perTenant };
    const shared = {
      timeoutMs,
      claimMs,
      keepMs: isBehind ? undefined : keepMs,
      maxWaiting,
      slowMs: SLOW_MS,
      ...(tenants as object),
    };
    const schemas = (has: (kind: Plan[number]["kind"]) => boolean) =>
      Object.fromEntries(
        this.#plan(version).flatMap(({ name, kind }) => (has(kind) ? [[name, z.string()]] : [])),
      );
    const typed = hasSchemas && {
      results: schemas((kind) => !isWait(kind)),
      signals: schemas((kind) => kind === "signal"),
    };
    const retry = { attempts, minMs: 100, maxMs: 1_000 };
    return define.saga("s", { retry, ...shared, ...(typed as object) });
  }

  async start(version: number): Promise<void> {
    const [process, stop] = [await this.#world.start(), new AbortController()];
    const worker = { process, version, stop, readyAt: Infinity, disturbedAt: Infinity };
    this.all.push(worker);
    const definition = this.definition(version, true);
    process.q.saga(definition).work(this.#steps(definition, worker), {
      concurrency: this.program.options.concurrency,
      signal: stop.signal,
      drainMs: 1_000,
      onError: (_error, context, { isFinal }) =>
        void (isFinal && this.#runOf(context).reported.add(context.step)),
    });
    await this.#world.advance(20);
    worker.readyAt = this.#world.now() + this.#world.slackMs;
  }

  disturb(worker: Worker, how: "stop" | "kill" | "pause", ms = 0): void {
    const { process, stop } = worker;
    if (process.isKilled) return;
    worker.disturbedAt = Math.min(worker.disturbedAt, this.#world.now());
    if (how === "pause") process.pause(ms);
    else if (how === "stop" || !process.kill()) stop.abort();
  }

  tenantOf(input: unknown): string | undefined {
    return this.program.options.hasTenants ? `t${Number(input) % 2}` : undefined;
  }

  /** "The caps and the counts of `explain` apply to steps and compensations." */
  #checkCaps({ context, worker, beganAt }: Call): void {
    const { tenantSlots = Infinity, tenantPerSecond = Infinity } = this.program.options;
    const tenant = this.tenantOf(context.input);
    this.#world.check("tenant-is-true", context.tenant === tenant, () => `${context.tenant}`);
    // Caps apply to claims. Only a healthy worker in virtual time begins a step at its claim.
    if (tenant === undefined || !this.#world.isExact || worker.disturbedAt < Infinity) return;
    const calls = this.runs
      .flatMap((run) => (this.tenantOf(run.number) === tenant ? run.calls : []))
      .filter((call) => call.worker.disturbedAt === Infinity);
    const running = calls.filter((call) => !call.endedAt && !call.context.signal.aborted).length;
    const recent = calls.filter((call) => call.beganAt > beganAt - 999).length;
    this.#world.check(
      "tenant-caps",
      running < tenantSlots && recent < tenantPerSecond,
      () => `${running} run, ${recent} began`,
    );
  }

  pivotOf(version: number): string | undefined {
    return this.#plan(version).find(({ kind }) => kind === "pivot")?.name;
  }

  #plan(version: number): Plan {
    return this.program.plans[version] ?? [];
  }

  #runOf({ input }: Pick<StepContext, "input">): Run {
    return this.runs[input as number] as Run;
  }

  #steps(definition: SagaDefinition, worker: Worker): Steps<unknown> {
    const plan = this.#plan(worker.version);
    const run = (context: StepContext<unknown, object>) => this.#call(worker, context as never);
    const whenOf = ({ name, hasCondition }: Plan[number]) =>
      hasCondition === true
        ? (context: Pick<StepContext, "input">) =>
            this.#runOf(context).start.options[`when ${name}`] !== false
        : undefined;
    const codeOf = (step: Plan[number]) => ({
      run,
      when: whenOf(step),
      compensate: step.hasCompensation === true ? run : undefined,
    });
    return plan.reduce<Steps<unknown>>((list, step, at) => {
      const [{ name, kind, ms }, when] = [step, whenOf(step)];
      if (step.isParallel === true) return list;
      if (kind === "pivot") return list.pivot(name, { run, when });
      if (kind === "sleep") return list.sleep(name, { delayMs: ms, when });
      if (kind === "signal")
        return list.signal(name, { [step.isOptional ? "waitMs" : "timeoutMs"]: ms, when });
      if (kind === "lock")
        return list.lock(name, {
          names: (c) => this.#nameLocks(this.#runOf(c)),
          timeoutMs: ms,
          when,
        });
      const end = plan.findIndex((each, later) => later > at && each.isParallel !== true);
      const stage = plan.slice(at, end < 0 ? undefined : end);
      if (stage.length === 1) return list.step(name, codeOf(step));
      return list.parallel(Object.fromEntries(stage.map((each) => [each.name, codeOf(each)])));
    }, steps(definition));
  }

  #nameLocks(run: Run): Start["locks"] {
    run.namedLocksAt = this.#world.now();
    return run.start.locks;
  }

  async #call(worker: Worker, context: Call["context"]): Promise<unknown> {
    const [world, run] = [this.#world, this.#runOf(context)];
    const name = context.action === "compensate" ? `undo ${context.step}` : context.step;
    const call: Call = { context, worker, beganAt: world.now() };
    const behaviour = this.isHealed ? undefined : run.start.options[name];
    this.#checkCaps(call);
    run.calls.push(call);
    world.note(`${worker.process.name} begins ${name} of run ${run.number}`, behaviour ?? "");
    const text = `${name} ${run.number}.${run.calls.length}`;
    try {
      if (behaviour === "crash" && worker.process.kill()) {
        worker.disturbedAt = Math.min(worker.disturbedAt, world.now());
        this.crashed.push(worker);
        await worker.process.sleep(Infinity);
      }
      if (behaviour === "slow") await worker.process.sleep(run.start.slowMs, context.signal);
      if (behaviour === "hang") await worker.process.sleep(run.start.slowMs);
      if (behaviour === "throw" || (behaviour === "flaky" && context.attempt === 1))
        throw new Error(text);
      if (behaviour === "reject") throw new JobError(text, { retry: false });
      const odd = { unstorable: 1n, invalid: 1, large: text.padEnd(150_000) };
      call.result = odd[behaviour as keyof typeof odd] ?? text;
      const hasSchemas = this.program.options.hasSchemas === true;
      const isOdd = behaviour === "unstorable" || behaviour === "invalid";
      call.end = context.action === "run" && isOdd && hasSchemas ? "refused" : "returned";
      return call.result;
    } catch (error) {
      call.end = error instanceof JobError ? "rejected" : "threw";
      throw error;
    } finally {
      call.endedAt = world.now();
    }
  }
}
