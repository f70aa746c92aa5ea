/** The options of a schedule, and their checks. */
import { requireKnownOptions, shownValue } from "../../../contract/call-options.ts";
import type { PrimitiveObject } from "../../kit/object.ts";
import { parseRetry, type RetryOptions } from "../../../contract/retry-options.ts";
import { parseWhen, type When } from "../../kit/when.ts";
import { type Plan, RETRY } from "./state.ts";
import { nextOf } from "./times.ts";

/** When it runs. */
export type ScheduleTimes =
  | {
      /** Five fields, or six that begin with seconds. */
      readonly cron: string;
      /** Of the cron expression, as "Europe/Berlin"; default UTC. */
      readonly timeZone?: string | undefined;
    }
  /** Counted from when the schedule was first stored, not from the start of a process. */
  | { readonly everyMs: number }
  /** Once. An instant that has passed is a missed time. */
  | { readonly at: Date }
  /**
   * Once, this long after the schedule was first stored, by the backend's clock. Storing the same
   * delay again does not restart it, so any number of processes can declare it.
   */
  | { readonly delayMs: number };

export type ScheduleOptions = ScheduleTimes & {
  /**
   * What happens to times that come during a run, or before the previous job has ended. `skip` (default of `work`): they are skipped.
   * `wait`: they are missed, see `misfire`. `allow` (default of `addTo`, and only there): each adds its job.
   */
  readonly overlap?: "skip" | "wait" | "allow" | undefined;
  /**
   * What happens to times at which no process could run it. `latest` (default): the last one is run, the others are skipped. `all`:
   * each is run, one after the other. `skip`: those that are more than a minute late are skipped.
   */
  readonly misfire?: "latest" | "all" | "skip" | undefined;
  /**
   * Retries a planned time if the work throws or its process dies. Default: 3 attempts, with a
   * backoff from 1,000 to 60,000 ms. Only for `work`: with `addTo`, the queue's options apply.
   */
  readonly retry?: RetryOptions | undefined;
  /** How long a silent process keeps a run, ms; default 30,000. Only for `work`. */
  readonly claimMs?: number | undefined;
};

/** Throws INVALID for an expression or a time zone that is wrong, and for a date that never comes. */
export async function requireCron(on: PrimitiveObject, times: Plan["times"]): Promise<void> {
  if (times.cron === undefined) return;
  let why = "it names a date that never comes";
  try {
    // Its message about an unknown zone is shorter than that of croner.
    if (times.timeZone !== undefined) Intl.DateTimeFormat("en", { timeZone: times.timeZone });
    const next = await nextOf(times, 0);
    if (next(0) !== undefined) return;
  } catch (error) {
    why = error instanceof Error ? error.message : String(error);
    why = why.replaceAll(/^CronPattern: |\.$/g, "");
  }
  const remedy = 'Give five fields, as "0 2 * * *", and a time zone as "Europe/Berlin".';
  throw on.invalid(`cannot use cron ${shownValue(times.cron)}: ${why}`, remedy);
}

const EVERY_MS_MAX = 100 * 365 * 86_400_000;
const TIMES = { cron: true, timeZone: true, everyMs: true, at: true, delayMs: true };
const NAMES = { ...TIMES, overlap: true, misfire: true, retry: true, claimMs: true };

/** The plan for `work`. Throws INVALID for options that cannot be used. */
export function planOf(on: PrimitiveObject, options: ScheduleOptions): Plan {
  requireKnownOptions(on.object, options, NAMES);
  const { overlap = "skip", misfire = "latest", retry, claimMs, ...given } = options;
  const { cron, timeZone, everyMs, at, delayMs } = given as When & {
    readonly [N in "cron" | "timeZone" | "everyMs"]?: unknown;
  };
  if ([cron, everyMs, at, delayMs].filter((each) => each !== undefined).length !== 1)
    throw on.invalid("has no times, or several", "Give one of cron, everyMs, at and delayMs.");
  if (everyMs !== undefined) on.requireCount("everyMs", everyMs);
  if (claimMs !== undefined) on.requireCount("claimMs", claimMs);
  const { atMs } = parseWhen(on.object, { at, delayMs });
  const wrong = (what: string, value: unknown, accepted: string): Error =>
    on.invalid(`${what} is ${shownValue(value)}`, `Give ${accepted}.`);
  if (cron !== undefined && typeof cron !== "string") throw wrong("cron", cron, '"0 2 * * *"');
  if (timeZone !== undefined && (typeof timeZone !== "string" || cron === undefined))
    throw wrong("timeZone", timeZone, 'the zone of a cron expression, as "Europe/Berlin"');
  if (Number(everyMs) > EVERY_MS_MAX) throw wrong("everyMs", everyMs, "at most 100 years");
  if (!["skip", "wait", "allow"].includes(overlap))
    throw wrong("overlap", overlap, '"skip", "wait" or "allow"');
  if (!["latest", "all", "skip"].includes(misfire))
    throw wrong("misfire", misfire, '"latest", "all" or "skip"');
  const times = {
    cron,
    timeZone,
    everyMs: everyMs as number | undefined,
    at: atMs,
    delayMs: delayMs && Math.ceil(delayMs),
  };
  return { times, overlap, misfire, ...parseRetry(on.object, RETRY, retry) };
}
