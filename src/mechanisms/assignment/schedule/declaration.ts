/**
 * Keeps this process's definition of a schedule alive, and restores it after a rollback.
 *
 * Invariants:
 * - I1 A definition that is in force causes no requests, apart from the heartbeat of the session.
 * - I2 A process takes over only after the later definitions were gone for `GRACE_MS` without an outage.
 * - I3 A call of `addTo` that has applied never takes over, because a user may have moved the schedule
 *   since. A superseded call may. It gives up after any further change, except a rollback or `setPolicy`.
 * - I4 A definition never takes over a schedule that was stored again after a deletion.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { idle, sleep } from "../../../base/ports/clock.ts";
import { id63 } from "../../../base/ports/entropy.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { retryRelease } from "../../kit/holds/retry-release.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { keepWatching } from "../../kit/worker/run-loop.ts";
import { warnOfOtherPolicy } from "../../kit/records/stored-policy.ts";
import { type Define, holdDefinition } from "./define.ts";
import { policyOf, requireCron, warnOfDropped } from "./plan.ts";
import { type ScheduleReply, scheduleSteps } from "./procedures.ts";
import { idOfPlan, type Plan, type ScheduleState } from "./state.ts";

const POLL_MS = 5_000;
const GRACE_MS = 20_000;
const INSTALLED_MAX = 1_000;

/** A connection, in its role of installing schedules. */
class Installer {
  id: string | undefined;
  /** The changed schedules that it has installed, by their prefix. */
  readonly installed = new Map<string, Declaration>();
}

export class Declaration {
  readonly plan: Plan;
  readonly id: string;
  readonly #on: PrimitiveObject;
  /** Stops the background loop (`keep`) that `addTo` leaves running. */
  readonly #stop = new AbortController();
  #reply: ScheduleReply | undefined;
  /** The definition that has superseded a call of `addTo`, while that call waits. */
  #waitsFor: string | undefined;
  #goneSince = Infinity;
  #createdAt: number | undefined;
  #news = new AbortController();

  constructor(on: PrimitiveObject, plan: Plan) {
    [this.#on, this.plan, this.id] = [on, plan, idOfPlan(plan)];
  }

  /** Call it when the schedule was deleted. It frees the schedule's place among the installed ones. */
  static forget(on: PrimitiveObject): void {
    const own = on.layer.state.of(Installer).installed.get(on.withNamespace(on.prefix));
    if (own !== undefined) own.#stop.abort();
  }

  /** Sends the definition for the first time. A worker must also run `keep`. */
  async store(replace = false, call?: CallOptions): Promise<ScheduleReply> {
    const on = this.#on;
    const { layer } = on;
    const isWorker = this.plan.target === undefined;
    await requireCron(on, this.plan.times);
    const installer = layer.state.of(Installer);
    installer.id ??= id63(layer.entropy).toString(36);
    const { id: by, installed } = installer;
    const name = on.withNamespace(on.prefix);
    const how = replace ? "set" : layer.keyspace.spansRequests && "unheld";
    const reply = await this.#send({ how, by }, call);
    this.#createdAt = reply.state?.createdAt;
    this.#waitsFor = reply.later && reply.state && idOfPlan(reply.state.plan);
    if (reply.state?.definitions !== undefined) this.notice();
    const before = installed.get(name);
    if (before !== undefined) {
      // An identical call must not begin the wait for a rollback again.
      const isSame = before.id === this.id && before.#createdAt === this.#createdAt;
      if (isSame && before.#waits && before.#waitsFor === this.#waitsFor) return reply;
      before.#stop.abort();
    }
    if (isWorker || how !== undefined || !(this.#needsKey || this.#waits)) return reply;
    if (installed.size >= INSTALLED_MAX) {
      if (reply.later === undefined)
        await this.#send({ how: "unheld" }, call).catch((error: unknown) =>
          Promise.reject(asIndefinite(error)),
        );
      return reply;
    }
    const stop = this.#stop;
    installed.set(name, this);
    onAbort(stop.signal, () => installed.delete(name));
    onAbort(
      stop.signal,
      onAbort(layer.closing, () => stop.abort()),
    );
    void keepWatching(layer, (signal) => this.keep(signal), stop.signal);
    return reply;
  }

  /** Reports whether the schedule was deleted and stored again since `store`. */
  isRecreated(state: ScheduleState): boolean {
    return state.createdAt !== this.#createdAt;
  }

  /** Call it when the stored definitions have changed. */
  notice(): void {
    this.#news.abort();
  }

  /** Runs until `signal` aborts, the session ends or a request fails. */
  async keep(signal: AbortSignal): Promise<void> {
    const [on, { layer }, key] = [this.#on, this.#on, this.#on.key("state")];
    await this.#repeatWhile(
      () => !this.#needsKey || layer.keyspace.spansRequests === true,
      [signal],
    );
    if (signal.aborted) return;
    const session = await layer.session(signal);
    const holder = `${this.id}/${session.lease}.${session.nextHold()}`;
    try {
      await on.run(holdDefinition, { key, holder, lease: String(session.lease) });
      await this.#repeatWhile(() => true, [signal, session.signal]);
    } finally {
      this.notice();
      if (!layer.closing.aborted && !session.signal.aborted)
        await retryRelease(layer, session, () => on.delete(`${key}/${holder}` as Bytes));
    }
  }

  /**
   * Whether this process must hold a session key, which stops older definitions from taking over.
   * The oldest definition needs no key, and neither does one from an explicit call.
   */
  get #needsKey(): boolean {
    const { definitions = [] } = this.#reply?.state ?? {};
    return definitions.findIndex(({ id, isSet }) => id === this.id && !isSet) > 0;
  }

  get #waits(): boolean {
    const mayWait = this.plan.target === undefined || this.#waitsFor !== undefined;
    return mayWait && (this.#reply?.later ?? "set") !== "set";
  }

  async #repeatWhile(goesOn: () => boolean, ends: readonly AbortSignal[]): Promise<void> {
    const { layer } = this.#on;
    while (goesOn()) {
      const { signal, stop } = layer.anySignal([...ends, this.#news.signal]);
      if (this.#waits) await sleep(idle(layer.clock), POLL_MS, signal);
      else if (!signal.aborted)
        await new Promise((resolve) => onAbort(signal, () => resolve(null)));
      stop();
      if (ends.some(({ aborted }) => aborted)) return;
      this.#news = new AbortController();
      await this.#repeat().catch((error: unknown) => {
        this.notice();
        throw error;
      });
    }
  }

  async #repeat(): Promise<void> {
    if (this.#reply === undefined) return;
    const before = this.#reply.now;
    const { now, later, state } = await this.#send({ how: "repeat" });
    if (state === undefined || this.isRecreated(state)) {
      [this.#waitsFor, this.#goneSince] = [undefined, Infinity];
      return;
    }
    const from = idOfPlan(state.plan);
    const rankOf = (of?: string): number =>
      state.definitions?.findIndex(({ id }) => id === of) ?? -1;
    const inherits = state.definitions?.[rankOf(from)]?.inherits && this.#waitsFor !== undefined;
    const isNoNewer = inherits || from === this.#waitsFor || rankOf(from) < rankOf(this.#waitsFor);
    this.#waitsFor = (later ?? "set") !== "set" && isNoNewer ? from : undefined;
    const isSteady = later === "gone" && now - before < 2 * POLL_MS;
    this.#goneSince = isSteady ? Math.min(this.#goneSince, now) : Infinity;
    if (!this.#waits || now - this.#goneSince < GRACE_MS) return;
    const taken = await this.#send({ how: "repeat", takeover: { from, until: now + POLL_MS } });
    if (taken.later === undefined) [this.#waitsFor, this.#goneSince] = [undefined, Infinity];
  }

  async #send(fields: Omit<Define, "plan">, call?: CallOptions): Promise<ScheduleReply> {
    const [on, { plan }] = [this.#on, this];
    const step = { do: "define", key: on.key("state"), plan, ...fields } as const;
    const reply = (this.#reply = await on.step(scheduleSteps, step, call));
    const { later, state, dropped } = reply;
    if (later && state && (fields.how !== "repeat" || plan.target === undefined))
      warnOfOtherPolicy(on, describe(plan), describe(state.plan));
    if (dropped !== undefined) await warnOfDropped(on, dropped);
    return reply;
  }
}

/** Describes a plan for the log. The id stands in for the payload, which must not be logged. */
function describe(plan: Plan): object {
  return { ...policyOf(plan), queue: plan.target?.queue, id: idOfPlan(plan) };
}
