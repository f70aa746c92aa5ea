/**
 * Runs a user's saga once, with the faults of one scenario. The production worker runs the steps,
 * in a process that can be killed.
 *
 * Invariants:
 * - I1 Virtual time does not advance while user code runs, so real I/O cannot time out.
 * - I2 Each fault strikes once. A run that needs attention is retried after that.
 * - I3 `runTimeoutMs` is ignored, because waits are shortened. Cancellations test the same path.
 */
import { QuorateError } from "../base/errors.ts";
import type { SagaDefinition } from "../mechanisms/agreement/saga/definition.ts";
import type { SagaRunResult } from "../mechanisms/agreement/saga/run-info.ts";
import type { SagaHandle } from "../mechanisms/agreement/saga/saga.ts";
import type { StepContext, Steps } from "../mechanisms/agreement/saga/step-types.ts";
import { type StepCode, StepList } from "../mechanisms/agreement/saga/steps.ts";
import { errorText } from "../mechanisms/kit/values/error-text.ts";
import { JobError } from "../mechanisms/kit/worker/outcome.ts";
import { type Fault, type Reached, type Site, siteText } from "./saga-faults.ts";
import type { Virtual, VirtualProcess } from "./virtual.ts";

const ID = "checked";
/** Every wait with a time limit lasts this long, because even idle virtual days take real seconds. */
const WAIT_MS_MAX = 1_000;
/** A run is stuck if it calls none of the user's code for this long plus the longest `claimMs`. */
const STUCK_MS = 3_600_000;
/** A loop counts as endless after this many rounds. */
const ROUNDS_MAX = 1_000;

/** The steps and signals of the checked saga, and of its descendants. */
export interface Family {
  readonly steps: StepList;
  readonly children?: readonly StepList[] | undefined;
  readonly signals?: object | undefined;
  readonly childSignals?: Readonly<Record<string, unknown>> | undefined;
}

/** A site, with the run that reached it in this scenario. */
interface Call extends Site {
  readonly runs: SagaHandle;
  readonly id: string;
  /** True if its failure does not make the run compensate. */
  readonly collects: boolean | undefined;
}

export class SagaTrial {
  /** One line for each call of the user's code, and for each event that explains the calls. */
  readonly log: string[] = [];
  readonly reached = new Map<string, Reached>();
  readonly #virtual: Virtual;
  readonly #runs: SagaHandle;
  readonly #sagas: readonly StepList[];
  readonly #family: Family;
  readonly #faults: Set<Fault>;
  /** The work during which virtual time must not pass. */
  readonly #busy = new Set<Promise<unknown>>();
  #onBusy = (): void => {};
  #worker: VirtualProcess | undefined;
  #deliverLateStep: (() => Promise<unknown>) | undefined;
  #endlessLoop: string | undefined;
  /** The signal that was withheld from the checked run, once that run has been retried. */
  #lateSignals: Readonly<Record<string, unknown>> = {};

  constructor(virtual: Virtual, family: Family, faults: readonly Fault[]) {
    [this.#virtual, this.#family, this.#faults] = [virtual, family, new Set(faults)];
    this.#runs = virtual.q.saga(withoutTimeLimit(family.steps.definition));
    this.#sagas = [family.steps, ...(family.children ?? [])].map(
      ({ definition, list, endHook }) => {
        const pivotAt = list.findIndex(
          ({ planned }) => planned.kind === "pivot" && !planned.isRetired,
        );
        const wrapped = list.map((code, at) =>
          this.#wrap(definition, code, pivotAt < 0 || at < pivotAt),
        );
        const hook: StepList["endHook"] =
          endHook && ((context) => this.#stopTime(async () => await endHook(context)));
        return new StepList(withoutTimeLimit(definition), wrapped, hook);
      },
    );
  }

  /** Returns how the run has ended, or why it has not. */
  async run(input: unknown): Promise<SagaRunResult> {
    const retriesMax = Math.max(1, this.#faults.size);
    const silent = [...this.#faults].find(({ is, parent }) => is === "silence" && !parent);
    await this.#runs.start(input, { id: ID });
    const withheld: Record<string, unknown> = {};
    for (const [name, value] of Object.entries(this.#family.signals ?? {}))
      if (name === silent?.step) withheld[name] = value;
      else await this.#runs.signal(ID, name, value);
    await this.#startWorker();
    let [result, retries] = [await this.#waitForResult(), 0];
    while (!result.ok && result.reason === "needs-attention") {
      if (retries > 0 && result.error.endsWith(" is past its pivot")) {
        this.log.push(`${result.error}, and an operator lets it stand`);
        const item = Number(/^item (\d+)/.exec(result.error)?.[1] ?? 0);
        // After an earlier skip, the parent must be retried before it accepts another.
        await this.#runs.retry(ID);
        await this.#waitForResult();
        await this.#runs.skip(ID, result.step ?? "", { item });
      } else if (retries++ < retriesMax) {
        this.log.push("the run needs attention, and an operator retries it");
        this.#lateSignals = withheld;
        await this.#runs.retry(ID);
      } else break;
      result = await this.#waitForResult();
    }
    if (this.#sagas.some(({ endHook }) => endHook)) await this.#runEndHooks();
    // A receiver may refuse the late step by throwing.
    await this.#deliverLateStep?.().catch(() => {});
    return this.#endlessLoop ? { ok: false, reason: "timeout", why: this.#endlessLoop } : result;
  }

  async #runEndHooks(): Promise<void> {
    await this.#virtual.clock.advance(WAIT_MS_MAX);
    while (this.#busy.size > 0) await Promise.allSettled(this.#busy);
  }

  async #waitForResult(): Promise<SagaRunResult> {
    const result = this.#runs.result(ID);
    // Closing the connection rejects the wait for a run that is stuck.
    result.catch(() => {});
    const withinMs =
      STUCK_MS + Math.max(...this.#sagas.map(({ definition }) => definition.claimMs ?? 0));
    for (;;) {
      while (this.#busy.size > 0) await Promise.allSettled(this.#busy);
      const isBusy = new Promise<void>((resolve) => (this.#onBusy = resolve));
      try {
        const first = Promise.race([isBusy, result]);
        const ended = await this.#virtual.clock.runUntil(first, { withinMs });
        if (ended !== undefined) return ended;
      } catch (error) {
        if (!QuorateError.is(error, "TIMEOUT")) throw error;
        return { ok: false, reason: "timeout", why: (await this.#runs.get(ID))?.why ?? "" };
      }
    }
  }

  async #startWorker(): Promise<void> {
    this.#worker = await this.#virtual.another("worker");
    const options = { drainMs: 0, onError: () => {} };
    for (const steps of this.#sagas)
      this.#worker.q.saga(steps.definition).work(steps as unknown as Steps<unknown>, options);
  }

  #wrap(definition: SagaDefinition, code: StepCode, isBeforePivot: boolean): StepCode {
    const { planned, prepare, run, compensate, pauseAfter, child } = code;
    const [runs, isSignal] = [this.#virtual.q.saga(definition), planned.kind === "signal"];
    const isUndoable = isBeforePivot && compensate !== undefined;
    let collects: boolean | undefined;
    const wrap =
      <C extends StepContext<unknown, object>, T>(
        action: Site["action"],
        work: (context: C, call: Call) => Promise<T>,
      ) =>
      (context: C): Promise<T> =>
        this.#stopTime(async () => {
          const { id, step, index, round } = context;
          const parent = await this.#parentOf(runs, id);
          return await work(context, { step, action, index, round, parent, runs, id, collects });
        });
    const reach = (call: Call, canTimeOut = false): void =>
      void this.reached.set(siteText(call), { ...call, isUndoable, canTimeOut });
    const wait = async (call: Call, canTimeOut = false): Promise<void> => {
      reach(call, canTimeOut);
      const [fault, { childSignals = {} }] = [this.#takeFault(call), this.#family];
      if (fault === "cancel") await this.#cancel(call);
      const signals = call.parent ? childSignals : this.#lateSignals;
      if (fault !== "silence" && isSignal && Object.hasOwn(signals, call.step))
        await runs.signal(call.id, call.step, signals[call.step]);
    };
    return {
      ...code,
      prepare: wrap("wait", async (context, call) => {
        const prepared = await prepare(context);
        collects ||= prepared.list?.collects;
        if (run || child || prepared.isSkipped) return prepared;
        const hasEnd = (prepared.atMs ?? prepared.delayMs) !== undefined;
        await wait(call, hasEnd && isSignal);
        // Children may wait for each other's locks, which a short limit would turn into failures.
        if (!hasEnd || (planned.kind === "lock" && call.parent)) return prepared;
        return { ...prepared, atMs: undefined, delayMs: WAIT_MS_MAX };
      }),
      run:
        run &&
        wrap("run", (context, call) => {
          reach(call);
          // Use a new signal, because an abort does not stop a request that is already in flight.
          const late = (): unknown => run({ ...context, signal: new AbortController().signal });
          return this.#inject(call, () => run(context), late);
        }),
      compensate:
        compensate &&
        wrap("compensate", (context, call) => this.#inject(call, () => compensate(context))),
      pauseAfter:
        pauseAfter &&
        wrap("run", async (context, call) => {
          const pauseMs = await pauseAfter(context);
          if (pauseMs === undefined) return undefined;
          if (context.round < ROUNDS_MAX) return Math.min(pauseMs, WAIT_MS_MAX);
          this.#endlessLoop = `until is still false after ${siteText(call)}`;
          throw new JobError(this.#endlessLoop, { retry: false });
        }),
      child: child && {
        saga: withoutTimeLimit(child.saga),
        input: wrap("wait", (context, call) => wait(call).then(() => child.input(context))),
      },
    };
  }

  async #parentOf(runs: SagaHandle, id: string): Promise<Site | undefined> {
    const link = id === ID ? undefined : (await runs.get(id))?.parent;
    const parent = link && (await this.#parentOf(this.#virtual.q.saga(link.saga), link.id));
    return link && { step: link.step, index: link.index, action: "wait", parent };
  }

  /** Calls a step or a compensation, with the fault of its site. */
  async #inject(site: Call, code: () => unknown, lateCode = code): Promise<unknown> {
    const [fault, name] = [this.#takeFault(site), siteText(site)];
    if (fault === "late") this.#deliverLateStep = () => this.#call(`${name}, late`, lateCode);
    if (fault === "late" || fault === "rejected") {
      this.log.push(`${name} fails for good, and has not reached its receiver`);
      if (fault === "late" && site.collects) await this.#cancel(site);
      throw new JobError("injected failure", { retry: false });
    }
    const result = await this.#call(name, code);
    if (fault === "cancel") await this.#cancel(site);
    else if (fault === "crash") {
      this.log.push("its process crashes");
      this.#worker?.kill();
      await this.#startWorker();
    } else if (fault !== undefined) {
      this.log.push("its reply is lost");
      const retry = fault === "reply-lost" && { delayMs: 0 };
      // Without `hasSucceeded`, a final error would mean that a pivot has not happened.
      throw Object.assign(new JobError("injected loss of a reply", { retry }), {
        hasSucceeded: true,
      });
    }
    return result;
  }

  async #call(name: string, code: () => unknown): Promise<unknown> {
    const at = this.log.push(name) - 1;
    try {
      return await code();
    } catch (error) {
      this.log[at] += `, which throws ${errorText(error)}`;
      throw error;
    }
  }

  async #cancel({ runs, id }: Call): Promise<void> {
    const { ok } = await this.#runs.cancel(ID, { reason: "injected" });
    this.log.push(ok ? "the run is cancelled" : "a cancellation is refused");
    if (!ok && id !== ID && (await runs.cancel(id, { reason: "injected" })).ok)
      this.log.push("the child is cancelled");
  }

  #takeFault(site: Site): Fault["is"] | undefined {
    const fault = [...this.#faults].find((each) => siteText(each) === siteText(site));
    if (fault !== undefined) this.#faults.delete(fault);
    return fault?.is;
  }

  #stopTime<T>(work: () => Promise<T>): Promise<T> {
    const done: Promise<T> = work().finally(() => this.#busy.delete(done));
    this.#busy.add(done);
    this.#onBusy();
    return done;
  }
}

function withoutTimeLimit(definition: SagaDefinition): SagaDefinition {
  return { ...definition, runTimeoutMs: undefined };
}
