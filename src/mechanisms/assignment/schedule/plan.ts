/** The options of a schedule and their validation. */
import { formatValue, requireKnownOptions } from "../../../contract/call-options.ts";
import { dateOf } from "../../kit/values/date-of.ts";
import { warn } from "../../kit/object/warn.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import {
  parseRetry,
  requireHandlerTimeout,
  type RetryOptions,
} from "../../../contract/retry-options.ts";
import { parseWhen, type When, type Delay, type Instant } from "../../kit/values/when.ts";
import { type Plan, RETRY } from "./state.ts";
import {
  type FormerTimes,
  latestTime,
  loadPlannedTimes,
  oneShotTime,
  SINGLE_RUN_KEEP_MS,
} from "./times.ts";

/** When a schedule runs. `Time` is an `Instant`, and `Span` is a `Delay`. In a result, they are a `Date` and a number. */
export type ScheduleTimes<Time = Instant, Span = Delay> =
  | {
      /** A cron expression with five fields, or six with seconds first. */
      readonly cron: string;
      /** The time zone of the cron expression, such as "Europe/Berlin". Default: UTC. */
      readonly timeZone?: string | undefined;
    }
  | {
      /**
       * Runs at a fixed interval. The first interval begins when the schedule is first stored.
       * Restarts do not reset it.
       */
      readonly everyMs: number;
    }
  | {
      /**
       * Runs once at this time. A time in the past counts as missed (see `misfire`). It does not run
       * if it is more than 7 days ago, or if the schedule has already begun that time or a later one.
       */
      readonly at: Time;
    }
  | {
      /**
       * Runs once after this delay, measured by the backend's clock. The delay begins when the
       * schedule is first stored. Storing the same delay again does not restart it, so any number of
       * processes can declare the schedule. Storing a different delay plans a new run. Once the delay
       * is over, so does `addTo` with another queue or payload.
       */
      readonly delayMs: Span;
    };

/** The options that a schedule stores. `timeoutMs` and `claimMs` belong to each worker. */
export type SchedulePolicy<Time = Instant, Span = Delay> = ScheduleTimes<Time, Span> & {
  /**
   * The policy for planned times that become due before the previous run or job has ended.
   * - `skip`: skip them.
   * - `wait`: treat them as missed (see `misfire`).
   * - `allow` (only for `addTo`): add a job for each.
   *
   * Default: `"allow"` for `addTo`. For `work`, `"skip"`, or `"wait"` with `at` or `delayMs`.
   */
  readonly overlap?: "skip" | "wait" | "allow" | undefined;
  /**
   * The policy for planned times that were missed because no process could run them.
   * - `latest` (default): run the most recent time and skip the others.
   * - `all`: run every missed time, in order.
   * - `skip`: like `latest`, but also skip the most recent time if it is over a minute late.
   */
  readonly misfire?: "latest" | "all" | "skip" | undefined;
  /**
   * Retries a planned time if the work throws. Default: 3 attempts, with a backoff from 1,000 to
   * 60,000 ms. Lost claims are counted apart: a run may lose as many claims as it has attempts, and
   * at least three. Only for `work`: with `addTo`, the queue's options apply.
   */
  readonly retry?: RetryOptions | undefined;
};

/** Give exactly one of `cron`, `everyMs`, `at` and `delayMs`. */
export type ScheduleOptions = SchedulePolicy & {
  /**
   * The timeout of one attempt. On timeout, its signal aborts, and the attempt fails. Its retry and
   * later runs wait for the work, up to 5 minutes. Default: no limit. Only for `work`.
   */
  readonly timeoutMs?: number | undefined;
  /** How long an unresponsive process keeps its claim. Default: 30,000. Only for `work`. */
  readonly claimMs?: number | undefined;
};

/** The start of 9970. Croner searches until the end of 9999, and those 30 years cover all 14 calendars. */
const LAST_CYCLE_AT = 252_455_616_000_000;

/** `Intl` accepts these, and picks one meaning. It reads BST as Bangladesh. */
const ABBREVIATIONS: ReadonlyMap<string, string> = new Map([
  ["AST", "America/Halifax or Asia/Riyadh"],
  ["BST", "Europe/London or Asia/Dhaka"],
  ["CST", "America/Chicago or Asia/Shanghai"],
  ["EST", "America/New_York, or -05:00 for a time without daylight saving"],
  ["IST", "Asia/Kolkata, Europe/Dublin or Asia/Jerusalem"],
  ["MST", "America/Denver or America/Phoenix"],
  ["NST", "America/St_Johns or Pacific/Auckland"],
  ["SST", "Asia/Singapore or Pacific/Pago_Pago"],
]);

/** Throws INVALID if the expression or time zone is invalid, or the expression matches no date. */
export async function requireCron(on: PrimitiveObject, times: Plan["times"]): Promise<void> {
  if (times.cron === undefined) return;
  const meanings = ABBREVIATIONS.get(times.timeZone?.toUpperCase() ?? "");
  if (meanings !== undefined)
    throw on.invalid(
      `timeZone ${formatValue(times.timeZone)} has several meanings`,
      `Write ${meanings}.`,
    );
  let why = "it matches no date";
  try {
    // Check the zone with Intl first, because its error message is shorter than croner's.
    if (times.timeZone !== undefined) Intl.DateTimeFormat("en", { timeZone: times.timeZone });
    const next = await loadPlannedTimes(times, 0);
    if (next(LAST_CYCLE_AT) !== undefined) return;
  } catch (error) {
    why = error instanceof Error ? error.message : String(error);
    why = why.replaceAll(/^CronPattern: |\.$/g, "");
  }
  const remedy = 'Give five fields, such as "0 2 * * *", and a time zone such as "Europe/Berlin".';
  throw on.invalid(`cannot use cron ${formatValue(times.cron)}: ${why}`, remedy);
}

const EVERY_MS_MAX = 100 * 365 * 86_400_000;
const TIMES = { cron: true, timeZone: true, everyMs: true, at: true, delayMs: true };
const NAMES = {
  ...TIMES,
  overlap: true,
  misfire: true,
  retry: true,
  timeoutMs: true,
  claimMs: true,
};

/**
 * Converts the options to the configuration that `work()` stores. Throws INVALID for invalid
 * options.
 */
export function planOf(on: PrimitiveObject, options: ScheduleOptions): Plan {
  requireKnownOptions(on.object, options, NAMES);
  const { misfire = "latest", retry, timeoutMs, claimMs, ...given } = options;
  const { cron, timeZone, everyMs, at, delayMs } = given as When & {
    readonly [N in "cron" | "timeZone" | "everyMs"]?: unknown;
  };
  // A one-shot schedule defaults to "wait", because no later run would make up for a skip.
  const { overlap = (cron ?? everyMs) === undefined ? "wait" : "skip" } = options;
  if ([cron, everyMs, at, delayMs].filter((each) => each !== undefined).length !== 1)
    throw on.invalid(
      "needs exactly one timing option",
      "Give one of cron, everyMs, at and delayMs.",
    );
  if (everyMs !== undefined) on.requireCount("everyMs", everyMs);
  if (claimMs !== undefined) on.requireCount("claimMs", claimMs);
  requireHandlerTimeout(on.object, timeoutMs);
  const start = parseWhen(on.object, { at, delayMs });
  const invalid = (what: string, value: unknown, accepted: string): Error =>
    on.invalidValue(what, value, `Give ${accepted}.`);
  if (cron !== undefined && typeof cron !== "string") throw invalid("cron", cron, '"0 2 * * *"');
  if (timeZone !== undefined && (typeof timeZone !== "string" || cron === undefined))
    throw invalid(
      "timeZone",
      timeZone,
      'a zone such as "Europe/Berlin", and only together with cron',
    );
  if (Number(everyMs) > EVERY_MS_MAX) throw invalid("everyMs", everyMs, "at most 100 years");
  if (!["skip", "wait", "allow"].includes(overlap))
    throw invalid("overlap", overlap, '"skip", "wait" or "allow"');
  if (!["latest", "all", "skip"].includes(misfire))
    throw invalid("misfire", misfire, '"latest", "all" or "skip"');
  const times = {
    cron,
    timeZone,
    everyMs: everyMs as number | undefined,
    at: start.atMs,
    delayMs: delayMs === undefined ? undefined : Math.ceil(start.delayMs),
  };
  return { times, overlap, misfire, ...parseRetry(on.object, RETRY, retry) };
}

/** Converts a plan to options. With `since`, it converts `delayMs` to `at`. */
export function policyOf(plan: Plan, since?: number): SchedulePolicy<Date, number> {
  const { times, overlap, misfire, attempts, minMs, maxMs, target } = plan;
  const { cron, timeZone = "UTC", everyMs, delayMs } = times;
  const others = { overlap, misfire, ...(!target && { retry: { attempts, minMs, maxMs } }) };
  if (cron !== undefined) return { cron, timeZone, ...others };
  if (everyMs !== undefined) return { everyMs, ...others };
  if (delayMs !== undefined && since === undefined) return { delayMs, ...others };
  return { at: dateOf(oneShotTime(times, since ?? 0) ?? 0), ...others };
}

/** Logs the overdue times that a change has dropped. Only a client has the parser to find them. */
export async function warnOfDropped(on: PrimitiveObject, old: FormerTimes): Promise<void> {
  const next = await loadPlannedTimes(old.times, old.since).catch(() => undefined);
  const first = next?.(old.from) ?? Infinity;
  if (next === undefined || first > old.to) return;
  const range = [first, latestTime(next, first, old.to)].map((at) => dateOf(at).toISOString());
  const why = "its times changed too often before it caught up. Use backfill to run that period.";
  warn(
    on,
    `skipped the runs from ${range.join(" to ")}`,
    why,
    on.layer.logger ?? on.layer.standardError,
  );
}

/** Warns if a call has stored a single run that is too old to run. */
export function warnIfTooOld(on: PrimitiveObject, { times }: Plan, now: number): void {
  if ((times.at ?? Infinity) >= now - SINGLE_RUN_KEEP_MS) return;
  const { logger = on.layer.standardError } = on.layer;
  const remedy = "to run it now, give a later time or delayMs: 0";
  warn(on, "does not run, because at is more than 7 days ago", remedy, logger);
}
