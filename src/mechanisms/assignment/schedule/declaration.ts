/** A worker's definition of its schedule. It causes requests only while another one competes with it. */
import { idle, sleep } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";
import { type Define, isContested, REPEAT_MS } from "./define.ts";
import { policyOf, requireCron, warnIfTooOld, warnOfDropped } from "./plan.ts";
import { type ScheduleReply, scheduleSteps } from "./procedures.ts";
import { idOfPlan, type Plan, type ScheduleState } from "./state.ts";

export class Declaration {
  readonly plan: Plan;
  readonly id: string;
  readonly #on: PrimitiveObject;
  #isStored = false;
  #createdAt: number | undefined;
  /** True if the stored definitions have changed since this one was last sent. */
  #hasNews = false;
  #wake = (): void => {};

  constructor(on: PrimitiveObject, plan: Plan) {
    this.#on = on;
    this.plan = plan;
    this.id = idOfPlan(plan);
  }

  /** Sends the definition for the first time. */
  async store(): Promise<ScheduleReply> {
    await requireCron(this.#on, this.plan.times);
    const reply = await this.#send(undefined);
    if (reply.duplicate === false) warnIfTooOld(this.#on, this.plan, reply.now);
    this.#isStored = true;
    this.#createdAt = reply.state?.createdAt;
    if (reply.state?.definitions !== undefined) this.notice();
    return reply;
  }

  /** Reports whether the schedule was deleted and stored again since `store`. */
  isRecreated(state: ScheduleState): boolean {
    return state.createdAt !== this.#createdAt;
  }

  /** Call it when the stored definitions have changed. */
  notice(): void {
    this.#hasNews = true;
    this.#wake();
  }

  /** Repeats the definition while it is contested. Runs until `signal` aborts or a request fails. */
  async keep(signal: AbortSignal): Promise<void> {
    const stopListening = onAbort(signal, () => this.#wake());
    try {
      while (!signal.aborted) {
        if (this.#hasNews && this.#isStored) await this.#repeatIfContested(signal);
        else await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    } catch (error) {
      this.#hasNews = true;
      throw error;
    } finally {
      stopListening();
    }
  }

  async #repeatIfContested(signal: AbortSignal): Promise<void> {
    const on = this.#on;
    this.#hasNews = false;
    const { state, now } = await on.urgent.step(scheduleSteps, {
      do: "look",
      key: on.key("state"),
    });
    if (state === undefined || this.isRecreated(state) || !isContested(state, this.plan, now))
      return;
    await this.#send("repeat");
    this.#hasNews = true;
    await sleep(idle(on.layer.clock), REPEAT_MS, signal);
  }

  async #send(how: Define["how"]): Promise<ScheduleReply> {
    const on = this.#on;
    const step = { do: "define", key: on.key("state"), plan: this.plan, how } as const;
    const reply = await (how === "repeat" ? on.urgent : on).step(scheduleSteps, step);
    const { state, dropped } = reply;
    if (state !== undefined && idOfPlan(state.plan) !== this.id)
      warnOfOtherPolicy(on, describe(this.plan), describe(state.plan));
    if (dropped !== undefined) await warnOfDropped(on, dropped);
    return reply;
  }
}

/** Describes a plan for the log. The id stands in for the payload, which must not be logged. */
function describe(plan: Plan): object {
  return { ...policyOf(plan), queue: plan.target?.queue, id: idOfPlan(plan) };
}
