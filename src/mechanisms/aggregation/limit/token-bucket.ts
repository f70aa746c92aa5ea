/**
 * The token bucket. Its level is the number of tokens that it lacks at a time.
 *
 * A call that must wait usually runs as soon as the bucket has refilled enough. It then moves the
 * level to that future time, so a queue of any length takes no space.
 *
 * With `within`, the other bucket can delay a call further. A user at 1/min would close the bucket of
 * its whole group for a minute, if its call moved that level too. So such a call gets a booking, and
 * other calls may run before it if they leave it enough tokens.
 *
 * Invariants:
 * - I1 No new call runs before the time of the level.
 * - I2 Bookings are sorted, and come after the level.
 *
 * Source: GCRA (ITU-T I.371). The state is a bucket level with a timestamp, so that a new rate also
 * applies to earlier usage.
 */
import type { Policy, Rules, State } from "./rules.ts";

/** A number of tokens at a time: a level, a booking, or what the bookings need. */
interface Amount {
  readonly at: number;
  readonly tokens: number;
}

/**
 * Stored as `[expiry time, write time, level's tokens, refunded]`. While calls wait, the level's
 * time follows, and then the time and tokens of each booking.
 */
interface Bucket {
  readonly level: Amount;
  /** The total of all refunds so far. */
  readonly refunded: number;
  readonly bookings: readonly Amount[];
}

/** A shortfall below this many tokens is a rounding error, and does not delay a call. */
export const TOLERANCE = 1e-9;
/** Times have rounding errors. With these tolerances, a call fits the slot of a cancelled booking. */
export const SLOT_TOLERANCE = { tokens: 1e-5, ms: 1e-3 };

/**
 * A bucket that has refilled is kept until this long after its last call, but at most for a period.
 * Otherwise a key in regular use would be deleted and created again between its calls.
 */
export const KEEP_MS = 10_000;

const tokensIn = (ms: number, { count, periodMs }: Policy): number => (ms * count) / periodMs;
const msFor = (tokens: number, { count, periodMs }: Policy): number => (tokens * periodMs) / count;

function takenAt(level: Amount, at: number, policy: Policy): number {
  return Math.max(0, level.tokens - tokensIn(at - level.at, policy));
}

/** Adds `cost` to `taken`, capped at the burst, which admitted calls cannot exceed. */
function plus(taken: number, cost: number, { burst }: Policy): number {
  return Math.max(taken, Math.min(burst, taken + cost));
}

function levelAfter(level: Amount, { at, tokens }: Amount, policy: Policy): Amount {
  return { at, tokens: plus(takenAt(level, at, policy), tokens, policy) };
}

/**
 * Reads the older form of a state, which has an even length. It lists every waiting call, in series
 * of four numbers: start, duration, cost and repetitions. They all become part of the level.
 */
function levelAfterSeries(first: Amount, state: State, policy: Policy): Amount {
  let level = first;
  for (let i = 4; i < state.length; i += 4) {
    const [from = 0, ms = 0, cost = 0, times = 1] = state.slice(i, i + 4);
    const start = levelAfter(level, { at: from, tokens: cost }, policy);
    const end = plus(start.tokens - tokensIn(ms, policy), (times - 1) * cost, policy);
    level = { at: from + ms, tokens: Math.max(plus(0, cost, policy), end) };
  }
  return level;
}

/** Returns the bucket at `now`. Bookings up to that time are part of its level. */
function bucketAt(state: State, now: number, policy: Policy): Bucket {
  const hasLevelTime = state.length % 2 === 1;
  const at = state[hasLevelTime ? 4 : 1] ?? 0;
  // After a change to a lower rate, the level can exceed the burst. Cap it, so that the excess is
  // gone when the entry expires. The bound has no effect while the rate stays the same.
  const bound = policy.burst + tokensIn((state[0] ?? 0) - at, policy);
  let level = { at, tokens: Math.min(state[2] ?? 0, bound) };
  const refunded = state[3] ?? 0;
  const bookings: Amount[] = [];
  if (!hasLevelTime) return { level: levelAfterSeries(level, state, policy), refunded, bookings };
  for (let i = 5; i < state.length; i += 2) {
    const booking = { at: state[i] ?? 0, tokens: state[i + 1] ?? 0 };
    if (booking.at <= now) level = levelAfter(level, booking, policy);
    else bookings.push(booking);
  }
  return { level, refunded, bookings };
}

/** Returns the state that stores `bucket`. It expires once the bucket has refilled. */
function stateOf(old: State, now: number, policy: Policy, bucket: Bucket): State {
  let { level } = bucket;
  const at = Math.max(now, level.at);
  const state = [0, now, takenAt(level, at, policy), bucket.refunded];
  if (at > now || bucket.bookings.length > 0) state.push(at);
  for (const booking of bucket.bookings) {
    level = levelAfter(level, booking, policy);
    state.push(booking.at, booking.tokens);
  }
  const keptUntil = now + Math.min(KEEP_MS, policy.periodMs);
  state[0] = Math.max(old[0] ?? 0, keptUntil, level.at + msFor(level.tokens, policy));
  return state;
}

/** For each booking, returns the tokens that it and all later ones need at its time. */
function needsOf(bookings: readonly Amount[], policy: Policy): Amount[] {
  const needs: Amount[] = [];
  for (const { at, tokens } of bookings.toReversed())
    needs.push({ at, tokens: plus(neededAt(needs.at(-1), at, policy), tokens, policy) });
  return needs.reverse();
}

/** Returns the tokens that must be left at `at`, so that a later need is met. */
function neededAt(need: Amount | undefined, at: number, policy: Policy): number {
  if (need === undefined) return 0;
  return at >= need.at ? Infinity : Math.max(0, need.tokens - tokensIn(need.at - at, policy));
}

/** Returns the first time from `from` at which the bucket holds `cost` tokens. */
function refilledAt(level: Amount, from: number, policy: Policy, cost: number): number {
  const start = Math.max(from, level.at);
  if (takenAt(level, start, policy) + cost - policy.burst < TOLERANCE) return start;
  const ms = msFor(level.tokens + cost - policy.burst, policy);
  const at = level.at + ms;
  // Round up. In a long queue, the errors would otherwise add up to extra calls.
  return Math.max(start, at - level.at < ms ? at * (1 + Number.EPSILON) : at);
}

/** Reports whether a call at `at` needs no booking, because no other call could run before it. */
function movesLevel(bucket: Bucket, now: number, policy: Policy, call: Amount): boolean {
  const isFirst = call.at < (bucket.bookings[0]?.at ?? Infinity);
  return isFirst && call.at <= refilledAt(bucket.level, now, policy, call.tokens);
}

/** Adds `change` to the booking at its time. A booking without tokens is removed. */
function changeBooking(bookings: readonly Amount[], change: Amount): Amount[] {
  const { at } = change;
  const tokens = change.tokens + (bookings.find((each) => each.at === at)?.tokens ?? 0);
  return [
    ...bookings.filter((each) => each.at < at),
    ...(tokens > 0 ? [{ at, tokens }] : []),
    ...bookings.filter((each) => each.at > at),
  ];
}

/**
 * Returns the bucket without a call. Its mark has the level after the call, and the refunds until
 * then. If the call has moved the level to the future, the level before it follows.
 */
function without(bucket: Bucket, now: number, policy: Policy, cost: number, mark: State): Bucket {
  const { level, refunded, bookings } = bucket;
  const [at = 0, after = 0, refundedThen = 0, earlierAt, earlierTokens = 0] = mark;
  if (at > now && earlierAt === undefined) {
    const rest = changeBooking(bookings, { at, tokens: -cost });
    return { level, refunded: refunded + cost, bookings: rest };
  }
  if (at > now && earlierAt !== undefined && level.at === at && level.tokens === after)
    return { level: { at: earlierAt, tokens: earlierTokens }, refunded: refunded + cost, bookings };
  // A later call waits, and keeps its time. A new call must not run beside it, so this turn is lost.
  if (at > now || level.at > now) return bucket;
  // `upTo` is how many tokens the bucket must still regain to cover this call and all calls
  // before it. Any refund since this call is assumed to belong to one of those earlier calls.
  const covered = Math.max(cost, after - Math.max(0, refunded - refundedThen));
  const upTo = covered - tokensIn(now - at, policy);
  const taken = takenAt(level, now, policy);
  const given = Math.max(0, Math.min(upTo, cost, taken));
  return { level: { at: now, tokens: taken - given }, refunded: refunded + given, bookings };
}

export const tokenBucket: Rules = {
  availableAt: (state, from, policy, cost) => {
    const bucket = bucketAt(state, from, policy);
    const needs = needsOf(bucket.bookings, policy);
    const most = policy.burst + SLOT_TOLERANCE.tokens + tokensIn(SLOT_TOLERANCE.ms, policy);
    let { level } = bucket;
    for (const [i, booking] of bucket.bookings.entries()) {
      // Try only the earliest time in a gap. A call that does not fit then does not fit later either.
      const at = refilledAt(level, from, policy, cost);
      if (takenAt(level, at, policy) + cost + neededAt(needs[i], at, policy) <= most) return at;
      level = levelAfter(level, booking, policy);
    }
    return refilledAt(level, from, policy, cost);
  },
  take: (state, now, policy, cost, at) => {
    const bucket = bucketAt(state, now, policy);
    const call = { at, tokens: cost };
    const changed = movesLevel(bucket, now, policy, call)
      ? { ...bucket, level: { at, tokens: takenAt(bucket.level, at, policy) + cost } }
      : { ...bucket, bookings: changeBooking(bucket.bookings, call) };
    return stateOf(state, now, policy, changed);
  },
  free: (state, now, policy) => {
    const { level, bookings } = bucketAt(state, now, policy);
    if (level.at > now) return 0;
    const needed = neededAt(needsOf(bookings, policy)[0], now, policy);
    return policy.burst - takenAt(level, now, policy) - needed;
  },
  mark: (state, now, policy, cost, at) => {
    const { level, refunded } = bucketAt(state, at, policy);
    const mark = [at, takenAt(level, at, policy) + cost, refunded];
    if (at > now && movesLevel(bucketAt(state, now, policy), now, policy, { at, tokens: cost }))
      mark.push(level.at, level.tokens);
    return mark;
  },
  refund: (state, now, policy, cost, mark) =>
    stateOf(state, now, policy, without(bucketAt(state, now, policy), now, policy, cost, mark)),
};
