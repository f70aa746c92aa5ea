/** The measurements of a soak run, and the decision whether they have levelled off. */

export interface Measure {
  readonly name: string;
  readonly value: number;
  /** Growth counts only if it exceeds both this share of the earlier value and `slack`. */
  readonly share: number;
  readonly slack: number;
  /** The series may grow for this long by design, for example until a retention has passed. */
  readonly settlesMs?: number | undefined;
}

export interface Row {
  readonly name: string;
  /** The medians of the warm-up, and of the two halves of the rest of the run. */
  readonly medians: readonly number[];
  readonly verdict: "level" | "GROWS" | "run too short";
}

export const MB = 2 ** 20;

/** A series is judged only if its warm-up takes at most this share of the run. */
const WARM_UP_SHARE_MAX = 0.6;

/**
 * Compares the two halves of each series after its warm-up. The warm-up is the first third of the
 * run, or `settlesMs` if that is longer. `samples` are evenly spaced.
 */
export function judge(
  samples: readonly (readonly Measure[])[],
  durationMs: number,
): readonly Row[] {
  return (samples.at(-1) ?? []).map(({ name, share, slack, settlesMs = 0 }) => {
    const values = samples.map((sample) => sample.find((each) => each.name === name)?.value ?? 0);
    const isTooShort = settlesMs > WARM_UP_SHARE_MAX * durationMs;
    const warmUpShare = isTooShort ? 1 / 3 : Math.max(1 / 3, settlesMs / durationMs);
    const start = Math.round(warmUpShare * values.length);
    const half = (start + values.length) >> 1;
    const medians = [values.slice(0, start), values.slice(start, half), values.slice(half)].map(
      median,
    );
    const [, middle = 0, last = 0] = medians;
    if (isTooShort) return { name, medians, verdict: "run too short" };
    const grows = last - middle > Math.max(share * middle, slack);
    return { name, medians, verdict: grows ? "GROWS" : "level" };
  });
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;
}
