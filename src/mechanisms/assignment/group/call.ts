/**
 * One call of a member's callback, for one unit and one token.
 *
 * Invariants:
 * - I1 The callback runs at most once, and begins only while the session is certain to last.
 * - I2 Nothing that the callback or `onError` throws reaches the member.
 */
import { fail, QuorateError } from "../../../base/errors.ts";
import { type Cancel, idle } from "../../../base/ports/clock.ts";
import type { Session } from "../../../contract/layer.ts";
import type { ErrorListener } from "../../kit/worker/attempt.ts";
import { errorText } from "../../kit/values/error-text.ts";
import { warn } from "../../kit/object/warn.ts";
import { reportAbortSeen } from "../../kit/holds/enclosing.ts";
import { liveSignal } from "../../kit/holds/live-signal.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { isAbortBy } from "../../kit/worker/outcome.ts";
import type { FencingToken } from "../../kit/holds/token.ts";
import type { Hold } from "./members.ts";
import type { Ownership, UnitSource } from "./unit-source.ts";

/**
 * A callback returns this to give up all units of its member, which joins again as the youngest. It
 * suits a member that cannot do work which another might.
 */
export const STEP_ASIDE: unique symbol = Symbol("step aside");

/** What all calls of a member share. */
export interface CallContext<J> {
  readonly on: PrimitiveObject;
  readonly source: Pick<UnitSource<J>, "unitName" | "explainDelay">;
  readonly callback: (argument: J) => unknown;
  readonly onError: ErrorListener<J> | undefined;
  readonly drainMs: number;
}

export class Call<J> {
  readonly ownership: Ownership;
  /** Names the unit in messages, such as `partition 3`. */
  readonly label: string;
  /** Resolves when the callback has ended, or `drainMs` after it was asked to. */
  readonly settled: Promise<void>;
  hasBegun = false;
  hasEnded = false;
  stepsAside = false;
  /** What the callback threw, if it failed. */
  error: string | undefined;
  readonly #context: CallContext<J>;
  readonly #stop = new AbortController();
  readonly #overdue = new AbortController();
  readonly #isFirst: boolean;
  #lost: QuorateError | undefined;
  #cancelDrain: Cancel = () => {};
  #settle = (): void => {};

  constructor(context: CallContext<J>, session: Session, { unit, token, restarts }: Hold) {
    this.#context = context;
    this.#isFirst = restarts === undefined;
    this.label = `${context.source.unitName} ${unit}`;
    this.settled = new Promise((resolve) => (this.#settle = resolve));
    // Reading `aborted` checks the clock, so a process that was paused sees the loss at once.
    const check = (): void => void session.signal.aborted;
    const onSeen = (reason: unknown): void => {
      if (!this.hasEnded) reportAbortSeen(context.on.layer, reason);
    };
    this.ownership = {
      unit,
      token: token as FencingToken,
      signal: liveSignal(this.#stop.signal, check, onSeen),
      overdue: liveSignal(this.#overdue.signal, check),
      assertHeld: () => {
        check();
        if (this.#lost !== undefined) throw this.#lost;
        if (this.hasEnded) throw this.#endedError();
      },
    };
  }

  /** True if the callback was asked to end. */
  get isStopped(): boolean {
    return this.ownership.signal.aborted;
  }

  /** Runs the callback, unless the call is already stopped. Never rejects. */
  async run(argumentOf: (ownership: Ownership) => J): Promise<void> {
    let argument: J | undefined;
    this.hasBegun = true;
    try {
      if (!this.isStopped) {
        argument = argumentOf(this.ownership);
        this.stepsAside = (await this.#context.callback(argument)) === STEP_ASIDE;
      }
    } catch (thrown) {
      const { signal, overdue } = this.ownership;
      const isExpected = (by: AbortSignal): boolean => by.aborted && isAbortBy(by.reason, thrown);
      if (!isExpected(signal) && !isExpected(overdue)) this.#report(thrown, argument);
    }
    this.hasEnded = true;
    this.#cancelDrain();
    this.#settle();
  }

  /** Asks the callback to end. The unit stays held until it has. */
  stop(code: "REVOKED" | "SHUTDOWN", what: string): void {
    if (this.isStopped) return;
    const remedy = "Finish what has begun, and return from the callback.";
    this.#abort(fail(code, { object: this.#object(), what, remedy }));
  }

  /** Tells a stopped callback not to finish what it has begun. */
  hurry(): void {
    this.#overdue.abort(this.#stop.signal.reason);
  }

  /** Tells the callback that another member may own the unit. */
  lose({ failure, cause }: QuorateError): void {
    const what = `${failure.what}; its token was ${this.ownership.token}`;
    this.#lost ??= new QuorateError({ ...failure, object: this.#object(), what }, cause);
    if (!this.#stop.signal.aborted) this.#abort(this.#lost);
    this.#overdue.abort(this.#lost);
  }

  /** Aborts the signals of a callback that has ended, for work that it has left running. */
  dispose(): void {
    if (!this.#stop.signal.aborted) this.#stop.abort(this.#endedError());
    this.hurry();
  }

  #abort(reason: QuorateError): void {
    const { on, source, drainMs } = this.#context;
    if (!this.hasEnded)
      this.#cancelDrain = idle(on.layer.clock).after(drainMs, () => {
        const state = source.explainDelay?.(this.ownership.unit) ?? "is still running";
        const what = `${this.label} ${state} ${drainMs} ms after its signal aborted`;
        warn(on, what, reason.failure.what, on.layer.logger ?? on.layer.standardError);
        this.hurry();
        this.#settle();
      });
    this.#stop.abort(reason);
  }

  #report(thrown: unknown, argument: J | undefined): void {
    const { on, onError, source } = this.#context;
    this.error = errorText(thrown);
    if (onError !== undefined && argument !== undefined) {
      const call = async (): Promise<unknown> =>
        await onError(thrown, argument, { isFinal: false });
      call().catch((error: unknown) => warn(on, "onError threw", error));
      return;
    }
    const logger = on.layer.logger ?? (this.#isFirst ? on.layer.standardError : undefined);
    // A move is not a bug, so it needs no stack.
    const shown = QuorateError.is(thrown, "MOVED") ? thrown.message : thrown;
    warn(on, `the callback of ${this.label} failed`, shown, logger, {
      [source.unitName]: this.ownership.unit,
    });
  }

  #endedError(): QuorateError {
    const remedy = "Await all work inside the callback.";
    return fail("CANCELLED", { object: this.#object(), what: "its callback has ended", remedy });
  }

  #object(): string {
    return `${this.label} of ${this.#context.on.object}`;
  }
}
