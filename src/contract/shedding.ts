/**
 * Load shedding for calls that are sent in batches, oldest first. Under lasting overload, the oldest
 * calls have almost no time left. Every batch would time out, and no call would succeed.
 *
 * A call is shed only if all of these hold:
 * - It has waited for half of its timeout. It is neither urgent nor partly applied.
 * - The last two batches show that its remaining time may not be enough. One stall shows nothing.
 * - Later calls with enough time can fill the next batch.
 * - At the present rate, some of the waiting calls would time out.
 */
import { failure, type Failure, type QuorateError } from "../base/errors.ts";
import { type Renewal, type RunOptions, TIMEOUT_MS } from "./keyspace.ts";
import { type BatchLimit, type Bulky, totalBulk } from "./send-window.ts";

/** A call needs the time of this many batches, because their times vary. */
const MARGIN = 4;
/** So few calls are no backlog, and keep their order. */
const IN_ORDER_MAX = 16;
/** For every so many outcomes, one ordinary call keeps its place. Renewals cannot afford that delay. */
const OUTCOMES_PER_PLACE = 4;
/** More urgent calls than this are a flood. They could delay a renewal for seconds. */
const FLOOD_MIN = 512;
/** So many renewals of each kind may always pass a flood. More turns could fill every batch. */
const PASSING_MIN = 8;
/** Short renewals pass more urgent calls than this, with these shares of a batch. */
const PASSING = { batches: 4, callsMin: 64, automatic: 1 / 2, manual: 1 / 4 };
/** A call above this size can be slow to send, and a proxy may refuse it. */
const SLOW_CALL_BYTES = 16 << 10;
/** A batch counts as stalled after this share of a renewal's timeout. */
const STALLED_SHARE = 3 / 4;

interface Timed extends Bulky {
  readonly timeoutMs: number;
  /** The monotonic time at which the call times out. */
  readonly deadline: number;
  readonly isUrgent?: boolean;
  readonly renewal?: Renewal | undefined;
  readonly isPartlyApplied?: boolean;
}

export class Shedding {
  #last = { size: 0, durationMs: 0 };
  #batchMs = 0;
  #size = 1;

  /** How many calls a recent batch has carried. */
  get batchSize(): number {
    return this.#size;
  }

  noteBatch(size: number, durationMs: number): void {
    this.#batchMs = Math.min(durationMs, this.#last.durationMs);
    this.#size = Math.max(1, size, this.#last.size);
    this.#last = { size, durationMs };
  }

  /** Returns the waiting calls that should fail now, with `shedFailure`. */
  select<C extends Timed>(waiting: Iterable<C>, nowMs: number): readonly C[] {
    const late: C[] = [];
    let [others, isTooLong] = [0, false];
    for (const call of waiting) {
      const leftMs = call.deadline - nowMs;
      const isLate = leftMs < Math.min(MARGIN * this.#batchMs, call.timeoutMs / 2);
      if (isLate && call.isUrgent !== true && call.isPartlyApplied !== true) late.push(call);
      else others++;
      isTooLong ||= leftMs < Math.ceil((late.length + others) / this.#size) * this.#batchMs;
      if (others >= this.#size && (isTooLong || late.length === 0)) return late;
    }
    return [];
  }
}

/**
 * Moves the urgent calls of a backlog to its front, in their order. They stay behind the oldest other
 * calls, so that busy workers cannot starve new calls. If the bytes need several batches, renewals
 * also pass all calls but the first. If `hasSmallBatches`, even a few calls are a backlog, and only
 * one other call keeps its place.
 * The oldest renewals also pass a flood of urgent calls.
 */
export function urgentFirst<C extends Timed>(
  waiting: C[],
  limit: BatchLimit,
  batchSize: number,
  hasSmallBatches = false,
): C[] {
  const urgent = waiting.filter((call) => call.isUrgent === true);
  const outcomes = urgent.filter((call) => call.renewal === undefined).length;
  let places = hasSmallBatches ? 1 : Math.max(1, Math.ceil(outcomes / OUTCOMES_PER_PLACE));
  let hasKept = false;
  const goesFirst = (call: C): boolean => {
    // Only consecutive calls keep their places. On etcd, alternating steps can need a commit each.
    if (call.isUrgent === true && hasKept) places = 0;
    hasKept ||= call.isUrgent !== true;
    return call.isUrgent === true || places-- > 0;
  };
  const sorted =
    waiting.length <= IN_ORDER_MAX && !hasSmallBatches ? waiting : toFront(waiting, goesFirst);
  const calls = passFlood(sorted, urgent.length, batchSize);
  if (totalBulk(calls) <= limit.bytes) return calls;
  return toFront(calls, (call) => call.renewal !== undefined || call === calls[0]);
}

/** Each kind of renewal has its own places, so that it also passes a flood of another kind. */
function passFlood<C extends Timed>(calls: C[], urgent: number, batchSize: number): C[] {
  const least = urgent > FLOOD_MIN ? PASSING_MIN : 0;
  if (least === 0 && urgent <= Math.max(PASSING.callsMin, PASSING.batches * batchSize))
    return calls;
  const places = {
    turn: least,
    automatic: Math.max(least, Math.ceil(batchSize * PASSING.automatic)),
    manual: Math.max(least, Math.ceil(batchSize * PASSING.manual)),
  };
  return toFront(
    calls,
    (call) => call === calls[0] || (call.renewal !== undefined && places[call.renewal]-- > 0),
  );
}

/**
 * Returns the renewals that should go first and alone, if the first `count` calls include a large one.
 * They then share neither its delay nor its failure. Skip this for the batch after them.
 * A large renewal is as urgent as they are, so they pass it only if the last batch `hasFailed`.
 */
export function renewalsBefore<C extends Timed>(
  waiting: readonly C[],
  count: number,
  sizeOf: (call: C) => number,
  hasFailed: boolean,
): C[] {
  const renewals = waiting.filter((call) => call.renewal !== undefined);
  if (renewals.length === 0 || waiting.length === 1) return [];
  const passable = waiting
    .slice(0, count)
    .filter((call) => hasFailed || call.renewal === undefined);
  const largest = Math.max(...passable.map(sizeOf));
  if (largest <= SLOW_CALL_BYTES) return [];
  return hasFailed ? renewals.filter((call) => sizeOf(call) < largest / 2) : renewals;
}

/**
 * Reports whether a new call should go beside a batch that has been in flight for `ageMs`. The reply
 * of that batch may be lost, and its timeout can be longer than a claim.
 */
export function bypassesBatch(
  { renewal, timeoutMs = TIMEOUT_MS }: RunOptions,
  ageMs: number,
): boolean {
  return renewal !== undefined && ageMs >= timeoutMs * STALLED_SHARE;
}

/** Returns the calls that match, followed by the others. It tests them in their order. */
export function toFront<C>(waiting: readonly C[], matches: (call: C) => boolean): C[] {
  const [first, last]: [C[], C[]] = [[], []];
  for (const call of waiting) (matches(call) ? first : last).push(call);
  return first.concat(last);
}

export function shedFailure(object: string): Failure {
  const what = "has waited behind other calls, and too little of its timeoutMs is left";
  const remedy = "The backend is overloaded. Make fewer calls at once, and try again later.";
  return failure("TIMEOUT", { object, what, remedy, outcome: "definite", details: { shed: true } });
}

export function wasShed(error: QuorateError): boolean {
  return error.details["shed"] === true;
}

/** Reports whether a call is a renewal that takes no new work. It may then pass other calls at once. */
export function onlyRenews({ renewal }: Pick<RunOptions, "renewal">): boolean {
  return renewal !== undefined && renewal !== "turn";
}
