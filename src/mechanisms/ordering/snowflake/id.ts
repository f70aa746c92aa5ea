/**
 * The format of a Snowflake id: 41 bits of milliseconds since an epoch, 10 bits of machine id and
 * 12 bits of sequence, in a positive 64-bit integer.
 *
 * Source: Twitter, "Announcing Snowflake" (2010).
 */

/** 2020-01-01T00:00:00Z. */
export const DEFAULT_EPOCH_MS = 1_577_836_800_000;
export const IDS_PER_MS = 4_096;
export const MACHINE_IDS = 1_024;
/** The time in an id is less than this, which is 69 years. */
export const LIFETIME_MS: number = 2 ** 41;

/** Builds an id. `tick` is the time since the epoch × `IDS_PER_MS` + the sequence. */
export function snowflakeId(tick: number, machineId: number): bigint {
  const timeMs = Math.floor(tick / IDS_PER_MS);
  return (BigInt(timeMs) << 22n) | BigInt((machineId << 12) | (tick - timeMs * IDS_PER_MS));
}

/** Splits a bigint or a decimal string. Returns undefined if it is not an id. */
export function splitSnowflakeId(
  given: unknown,
): { readonly timeMs: number; readonly machineId: number; readonly sequence: number } | undefined {
  const id = typeof given === "string" && /^\d{1,19}$/.test(given) ? BigInt(given) : given;
  if (typeof id !== "bigint" || id >> 63n !== 0n) return undefined;
  return {
    timeMs: Number(id >> 22n),
    machineId: Number((id >> 12n) & 1_023n),
    sequence: Number(id & 4_095n),
  };
}
