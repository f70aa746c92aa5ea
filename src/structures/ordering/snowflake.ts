/**
 * Snowflake ids with a machine id that the caller chooses. `q.snowflake` leases one instead.
 *
 * Invariants:
 * - I1 The ids of one process with the same machine id and epoch increase, even across generators.
 * - I2 The time in an id is at most one second ahead of the wall clock.
 *
 * Source: Twitter, "Announcing Snowflake" (2010). Deviation: after 4,096 ids it borrows the next
 * millisecond, because waiting would block the event loop.
 */
import { fail } from "../../base/errors.ts";
import {
  DEFAULT_EPOCH_MS,
  IDS_PER_MS,
  LIFETIME_MS,
  snowflakeId,
  splitSnowflakeId,
} from "../../base/snowflake-id.ts";
import { requireKnownOptions } from "../../contract/call-options.ts";
import { invalid, requireDate, requireInteger } from "../arguments.ts";
import type { ClockOptions, CurrentEnvironment } from "../process-state.ts";
import { perProcess } from "../process-state.ts";

export interface SnowflakeOptions extends ClockOptions {
  /**
   * From 0 to 1,023. No other process or thread may use the same machine id at the same time.
   * Before you reuse a machine id, wait one second plus the clock difference between the machines.
   */
  readonly machineId: number;
  /**
   * The time from which the timestamps in ids are counted. Ids can be generated for 69 years after
   * it. Never change it. Default 2020-01-01T00:00:00Z.
   */
  readonly epoch?: Date | undefined;
}

export interface Snowflake {
  /**
   * Returns a new id. Throws UNAVAILABLE (definite), with `details.retryAfterMs`, if the wall clock
   * is more than a second behind the timestamp of the last id.
   */
  next(): bigint;
  /**
   * Splits an id, given as a bigint or a decimal string, into its parts. The id must use this
   * generator's epoch.
   */
  parse(id: bigint | string): {
    readonly time: Date;
    readonly machineId: number;
    readonly sequence: number;
  };
}

const OBJECT = "snowflake";
const AHEAD_MS_MAX = 1_000;

/**
 * The time and sequence number of the last id, encoded as time × 4,096 + sequence. Keyed by epoch
 * and machine id.
 */
const lastTicks = perProcess(() => new Map<string, number>());

export function createSnowflake(options: SnowflakeOptions, current: CurrentEnvironment): Snowflake {
  requireKnownOptions(OBJECT, options, { machineId: true, epoch: true, clock: true });
  const machineId = requireInteger(OBJECT, "machineId", options.machineId, 0, 1_023);
  const epochMs =
    options.epoch === undefined ? DEFAULT_EPOCH_MS : requireDate(OBJECT, "epoch", options.epoch);
  const series = `${epochMs} ${machineId}`;
  return {
    next: () => {
      const environment = current();
      const nowMs = Math.floor(environment.clock.wallMs()) - epochMs;
      if (nowMs < 0 || nowMs + AHEAD_MS_MAX >= LIFETIME_MS)
        throw invalid(
          OBJECT,
          "epoch",
          new Date(epochMs).toISOString(),
          "a time within the last 69 years",
        );
      const last = lastTicks(environment);
      const tick = Math.max(nowMs * IDS_PER_MS, (last.get(series) ?? -1) + 1);
      const timeMs = Math.floor(tick / IDS_PER_MS);
      if (timeMs - nowMs > AHEAD_MS_MAX) throw clockBehind(timeMs - nowMs);
      last.set(series, tick);
      return snowflakeId(tick, machineId);
    },
    parse: (given) => {
      const parts = splitSnowflakeId(given);
      if (parts === undefined)
        throw invalid(OBJECT, "id", given, "an id as a bigint or as decimal text");
      const { timeMs, ...rest } = parts;
      return { time: new Date(epochMs + timeMs), ...rest };
    },
  };
}

function clockBehind(behindMs: number): Error {
  return fail("UNAVAILABLE", {
    object: OBJECT,
    outcome: "definite",
    what: `the clock is ${behindMs} ms behind the last id: it was set back, or over 4,096 ids per ms were made`,
    remedy: "Try again when the clock has caught up.",
    details: { retryAfterMs: behindMs - AHEAD_MS_MAX },
  });
}
