/** A metric that is read from the explanation of an object. A descriptor lists those of its kind. */
import type { Explanation, Party } from "./explanation.ts";
import { slowWaitMs } from "./slowness.ts";

/** A gauge with the labels `kind` and `name`. Several kinds may share one. */
export interface Metric<E = Explanation> {
  readonly name: string;
  readonly help: string;
  /** How to combine objects that share their labels. Default: `sum`. */
  readonly combine?: "sum" | "max" | undefined;
  /** The label that tells the values of one object apart. Default: `state`. */
  readonly label?: "group" | undefined;
  /** Returns a value, or one for each value of `label`. Undefined exports nothing. */
  read(explanation: E, nowMs: number): number | Readonly<Record<string, number>> | undefined;
}

/** Returns the seconds since `instant`, or 0 if there is none. */
export function ageSeconds(instant: Date | undefined, nowMs: number): number {
  return instant === undefined ? 0 : Math.max(0, nowMs - Number(instant)) / 1_000;
}

function longestSeconds(parties: readonly Party[]): number | undefined {
  const known = parties.flatMap(({ sinceMs }) => sinceMs ?? []);
  return known.length === 0 ? undefined : known.reduce((a, b) => Math.max(a, b)) / 1_000;
}

/** An explanation that lists only some of its parties has their numbers in these fields. */
type Counted = Explanation & { readonly holding?: number; readonly waiting?: number };

export const WORKERS: Metric<{ readonly workers: number }> = {
  name: "quorate_workers",
  help: "Workers, including the relays of an outbox.",
  read: ({ workers }) => workers,
};

export const PAUSED: Metric<{ readonly paused: boolean }> = {
  name: "quorate_paused",
  help: "Objects that are paused.",
  read: ({ paused }) => Number(paused),
};

/** The metrics of every kind. */
export const COMMON_METRICS: readonly Metric<Counted>[] = [
  { name: "quorate_objects", help: "Objects that share these labels.", read: () => 1 },
  {
    name: "quorate_objects_in_trouble",
    help: "Objects that need a person.",
    read: ({ trouble }) => Number(trouble !== undefined),
  },
  {
    name: "quorate_holders",
    help: "Holders. Absent if there are none.",
    read: ({ holders, holding = holders.length }) => (holders.length > 0 ? holding : undefined),
  },
  {
    name: "quorate_waiters",
    help: "Waiters. Absent if there are none.",
    read: ({ waiters, waiting = waiters.length }) => (waiters.length > 0 ? waiting : undefined),
  },
  {
    name: "quorate_longest_hold_seconds",
    help: "How long the oldest holder has held the object.",
    combine: "max",
    read: ({ holders }) => longestSeconds(holders),
  },
  {
    name: "quorate_longest_wait_seconds",
    help: "How long the oldest waiter, due job or event has waited.",
    combine: "max",
    read: ({ wait, waiters }) => longestSeconds(waiters) ?? (wait && wait.longestMs / 1_000),
  },
  {
    name: "quorate_slow_wait_seconds",
    help: "The longest wait that exceeds its slowMs, or 0. Absent if nothing waits.",
    combine: "max",
    read: ({ wait }) => wait && slowWaitMs(wait) / 1_000,
  },
];
