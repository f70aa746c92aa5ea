/** Compares what `list`, `listItems` and `explain` show of families with what their handlers saw. */
import type { RunInfo, SagaHandle, StepInfo } from "../../../../src/sdk/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { describe } from "./swarm-family-calls.ts";
import { LEVELS } from "./swarm-family-program.ts";
import { type Input, resultAt, type Workers } from "./swarm-family-workers.ts";
import { checkCounts } from "../../swarm/counts.ts";

/** The wake-ups of a family take several deadlines, one after the other. */
const SETTLE_MS = 3_000;

export async function collect<T>(source: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const each of source) all.push(each);
  return all;
}

export function aboveOf({ input }: RunInfo): Input["above"] {
  return (input as Input).above;
}

export class Views {
  /** The runs that were last listed, by id. Parents come before their children. */
  runs = new Map<string, RunInfo>();
  /** The latest state of every run that was ever listed. */
  readonly #seen = new Map<string, RunInfo>();
  readonly #workers: Workers;
  #looks = 0;

  constructor(workers: Workers) {
    this.#workers = workers;
  }

  sagaAt(level: number): SagaHandle {
    return this.#workers.world.q.saga(`s${level}`);
  }

  hasOpenAncestor({ parent }: RunInfo): boolean {
    const above = parent && this.runs.get(parent.id);
    return above !== undefined && (!above.endedAt || this.hasOpenAncestor(above));
  }

  /** With `settles`, waits for each disagreement between two views to pass. */
  async observe(settles: boolean): Promise<void> {
    const { world } = this.#workers;
    if (!settles) return await world.wait("the runs", this.#read());
    const look = this.#looks++;
    let lasting: readonly string[] | undefined;
    const agree = async (): Promise<boolean> => {
      await world.wait("the runs", this.#read());
      const found = [
        ...this.#disagreements(),
        ...(await world.wait("the views", this.#compare(look))),
      ];
      lasting = found.filter((each) => lasting?.includes(each) ?? true);
      return lasting.length === 0;
    };
    // On a slow machine one look can use up the time, and its lists are then of different moments.
    const haveAgreed = (await agree()) || (await world.until(agree, SETTLE_MS)) || (await agree());
    world.check("views-agree", haveAgreed, () => String(lasting));
  }

  async #read(): Promise<void> {
    const { world, turnedBack } = this.#workers;
    this.runs = new Map();
    for (const level of LEVELS)
      for (const run of await collect(this.sagaAt(level).list())) {
        const before = this.#seen.get(run.id);
        this.runs.set(run.id, run);
        this.#seen.set(run.id, run);
        if (run.cause && !turnedBack.has(run.id)) turnedBack.set(run.id, world.now() + 1);
        if (before?.why === run.why) continue;
        world.note(`${run.id} is ${run.state}`, run.why);
        this.#checkRun(run, before);
        if (run.endedAt) for (const step of run.steps) await this.#checkEnd(run, step);
      }
  }

  #checkRun(run: RunInfo, before: RunInfo | undefined): void {
    const [workers, place] = [this.#workers, aboveOf(run).at(-1)];
    const { decisions } = workers.familyOf(run);
    const holds = (promise: string, isTrue: boolean): void =>
      workers.world.check(promise, isTrue, () => `run ${run.id}: ${run.why}`);
    const mayReopen =
      before?.state === "done" &&
      (before.isProvisional === true || decisions.includes("compensate"));
    holds("ends-are-final", !before?.endedAt || before.state === run.state || mayReopen);
    const { id, step, index = place && 0 } = run.parent ?? {};
    holds("parent-is-true", id === place?.id && step === place?.step && index === place?.part);
    holds("one-child", decisions.includes("retry") || this.#twinsOf(run, this.#seen).length === 0);
    const pivot = run.steps.find(({ kind }) => kind === "pivot");
    holds("pivots-hold", !run.cause || pivot?.state !== "done" || decisions.includes("compensate"));
    const limitMs = workers.program.options.limitsMs?.[aboveOf(run).length] || Infinity;
    if (run.cause?.error.startsWith("the run took"))
      holds("time-limit", workers.world.now() + 1 >= Number(run.startedAt) + limitMs);
    const lists = workers.all.map(({ version }) =>
      namesOf(
        workers.program.plans[aboveOf(run).length]?.filter(
          (each) => each.retiredIn !== version && each.absentIn !== version,
        ),
      ),
    );
    holds("retired-steps-are-left-out", ["", ...lists].includes(namesOf(run.steps)));
    for (const { name, items } of run.steps) {
      const { running = 0, waiting = 0, "needs-attention": stuck = 0 } = items?.states ?? {};
      const { count, concurrency = 16 } = workers.planOf(name);
      holds("concurrency", running + waiting + stuck <= concurrency);
      holds(
        "counts-are-true",
        !items || Object.values(items.states).reduce((a, b) => a + b, 0) === count,
      );
    }
  }

  /** Returns the other children of the item that has started a run. */
  #twinsOf(run: RunInfo, among: ReadonlyMap<string, RunInfo>): readonly RunInfo[] {
    return [...among.values()].filter(
      ({ id, parent }) =>
        id !== run.id &&
        parent &&
        parent.id === run.parent?.id &&
        parent.step === run.parent.step &&
        parent.index === run.parent.index,
    );
  }

  /** A finished run has done each part of a step, or has undone it, unless it shows otherwise. */
  async #checkEnd(run: RunInfo, { name, kind, state }: StepInfo): Promise<void> {
    const [{ world }, { count, collects, hasCondition }] = [
      this.#workers,
      this.#workers.planOf(name),
    ];
    const [{ calls, effects, decisions }, level] = [
      this.#workers.familyOf(run),
      aboveOf(run).length,
    ];
    if (kind === "lock" || kind === "signal" || (hasCondition && state === "skipped" && !run.cause))
      return;
    const saga = this.sagaAt(level);
    const items = /each|child/.test(kind) ? await collect(saga.listItems(run.id, name)) : [];
    // A run may expire, or open again, while it is being read.
    if (!world.isExact && (await saga.get(run.id))?.state !== run.state) return;
    const isListed = items.every(
      ({ index, item }, at) => index === at && (kind === "child" || item === String(at)),
    );
    world.check("items-are-listed", isListed, () => JSON.stringify(items));
    for (const part of upTo(count)) {
      const shown = items[part]?.state ?? state;
      const path = resultAt([...aboveOf(run), { id: run.id, step: name, part }]);
      if (shown === (run.cause ? "compensation-skipped" : "skipped"))
        world.check("only-operators-skip", decisions.includes("skip"), () => path);
      else if (run.cause) {
        // What was skipped inside a child shows in that child.
        const left = [...effects.values()].find(
          (call) =>
            (call.id === run.id || !decisions.includes("skip")) &&
            call.path[level]?.id === run.id &&
            resultAt(call.path).startsWith(path),
        );
        world.check("effects-are-undone", !left, () => `${left && describe(left)} stands`);
      } else {
        const own = calls.filter(
          (call) => call.id === run.id && call.step === name && call.part === part,
        );
        const isDone = own.some(
          ({ end, action }) => end === "returned" && (action === "run" || items[part]?.child),
        );
        world.check(
          "done-is-true",
          isDone || (shown === "failed" && !!collects),
          () => `${path} is ${shown}`,
        );
      }
    }
  }

  /** Yields each statement of a run that its relatives or the clock contradict. */
  *#disagreements(): Generator<string> {
    for (const [id, run] of this.#seen)
      if (!this.runs.has(id) && this.hasOpenAncestor(run))
        yield `run ${id} is gone below an open ancestor`;
    for (const run of this.runs.values()) {
      const { id, why, state, parent, cause, endedAt } = run;
      const stateOf = (pattern: RegExp): string | undefined => {
        const named = endedAt ? undefined : pattern.exec(why)?.[1];
        return named && (this.runs.get(named)?.state ?? "gone");
      };
      const [awaited = "waiting", stuck = "needs-attention", holder = "waiting"] = [
        stateOf(/waits for run (\S+)/),
        stateOf(/^[^:]* failed: (?:item \d+: )?run (\S+) of saga s\d needs attention/),
        stateOf(/held by run (\S+)/),
      ];
      const hasNoReason =
        /waits for its child|is in progress|cannot run|unreadable|items?: [^;]*$/.test(why);
      if (
        !awaited.endsWith("ing") ||
        stuck !== "needs-attention" ||
        /gone|done|compensated/.test(holder) ||
        hasNoReason
      )
        yield `run ${id} has no true reason: ${why}`;
      if (run.isProvisional && !this.hasOpenAncestor(run)) yield `run ${id} is provisional`;
      if (
        state !== "compensated" &&
        this.#twinsOf(run, this.runs).some((twin) => twin.state !== "compensated")
      )
        yield `run ${id} has a twin`;
      const above = parent && this.runs.get(parent.id);
      const mayBePastPivot = run.steps.some(
        (step) => step.kind === "pivot" && step.state !== "pending",
      );
      if (above?.endedAt && !endedAt) yield `run ${id} outlives its parent`;
      if (cause || mayBePastPivot) continue;
      if (above?.state === "compensated" || (above?.cause && !endedAt))
        yield `run ${id} has not begun to compensate with its parent`;
      if (Number(run.dueAt) < this.#workers.world.now()) yield `run ${id} is past its time limit`;
    }
  }

  /** Compares the list of one saga with its other views. Each look takes the next saga and step. */
  async #compare(look: number): Promise<string[]> {
    const level = look % LEVELS.length;
    const [saga, plan = []] = [this.sagaAt(level), this.#workers.program.plans[level]];
    const runs = [...this.runs.values()].filter((run) => aboveOf(run).length === level);
    const step = plan[Math.floor(look / LEVELS.length) % plan.length]?.name;
    const listed = new Set((await collect(saga.list({ step }))).map(({ id }) => id));
    const mayNeed = (run: RunInfo): boolean =>
      run.steps.some(({ name }) => name === step) &&
      (!run.endedAt || (run.state === "done" && this.hasOpenAncestor(run)));
    const found = runs
      .filter((run) => mayNeed(run) !== listed.has(run.id))
      .map(({ id }) => `the list of ${step} is wrong about run ${id}`);
    await checkCounts(this.#workers.world, `saga/${saga.name}/`);
    const { trouble = "", needsAttention } = await saga.explain();
    const stuck = runs.filter(({ state }) => state === "needs-attention");
    const isNamed = stuck.length === 0 || stuck.some(({ id }) => trouble.includes(id));
    const overdue = runs.filter(({ dueAt }) => Number(dueAt) < this.#workers.world.now());
    const isLimitTrue = trouble.includes("time limit")
      ? overdue.length > 0
      : overdue.every(({ cause }) => cause);
    return isNamed && isLimitTrue && needsAttention === stuck.length
      ? found
      : [...found, `s${level} has the trouble "${trouble}"`];
  }
}

function namesOf(steps: readonly { readonly name: string }[] = []): string {
  return steps.map(({ name }) => name).join();
}
