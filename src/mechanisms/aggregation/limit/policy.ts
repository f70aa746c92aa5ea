/** The options of a rate limit. They are validated before any request is sent. */
import { requireKnownOptions, type OptionNames } from "../../../contract/call-options.ts";
import { requireDuration } from "../../kit/values/arguments.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { RATE_REMEDY } from "../../kit/values/rate.ts";
import { RULES } from "./algorithms.ts";
import {
  areCurrent,
  DAY_MS,
  edgesAround,
  type LimitedRate,
  MONTH_MS,
  parseLimitedRate,
} from "./calendar.ts";
import type { Algorithm, Policy } from "./rules.ts";

export interface LimitOptions {
  /**
   * Such as `100/min`, `5/15min` or `1000/month`. Under one name, each period has its own count. A count
   * of 0 refuses every call at once, without asking the backend.
   */
  readonly rate: LimitedRate;
  /**
   * With a rate per `d` or `month`, the count starts again at midnight in this zone, such as
   * `Europe/Berlin`. This option and a rate per `month` both imply `fixed-window`. Default: UTC.
   */
  readonly timeZone?: string | undefined;
  /**
   * The number of calls allowed at once after an idle period. Default: the calls per period of
   * `rate`. Only for `token-bucket`.
   */
  readonly burst?: number | undefined;
  /**
   * How to treat calls while the backend is unavailable.
   * - `open`: admit them, unless the backend has refused the key and its delay has not passed.
   * - `closed`: refuse them with the reason `outage`.
   * - `local-share`: each process uses its own token bucket, with a tenth of the rate and of the
   *   burst. A call that costs more raises that burst to its cost.
   */
  readonly onOutage: "open" | "closed" | "local-share";
  /**
   * How calls are counted.
   * - `token-bucket` (default): admits at most `burst + rate * duration` calls in any interval.
   * - `sliding-log`: never exceeds the rate in any period. It stores every call, so the rate is
   *   limited to 1,000 per period.
   * - `sliding-counter`: like `sliding-log`, but for any rate. A call may count for an extra 1/16
   *   of the period.
   * - `fixed-window`: resets the count at the start of each period.
   */
  readonly algorithm?: Algorithm | undefined;
  /**
   * A second limit that a group of keys shares. Keys are in the same group if they differ only in
   * their last part. A call must fit both its key's limit and the group's limit.
   */
  readonly within?: { readonly rate: LimitedRate; readonly burst?: number | undefined } | undefined;
  /**
   * Takes capacity in advance, so that most calls need no round trip. A period may then exceed the
   * rate by up to 5 %. Only for `token-bucket`, and not with `within` or `blockMs`.
   */
  readonly share?: boolean | undefined;
  /**
   * Once a key exceeds its rate, refuses all its calls for this long, in ms. Calls during the block
   * do not extend it, and `reset` ends it. Default: no block.
   */
  readonly blockMs?: number | undefined;
}

/** A policy with its original rate string and the first letter of its stored keys. */
export type RatedPolicy = Policy & { readonly rate: LimitedRate; readonly letter: string };

const LOG_MAX = 1_000;

const NAMES: OptionNames<LimitOptions> = {
  rate: true,
  timeZone: true,
  burst: true,
  onOutage: true,
  algorithm: true,
  within: true,
  share: true,
  blockMs: true,
};

/**
 * Returns the per-key policy, followed by the `within` policy if there is one. Throws INVALID if an
 * option is invalid.
 */
export function policiesOf(on: PrimitiveObject, options: LimitOptions): readonly RatedPolicy[] {
  const { onOutage, within, share = false } = { ...options };
  requireKnownOptions(on.object, options, NAMES);
  const algorithm = algorithmOf(on, { ...options });
  if (options.blockMs !== undefined) requireDuration(on, "blockMs", options.blockMs);
  const algorithms = Object.keys(RULES);
  if (!algorithms.includes(algorithm))
    throw on.invalidValue("algorithm", algorithm, `Use ${algorithms.join(", ")}.`);
  if (!["open", "closed", "local-share"].includes(onOutage)) {
    const remedy = `Choose how to treat calls while the backend is unavailable: "open" admits them, "closed" refuses them, "local-share" lets each process admit a tenth of the rate.`;
    throw on.invalidValue("onOutage", onOutage, remedy);
  }
  // The backend counts unused shares as usage. They would fill a group, or start a block.
  if (share && (within !== undefined || options.blockMs !== undefined))
    throw on.invalid("share cannot be used with within or blockMs", "Remove share.");
  if (within !== undefined)
    requireKnownOptions(`${on.object}, within`, within, { rate: true, burst: true });
  return [options, ...(within === undefined ? [] : [within])].map(({ rate, burst }, i) => {
    const parsed = parseLimitedRate(rate);
    if (parsed === undefined)
      throw on.invalidValue("rate", rate, `${RATE_REMEDY} A limit also takes month.`);
    const [{ count, periodMs }, letter] = [parsed, algorithm.slice(-1)];
    if (algorithm === "sliding-log" && count > LOG_MAX)
      throw on.invalid(`rate ${rate} is too high for sliding-log`, "Use sliding-counter.");
    if (algorithm !== "token-bucket" && (burst !== undefined || share))
      throw on.invalid(`burst and share cannot be used with ${algorithm}`, "Use the token bucket.");
    if (burst !== undefined) on.requireCount("burst", burst);
    const timeZone = options.timeZone ?? (rate.endsWith("month") ? "UTC" : undefined);
    const isCalendar = timeZone !== undefined && (periodMs === DAY_MS || periodMs === MONTH_MS);
    const own = {
      algorithm,
      rate,
      count,
      periodMs,
      ...(isCalendar && { edges: edgesIn(on, periodMs, timeZone) }),
    };
    return { ...own, burst: burst ?? count, letter: i === 0 ? letter : letter.toUpperCase() };
  });
}

/** Returns `policies`, or a copy whose calendar windows are those of today. */
export function currentPolicies(
  on: PrimitiveObject,
  policies: readonly RatedPolicy[],
  timeZone = "UTC",
): readonly RatedPolicy[] {
  if (
    policies.every(({ edges }) => edges === undefined || areCurrent(edges, on.layer.clock.wallMs()))
  )
    return policies;
  return policies.map((each) =>
    each.edges ? { ...each, edges: edgesIn(on, each.periodMs, timeZone) } : each,
  );
}

function algorithmOf(
  on: PrimitiveObject,
  { algorithm, rate, within, timeZone }: LimitOptions,
): Algorithm {
  const rates = [rate, within?.rate];
  const isMonthly = rates.some((each) => typeof each === "string" && each.endsWith("/month"));
  if (!isMonthly && timeZone === undefined) return algorithm ?? "token-bucket";
  if (!isMonthly && !rates.some((each) => parseLimitedRate(each)?.periodMs === DAY_MS))
    throw on.invalid("timeZone needs a rate per d or month", "Remove timeZone.");
  if ((algorithm ?? "fixed-window") === "fixed-window") return "fixed-window";
  throw on.invalid(`a calendar window cannot be used with ${algorithm}`, "Remove algorithm.");
}

function edgesIn(on: PrimitiveObject, periodMs: number, timeZone: string): readonly number[] {
  try {
    return edgesAround(on.layer.clock.wallMs(), periodMs, timeZone);
  } catch (error) {
    if (!(error instanceof RangeError || error instanceof TypeError)) throw error;
    throw on.invalidValue("timeZone", timeZone, "Give a name such as Europe/Berlin.");
  }
}
