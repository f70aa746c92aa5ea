/**
 * What the outside world sees of a group: the calls of its callbacks. It checks that owners never
 * overlap and that tokens grow, without reading the group's own records.
 */
import type { OwnedPartition } from "../../../../src/sdk/index.ts";

export interface Entry {
  readonly who: string;
  readonly owned: OwnedPartition;
  hasEnded: boolean;
}

export function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener("abort", () => resolve(), { once: true });
  });
}

export class Ledger {
  /** Every call, in order. */
  readonly calls: Entry[] = [];
  readonly violations: string[] = [];
  readonly #latest = new Map<number, Entry>();

  /** Returns a callback that records its call around `work`. */
  callback(
    who: string,
    work: (owned: OwnedPartition, act: () => void) => unknown = ({ signal }) =>
      untilAborted(signal),
  ): (owned: OwnedPartition) => Promise<void> {
    return async (owned) => {
      const { partition, token } = owned;
      const earlier = this.#latest.get(partition);
      if (earlier !== undefined && token <= earlier.owned.token)
        this.violations.push(`the token of partition ${partition} did not grow for ${who}`);
      const entry = { who, owned, hasEnded: false };
      this.calls.push(entry);
      this.#latest.set(partition, entry);
      try {
        await work(owned, () => this.#act(entry));
      } finally {
        this.#act(entry);
        entry.hasEnded = true;
      }
    };
  }

  /** Forgets the calls of a process that was killed. */
  bury(who: string): void {
    for (const entry of this.calls) if (entry.who === who) entry.hasEnded = true;
  }

  /** The partitions on which `who` works. */
  of(who: string): number[] {
    return [...this.#latest.values()]
      .filter((entry) => entry.who === who && !entry.hasEnded)
      .map(({ owned }) => owned.partition)
      .toSorted((a, b) => a - b);
  }

  /** How many partitions each of `names` works on. */
  counts(...names: readonly string[]): number[] {
    return names.map((who) => this.of(who).length);
  }

  /** An owner that is sure to hold its partition must be the latest one. */
  #act(entry: Entry): void {
    const { who, owned, hasEnded } = entry;
    const latest = this.#latest.get(owned.partition);
    if (latest === entry || hasEnded) return;
    try {
      owned.assertHeld();
      this.violations.push(`${who} and ${latest?.who} both own partition ${owned.partition}`);
    } catch {
      // It knows that it has lost the partition.
    }
  }
}
