/**
 * The member loop of every primitive that shares units among processes. It follows the members'
 * records, takes a step whenever this member has something to do, and joins again after a lost
 * session. A `UnitSource` says what the units are.
 *
 * Invariants:
 * - I1 The member takes one step at a time, and the event loop turns between two steps.
 * - I2 A member with nothing to do sends nothing.
 * - I3 Once a step has succeeded, only a stop ends the member.
 */
import { QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { type Clock, idle } from "../../../base/ports/clock.ts";
import { requireKnownOptions, type OptionNames } from "../../../contract/call-options.ts";
import { isStoreReplaced } from "../../../contract/gone.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { requireId } from "../../kit/values/arguments.ts";
import { waitWarner } from "../../kit/object/warn.ts";
import { followRange } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { isTemporary } from "../../kit/object/retry-waiting.ts";
import { runLoop } from "../../kit/worker/run-loop.ts";
import { readDrainMs, type Work, type WorkOptions } from "../../kit/worker/worker.ts";
import { type Profile, WEIGHT_MAX } from "./members.ts";
import { Membership, type MembershipContext } from "./membership.ts";
import type { Stepped } from "./step.ts";
import type { UnitSource } from "./unit-source.ts";

/** A member's place in its group. */
export interface Placement {
  /** A member's share is proportional to its weight, a whole number. Default: 1. */
  readonly weight?: number | undefined;
  /** The member's failure domain. No zone gets more than its share by weight, rounded up. */
  readonly zone?: string | undefined;
}

/** `J` is the callback's argument. */
export interface GroupMemberOptions<J = unknown> extends Placement {
  /** Stops the member. The signals of its callbacks abort with SHUTDOWN. */
  readonly signal?: AbortSignal | undefined;
  /**
   * How long a callback may take to end after its signal has aborted, in ms. Then the logger gets
   * its name, and `done` no longer waits for it. It keeps what it owns. Default: 25,000.
   */
  readonly drainMs?: number | undefined;
  /** Receives what a callback throws, instead of the logger. */
  readonly onError?: WorkOptions<J>["onError"];
}

export const MEMBER_OPTIONS: OptionNames<GroupMemberOptions> = {
  weight: true,
  zone: true,
  signal: true,
  drainMs: true,
  onError: true,
};

/** Checks a placement, and returns the profile of a member in this process. Throws INVALID. */
export function profileOf(on: PrimitiveObject, placement: Placement, drainMs: number): Profile {
  const { weight = 1, zone } = placement;
  if (!(Number.isInteger(weight) && weight >= 1 && weight <= WEIGHT_MAX))
    throw on.invalidValue("weight", weight, "Give a whole number, 1 to 1,000,000.");
  if (zone !== undefined) requireId(on, "zone", zone);
  const { service, host, pid } = on.layer.identity;
  return { who: `${service}@${host} (pid ${pid})`, weight, zone, drainMs };
}

/** Checks the arguments and starts a member. Throws INVALID. */
export function startMember<J, R extends Stepped>(
  on: PrimitiveObject,
  source: UnitSource<J, R>,
  callback: (argument: J) => unknown,
  options: GroupMemberOptions<J>,
): Work {
  requireKnownOptions(on.object, options, MEMBER_OPTIONS);
  const drainMs = readDrainMs(on, callback, options);
  const { onError, signal } = options;
  const context = { on, source, callback, onError, drainMs };
  return { done: new MemberLoop(context, profileOf(on, options, drainMs)).run(signal) };
}

class MemberLoop<J, R extends Stepped> {
  readonly #context: MembershipContext<J, R>;
  #profile: Profile;
  /** The loop's timers do not keep the process alive. `run` does, until `done` settles. */
  readonly #clock: Clock;
  readonly #stopping = new AbortController();
  /** The followed keys, by their part after the object's prefix. */
  readonly #keys = new Map<string, KeyValue>();
  #hasNews = false;
  #hasWorked = false;
  #membership: Membership<J, R> | undefined;
  #wake = (): void => {};

  constructor(context: Omit<MembershipContext<J, R>, "running" | "wake">, profile: Profile) {
    this.#context = { ...context, running: new Set(), wake: () => this.#wake() };
    this.#profile = profile;
    this.#clock = idle(context.on.layer.clock);
  }

  run(signal: AbortSignal | undefined): Promise<void> {
    const { on, drainMs, running } = this.#context;
    return runLoop(on, signal, drainMs, {
      role: "member",
      watches: [(until) => this.#follow(until)],
      onGone: () => {
        if (this.#membership !== undefined) this.#membership.needsStep = true;
        this.#wake();
      },
      stopping: this.#stopping.signal,
      run: () => this.#loop(),
      stop: () => this.#stop(),
      interrupt: () => running.forEach((call) => call.hurry()),
    });
  }

  #stop(): void {
    if (this.#stopping.signal.aborted) return;
    this.#stopping.abort();
    this.#membership?.drain();
    this.#wake();
  }

  async #loop(): Promise<void> {
    const { on, running } = this.#context;
    const stopping = this.#stopping.signal;
    const backoff = new Backoff({ clock: this.#clock, entropy: on.layer.entropy });
    const isOver = (): boolean => stopping.aborted && this.#membership?.isQuiet !== false;
    const warnOf = waitWarner(on, "a member");
    try {
      while (!isOver())
        try {
          await this.#advance();
          backoff.reset();
          warnOf(undefined);
        } catch (error) {
          if (!QuorateError.is(error)) throw error;
          if (error.code === "CLOSED") break;
          if (isStoreReplaced(error)) {
            this.#membership?.lose(error);
            throw error;
          }
          if (isOver() || this.#membership?.isLost === true) continue;
          if (!this.#hasWorked && !isTemporary(error)) throw error;
          // The connection logs an outage once for all of its workers.
          warnOf(!isTemporary(error) || error.code === "QUOTA" ? error : undefined);
          await backoff.pause(stopping.aborted ? undefined : stopping);
        }
    } finally {
      await this.#membership?.leave();
    }
    await Promise.all([...running].map(({ settled }) => settled));
  }

  /** Does the next thing that the member has to do, or waits until there may be one. */
  async #advance(): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.soon(resolve));
    const membership = this.#membership;
    if (membership === undefined) return await this.#prepare();
    if (membership.isLost) {
      this.#membership = undefined;
      this.#profile = { ...this.#profile, firstJoin: membership.firstJoin };
      return await membership.leave();
    }
    if (this.#stopping.signal.aborted && membership.isQuiet) return;
    if (this.#hasNews) membership.review(this.#keys);
    this.#hasNews = false;
    if (!membership.needsStep) return await new Promise((resolve) => (this.#wake = resolve));
    await membership.step();
    this.#hasWorked = true;
  }

  async #prepare(): Promise<void> {
    const { on, source } = this.#context;
    const { signal } = this.#stopping;
    const profile = { ...this.#profile, ...(await source.prepare?.({ signal })) };
    const session = await on.layer.session(signal);
    if (!signal.aborted) this.#membership = new Membership(this.#context, session, profile);
  }

  /** Keeps `#keys` up to date until `signal` aborts. */
  async #follow(signal: AbortSignal): Promise<void> {
    const { on, source } = this.#context;
    const partOf = ({ key }: KeyValue): string => key.slice(on.withNamespace(on.prefix).length);
    for await (const update of followRange(on, source.follows, { signal })) {
      if (update.kind === "current") {
        this.#keys.clear();
        for (const kv of update.kvs) this.#keys.set(partOf(kv), kv);
      } else
        for (const { kind, kv } of update.events)
          if (kind === "put") this.#keys.set(partOf(kv), kv);
          else this.#keys.delete(partOf(kv));
      this.#hasNews = true;
      this.#wake();
    }
  }
}
