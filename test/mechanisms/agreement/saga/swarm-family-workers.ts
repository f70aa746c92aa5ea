/** The workers of the swarm test of families. They follow each family's script, and record their calls. */
import { z } from "zod";
import {
  define,
  JobError,
  type SagaDefinition,
  type StepContext,
  steps,
  type Steps,
} from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import type { Process, World } from "../../swarm/world.ts";
import { type FamilyProgram, LEVELS, type Start, type StepPlan } from "./swarm-family-program.ts";

/** A round or item of a run, counted from 0. Other steps have only the part 0. */
export interface Place {
  readonly id: string;
  readonly step: string;
  readonly part: number;
}

export interface Input {
  readonly family: number;
  /** The places at which the ancestors wait for the run, from the root down. */
  readonly above: readonly Place[];
}

export interface Worker {
  readonly process: Process;
  readonly version: number;
  readonly stop: AbortController;
  /** Set once it was stopped, killed or paused. It may then have lost its claims. */
  isDisturbed?: true;
}

type Context = StepContext<unknown, object> & {
  readonly item?: unknown;
  readonly previous?: unknown;
  readonly result?: unknown;
  readonly keys?: Iterable<string>;
};

export interface Call extends Place {
  /** The places of the ancestors, and then its own. */
  readonly path: readonly Place[];
  readonly action: StepContext["action"];
  readonly context: Context;
  readonly plan: StepPlan;
  readonly family: Family;
  readonly worker: Worker;
  readonly beganAt: number;
  endedAt?: number;
  /** "rejected" is a final failure while the call had its claim. */
  end?: "returned" | "threw" | "rejected";
}

export interface Family {
  readonly start: Start;
  readonly calls: Call[];
  /** The operator's calls on any of its runs that were accepted or have no reply yet. */
  readonly decisions: string[];
  /** The receiver: the keys whose effect stands, and the compensated keys, which it refuses. */
  readonly effects: Map<string, Call>;
  readonly refused: Set<string>;
}

/** Returns the result of the work at a path. It starts with that of each shorter path. */
export function resultAt(path: readonly Place[]): string {
  return `${path[0]?.id}/${path.map(({ step, part }) => `${step}.${part}/`).join("")}`;
}

export class Workers {
  readonly all: Worker[] = [];
  readonly families: Family[] = [];
  /** The workers that a step has killed, until they are restarted. */
  readonly crashed: Worker[] = [];
  /** The runs that the test knows to have begun to compensate, and since when. */
  readonly turnedBack = new Map<string, number>();
  /** The lock for which each run has asked, and the step that did. */
  readonly locks = new Map<string, { readonly name: string; readonly step: string }>();
  /** Once this is set, every call succeeds. */
  isHealed = false;
  readonly world: World;
  readonly program: FamilyProgram;
  readonly #onCall: (workers: Workers, call: Call) => void;

  constructor(
    world: World,
    program: FamilyProgram,
    onCall: (workers: Workers, call: Call) => void,
  ) {
    [this.world, this.program, this.#onCall] = [world, program, onCall];
  }

  definition(level: number, version: number): SagaDefinition {
    const { timeoutMs, keepMs = 0, limitsMs, hasTenants, hasSchemas } = this.program.options;
    const schema = z.unknown().refine((value) => ![value].flat().includes("invalid"));
    const results = this.#plan(level, version)
      .filter(({ kind }) => kind !== "lock" && kind !== "signal")
      .map(({ name }) => [name, schema] as const);
    const optional: object = {
      ...(hasSchemas && { results: Object.fromEntries(results) }),
      // The middle level gets the tenant of its parent, and has no cap.
      ...(hasTenants &&
        level !== 1 && {
          perTenant: { concurrency: 1 },
          tenant: (input: unknown) => this.tenantOf(input),
        }),
    };
    return define.saga(`s${level}`, {
      retry: { attempts: 2, minMs: 100, maxMs: 1_000 },
      timeoutMs,
      claimMs: 10_000,
      keepMs: keepMs + Math.max(1_000, this.world.slackMs),
      runTimeoutMs: limitsMs?.[level] || undefined,
      ...optional,
    });
  }

  async start(version: number): Promise<void> {
    const worker = { process: await this.world.start(), version, stop: new AbortController() };
    this.all.push(worker);
    for (const level of LEVELS) {
      const definition = this.definition(level, version);
      let list: Steps<unknown> = steps(definition);
      for (const plan of this.#plan(level, version)) list = this.#add(list, plan, level, worker);
      worker.process.q.saga(definition).work(list, {
        concurrency: this.program.options.concurrency,
        signal: worker.stop.signal,
        drainMs: 1_000,
        onError: () => {},
      });
    }
    await this.world.advance(20);
  }

  disturb(worker: Worker, how: "stop" | "kill" | "pause", ms = 0): void {
    if (worker.process.isKilled) return;
    worker.isDisturbed = true;
    if (how === "pause") worker.process.pause(ms);
    else if (how === "stop" || !worker.process.kill()) worker.stop.abort();
  }

  tenantOf(input: unknown): string | undefined {
    return this.program.options.hasTenants ? `t${(input as Input).family % 2}` : undefined;
  }

  familyOf({ input }: { readonly input?: unknown }): Family {
    return this.families[(input as Input).family] as Family;
  }

  planOf(step: string): StepPlan {
    return this.program.plans.flat().find(({ name }) => name === step) as StepPlan;
  }

  /** Reports whether a call is running, and certainly has its claim. */
  hasClaim({ endedAt, worker, beganAt }: Call): boolean {
    const { timeoutMs = 30_000 } = this.program.options;
    return (
      !endedAt && !worker.isDisturbed && this.world.now() + this.world.slackMs < beganAt + timeoutMs
    );
  }

  #plan(level: number, version: number): readonly StepPlan[] {
    return this.program.plans[level]?.filter(({ absentIn }) => absentIn !== version) ?? [];
  }

  #add(list: Steps<unknown>, plan: StepPlan, level: number, worker: Worker): Steps<unknown> {
    const { name, kind, count, concurrency, delayMs } = plan;
    const run = (context: Context) => this.#call(worker, plan, context);
    const isEven = ({ input }: Context): boolean => (input as Input).family % 2 === 0;
    const common = {
      retired: plan.retiredIn === worker.version,
      when: plan.hasCondition ? isEven : undefined,
    };
    const code = { ...common, run, compensate: plan.hasCompensation ? run : undefined };
    if (kind === "step") return list.step(name, code);
    if (kind === "pivot") return list.pivot(name, { ...common, run });
    if (kind === "signal") return list.signal(name, common);
    if (kind === "repeat")
      return list.repeat(name, { ...code, delayMs, until: ({ round }) => round === count });
    const names = (context: Context): string[] => {
      const lock = this.familyOf(context).start.locks[level] ?? "";
      this.locks.set(context.id, { name: lock, step: name });
      return [lock];
    };
    if (kind === "lock") return list.lock(name, { ...common, names });
    const items = (context: Context) => run(context).then(() => upTo(count).map(String));
    const listing = {
      items,
      concurrency,
      onFailure: plan.collects ? ("collect" as const) : undefined,
    };
    if (!plan.hasChildren) return list.each(name, { ...code, ...listing });
    const input = (context: Context) =>
      run(context).then(() => ({ ...(context.input as Input), above: pathOf(context) }));
    const child = { ...common, saga: this.definition(level + 1, worker.version), input };
    return kind === "child" ? list.child(name, child) : list.each(name, { ...child, ...listing });
  }

  async #call(worker: Worker, plan: StepPlan, context: Context): Promise<string> {
    const [{ world }, { action, key }, path] = [this, context, pathOf(context)];
    const [family, place] = [this.familyOf(context), path.at(-1) as Place];
    const call: Call = {
      ...place,
      path,
      action,
      context,
      plan,
      family,
      worker,
      beganAt: world.now(),
    };
    const [{ options: script, slowMs }, name] = [family.start, `${action} ${plan.name}`];
    const behaviour = this.isHealed ? undefined : (script[`${name}.${place.part}`] ?? script[name]);
    if (worker.process.isKilled) await worker.process.sleep(Infinity);
    world.note(`${worker.process.name}: ${action} ${resultAt(path)} of ${place.id}`, behaviour);
    this.#onCall(this, call);
    family.calls.push(call);
    const takeEffect = (): void => {
      if (action === "run" && plan.hasCompensation && !family.refused.has(key))
        family.effects.set(key, call);
    };
    try {
      takeEffect();
      if (behaviour === "crash" && worker.process.kill()) {
        worker.isDisturbed = true;
        this.crashed.push(worker);
        await worker.process.sleep(Infinity);
      }
      if (behaviour === "slow") await worker.process.sleep(slowMs, context.signal);
      if (behaviour === "hang") await worker.process.sleep(slowMs).then(takeEffect);
      if (behaviour === "throw" || (behaviour === "flaky" && context.attempt === 1))
        throw new Error(name);
      if (behaviour === "reject") throw new JobError(name, { retry: false });
      for (const each of action === "compensate" ? (context.keys ?? [key]) : []) {
        family.effects.delete(each);
        family.refused.add(each);
      }
      call.end = "returned";
      return behaviour === "invalid"
        ? behaviour
        : resultAt(path).padEnd(behaviour === "huge" ? 270_000 : 0);
    } catch (error) {
      call.end = error instanceof JobError && this.hasClaim(call) ? "rejected" : "threw";
      throw error;
    } finally {
      call.endedAt = world.now();
    }
  }
}

function pathOf({ input, id, step, index, round = 1 }: Context): readonly Place[] {
  return [...(input as Input).above, { id, step, part: index ?? round - 1 }];
}
