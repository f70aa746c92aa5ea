/** What the guides promise about one key of `once`, checked against what its callers have seen. */
import type { OnceOptions, OnceRecord, OnceResult } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";

export interface Call {
  /** The process that stores its outcome. */
  readonly by: string;
  readonly payload: number | undefined;
  readonly mayWait: boolean;
  readonly beganAt: number;
  /** The result that was confirmed when the call began. */
  readonly known: Result | undefined;
  hasTx?: boolean;
  attempt?: Attempt;
  endedAt?: number;
  /** What happened to its process while the call was open. */
  readonly faults: Set<"pause" | "kill" | "close">;
}

/** One run of the work. */
export interface Attempt {
  readonly call: Call;
  readonly value: string;
  readonly effectKey: string;
  readonly number: number;
  /** True while its owner has every reason to believe that it has the key. */
  readonly isExclusive: () => boolean;
  workEndedAt?: number;
  /** Set when the work ends. A rollback turns it into "undone". */
  outcome?: "returned" | "threw" | "forgot" | "undone";
  /** True once the caller knows that the backend has stored the outcome. */
  isConfirmed?: boolean;
}

interface Result {
  readonly value: unknown;
  readonly payload: number | undefined;
  /** The result is certain to be kept until then. */
  readonly keptUntil: number;
}

function describe(attempt: Attempt | undefined): string {
  return JSON.stringify({ ...attempt, call: undefined });
}

export class KeyHistory {
  readonly calls: Call[] = [];
  readonly attempts: Attempt[] = [];
  /** The values that `resolve` was given. */
  readonly decided = new Set<string>();
  /** Set by `resolve`, and cleared by the next attempt. */
  isResolved = false;
  /** When the last `resolve` ended. Like any call, it has the key while it runs. */
  resolvedAt = -Infinity;
  hasUnstorableResult = false;
  readonly #world: World;
  readonly #policy: OnceOptions;
  #result: Result | undefined;

  constructor(world: World, policy: OnceOptions) {
    [this.#world, this.#policy] = [world, policy];
  }

  /** The confirmed result, while it is certain to be kept. */
  get result(): Result | undefined {
    return this.#isKept(this.#result) ? this.#result : undefined;
  }

  /** True if the machine has stalled for so long that a claim, which takes several requests, can expire. */
  get isSlow(): boolean {
    return this.#world.stallMs * 10 > (this.#policy.claimMs ?? 0);
  }

  begin(by: string, payload: number | undefined, mayWait: boolean): Call {
    const call: Call = {
      by,
      payload,
      mayWait,
      beganAt: this.#world.now(),
      known: this.result,
      faults: new Set(),
    };
    this.calls.push(call);
    return call;
  }

  start(attempt: Attempt): void {
    const [world, [first], last] = [this.#world, this.attempts, this.attempts.at(-1)];
    const what = (): string => `${describe(attempt)} follows ${describe(last)}`;
    world.check("one-run-for-each-call", attempt.call.attempt === undefined, what);
    world.check("one-at-a-time", !this.attempts.some((each) => each.isExclusive()), what);
    world.check("runs-once", this.result === undefined, what);
    if (last !== undefined) this.#checkSuccessor(last, attempt, first?.effectKey, what);
    this.attempts.push((attempt.call.attempt = attempt));
    this.isResolved = false;
  }

  #checkSuccessor(
    last: Attempt,
    next: Attempt,
    firstKey: string | undefined,
    what: () => string,
  ): void {
    const [world, { keepMs, onUnknown }] = [this.#world, this.#policy];
    // "If a record is lost or has expired, the counter starts at 0 again." After a rollback or a
    // fault, the test cannot tell which attempt wrote the record.
    const since = last.isConfirmed === true ? last.workEndedAt : this.calls[0]?.beganAt;
    const isKept = world.now() + 1 < (since ?? 0) + keepMs;
    const isSame = next.effectKey === last.effectKey;
    if (last.outcome !== "forgot" || last.number > 1)
      world.check("effect-key-stays", isSame || (!isKept && next.effectKey === firstKey), what);
    // The test cannot tell whether an outcome that was not confirmed is stored.
    if (!isKept || last.isConfirmed !== true) return;
    const unseen = this.#unseenClaims(last.call.beganAt);
    // "The outcome of an attempt whose `tx` rolls back is unknown."
    const undone = this.attempts.findLast(
      (each) => each.outcome === "undone" && each.effectKey === last.effectKey,
    );
    // Such a call may have read `effectKey`, although its process did not live to get the reply.
    const mayBeUndone = this.calls.some(
      ({ hasTx, attempt, faults }) => hasTx === true && attempt === undefined && faults.size > 0,
    );
    if (undone !== undefined)
      world.check(
        "effect-key-stays",
        isSame || world.now() + 1 >= (this.calls[0]?.beganAt ?? 0) + keepMs,
        what,
      );
    else if (last.outcome === "forgot" && last.number === 1)
      world.check(
        "forget-changes-effect-key",
        (!isSame || mayBeUndone) && next.number <= 1 + unseen,
        what,
      );
    if (last.outcome !== "threw") return;
    const skipped = next.number - last.number - 1;
    world.check("attempts-are-counted", skipped >= 0 && skipped <= unseen, what);
    world.check("hold-waits-for-resolve", onUnknown === "rerun" || this.isResolved, what);
  }

  /**
   * Counts the claims since then that may have had no work: "A process that dies, pauses or closes
   * during a call can leave an unknown outcome, even if its work never began."
   */
  #unseenClaims(since = -Infinity): number {
    return this.calls.filter((each) => each.faults.size > 0 && this.#busyUntil(each) >= since)
      .length;
  }

  /** Returns when `call` no longer has the key. */
  #busyUntil({ endedAt = Infinity, attempt, faults }: Call): number {
    const isSettled =
      attempt === undefined || attempt.isConfirmed === true || attempt.outcome === "undone";
    if (isSettled && faults.size === 0) return endedAt;
    // "The key stays in flight until the claim expires." "If a process dies while it reports a late
    // outcome, calls with `tx` find the key in flight for up to 10 s."
    return endedAt + Math.max(this.#policy.claimMs ?? 0, 10_000) + this.#world.stallMs + 1;
  }

  /** Records that a caller was told of the result, which was stored at `storedAfter` or later. */
  confirm(value: unknown, payload: number | undefined, storedAfter: number): void {
    const [known, result] = [
      this.result,
      { value, payload, keptUntil: storedAfter + this.#policy.keepMs },
    ];
    if (!this.#isKept(result)) return;
    const agrees = known === undefined || known.value === value;
    this.#world.check(
      "one-result",
      agrees,
      () => `${String(value)} follows ${String(known?.value)}`,
    );
    this.#result = result;
  }

  /** Checks each field of a reply. */
  checkReply(call: Call, reply: OnceResult<unknown>): void {
    const { attempt, payload } = call;
    const check = (promise: string, holds: boolean): void =>
      this.#world.check(
        promise,
        holds,
        () =>
          `${JSON.stringify(reply)} for ${JSON.stringify({ ...call, attempt: attempt?.value })}`,
      );
    const others = this.calls.filter((each) => each !== call);
    const isLate = attempt !== undefined && (call.faults.size > 0 || this.isSlow);
    if (this.#isKept(call.known)) {
      const isReplay = reply.ok && reply.duplicate && reply.value === call.known.value;
      const isMismatch = !reply.ok && reply.reason === "mismatch";
      check("later-calls-get-the-result", payload === call.known.payload ? isReplay : isMismatch);
    }
    if (reply.ok && !reply.duplicate) check("own-result", reply.value === attempt?.value);
    else if (reply.ok) {
      const source = this.attempts.find(({ value }) => value === reply.value);
      // "Late work whose key another call has claimed gets the result of that call".
      const isSameRequest = source?.call.payload === payload || isLate;
      const isOfWork = source?.outcome === "returned" && isSameRequest;
      check("replay-is-a-result", isOfWork || this.decided.has(String(reply.value)));
    } else if (reply.reason === "mismatch")
      check(
        "mismatch-has-a-cause",
        others.some((each) => each.payload !== payload),
      );
    else if (reply.reason === "in-flight") {
      const overlaps = (other: Call): boolean => this.#busyUntil(other) >= call.beganAt;
      // "A key is also in flight during its `resolve`."
      const isBusy = others.some(overlaps) || this.resolvedAt > call.beganAt;
      check("in-flight-has-a-cause", !call.mayWait && isBusy);
    } else {
      // `onUnknown` is "The policy for a key whose work threw, or whose process died during the work."
      const isUnknown = this.attempts.some(
        (each) => each.outcome === "threw" || each.isConfirmed !== true,
      );
      const holds = this.#policy.onUnknown === "hold" && (isUnknown || this.#unseenClaims() > 0);
      // Late work "gets the result of that call, or `unknown` if there is none".
      check("unknown-has-a-cause", attempt === undefined ? holds : isLate);
    }
  }

  /** `known` is the value of `result` before the record was read. */
  checkRecord(known: Result | undefined, record: OnceRecord | undefined): void {
    if (!this.#isKept(known)) return;
    const source = this.attempts.find(({ value }) => value === known.value);
    const isShown = record?.state === "done" && record.result === known.value;
    const holds = isShown && record.effectKey === (source ?? record).effectKey;
    this.#world.check(
      "get-shows-the-result",
      holds,
      () => `${JSON.stringify(record)} for ${String(known.value)}`,
    );
  }

  /** Times have fractions, so this allows 1 ms. */
  #isKept(result: Result | undefined): result is Result {
    return result !== undefined && this.#world.now() + 1 < result.keptUntil;
  }
}
