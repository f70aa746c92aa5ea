/** The swarm test of rounds, items and child runs. This file is the client and the operator. */
import { utf8 } from "../../../../src/base/bytes.ts";
import { QuorateError, type RunInfo, type SagaHandle } from "../../../../src/sdk/index.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import { checkCall } from "./swarm-family-calls.ts";
import {
  type Action,
  type Decision,
  type FamilyProgram,
  FEATURES,
  generate,
  LAST_VERSION,
  type Start,
} from "./swarm-family-program.ts";
import { aboveOf, collect, Views } from "./swarm-family-views.ts";
import { resultAt, Workers } from "./swarm-family-workers.ts";

/** The job counter, the counts, the versions, the policy, and the workers with their deadlines. */
const KEYS_AT_REST = /saga\/s\d\/([nVP]$|H..$|[wb])/;
/** No further family starts beside this many open roots, or this many runs. */
const [OPEN_MAX, RUNS_MAX] = [2, 16];

class Operator {
  readonly #world: World;
  readonly #workers: Workers;
  readonly #views: Views;

  constructor(world: World, program: FamilyProgram) {
    [this.#world, this.#workers] = [world, new Workers(world, program, checkCall)];
    this.#views = new Views(this.#workers);
  }

  async act(action: Action): Promise<void> {
    const [world, workers] = [this.#world, this.#workers];
    const alive = workers.all.filter(
      ({ process, stop }) => !process.isKilled && !stop.signal.aborted,
    );
    const listed = [...this.#views.runs.values()];
    const open = listed.filter(({ parent, endedAt }) => !parent && !endedAt);
    if (action.do === "start" && (open.length >= OPEN_MAX || listed.length >= RUNS_MAX)) return;
    if (!("pick" in action)) world.note("do", action);
    if ("pick" in action) {
      const runs = listed.filter((run) => isWorthTrying(action, run));
      const run = runs[action.pick % runs.length];
      if (run === undefined) return;
      await world.wait(action.do, this.#decide(action, run));
    } else if (action.do === "wait") await world.advance(action.ms);
    else if (action.do === "start") await world.wait("start", this.#start(action));
    else if (action.do === "deleteAll") {
      await this.#views.observe(false);
      await world.wait("deleteAll", this.#views.sagaAt(action.level).deleteAll());
    } else if (action.do === "work") {
      await workers.start(action.version);
      for (const each of action.replaces ? alive : alive.slice(1)) workers.disturb(each, "stop");
    } else if (action.do === "outage")
      for (const each of alive) workers.disturb(each, "pause", action.ms);
    else {
      const worker = alive[action.worker % alive.length];
      if (worker !== undefined) workers.disturb(worker, action.do, action.ms);
      if (worker !== undefined && action.worker > 0) await workers.start(worker.version);
    }
    await world.advance(2);
    for (const { version } of workers.crashed.splice(0)) await workers.start(version);
    // Other actions follow at once, so that they meet wake-ups that are still under way.
    await this.#views.observe(action.do === "wait");
  }

  /** Heals the steps and lets the last release finish all runs. The operator helps as high up as it can. */
  async drain(): Promise<void> {
    const [world, retried] = [this.#world, new Set<string>()];
    const lastResort = this.#workers.program.options.endsBySkip ? "skip" : "compensate";
    [this.#workers.isHealed, this.#workers.crashed.length] = [true, 0];
    await this.act({ do: "work", version: LAST_VERSION, replaces: true });
    await world.advance(200);
    let open: readonly RunInfo[] = [];
    const earlier = [0, 1];
    const hasInvalidItems = ({ why }: RunInfo): boolean =>
      /^step \w+ waits for another worker: results\.\w+ does not match/.test(why);
    const isBlocked = (run: RunInfo): boolean =>
      run.state === "needs-attention" ||
      run.why.includes("waits for the signal") ||
      hasInvalidItems(run);
    const isAtRest = async (): Promise<boolean> => {
      await world.advance(100);
      await this.#views.observe(true);
      open = [...this.#views.runs.values()].filter(({ endedAt }) => !endedAt);
      if (open.some(({ why }) => why.includes("Start a worker of the run's release")))
        for (const version of earlier.splice(0))
          await this.act({ do: "work", version, replaces: false });
      return open.length === 0 || open.some(isBlocked);
    };
    for (
      let left = 500;
      (await world.until(isAtRest, world.isExact ? 3_000_000 : 200_000)) &&
      open.length > 0 &&
      left > 0;
      left--
    ) {
      const blocked = open.filter(isBlocked);
      for (const run of blocked.filter(({ parent }) =>
        blocked.every(({ id }) => id !== parent?.id),
      )) {
        const isStuck = run.state === "needs-attention" || hasInvalidItems(run);
        const action = !isStuck ? "signal" : retried.has(run.id) ? lastResort : "retry";
        if (action === "retry") retried.add(run.id);
        await world.wait(action, this.#decide({ do: action, pick: 0 }, run));
      }
    }
    world.check("runs-end", open.length === 0, () =>
      open.map(({ id, why }) => `${id}: ${why}`).join("\n"),
    );
  }

  /** A child's retention doubles while an ancestor is open, so it depends on the program's length. */
  async checkRetention(elapsedMs: number): Promise<void> {
    const world = this.#world;
    let left: readonly string[] = [];
    const isEmpty = async (): Promise<boolean> => {
      const { kvs } = await world.q.commitment.keyspace.call({
        kind: "range",
        key: utf8("a"),
        end: utf8("z"),
      });
      left = kvs
        .map(({ key }) => key)
        .filter((key) => key.includes("saga") && !KEYS_AT_REST.test(key));
      return left.length === 0;
    };
    world.check("nothing-is-left", await world.until(isEmpty, 2 * elapsedMs + 300_000), () =>
      JSON.stringify(left),
    );
  }

  async #start(start: Start): Promise<void> {
    const [{ q, transaction }, { families }] = [this.#world, this.#workers];

    const [input, id] = [{ family: families.length, above: [] }, `r${families.length}`];
    families.push({ start, calls: [], decisions: [], effects: new Map(), refused: new Set() });
    const saga = q.saga(this.#workers.definition(0, LAST_VERSION));
    if (start.usesTx && transaction) await transaction((tx) => saga.start(input, { id, tx }));
    else await saga.start(input, { id });
  }

  async #decide(decision: Decision, { id, ...listed }: RunInfo): Promise<void> {
    const [world, { turnedBack }, action] = [this.#world, this.#workers, decision.do];
    const saga = this.#views.sagaAt(aboveOf({ id, ...listed }).length);
    const run = await saga.get(id);
    if (run === undefined) return;
    const { decisions } = this.#workers.familyOf(run);
    // The effects can be seen before the reply arrives.
    decisions.push(action);
    const reply = await this.#send(saga, decision, run).catch((error: unknown) => {
      if (!QuorateError.is(error, "INVALID")) throw error;
      return { ok: false, reason: "invalid", why: error.message } as const;
    });
    world.note(`${action} ${id}`, reply);
    if (!reply.ok) decisions.pop();
    else if ((action === "cancel" || action === "compensate") && !turnedBack.has(id))
      turnedBack.set(id, world.now());
    // The error of a second skip names the child in which to skip.
    const named = reply.ok ? null : /run (\S+) of saga \S+ has failed again/.exec(reply.why);
    if (named && decisions.includes("skip")) {
      const child = await this.#views.sagaAt(aboveOf(run).length + 1).get(named[1] ?? "");
      return child && (await this.#decide(decision, child));
    }
    // On a real backend, the run goes on between two calls.
    if (!world.isExact) return;
    const [isStuck, isKept] = [run.state === "needs-attention", this.#views.hasOpenAncestor(run)];
    // `cancel` waits while a worker has a pivot that was refused before. The run may end meanwhile.
    const latest = !reply.ok && reply.reason === "done" ? await saga.get(id) : undefined;
    const reasons: Readonly<Record<string, boolean>> = {
      "not-stuck": !isStuck,
      invalid: !isStuck,
      open: isKept || !(isStuck || run.endedAt),
      done: run.state === "done" || latest?.state === "done",
      pivot: run.steps.some(({ kind, state }) => kind === "pivot" && state !== "pending"),
      late: run.cause !== undefined || Number(run.dueAt) <= world.now(),
    };
    const isTrue = reply.ok ? action !== "delete" || !isKept : reasons[reply.reason] === true;
    world.check(
      "replies-are-true",
      isTrue,
      () => `${action} of ${id} (${run.why}): ${JSON.stringify(reply)}`,
    );
  }

  async #send(saga: SagaHandle, { do: action, pick, hasItem }: Decision, run: RunInfo) {
    const { id, why, cause } = run;
    if (action !== "skip" && action !== "signal") return await saga[action](id);
    const step = /\b[a-d]\d\b/.exec(why)?.[0] ?? "a0";
    const resultOf = (part: number): string => resultAt([...aboveOf(run), { id, step, part }]);
    if (action === "signal") return await saga.signal(id, step, resultOf(0));
    const { kind, collects } = this.#workers.planOf(step);
    const items = hasItem && /each|child/.test(kind) ? await collect(saga.listItems(id, step)) : [];
    const stuck = items.filter(({ state }) =>
      cause
        ? state === "compensation-failed"
        : state === "needs-attention" || (state === "failed" && !collects),
    );
    const item = stuck[pick % stuck.length];
    const options = item && {
      item: item.index,
      result: item.state === "failed" ? resultOf(item.index) : undefined,
    };
    this.#world.note(`skip ${step}`, options);
    return await saga.skip(id, step, options);
  }
}

/** Most decisions go to a run that may accept them. */
function isWorthTrying(
  { do: action, pick }: Decision,
  { state, why, endedAt, cause }: RunInfo,
): boolean {
  if (action === "signal") return why.startsWith("waits for the signal");
  if (action === "delete" || pick % 7 === 6) return true;
  if (action === "cancel") return !endedAt && !cause;
  return state === "needs-attention" || why.includes("another worker");
}

swarmTest("[SAG-28] rounds, items and three levels of children keep their promises", {
  features: FEATURES,
  generate,
  run: async (world, program) => {
    const [operator, beganAt] = [new Operator(world, program), world.now()];
    for (const action of program.steps) await operator.act(action);
    await operator.drain();
    if (world.isExact) await operator.checkRetention(world.now() - beganAt);
  },
});
