/** The saga's swarm test. This file is the client and the operator, and checks their replies. */
import assert from "node:assert/strict";
import {
  define,
  QuorateError,
  type RunInfo,
  type SagaHandle,
  steps as stepsOf,
} from "../../../../src/sdk/index.ts";
import { deploymentSwarm, type Item } from "../../swarm/deployments.ts";
import { upTo } from "../../../support/shorthands.ts";
import { readQueue } from "../../assignment/queue/invariants.ts";
import { checkTenants } from "../../assignment/queue/tenant-invariants.ts";
import { checkNeeds } from "../../swarm/refusals.ts";
import { swarmTest } from "../../swarm/swarm.ts";
import type { World } from "../../swarm/world.ts";
import {
  type Action,
  FEATURES,
  generate,
  generateOutage,
  generateRollback,
  type SagaProgram,
  type Start,
} from "./swarm-program.ts";
import { checkLocks, checkRun, healsItself } from "./swarm-promises.ts";
import { checkSlowness, checkWait } from "./swarm-waits.ts";
import { type Run, SLOW_MS, Workers } from "./swarm-workers.ts";
import { checkCounts } from "../../swarm/counts.ts";

/** "If that worker does not answer within a second, the others are woken." */
const WAKE_MS = 1_100;

class Operator {
  readonly #world: World;
  readonly #workers: Workers;
  /** The handle without schemas, as the CLI has it, and the one of the last release. */
  readonly #saga: SagaHandle;
  readonly #typed: SagaHandle;
  readonly #claimMs: number;
  readonly #keepMs: number;
  /** The latest run with each id, unless it was deleted. */
  readonly #runs = new Map<string, Run>();
  /** The signals that have a valid value, by the number of the run and the name. */
  readonly #signalled = new Set<string>();
  readonly #etags = new Map<string, string>();
  #values = 0;
  /** The states of the runs when all views were last compared. */
  #states = "";

  constructor(world: World, program: SagaProgram) {
    [this.#world, this.#workers] = [world, new Workers(world, program)];
    this.#typed = world.q.saga(this.#workers.definition(2));
    this.#saga = world.q.saga("s");
    ({ claimMs: this.#claimMs = 30_000, keepMs: this.#keepMs = 86_400_000 } = program.options);
  }

  async act(action: Action): Promise<void> {
    const [world, workers] = [this.#world, this.#workers];
    world.note("do", action);
    if (action.do === "wait") await world.advance(Math.min(action.ms, 30 * this.#claimMs));
    else if (action.do === "work") {
      const others = workers.all.filter(({ version }) => version !== action.version);
      await workers.start(action.version);
      if (action.replaces) for (const each of others) workers.disturb(each, action.replaces);
    } else if ("worker" in action) {
      const worker = workers.healthy.at(-1 - (action.worker % workers.healthy.length));
      if (worker !== undefined) workers.disturb(worker, action.do, action.ms);
    } else await world.wait(action.do, this.#call(action));
    await world.advance(2);
    for (let worker; (worker = workers.crashed.shift()) !== undefined;) {
      await workers.start(worker.version);
      await world.advance(this.#claimMs + WAKE_MS);
    }
    // A wait grows while the states stay the same.
    if (action.do === "wait") await world.wait("explain", this.#checkWait());
    await this.#observe();
  }

  /** Stops all workers, so that a new run must wait from its start. Few programs leave one waiting. */
  async checkUnserved(): Promise<void> {
    const [world, workers] = [this.#world, this.#workers];
    // On a real backend, a worker may still claim the run after its stop.
    if (!world.isExact || workers.all.some(({ process }) => process.pausedUntil >= world.now()))
      return;
    for (const worker of workers.all) workers.disturb(worker, "stop");
    await world.advance(20);
    const tenant = workers.program.options.givesTenant ? workers.tenantOf(0) : undefined;
    await world.wait("start", this.#typed.start(0, { id: "unserved", tenant }));
    await world.advance(SLOW_MS + 100);
    const explanation = await this.#saga.explain();
    checkSlowness(world, explanation);
    const longestMs = explanation.wait?.longestMs ?? 0;
    world.check("wait-is-true", longestMs >= SLOW_MS + 99, () => JSON.stringify(explanation));
  }

  async #checkWait(): Promise<void> {
    const world = this.#world;
    const [infos, beganAt] = [await this.#list(), world.now()];
    const explanation = await this.#saga.explain();
    checkSlowness(world, explanation);
    if (statesOf(infos) === statesOf(await this.#list()))
      checkWait(world, this.#workers, infos, explanation, beganAt);
  }

  /** Heals the steps and lets the last release finish all runs, with an operator's help. */
  /** "The run goes on by itself after an outage." */
  async #checkHealing(): Promise<void> {
    const [world, workers] = [this.#world, this.#workers];
    for (const { id, state, input, why } of await this.#observe()) {
      const run = workers.runs[input as number] as Run;
      if (state !== "needs-attention" || !healsItself(workers, run)) continue;
      const { length } = run.calls;
      const goesOn = await world.until(
        () => run.calls.length > length,
        world.isExact ? 3_000_000 : 60_000,
      );
      world.check("refunds-are-not-given-up", goesOn, () => `run ${id}: ${why}`);
    }
  }

  async drain(): Promise<void> {
    const [world, workers] = [this.#world, this.#workers];
    // What waits now becomes slow.
    await this.act({ do: "wait", ms: SLOW_MS + 100 });
    workers.isHealed = true;
    await this.#checkHealing();
    await this.act({ do: "work", version: 2, replaces: "stop" });
    let open: readonly RunInfo[] = [];
    const earlier = [0, 1];
    const haveEnded = async (): Promise<boolean> => {
      open = (await this.#observe()).filter(({ endedAt }) => endedAt === undefined);
      for (const { id, state, why } of open) {
        if (why.includes("Start a worker of the run's release"))
          for (const version of earlier.splice(0)) await this.act({ do: "work", version });
        if (/the signal/.test(why)) await world.wait("signal", this.#call({ do: "signal", id }));
        if (state === "needs-attention") await this.act({ do: "retry", id });
      }
      return open.length === 0;
    };
    const isDrained = await world.until(haveEnded, !world.isExact ? 60_000 : 3_000_000);
    world.check("runs-end", isDrained, () => JSON.stringify(open.map(({ why }) => why)));
    const unreported = (): readonly Run[] =>
      workers.runs.filter((run) => [...run.mustReport].some((step) => !run.reported.has(step)));
    const isReported = await world.until(() => unreported().length === 0, this.#claimMs);
    world.check("final-failures-are-reported", isReported, () => `run ${unreported()[0]?.number}`);
  }

  /** "Deletes the runs that are done or compensated". An open run may finish meanwhile. */
  async #deleteAll(): Promise<void> {
    const before = await this.#list();
    const count = await this.#saga.deleteAll();
    const left = new Set((await this.#list()).map(({ id }) => id));
    const gone = before.filter(({ id }) => !left.has(id));
    for (const { id } of gone) this.#runs.delete(id);
    const isTrue =
      count <= gone.length &&
      gone.every(({ state }) => state !== "needs-attention") &&
      before.every(({ id, endedAt }) => endedAt === undefined || !left.has(id));
    this.#world.check("replies-are-true", isTrue, () => `deleted ${count} of ${gone.length}`);
  }

  async #call(action: Action): Promise<void> {
    const [world, saga] = [this.#world, this.#saga];
    if (action.do === "start") return await this.#start(action);
    if (action.do === "retryAll") {
      const tenant = this.#runs.size > 1 ? this.#workers.tenantOf(this.#runs.size) : undefined;
      const runs = [...this.#runs.values()].filter(
        ({ number }) => !tenant || this.#workers.tenantOf(number) === tenant,
      );
      const stuck = (await this.#list(tenant)).filter(({ state }) => state === "needs-attention");
      for (const run of runs) run.decisions.push("retry");
      const count = await saga.retryAll(tenant ? { tenant } : {});
      // "It is not atomic", and further runs may have failed since the list was read.
      const isPossible = count >= stuck.length && count <= runs.length;
      return world.check("replies-are-true", isPossible, () => `retried ${count}`);
    }
    if (action.do === "deleteAll") return await this.#deleteAll();
    if (!("id" in action)) return;
    const [{ id }, run] = [action, this.#runs.get(action.id)];
    const before = await saga.get(id);
    if (run === undefined || before === undefined) return;
    const value = "isInvalid" in action && action.isInvalid ? ++this.#values : `v${++this.#values}`;
    const step = this.#stepFor(action.do, before);
    const hasResult = before.cause === undefined && !/sleep|lock/.test(step?.kind ?? "");
    // A run has no steps until a worker has begun it.
    const planned = this.#workers.program.plans[0]?.find(({ kind }) => kind === "signal");
    const name = (step ?? planned)?.name ?? "a";
    const decision = action.do === "skip" ? `skip ${name}` : action.do;
    // The effects can be seen before the reply arrives.
    run.decisions.push(decision);
    if (action.do === "skip" || action.do === "signal")
      run.given.set(name, [...(run.given.get(name) ?? []), value]);
    if (action.do === "repeat" && this.#expires(before, world.slackMs)) return;
    // No etag, the present one, or the one that the last call saw.
    const stale = this.#etags.get(id);
    const ifMatch = [undefined, before.etag, stale][this.#values % 3];
    this.#etags.set(id, before.etag);
    const reply = await {
      repeat: () => this.#typed.start(run.number, { id }),
      cancel: () => saga.cancel(id, { ifMatch }),
      retry: () => saga.retry(id, { ifMatch }),
      compensate: () => saga.compensate(id, { ifMatch }),
      delete: () => saga.delete(id, { ifMatch }),
      signal: () => saga.signal(id, name, value, { ifMatch }),
      skip: () => saga.skip(id, name, { result: hasResult ? value : undefined, ifMatch }),
    }
      [action.do]()
      .catch((error: unknown) => {
        if (!QuorateError.is(error, "INVALID")) throw error;
        return { ok: false, reason: "invalid" } as const;
      });
    world.note("reply", reply);
    if (!reply.ok) run.decisions.pop();
    else if (action.do === "delete") this.#runs.delete(id);
    else if (action.do === "cancel" || action.do === "compensate") run.mustTurnBack = true;
    if (reply.ok) this.#checkSignal(action.do, `${run.number} ${name}`, value);
    const after = await saga.get(id);
    const isStuck = before.state === "needs-attention";
    const pivots = this.#workers.all.flatMap(({ version }) => this.#workers.pivotOf(version) ?? []);
    const isPastPivot = (info = before): boolean =>
      info.steps.some((each) => pivots.includes(each.name) && each.state !== "pending");
    // A skipped pivot counts at once, also while a worker checks its result.
    if (reply.ok && action.do === "skip" && step?.kind === "pivot" && after?.cause === undefined) {
      const cancelled = await saga.cancel(id);
      world.check("the-pivot-is-final", !cancelled.ok, () => `cancel after ${decision}`);
    }
    // A run goes on by itself, so a refusal may be right for the state after the call.
    const isTrue = reply.ok
      ? (action.do !== "repeat" || reply.duplicate) && (action.do !== "delete" || !after)
      : {
          "not-found": this.#expires(before),
          "not-stuck": !isStuck,
          changed: ifMatch !== undefined && (ifMatch !== before.etag || ifMatch !== after?.etag),
          // "Deletes a run that has finished, needs attention or is unreadable."
          open: !isStuck && before.endedAt === undefined,
          done: (after ?? before).state === "done",
          // "It is refused once the pivot has begun".
          pivot: isPastPivot(after),
          // "The signal has arrived before, with another value."
          conflict: (run.given.get(name)?.length ?? 0) > 1,
          // "The run no longer waits for it."
          late:
            after === undefined ||
            !/^(waiting|pending)$/.test(stateOf(after, name)) ||
            !!after.cause,
          // "None of the run's steps takes it."
          "no-step": planned === undefined,
          // "Throws INVALID (definite) if another step needs attention".
          invalid: action.do === "skip" && !isStuck,
        }[reply.reason];
    const isOldFailure = isStuck && ifMatch !== undefined && ifMatch !== before.etag;
    const isRefused = !reply.ok || action.do === "repeat";
    world.check(
      "replies-are-true",
      isRefused || !isOldFailure,
      () => `${decision} with ${ifMatch}`,
    );
    world.check("replies-are-true", isTrue, () => `${decision}: ${JSON.stringify(reply)}`);
  }

  /** "If the schema refuses a signal, send it again with a valid value." No other is replaced. */
  #checkSignal(action: string, signal: string, value: unknown): void {
    if (action === "skip") this.#signalled.delete(signal);
    if (action !== "signal") return;
    this.#world.check("valid-signals-stay", !this.#signalled.has(signal), () => signal);
    if (typeof value === "string" || !this.#workers.program.options.hasSchemas)
      this.#signalled.add(signal);
  }

  /** "A finished run is kept for keepMs". */
  #expires(info: RunInfo | undefined, withinMs = 1): boolean {
    return Number(info?.endedAt) + this.#keepMs <= this.#world.now() + withinMs;
  }

  /** Returns the step that an operator would name. */
  #stepFor(action: string, { steps, why }: RunInfo): RunInfo["steps"][number] | undefined {
    if (action !== "signal")
      return steps.find(
        ({ name }) => why.includes(` ${name} failed`) || why.includes(` ${name} waits for another`),
      );
    const signals = steps.filter(({ kind }) => kind === "signal");
    const named = signals.find(({ name }) => why.includes(`the signal ${name}`));
    return named ?? signals[this.#values % signals.length];
  }

  async #start(start: Start): Promise<void> {
    const [world, { runs }, { id }] = [this.#world, this.#workers, start];
    const before = await this.#saga.get(id);
    if (before?.state === "done" || before?.state === "compensated") this.#look(before);
    // "A finished run is kept for keepMs, 24 hours by default. After that its id can start a new run."
    const freeAt = before === undefined ? 0 : Number(before.endedAt ?? Infinity) + this.#keepMs;
    const isFree = freeAt + 1 < world.now();
    const records = { calls: [], given: new Map(), decisions: [], turnedBackAt: Infinity };
    const sets = { mustReport: new Set<string>(), reported: new Set<string>() };
    const run: Run = { number: runs.length, start, ...records, ...sets };
    runs.push(run);
    const usesTx = start.tx === "any id" || (start.tx === "free id" && before === undefined);
    const fits = world.isExact && ((usesTx && !!world.transaction) || (await this.#fits(run)));
    const tenant = this.#workers.program.options.givesTenant
      ? this.#workers.tenantOf(run.number)
      : undefined;
    const starting =
      usesTx && world.transaction
        ? world.transaction((tx) => this.#typed.start(run.number, { id, tenant, tx }))
        : this.#typed.start(run.number, { id, tenant });
    const reply = await starting.catch((error: unknown) => {
      if (QuorateError.is(error, "OVERLOADED"))
        return world.check("max-waiting", !fits, () => String(error));
      if (!QuorateError.is(error, "INVALID")) throw error;
      world.check("free-ids-start-runs", !isFree, () => String(error));
    });
    if (reply === undefined) return;
    world.check("max-waiting", fits || !world.isExact, () => `run ${run.number} was accepted`);
    const isStarted = (await this.#saga.get(id))?.input === run.number;
    // "If the id has another input by then, the call is set aside, explain reports it".
    const isTold =
      isStarted ||
      (usesTx && !isFree && (await this.#saga.explain()).trouble?.includes(id) === true);
    world.check("accepted-runs-start", isTold && !reply.duplicate, () => `run ${run.number}`);
    if (!isStarted) return;
    world.check("runs-are-kept", freeAt <= world.now() + 1, () => `run ${id} was replaced`);
    this.#runs.set(id, run);
    void this.#follow(id, run).catch(() => {});
    if (tenant) await checkNeeds(world, "tenant", this.#saga.start(-1));
  }

  /** "While this many steps wait for a worker or a retry, `start` without `tx` throws OVERLOADED". */
  async #fits({ number }: Run): Promise<boolean> {
    const { maxWaiting = Infinity, tenantWaiting = Infinity } = this.#workers.program.options;
    const waiting = waitingIn(await this.#list());
    const own = waiting.filter((tenant) => tenant && tenant === this.#workers.tenantOf(number));
    return waiting.length < maxWaiting && own.length < tenantWaiting;
  }

  /** A run with a short `keepMs` can end and disappear between two steps of the program. */
  async #follow(id: string, run: Run): Promise<void> {
    for await (const info of this.#saga.follow(id))
      if (info.input === run.number && info.endedAt !== undefined) this.#look(info);
  }

  #look(info: RunInfo, calls?: Run["calls"]): void {
    const [world, workers] = [this.#world, this.#workers];
    const run = workers.runs[info.input as number] as Run;
    const ended = run.last?.endedAt && run.last.state;
    // `follow` can deliver the end before a list that was read earlier.
    if (ended !== undefined && info.endedAt === undefined && calls !== undefined) return;
    world.check("ends-are-final", (ended ?? info.state) === info.state, () => info.why);
    if (info.cause !== undefined) run.turnedBackAt = Math.min(run.turnedBackAt, world.now());
    run.last = info;
    // A run may have made its last calls while it was being read.
    const known = info.endedAt === undefined ? calls : undefined;
    checkRun({ world, workers, run, info, calls: known ?? run.calls });
  }

  async #list(tenant?: string): Promise<readonly RunInfo[]> {
    const all: RunInfo[] = [];
    for await (const info of this.#saga.list(tenant ? { tenant } : {})) all.push(info);
    return all;
  }

  async #observe(): Promise<readonly RunInfo[]> {
    const infos = await this.#world.wait("the views", this.#checkViews());
    await this.#checkProgress(infos);
    return infos;
  }

  async #checkViews(): Promise<readonly RunInfo[]> {
    const [world, { runs }] = [this.#world, this.#workers];
    const calls = runs.map((run) => [...run.calls]);
    const infos = await this.#list();
    for (const info of infos) this.#look(info, calls[info.input as number]);
    for (const [id, { number, last }] of this.#runs) {
      const isListed = infos.some(({ input }) => input === number);
      world.check("runs-are-kept", isListed || this.#expires(last), () => `run ${id} is gone`);
    }
    const states = statesOf(infos);
    if (states !== this.#states) await this.#checkOtherViews(infos);
    this.#states = states;
    return infos;
  }

  async #checkOtherViews(infos: readonly RunInfo[]): Promise<void> {
    const [world, { runs }] = [this.#world, this.#workers];
    await checkCounts(world, "saga/s/");
    const explanation = await this.#saga.explain();
    checkSlowness(world, explanation);
    for (const info of infos.filter(({ state }) => state === "done")) {
      const { id, state, steps } = info;
      const end = await this.#typed.result(id).catch((error: unknown) => String(error));
      // "`result` throws `INVALID` for a refused signal". An operator can skip the steps after one.
      const refused = steps.filter((s) => s.kind === "signal" && typeof s.result === "number");
      const isRight =
        typeof end === "string"
          ? steps.at(-1)?.state === "skipped" &&
            refused.some(({ name }) => end.includes(`results.${name} does not match the schema`))
          : end.ok
            ? steps.every((s) => end.results[s.name] === s.result)
            : end.reason === "not-found" && this.#expires(info);
      world.check("result-agrees", isRight, () => `run ${id} is ${state}: ${JSON.stringify(end)}`);
    }
    const [stored, ofTenant] = [await readQueue(world.q, "s", "saga"), await this.#list("t1")];
    checkTenants(
      new Map(stored.map(({ key, value }) => [key.slice("saga/s/".length), value])),
      true,
    );
    const has = (part: string): boolean => stored.some(({ key }) => key === `saga/s/${part}`);
    for (const [, id] of stored.map(({ key }) => /^saga\/s\/W.{9}(.*)/.exec(key) ?? []))
      assert.ok(id === undefined || has(`L${id}`), `run ${id} waits for a lock, but has none`);
    const found =
      infos[0] && (await world.q.find(infos[0].id)).items.find(({ name }) => name === "s");
    // The test cannot read two views at one moment, so it compares them only if nothing has changed.
    if (statesOf(infos) !== statesOf(await this.#list())) return;
    world.check("views-agree", found?.state === infos[0]?.state, () => "find and list differ");
    const own = infos.filter(({ input }) => this.#workers.tenantOf(input) === "t1");
    const idsOf = (all: readonly RunInfo[]): string => all.map(({ id }) => id).join();
    world.check("views-agree", idsOf(own) === idsOf(ofTenant), () => "the runs of a tenant");
    const { waiting: shown = 0 } = explanation.tenants?.find(({ tenant }) => tenant === "t1") ?? {};
    // On a real backend, a step can run and wait again between the two lists.
    world.check(
      "views-agree",
      shown === waitingIn(own).length || !world.isExact,
      () => `${shown} steps of a tenant wait`,
    );
    checkLocks(
      world,
      infos.map((info) => ({ info, run: runs[info.input as number] as Run })),
    );
    const { running, waiting, compensating, done, compensated, trouble = "" } = explanation;
    const counts = { running, waiting, compensating, done, compensated };
    for (const [state, count] of Object.entries({
      ...counts,
      "needs-attention": explanation.needsAttention,
    })) {
      const listed = infos.filter((info) => info.state === state);
      world.check("views-agree", listed.length === count, () => explanation.summary);
      if (state === "needs-attention" && count > 0)
        world.check(
          "trouble-names-a-run",
          listed.some(({ id }) => trouble.includes(id)),
          () => trouble,
        );
    }
  }

  /** Work that is ready must not wait beside an idle worker for longer than a dead one's claim. */
  async #checkProgress(infos: readonly RunInfo[]): Promise<void> {
    const [world, { all, runs, healthy }] = [this.#world, this.#workers];
    const calls = (): Run["calls"] => runs.flatMap((run) => run.calls);
    const isIdle = calls().every(({ endedAt, worker }) => endedAt || worker.process.isKilled);
    const isReady = ({ id, why }: RunInfo): boolean =>
      why.includes("waits for a worker") || why.includes(`held by run ${id} `);
    const [ready, before] = [infos.find(isReady), calls().length];
    // The test cannot see which worker a step waits for, so all must have room.
    if (ready === undefined || !isIdle || healthy.length === 0) return;
    const hasMoved = async (): Promise<boolean> =>
      calls().length > before || (await this.#saga.get(ready.id))?.why !== ready.why;
    // "A new worker that returns from a pause can hold them back for that time once more."
    const rounds = all.some(({ process }) => process.pausedUntil > world.now()) ? 2 : 1;
    const hasRun = await world.until(hasMoved, rounds * (this.#claimMs + 2 * WAKE_MS));
    world.check("ready-work-runs", hasRun, () => `run ${ready.id} ${ready.why}`);
  }
}

/** Returns the tenant of each step that waits for a worker or a retry. */
function waitingIn(infos: readonly RunInfo[]): RunInfo["tenant"][] {
  return infos.flatMap(({ why, tenant }) =>
    (
      why.match(/waits for ((a|another) worker|the limits of its tenant)|will be retried/g) ?? []
    ).map(() => tenant),
  );
}

const BACKLOG = 20;

/** Checks that two tenants with a backlog share one handler by their weights. */
async function checkShares(world: World, weight: number): Promise<void> {
  const Backlog = define.saga<string>("backlog", {
    tenant: String,
    weight: (tenant) => (tenant === "gold" ? weight : 1),
  });
  const [saga, ran, stop] = [world.q.saga(Backlog), [] as string[], new AbortController()];
  const starting = upTo(BACKLOG).flatMap(() => [saga.start("gold"), saga.start("free")]);
  await world.wait("start", Promise.all(starting));
  const steps = stepsOf(Backlog).step("only", {
    run: ({ input }) => {
      if (ran.push(input) === BACKLOG) stop.abort();
    },
  });
  await world.wait("the backlog", saga.work(steps, { concurrency: 1, signal: stop.signal }).done);
  const gold = ran.slice(0, BACKLOG).filter((tenant) => tenant === "gold").length;
  // "The steps of different tenants take turns." The count ends in the middle of a round.
  const isFair = Math.abs(gold - (BACKLOG * weight) / (weight + 1)) <= 2;
  world.check("shares", isFair, () => `weight ${weight} got ${gold} of ${BACKLOG} starts`);
}

function statesOf(infos: readonly RunInfo[]): string {
  return infos.map(({ input, state, why }) => [input, state, why].join()).join();
}

function stateOf({ steps }: RunInfo, name: string): string {
  return steps.find((step) => step.name === name)?.state ?? "";
}

/** Limits the programs, not the checks. On a slow machine, no healthy worker may lose a claim, and no run may expire within one action. */
function withSlack(program: SagaProgram, { slackMs }: World): SagaProgram {
  const options = { ...program.options };
  for (const name of ["claimMs", "keepMs"] as const)
    if (options[name] !== undefined) options[name] = Math.max(options[name], slackMs);
  return { ...program, options };
}

swarmTest("[SAG-28] a saga keeps its promises, whichever features a program uses", {
  features: FEATURES,
  generate,
  run: async (world, program) => {
    const operator = new Operator(world, withSlack(program, world));
    for (const action of program.steps) await operator.act(action);
    await operator.drain();
    await operator.checkUnserved();
    if (program.options.weight) await checkShares(world, program.options.weight);
  },
});

for (const [title, generator] of [
  ["[SAG-67] a saga keeps its promises after a rollback", generateRollback],
  ["[SAG-70] a saga keeps its promises while it retries what must finish", generateOutage],
] as const)
  swarmTest(title, {
    features: FEATURES,
    generate: generator,
    run: async (world, program) => {
      const operator = new Operator(world, withSlack(program, world));
      for (const action of program.steps) await operator.act(action);
      await operator.drain();
    },
  });

deploymentSwarm("a saga", (q, options) => {
  const Deployed = define.saga<Item>("deployed", options);
  const handle = options ? q.saga(Deployed) : q.saga<Item>("deployed");
  return {
    handle,
    add: (item) => handle.start(item, { tenant: item.tenant }),
    work: (run, given) =>
      handle.work(
        stepsOf(Deployed).step("only", {
          run: ({ input, attempt }) => run({ payload: input, attempt }),
        }),
        given,
      ),
  };
});
