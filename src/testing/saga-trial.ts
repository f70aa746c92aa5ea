/**
 * Runs a user's saga once, with the faults of one scenario. The production worker runs the steps,
 * in a process that can be killed.
 *
 * Invariants:
 * - I1 Virtual time does not advance while user code runs, so real I/O cannot time out.
 * - I2 Each fault strikes once. A run that needs attention is retried after that.
 */
import { QuorateError } from "../base/errors.ts";
import type { SagaRunResult } from "../mechanisms/agreement/saga/run-info.ts";
import type { SagaHandle } from "../mechanisms/agreement/saga/saga.ts";
import type { Steps } from "../mechanisms/agreement/saga/step-types.ts";
import { type StepCode, StepList } from "../mechanisms/agreement/saga/steps.ts";
import { errorText } from "../mechanisms/kit/error-text.ts";
import { JobError } from "../mechanisms/kit/outcome.ts";
import { type Fault, type Reached, type Site, siteText } from "./saga-faults.ts";
import type { Virtual, VirtualProcess } from "./virtual.ts";

const ID = "checked";
/** Every wait with a time limit lasts this long, because even idle virtual days take real seconds. */
const WAIT_MS_MAX = 1_000;
/** A run is stuck if it calls none of the user's code for this long after a claim can expire. */
const STUCK_MS = 3_600_000;

export class SagaTrial {
  /** One line for each call of the user's code, and for each event that explains the calls. */
  readonly log: string[] = [];
  readonly reached: Reached[] = [];
  readonly #virtual: Virtual;
  readonly #runs: SagaHandle;
  readonly #steps: StepList;
  readonly #faults: Set<Fault>;
  /** The work during which virtual time must not pass. */
  readonly #busy = new Set<Promise<unknown>>();
  #onBusy = (): void => {};
  #worker: VirtualProcess | undefined;
  #deliverLateStep: (() => Promise<unknown>) | undefined;

  constructor(virtual: Virtual, { definition, list }: StepList, faults: readonly Fault[]) {
    this.#virtual = virtual;
    this.#runs = virtual.q.saga(definition);
    this.#steps = new StepList(
      definition,
      list.map((code) => this.#wrap(code)),
    );
    this.#faults = new Set(faults);
  }

  /** Returns how the run has ended, or why it has not. */
  async run(input: unknown, signals: object): Promise<SagaRunResult> {
    await this.#runs.start(input, { id: ID });
    for (const [name, value] of Object.entries(signals))
      if (![...this.#faults].some(({ is, step }) => is === "silence" && step === name))
        await this.#runs.signal(ID, name, value);
    await this.#startWorker();
    let result = await this.#waitForResult();
    if (!result.ok && result.reason === "needs-attention") {
      this.log.push("the run needs attention, and an operator retries it");
      await this.#runs.retry(ID);
      result = await this.#waitForResult();
    }
    // A receiver may refuse the late step by throwing.
    await this.#deliverLateStep?.().catch(() => {});
    return result;
  }

  async #waitForResult(): Promise<SagaRunResult> {
    const result = this.#runs.result(ID);
    // Closing the connection rejects the wait for a run that is stuck.
    result.catch(() => {});
    const withinMs = STUCK_MS + (this.#steps.definition.claimMs ?? 0);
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
    const steps = this.#steps as unknown as Steps<unknown>;
    this.#worker.q.saga(this.#steps.definition).work(steps, { drainMs: 0, onError: () => {} });
  }

  #wrap(code: StepCode): StepCode {
    const { planned, prepare, run, compensate } = code;
    const { name: step, kind } = planned;
    const reach = (action: Site["action"], canTimeOut: boolean): void => {
      const [isPivot, hasCompensation] = [kind === "pivot", compensate !== undefined];
      if (!this.reached.some((each) => each.step === step))
        this.reached.push({ step, action, isPivot, hasCompensation, canTimeOut });
    };
    return {
      ...code,
      prepare: (context) =>
        this.#stopTime(async () => {
          const prepared = await prepare(context);
          if (run !== undefined || prepared.isSkipped === true) return prepared;
          const hasEnd = (prepared.atMs ?? prepared.delayMs) !== undefined;
          reach("wait", hasEnd && kind === "signal");
          if (this.#takeFault({ step, action: "wait" }) === "cancel") await this.#cancel();
          return hasEnd ? { ...prepared, atMs: undefined, delayMs: WAIT_MS_MAX } : prepared;
        }),
      run:
        run &&
        ((context) => {
          reach("run", false);
          // A request that is on its way does not notice that its sender has given up.
          const late = (): unknown => run({ ...context, signal: new AbortController().signal });
          return this.#stopTime(() => this.#inject(context as Site, () => run(context), late));
        }),
      compensate:
        compensate &&
        ((context) =>
          this.#stopTime(() => this.#inject(context as Site, () => compensate(context)))),
    };
  }

  /** Calls a step or a compensation, with the fault of its site. */
  async #inject(site: Site, code: () => unknown, lateCode = code): Promise<unknown> {
    const [fault, name] = [this.#takeFault(site), siteText(site)];
    if (fault === "late") this.#deliverLateStep = () => this.#call(`${name}, late`, lateCode);
    if (fault === "late" || fault === "rejected") {
      this.log.push(`${name} fails for good, and has not reached its receiver`);
      throw new JobError("injected failure", { retry: false });
    }
    const result = await this.#call(name, code);
    if (fault === "cancel") await this.#cancel();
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

  async #cancel(): Promise<void> {
    const { ok } = await this.#runs.cancel(ID, { reason: "injected" });
    this.log.push(ok ? "the run is cancelled" : "a cancellation is refused");
  }

  #takeFault({ step, action }: Site): Fault["is"] | undefined {
    const fault = [...this.#faults].find((each) => each.step === step && each.action === action);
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
