/**
 * The watermark: the event time up to which the input is taken to be complete. It is the lowest of
 * the partitions' highest event times, minus a delay.
 *
 * Invariants:
 * - I1 A partition with unread events is never idle.
 * - I2 Idleness is measured by the backend's clock from the last publish, so a restart does not
 *   start it again.
 *
 * Source: Akidau et al., "Watermarks in Stream Processing Systems" (VLDB 2021).
 */

/** What is stored about one partition of the source. */
export interface PartitionState {
  /** The position of the next event to read. */
  readonly position: number;
  /** The highest event time so far, or 0. No event counts as later than its publishing. */
  readonly highestMs: number;
  /** When the last valid event was published. Before that, when the job was created. */
  readonly activeAt: number;
}

export interface Partition extends PartitionState {
  /** The position that the next published event will get. */
  readonly head: number;
}

export interface WatermarkPolicy {
  readonly delayMs: number;
  /** Undefined if no partition ever becomes idle. */
  readonly idleMs?: number | undefined;
  readonly whenQuiet: "wait" | "advance";
}

export interface Estimate {
  /** It can be lower than an earlier estimate. The watermark is the highest estimate so far. */
  readonly watermarkMs: number;
  /** The partition that holds the watermark back. Undefined if all are idle. */
  readonly heldBy: number | undefined;
}

/** `nowMs` must be the time at which the heads were read. */
export function estimateWatermark(
  partitions: readonly Partition[],
  policy: WatermarkPolicy,
  nowMs: number,
): Estimate {
  let [heldBy, lowestMs] = [undefined as number | undefined, Infinity];
  let [highestMs, quietMs] = [0, 0];
  partitions.forEach((each, partition) => {
    if (each.highestMs < lowestMs && idleAt(each, policy) > nowMs)
      [heldBy, lowestMs] = [partition, each.highestMs];
    if (each.highestMs > highestMs) [highestMs, quietMs] = [each.highestMs, nowMs - each.activeAt];
  });
  // Without any active partition, the result must not depend on which one became idle last.
  const quietFrontMs = highestMs + (policy.whenQuiet === "advance" ? Math.floor(quietMs) : 0);
  const frontMs = heldBy === undefined ? quietFrontMs : lowestMs;
  return { watermarkMs: Math.max(0, frontMs - policy.delayMs), heldBy };
}

/** Returns when a partition is idle unless it gets another event, by the backend's clock. */
export function idleAt(
  { position, head, activeAt }: Partition,
  { idleMs = Infinity }: WatermarkPolicy,
): number {
  return position < head ? Infinity : activeAt + idleMs;
}

/** Returns how long after `nowMs` time alone can close the window that ends at `nextEndMs`. */
export function untilNextChangeMs(
  partitions: readonly Partition[],
  policy: WatermarkPolicy,
  nowMs: number,
  nextEndMs: number,
): number {
  const { watermarkMs, heldBy } = estimateWatermark(partitions, policy, nowMs);
  const holder = heldBy === undefined ? undefined : partitions[heldBy];
  if (holder !== undefined) return idleAt(holder, policy) - nowMs;
  return policy.whenQuiet === "advance" ? nextEndMs - watermarkMs : Infinity;
}
