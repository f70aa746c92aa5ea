/**
 * Periodically records the current revision with a timestamp, so that history can be trimmed by
 * age.
 *
 * Invariants:
 * - I1 Times and revisions ascend.
 * - I2 At most 1,024 samples are kept. On overflow, every other sample is dropped and the sampling
 *   interval doubles.
 */

/**
 * Maximum number of samples. This allows one per second for 17 minutes, or one per 85 s for a day.
 */
const INSTANTS_MAX = 1_024;
const STEP_MS = 1_000;

export interface Instant {
  readonly time: number;
  readonly revision: number;
}

export class Timeline {
  #instants: Instant[] = [];
  #stepMs = STEP_MS;

  /** The samples, oldest first. */
  get instants(): readonly Instant[] {
    return this.#instants;
  }

  /** Records that `revision` is current at `time`, unless the last sample is too recent. */
  record(time: number, revision: number): void {
    const last = this.#instants.at(-1);
    if (last !== undefined && time - last.time < this.#stepMs) return;
    this.#instants.push({ time, revision });
    if (this.#instants.length <= INSTANTS_MAX) return;
    this.#instants = this.#instants.filter((_, at) => at % 2 === 0);
    this.#stepMs *= 2;
  }

  /**
   * Finds the last sample taken at or before `time`, and drops all older samples. Returns the
   * revision of the newest dropped sample, if any.
   */
  dropBefore(time: number): number | undefined {
    let gone = 0;
    while ((this.#instants[gone + 1]?.time ?? Infinity) <= time) gone++;
    if (gone === 0) return undefined;
    const { revision } = this.#instants[gone - 1] as Instant;
    this.#instants = this.#instants.slice(gone);
    return revision;
  }

  /** Loads saved samples. Returns false if they are out of order or too many. */
  load(instants: readonly Instant[]): boolean {
    const ordered = instants.every(({ time, revision }, at) => {
      const before = instants[at - 1];
      return before === undefined || (before.time < time && before.revision <= revision);
    });
    if (!ordered || instants.length > INSTANTS_MAX) return false;
    this.#instants = [...instants];
    const spanMs = (instants.at(-1)?.time ?? 0) - (instants[0]?.time ?? 0);
    while (this.#stepMs * INSTANTS_MAX < spanMs) this.#stepMs *= 2;
    return true;
  }
}
