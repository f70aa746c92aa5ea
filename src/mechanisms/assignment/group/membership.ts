/**
 * A member's life within one session: it joins, runs one callback for each unit that it holds, and
 * leaves.
 *
 * Invariants:
 * - I1 A unit is released only after its callback has ended.
 * - I2 A callback that has ended is reported in every step until the record no longer lists it.
 * - I3 Callbacks that end early are called again after a pause that grows. They share that pause,
 *   so that 1,000 failing callbacks cost the backend as much as one.
 * - I4 Callbacks are started and revoked in slices, so that heartbeats leave in between.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { type Cancel, type Clock, idle } from "../../../base/ports/clock.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import type { Session } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { retryRelease, undoLateJoin } from "../../kit/holds/retry-release.ts";
import { keepWatching } from "../../kit/worker/run-loop.ts";
import { Call, type CallContext } from "./call.ts";
import { type Hold, type Profile, rosterOf } from "./members.ts";
import { Pacer } from "./pacer.ts";
import {
  firstJoinOf,
  holdsOf,
  isBehind,
  RECOVERED_MS,
  type MemberStep,
  type Stepped,
} from "./step.ts";
import type { UnitSource } from "./unit-source.ts";

const RESTART_PAUSES = { minMs: 200, maxMs: RECOVERED_MS / 3 };
/** A short session does not make each request time out on a slow backend. */
const REQUEST_MS_MIN = 2_000;

export interface MembershipContext<J, R extends Stepped> extends CallContext<J> {
  readonly source: UnitSource<J, R>;
  /** The calls that have not ended, of this and earlier sessions. */
  readonly running: Set<Call<J>>;
  readonly wake: () => void;
}

export class Membership<J, R extends Stepped> {
  /** True if there is something to tell the backend, or to learn from it. */
  needsStep = true;
  isLost = false;
  /** See `Profile.firstJoin`. Set once a step has succeeded. */
  firstJoin: number | undefined;
  readonly #context: MembershipContext<J, R>;
  readonly #session: Session;
  readonly #profile: Profile;
  readonly #id: string;
  readonly #clock: Clock;
  readonly #calls = new Map<string, Call<J>>();
  /** The calls that ended early and wait for the pause to end. */
  readonly #resting = new Set<Call<J>>();
  readonly #runs = new Set<Promise<void>>();
  readonly #restarts: Backoff;
  readonly #pacer: Pacer;
  readonly #ended = new AbortController();
  #cancelRestart: Cancel | undefined;
  #restartedAt = -Infinity;
  #intent: MemberStep["intent"] = "join";
  /** True if a request to join may still be on its way. */
  #isJoinInDoubt = false;

  constructor(context: MembershipContext<J, R>, session: Session, profile: Profile) {
    const { clock, entropy } = context.on.layer;
    this.#context = context;
    this.#session = session;
    this.#profile = profile;
    this.#id = `${session.lease.toString(16)}-${session.nextHold()}`;
    this.#clock = idle(clock);
    this.#pacer = new Pacer(clock);
    this.firstJoin = profile.firstJoin;
    this.#restarts = new Backoff({ clock, entropy }, RESTART_PAUSES);
    const { signal } = session;
    this.isLost = signal.aborted;
    if (this.isLost) return;
    const forget = onAbort(signal, () => this.lose(signal.reason as QuorateError));
    onAbort(this.#ended.signal, forget);
    const { untilOutdated } = context.source;
    const watch = async (until: AbortSignal): Promise<void> => {
      await untilOutdated?.(until);
      if (!until.aborted) this.#rejoin(`the number of ${context.source.unitName}s has changed`);
    };
    if (untilOutdated !== undefined) void keepWatching(context.on.layer, watch, this.#ended.signal);
  }

  /** True if no callback of this membership runs. */
  get isQuiet(): boolean {
    return [...this.#calls.values()].every(({ hasEnded }) => hasEnded);
  }

  /** Takes a step, then starts and stops callbacks as its result says. Throws if the step fails. */
  async step(): Promise<void> {
    const intent = this.#intent;
    const ended = [...this.#calls.values()].filter((c) => c.hasEnded && !this.#resting.has(c));
    this.needsStep = false;
    const stepped = await this.#send(intent, ended).catch((error: unknown) => {
      this.needsStep = true;
      this.#isJoinInDoubt ||= intent === "join";
      if (QuorateError.is(error, "LEASE_NOT_FOUND")) this.#session.markExpired();
      throw error;
    });
    this.firstJoin ??= firstJoinOf(stepped);
    if (this.#session.signal.aborted) return;
    if (this.#intent === "join") this.#intent = "stay";
    if (stepped.isMember) this.#accept(stepped);
    else this.#loseRecord();
  }

  /** Asks for a step if the followed keys show that one is needed. */
  review(keys: ReadonlyMap<string, KeyValue>): void {
    const { on, source } = this.#context;
    const roster = rosterOf(on.withNamespace(on.prefix), keys.values());
    const member = roster.members.find(({ id }) => id === this.#id);
    // The record is ahead of the calls if a step that had timed out was applied later.
    const isKnown = ({ unit, token, revokedAt }: Hold): boolean => {
      const call = this.#calls.get(unit);
      return call?.ownership.token === token && (revokedAt === undefined || call.isStopped);
    };
    try {
      this.needsStep ||=
        member?.holds.length !== this.#calls.size ||
        !member.holds.every(isKnown) ||
        isBehind(roster, member, source.plannerOf(keys));
    } catch {
      // The procedure reports what is wrong with the keys.
      this.needsStep = true;
    }
  }

  /** Stops all callbacks. Each unit is released as soon as its own callback has ended. */
  drain(): void {
    this.#intent = "drain";
    this.needsStep = true;
    for (const call of this.#calls.values()) this.#stop(call, "SHUTDOWN");
  }

  /** Removes the member's record. Waits at most a second, then continues in the background. */
  async leave(): Promise<void> {
    const { layer } = this.#context.on;
    this.#end();
    const attempt = (): Promise<unknown> => this.#send("leave", []);
    // The units stay held while a callback of the lost session still runs.
    if (this.#session.signal.aborted)
      return void Promise.all(this.#runs).then(() => this.#session.removeLater(attempt));
    if (this.#isJoinInDoubt) undoLateJoin(layer, this.#session, attempt);
    await retryRelease(layer, this.#session, attempt);
  }

  #send(intent: MemberStep["intent"], ended: readonly Call<J>[]): Promise<R> {
    const { on, source } = this.#context;
    const { lease, ttlMs } = this.#session;
    const signal = intent === "leave" ? undefined : this.#session.signal;
    const step: MemberStep = {
      prefix: on.prefix,
      id: this.#id,
      lease: String(lease),
      intent,
      profile: intent === "join" ? this.#profile : undefined,
      ended: ended.map(({ ownership }) => [ownership.unit, ownership.token]),
      error: ended.findLast(({ error }) => error !== undefined)?.error,
    };
    return source.step(step, { signal, timeoutMs: Math.max(REQUEST_MS_MIN, ttlMs / 3) });
  }

  #accept(stepped: R): void {
    const holds = new Map(holdsOf(stepped).map((hold) => [hold.unit, hold]));
    for (const [unit, call] of this.#calls) {
      if (holds.get(unit)?.token === call.ownership.token) continue;
      if (!call.hasEnded) return this.#loseRecord();
      this.#calls.delete(unit);
    }
    // Callbacks from a lost session may still be cleaning up.
    const lost = [...this.#context.running].filter((c) => this.#calls.get(c.ownership.unit) !== c);
    for (const hold of holds.values()) {
      const call = this.#calls.get(hold.unit) ?? this.#start(hold, stepped, lost);
      if (this.#intent === "drain") this.#stop(call, "SHUTDOWN");
      else if (hold.revokedAt !== undefined) this.#revoke(call);
    }
  }

  #start(hold: Hold, stepped: R, lost: readonly Call<J>[]): Call<J> {
    const { source, running, wake } = this.#context;
    const call = new Call(this.#context, this.#session, hold);
    const others = lost.length === 0 ? undefined : source.overlapping?.(hold.unit, stepped);
    const units = new Set(others).add(hold.unit);
    const earlier = lost.filter(({ ownership }) => units.has(ownership.unit));
    this.#calls.set(hold.unit, call);
    running.add(call);
    const run = async (): Promise<void> => {
      await Promise.all(earlier.map(({ settled }) => settled));
      await new Promise<void>((resolve) =>
        this.#pacer.add(() => resolve(call.run((owned) => source.argumentOf(owned, stepped)))),
      );
      running.delete(call);
      if (call.isStopped) this.needsStep = true;
      else if (call.stepsAside) this.#rejoin("its member steps aside");
      else this.#rest(call);
      call.dispose();
      wake();
    };
    const endWork = this.#session.retain();
    const ran = run().then(() => {
      endWork();
      this.#runs.delete(ran);
    });
    this.#runs.add(ran);
    return call;
  }

  #revoke(call: Call<J>): void {
    if (!call.hasBegun || call.isStopped) return this.#stop(call, "REVOKED");
    this.#pacer.add(() => {
      this.#stop(call, "REVOKED");
      if (this.needsStep) this.#context.wake();
    });
  }

  #stop(call: Call<J>, code: "REVOKED" | "SHUTDOWN"): void {
    call.stop(code, code === "REVOKED" ? "moves to another member" : "its member is stopping");
    if (this.#resting.delete(call)) this.needsStep = true;
  }

  #rest(call: Call<J>): void {
    this.#resting.add(call);
    if (this.#cancelRestart !== undefined) return;
    if (this.#clock.monotonicMs() - this.#restartedAt >= RECOVERED_MS) this.#restarts.reset();
    this.#cancelRestart = this.#clock.after(this.#restarts.nextMs(), () => {
      this.#cancelRestart = undefined;
      this.#restartedAt = this.#clock.monotonicMs();
      this.#resting.clear();
      this.needsStep = true;
      this.#context.wake();
    });
  }

  #loseRecord(): void {
    this.#rejoin("the record of its member was deleted or overwritten");
  }

  #rejoin(what: string): void {
    const remedy = "Stop the work. The member joins again by itself.";
    this.lose(fail("LOST", { object: this.#context.on.object, what, remedy }));
  }

  lose(reason: QuorateError): void {
    this.isLost = true;
    this.#end();
    for (const call of this.#calls.values()) call.lose(reason);
    this.#context.wake();
  }

  #end(): void {
    this.#cancelRestart?.();
    this.#ended.abort();
  }
}
