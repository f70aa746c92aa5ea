/** What the guides promise about one key of `once`, checked against what its callers have seen. */
import type { OnceOptions, OnceRecord, OnceResult } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";

export interface Call {
  readonly payload: number | undefined;
  readonly mayWait: boolean;
  readonly beganAt: number;
  /** The result that was confirmed when the call began. */
  readonly known: Result | undefined;
  attempt?: Attempt;
  endedAt?: number;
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
  /** After a fault, a process may have claimed the key without beginning the work. */
  hasFaults = false;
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

  begin(payload: number | undefined, mayWait: boolean): Call {
    const call = { payload, mayWait, beganAt: this.#world.now(), known: this.result };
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
    // "A record that is lost or has expired starts at 0 again." After a rollback or a fault, the
    // record is that of an earlier attempt.
    const since = last.isConfirmed === true ? last.workEndedAt : this.calls[0]?.beganAt;
    const isKept = world.now() + 1 < (since ?? 0) + keepMs;
    const isSame = next.effectKey === last.effectKey;
    if (last.outcome !== "forgot" || last.number > 1)
      world.check("effect-key-stays", isSame || (!isKept && next.effectKey === firstKey), what);
    if (!isKept || last.isConfirmed !== true || this.hasFaults) return;
    // "The outcome of an attempt whose `tx` rolls back is unknown."
    const undone = this.attempts.findLast(
      (each) => each.outcome === "undone" && each.effectKey === last.effectKey,
    );
    if (undone !== undefined)
      world.check(
        "effect-key-stays",
        isSame || world.now() + 1 >= (this.calls[0]?.beganAt ?? 0) + keepMs,
        what,
      );
    else if (last.outcome === "forgot" && last.number === 1)
      world.check("forget-changes-effect-key", !isSame && next.number === 1, what);
    if (last.outcome !== "threw") return;
    world.check("attempts-are-counted", next.number === last.number + 1, what);
    world.check("hold-waits-for-resolve", onUnknown === "rerun" || this.isResolved, what);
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
    if (this.#isKept(call.known)) {
      const isReplay = reply.ok && reply.duplicate && reply.value === call.known.value;
      const isMismatch = !reply.ok && reply.reason === "mismatch";
      check("later-calls-get-the-result", payload === call.known.payload ? isReplay : isMismatch);
    }
    if (reply.ok && !reply.duplicate) check("own-result", reply.value === attempt?.value);
    else if (reply.ok) {
      const source = this.attempts.find(({ value }) => value === reply.value);
      // ONC-8: after a lost claim, "the caller gets the other call's result".
      const isSameRequest = source?.call.payload === payload || attempt !== undefined;
      const isOfWork = source?.outcome === "returned" && isSameRequest;
      check("replay-is-a-result", isOfWork || this.decided.has(String(reply.value)));
    } else if (reply.reason === "mismatch")
      check(
        "mismatch-has-a-cause",
        others.some((each) => each.payload !== payload),
      );
    else if (reply.reason === "in-flight") {
      const overlaps = ({ endedAt = Infinity, attempt: theirs }: Call): boolean =>
        endedAt >= call.beganAt ||
        (theirs !== undefined && theirs.isConfirmed !== true && theirs.outcome !== "undone");
      // "A key is also in flight during its `resolve`."
      const isBusy = others.some(overlaps) || this.resolvedAt > call.beganAt;
      check("in-flight-has-a-cause", !call.mayWait && (this.hasFaults || isBusy));
    } else {
      const isUnknown = this.attempts.some(
        (each) => each.outcome === "threw" || each.isConfirmed !== true,
      );
      const holds = this.#policy.onUnknown === "hold" && (isUnknown || this.hasFaults);
      check("unknown-has-a-cause", holds || attempt !== undefined);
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
