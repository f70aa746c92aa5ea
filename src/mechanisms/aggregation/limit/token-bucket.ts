/**
 * The token bucket. Its data is its level, the total refunded so far, and the start, length, cost
 * and repetitions of each booking. The level counts only the calls that have run.
 *
 * Invariants:
 * - I1 Bookings are sorted and do not overlap.
 * - I2 Each waiting call keeps its exact time and cost, so bookings are valid at any rate.
 * - I3 Calls of equal cost at even intervals share a booking, called a series. Other calls can use its gaps.
 *
 * Source: GCRA (ITU-T I.371). The state is a bucket level with a timestamp, so that a new rate also
 * applies to earlier usage.
 */
import type { Policy, Rules, State } from "./rules.ts";

/** Calls that will run later. `cost` is the total of those that run at the same time. */
interface Booking {
  readonly from: number;
  readonly to: number;
  readonly cost: number;
  /** Above 1, it is a series: `cost` is due this many times, first at `from` and last at `to`. */
  readonly times: number;
}

/** The tokens that the bucket lacks at a time. */
interface Level {
  readonly at: number;
  readonly taken: number;
}

interface Bucket {
  readonly level: Level;
  readonly bookings: Booking[];
}

/** A shortfall below this many tokens is a rounding error, and does not delay a call. */
export const TOLERANCE = 1e-9;
/** Stored values have rounding errors. With these tolerances, a call fits the slot of a cancelled one. */
export const STORED = { tokens: 1e-5, ms: 1e-3 };
/** A turn can come this much later than necessary. Rounding would otherwise break up each series. */
export const EVEN_MS = 0.1;
/** Refunds can split a series, so each of its turns counts as this many stored numbers. */
export const TURN_SIZE = 0.4;

const tokensIn = (ms: number, { count, periodMs }: Policy): number => (ms * count) / periodMs;
const msFor = (tokens: number, { count, periodMs }: Policy): number => (tokens * periodMs) / count;
const toleranceOf = (policy: Policy): number => STORED.tokens + tokensIn(STORED.ms, policy);

function takenAt(level: Level, at: number, policy: Policy): number {
  return Math.max(0, level.taken - tokensIn(at - level.at, policy));
}

/** Adds a booking's cost to `taken`, capped at the burst, which admitted calls cannot exceed. */
function plus(taken: number, { from, to, cost, times }: Booking, policy: Policy): number {
  const add = (a: number, b: number): number => Math.max(a, Math.min(policy.burst, a + b));
  const first = add(taken, cost);
  if (times === 1) return first;
  return Math.max(add(0, cost), add(first - tokensIn(to - from, policy), (times - 1) * cost));
}

const stepOf = ({ from, to, times }: Booking): number => (to - from) / (times - 1);
const timeOf = (series: Booking, call: number): number => series.from + call * stepOf(series);

/** Returns the calls [start, end) of a series. */
function partOf(series: Booking, start: number, end: number): Booking {
  const [from, to] = [timeOf(series, start), timeOf(series, end - 1)];
  return { from, to, cost: series.cost, times: end - start };
}

/**
 * Finds the last call at or before `at`, and splits its series so that the call has its own
 * booking. Returns the index of that booking, or -1 if there is no such call.
 */
function isolate(bookings: Booking[], at: number): number {
  const i = bookings.findLastIndex(({ from }) => from <= at);
  const series = bookings[i];
  if (series === undefined || series.times === 1) return i;
  let call = at >= series.to ? series.times - 1 : Math.round((at - series.from) / stepOf(series));
  if (timeOf(series, call) > at) call--;
  const parts = [
    partOf(series, 0, call),
    partOf(series, call, call + 1),
    partOf(series, call + 1, series.times),
  ];
  bookings.splice(i, 1, ...parts.filter(({ times }) => times > 0));
  return call > 0 ? i + 1 : i;
}

/** Returns the series that two neighbours form, if they do. */
function seriesOf(a: Booking, b: Booking): Booking | undefined {
  if (a.cost !== b.cost) return undefined;
  const series = { from: a.from, to: b.to, cost: a.cost, times: a.times + b.times };
  // Merge only if all calls are exactly evenly spaced. Otherwise the times computed from the series
  // would differ from the booked times, and a refund would not find its call.
  const step = b.from - a.to;
  const isEven = [a, b].every((each) => each.times === 1 || stepOf(each) === step);
  return isEven ? series : undefined;
}

function levelAfter(level: Level, booking: Booking, policy: Policy): Level {
  return { at: booking.to, taken: plus(takenAt(level, booking.from, policy), booking, policy) };
}

/** Returns the bucket at `now`. Bookings that have ended by then are part of its level. */
function bucketAt(state: State, now: number, policy: Policy): Bucket {
  const at = state[1] ?? 0;
  // After a change to a lower rate, the level can exceed the burst. Cap it, so that the excess is
  // gone when the entry expires. The bound has no effect while the rate stays the same.
  const bound = policy.burst + tokensIn((state[0] ?? 0) - at, policy);
  let level = { at, taken: Math.min(state[2] ?? 0, bound) };
  const bookings: Booking[] = [];
  if (state.length <= 4) return { level, bookings };
  for (let i = 4; i < state.length; i += 4) {
    const [from, times] = [state[i] ?? 0, Math.max(1, state[i + 3] ?? 1)];
    bookings.push({ from, to: from + (state[i + 1] ?? 0), cost: state[i + 2] ?? 0, times });
  }
  isolate(bookings, now);
  for (const booking of bookings) if (booking.to <= now) level = levelAfter(level, booking, policy);
  return { level, bookings: bookings.filter(({ to }) => to > now) };
}

/** Returns the state that stores `bucket`. It expires after a period, if the bucket has refilled. */
function stateOf(old: State, now: number, policy: Policy, bucket: Bucket, back: number): State {
  const state = [0, now, takenAt(bucket.level, now, policy), back];
  let { level } = bucket;
  let last: Booking | undefined;
  for (const booking of bucket.bookings) {
    level = levelAfter(level, booking, policy);
    const series = last && seriesOf(last, booking);
    if (series !== undefined) state.length -= 4;
    last = series ?? booking;
    state.push(last.from, last.to - last.from, last.cost, last.times);
  }
  // A lower rate may follow, at which the bucket has not refilled yet.
  const keptUntil = now + policy.periodMs;
  state[0] = Math.max(old[0] ?? 0, keptUntil, level.at + msFor(level.taken, policy));
  return state;
}

/** For each booking, returns the tokens that it and all later ones need when it begins. */
function needsOf(bookings: readonly Booking[], policy: Policy): Level[] {
  const needs: Level[] = [];
  for (const booking of bookings.toReversed()) needs.push(needOf(booking, needs.at(-1), policy));
  return needs.reverse();
}

function needOf(booking: Booking, later: Level | undefined, policy: Policy): Level {
  return { at: booking.from, taken: plus(neededAt(later, booking.to, policy), booking, policy) };
}

/** Returns the tokens that must be left at `at`, so that a later need is met. */
function neededAt(need: Level | undefined, at: number, policy: Policy): number {
  if (need === undefined) return 0;
  return at >= need.at ? Infinity : Math.max(0, need.taken - tokensIn(need.at - at, policy));
}

/** Returns the first time from `from` at which the bucket holds `cost` tokens. */
function refilledAt(level: Level, from: number, policy: Policy, cost: number): number {
  const start = Math.max(from, level.at);
  if (takenAt(level, start, policy) + cost - policy.burst < TOLERANCE) return start;
  const ms = msFor(level.taken + cost - policy.burst, policy);
  const at = level.at + ms;
  // Round up. In a long queue, the errors would otherwise add up to extra calls.
  return Math.max(start, at - level.at < ms ? at * (1 + Number.EPSILON) : at);
}

/**
 * Returns how many calls of the series must run before a call of `cost` fits between two of them.
 * If later bookings keep the call out of that gap, they keep it out of all later gaps too.
 */
function firstGapIn(series: Booking, before: Level, policy: Policy, cost: number): number {
  const refill = tokensIn(stepOf(series), policy);
  const { taken } = levelAfter(before, partOf(series, 0, 1), policy);
  const excess = taken + cost + series.cost - refill - policy.burst - toleranceOf(policy);
  return excess > 0 && refill > series.cost ? 1 + Math.ceil(excess / (refill - series.cost)) : 1;
}

export const tokenBucket: Rules = {
  availableAt: (state, from, policy, cost) => {
    const bucket = bucketAt(state, from, policy);
    if (bucket.bookings.length === 0) return refilledAt(bucket.level, from, policy, cost);
    const needs = needsOf(bucket.bookings, policy);
    const most = policy.burst + toleranceOf(policy);
    // Try only the earliest time in a gap. A call that does not fit then does not fit later either.
    const between = (before: Level, need: Level | undefined): number | undefined => {
      const fits = (at: number): boolean =>
        need === undefined ||
        takenAt(before, at, policy) + cost + neededAt(need, at, policy) <= most;
      const at = refilledAt(before, from, policy, cost);
      if (!fits(at)) return undefined;
      const even = refilledAt({ at: before.at, taken: policy.burst }, from, policy, cost);
      return from < at && at < even && even - at < EVEN_MS && fits(even) ? even : at;
    };
    let { level } = bucket;
    for (const [i, booking] of bucket.bookings.entries()) {
      let at = between(level, needs[i]);
      const gap = booking.times > 1 ? firstGapIn(booking, level, policy, cost) : 1;
      if (gap < booking.times)
        at ??= between(
          levelAfter(level, partOf(booking, 0, gap), policy),
          needOf(partOf(booking, gap, booking.times), needs[i + 1], policy),
        );
      if (at !== undefined) return at;
      level = levelAfter(level, booking, policy);
    }
    return between(level, undefined) as number;
  },
  take: (state, now, policy, cost, at) => {
    const bucket = bucketAt(state, now, policy);
    const { bookings } = bucket;
    const back = state[3] ?? 0;
    if (at <= now) {
      const level = { at: now, taken: takenAt(bucket.level, now, policy) + cost };
      return stateOf(state, now, policy, { level, bookings }, back);
    }
    const i = isolate(bookings, at);
    const last = bookings[i];
    if (last?.to === at) bookings[i] = { ...last, cost: last.cost + cost };
    else bookings.splice(i + 1, 0, { from: at, to: at, cost, times: 1 });
    return stateOf(state, now, policy, bucket, back);
  },
  free: (state, now, policy) => {
    const { level, bookings } = bucketAt(state, now, policy);
    const needed = neededAt(needsOf(bookings, policy)[0], now, policy);
    return policy.burst - takenAt(level, now, policy) - needed;
  },
  size: (state) => {
    let turns = 0;
    for (let i = 7; i < state.length; i += 4) turns += state[i] ?? 0;
    return Math.max(state.length, turns * TURN_SIZE);
  },
  mark: (state, policy, at) => [
    at,
    takenAt(bucketAt(state, at, policy).level, at, policy),
    state[3] ?? 0,
  ],
  refund: (state, now, policy, refunds) => {
    const { level, bookings } = bucketAt(state, now, policy);
    let [taken, back] = [takenAt(level, now, policy), state[3] ?? 0];
    for (const [cost, [at = 0, then = 0, before = 0]] of refunds) {
      let i = isolate(bookings, at);
      if (bookings[i]?.to !== at) i = isolate(bookings, at + STORED.ms);
      const booking = bookings[i];
      if (booking !== undefined && at <= booking.to + STORED.ms) {
        if (booking.cost > cost) bookings[i] = { ...booking, cost: booking.cost - cost };
        else bookings.splice(i, 1);
        back += cost;
      } else if (at <= now) {
        // `upTo` is how many tokens the bucket must still regain to cover this call and all calls
        // before it. Any refund since this call is assumed to belong to one of those earlier calls.
        const upTo = Math.max(cost, then - Math.max(0, back - before)) - tokensIn(now - at, policy);
        const given = Math.max(0, Math.min(upTo, cost, taken));
        [taken, back] = [taken - given, back + given];
      }
    }
    return stateOf(state, now, policy, { level: { at: now, taken }, bookings }, back);
  },
};
