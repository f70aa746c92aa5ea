/** What the guide promises of a rate limit, checked at the times at which the calls run. */
import type { LimitOptions } from "../../../../src/sdk/index.ts";
import type { World } from "../../swarm/world.ts";

export type Options = Partial<Omit<LimitOptions, "onOutage">>;

export interface Call {
  readonly method: "allow" | "wait" | "reserve" | "get" | "reset";
  readonly user: string;
  readonly group: string;
  readonly cost: number;
  readonly waitMs: number;
  readonly step: number;
  readonly askedAt: number;
  runsAt?: number;
  retryAfterMs?: number;
  remaining?: number;
  cancelled?: { readonly step: number; readonly at: number };
  /** Its process was paused while it waited, so it may have asked again. */
  wasPaused?: boolean;
  error?: string;
}

/** A cost that the limit counted at some time from `from` to `to`. */
interface Use {
  readonly from: number;
  readonly to: number;
  readonly cost: number;
}

interface Rule {
  readonly algorithm: NonNullable<Options["algorithm"]>;
  readonly count: number;
  readonly periodMs: number;
  readonly burst: number;
  /** Calls count together if this is the same for them. */
  scopeOf(call: Call): string;
}

/** Delays are rounded up to whole milliseconds. */
const ROUNDING_MS = 2;

/** "The tolerance is 5 % of the period, and at least 250 ms. A `burst` below the rate shortens it". */
function lateMsOf(options: Options): number {
  const refillMs = (rule: Rule): number => rule.periodMs * Math.min(1, rule.burst / rule.count);
  return Math.max(250, Math.min(...rulesOf(options, []).map(refillMs)) / 20);
}

function rulesOf(options: Options, calls: readonly Call[]): Rule[] {
  const { algorithm = "token-bucket", within } = options;
  // `reset`: "Clears the usage and the block of `key`. The `within` limit and rates of other periods
  // are unchanged."
  const resets = calls.filter(({ method }) => method === "reset");
  const own = ({ group, user, step }: Call): string =>
    `${group}/${user}/${resets.filter((r) => r.group === group && r.user === user && r.step < step).length}`;
  return [options, ...(within ? [within] : [])].map(({ rate = "", burst }, i) => {
    const [count = 1, seconds = 1] = rate.split("/").map((part) => parseInt(part) || 1);
    const scopes = new Map(calls.map((call) => [call, i === 0 ? own(call) : call.group]));
    const scopeOf = (call: Call): string => scopes.get(call) ?? "";
    return { algorithm, count, periodMs: seconds * 1_000, burst: burst ?? count, scopeOf };
  });
}

/** Returns the most that may run from `from` to `to`. */
function allowance({ algorithm, count, periodMs, burst }: Rule, from: number, to: number): number {
  if (algorithm === "token-bucket") return burst + (Math.max(0, to - from) * count) / periodMs;
  const isTogether =
    algorithm === "fixed-window"
      ? Math.floor(from / periodMs) >= Math.floor(to / periodMs)
      : to - from < periodMs;
  return isTogether ? count : Infinity;
}

/** Returns the least that any interval leaves unused. With `at`, only intervals around it count. */
function leastRoom(rule: Rule, uses: readonly Use[], at?: number): number {
  const sorted = uses.toSorted((a, b) => a.to - b.to);
  let least = rule.burst;
  for (const from of new Set(sorted.map((use) => use.from))) {
    if (at !== undefined && from > at) continue;
    let sum = 0;
    for (const use of sorted) {
      if (use.from >= from) sum += use.cost;
      if (at === undefined) least = Math.min(least, allowance(rule, from, use.to) - sum);
      else if (use.to >= at) least = Math.min(least, strictAllowance(rule, from, use.to) - sum);
    }
  }
  return least;
}

function strictAllowance(rule: Rule, from: number, to: number): number {
  // "A call may count for an extra 1/16 of the period."
  const extraMs = rule.algorithm === "sliding-counter" ? rule.periodMs / 16 : 0;
  return allowance(rule, from, to - extraMs - ROUNDING_MS);
}

export function checkCalls(world: World, options: Options, calls: readonly Call[]): void {
  for (const { error } of calls) world.check("no-error", error === undefined, () => `${error}`);
  const rules = rulesOf(options, calls);
  for (const rule of rules) checkRate(world, options, rule, calls);
  // The other promises need the time of each decision, which the test cannot see on a real backend,
  // or for a wait that asks again.
  if (!world.isExact || calls.some(({ wasPaused }) => wasPaused)) return;
  const blocks = new Map<string, number>();
  const [own] = rules as [Rule];
  for (const [i, call] of calls.entries()) {
    const { askedAt, runsAt, retryAfterMs, remaining, waitMs, cost } = call;
    const what = (): string => JSON.stringify(call);
    const before = calls.slice(0, i);
    const roomAt = (at: number, some = rules): number =>
      Math.min(...some.map((rule) => roomFor(options, rule, call, before, at)));
    const blockedUntil = blocks.get(own.scopeOf(call)) ?? 0;
    if (runsAt !== undefined) {
      world.check("waits-at-most-waitMs", runsAt <= askedAt + waitMs + ROUNDING_MS, what);
      // A busy pod "admits most requests without a round trip."
      const isUnaware = options.share === true && call.method === "allow";
      world.check("block-holds", isUnaware || blockedUntil < askedAt + ROUNDING_MS, what);
    }
    // "Pods get their turns in the order in which they asked." A cheaper call may fit into a gap:
    // "A call passes a waiter only if it does not delay that waiter".
    const passes = (other: Call): boolean =>
      own.scopeOf(other) === own.scopeOf(call) &&
      other.cost <= cost &&
      (other.runsAt ?? 0) > (runsAt ?? Infinity) + ROUNDING_MS;
    // A refund leaves a gap too. A wait that is aborted "gives its turn back", and with `share`,
    // "A pod returns what it has not used".
    const hasRefunds = before.some(
      (other) =>
        rules.some((rule) => rule.scopeOf(other) === rule.scopeOf(call)) &&
        ((other.cancelled?.step ?? Infinity) <= call.step ||
          (options.share === true && other.method === "allow")),
    );
    world.check("turns-in-order", hasRefunds || !before.some(passes), what);
    // With `blockMs`, "the first refusal blocks the key". "A refusal by `within` alone blocks
    // nothing", and the test cannot see which of two rates has refused.
    const mayBlock = retryAfterMs !== undefined && options.blockMs !== undefined;
    // The caller of a call that is aborted in flight does not see whether it was refused.
    const mayBeBlocked = (other: Call): boolean =>
      (other.retryAfterMs !== undefined || other.cancelled?.step === other.step) &&
      own.scopeOf(other) === own.scopeOf(call) &&
      other.askedAt + (options.blockMs ?? -Infinity) > askedAt - ROUNDING_MS;
    if (mayBlock && !before.some(mayBeBlocked) && rules.length === 1)
      blocks.set(own.scopeOf(call), askedAt + (options.blockMs ?? 0));
    // A blocked key is refused although it has room.
    if (before.some(mayBeBlocked)) continue;
    if (remaining !== undefined)
      world.check("remaining-is-true", !(roomAt(askedAt) >= remaining + 1.01), what);
    const turnAt = runsAt ?? askedAt + (mayBlock ? 1 : (retryAfterMs ?? 0));
    if (turnAt <= askedAt) continue;
    const promise = runsAt === undefined ? "refuses-only-without-room" : "waits-only-without-room";
    for (const at of new Set([askedAt, (askedAt + turnAt) / 2, turnAt - 2 * ROUNDING_MS]))
      if (at === askedAt || (at > askedAt && at < turnAt - ROUNDING_MS))
        world.check(promise, !(roomAt(at) >= cost), () => `room at ${at}: ${what()}`);
  }
}

function checkRate(world: World, options: Options, rule: Rule, calls: readonly Call[]): void {
  // "The total can then exceed the rate by 5 %."
  const excess = options.share === true ? rule.count / 20 : 0;
  const scopes = new Map<string, Use[]>();
  /** What each call may have reserved in advance. */
  const [shares, lastsMs] = [new Map<Call, number>(), rule.periodMs / 20];
  for (const call of calls) {
    const { runsAt: to, cost, cancelled, askedAt } = call;
    // `cancel`: "Cancels an unused reservation and refunds its capacity."
    if (to === undefined || cancelled !== undefined) continue;
    // The test cannot see whether such a wait got its last turn before or after the reset.
    if (call.wasPaused && calls.some(({ method }) => method === "reset")) continue;
    // "`reset` also forgives what the pods have reserved, and they still use it."
    const share = [...shares].find(
      ([other, left]) =>
        left >= cost &&
        other.step < call.step &&
        askedAt <= (other.runsAt ?? 0) + lastsMs &&
        other.user === call.user &&
        other.group === call.group &&
        rule.scopeOf(other) !== rule.scopeOf(call),
    );
    if (call.method === "allow" && excess >= 1) {
      shares.set(call, Math.floor(excess));
      if (share !== undefined) {
        shares.set(share[0], share[1] - cost);
        continue;
      }
    }
    const uses = scopes.get(rule.scopeOf(call)) ?? [];
    scopes.set(rule.scopeOf(call), uses);
    uses.push({
      from:
        Math.max(askedAt, to - world.slackMs - (call.wasPaused ? lateMsOf(options) : 0)) -
        world.clockErrorMs,
      to,
      cost,
    });
  }
  for (const [scope, uses] of scopes) {
    const room = leastRoom(rule, uses) + excess;
    world.check("never-too-much", room > -0.001, () => `${scope} exceeds its rate by ${-room}`);
  }
}

/** Returns what the calls before `call` leave for a call at `at`, or NaN if that is unknown. */
function roomFor(
  options: Options,
  rule: Rule,
  call: Call,
  before: readonly Call[],
  at: number,
): number {
  const uses: Use[] = [{ from: at, to: at, cost: 0 }];
  for (const other of before) {
    const { runsAt, cancelled, method } = other;
    if (rule.scopeOf(other) !== rule.scopeOf(call) || other.retryAfterMs !== undefined) continue;
    if (method === "get" || method === "reset") continue;
    // "Capacity that has already refilled is not refunded again."
    const isLate =
      rule.algorithm === "token-bucket" && (runsAt ?? Infinity) <= (cancelled?.at ?? 0) + 1;
    const isGone = cancelled !== undefined && cancelled.step < call.step;
    if (isGone && !isLate) continue;
    // The test cannot see the turn of a wait that is aborted later.
    if (runsAt === undefined) return NaN;
    // A busy pod "reserves part of the limit in advance", which is at most 1/20 of the rate.
    const ahead = options.share === true && method === "allow" ? Math.floor(rule.count / 20) : 0;
    uses.push({ from: runsAt, to: runsAt, cost: other.cost + ahead });
  }
  return leastRoom(rule, uses, at);
}
