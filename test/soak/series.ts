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
  /** The median of each third of the run. */
  readonly thirds: readonly number[];
  readonly verdict: "level" | "GROWS" | "run too short";
}

export const MB = 2 ** 20;

/** Compares the last third of each series with its middle third. `samples` are evenly spaced. */
export function judge(
  samples: readonly (readonly Measure[])[],
  durationMs: number,
): readonly Row[] {
  return (samples.at(-1) ?? []).map(({ name, share, slack, settlesMs = 0 }) => {
    const values = samples.map((sample) => sample.find((each) => each.name === name)?.value ?? 0);
    const thirds = [0, 1, 2].map((third) =>
      median(values.filter((_, at) => Math.floor((3 * at) / values.length) === third)),
    );
    const [, middle = 0, last = 0] = thirds;
    if (settlesMs > durationMs / 3) return { name, thirds, verdict: "run too short" };
    const grows = last - middle > Math.max(share * middle, slack);
    return { name, thirds, verdict: grows ? "GROWS" : "level" };
  });
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;
}
