/** Reads the objects of one kind, and orders them: the worst first, and then the busiest. */
import { type Scan, scan } from "./client.ts";
import { type Live, useLive } from "./live.ts";
import type { AnyObject, Page } from "./messages.ts";
import { useSession } from "./session.ts";

/** The counts that a list of each kind shows. The first is its backlog. */
export const COUNTS: Readonly<Record<string, readonly string[]>> = {
  queue: ["ready", "running", "delayed", "failed", "workers"],
  outbox: ["ready", "running", "delayed", "failed", "workers"],
  saga: ["running", "waiting", "needsAttention", "workers"],
  topic: ["lag", "published"],
  lock: ["waiting"],
  rwlock: ["waiting"],
  semaphore: ["waiting"],
};

const DRAIN_MS_MIN = 10_000;
const PAGE_ITEMS = 250;
/** The pause between two scans grows with their cost. */
const PAUSE = { minMs: 3_000, perObjectMs: 75, maxMs: 60_000 };

export function countIn(object: object, field = ""): number {
  return Number((object as Readonly<Record<string, unknown>>)[field]) || 0;
}

export function backlogOf(object: AnyObject): number {
  return (
    countIn(object, COUNTS[object.kind]?.[0]) +
    ["parked", "blocked", "compensating"].reduce((sum, field) => sum + countIn(object, field), 0)
  );
}

/** Returns the longest wait as a multiple of its threshold, or 0 if it is within that. */
export function slownessOf({ wait }: Pick<AnyObject, "wait">): number {
  return wait && wait.longestMs > wait.slowMs ? wait.longestMs / wait.slowMs : 0;
}

export type Pace = Pick<AnyObject, "activity" | "wait"> & { readonly pauses?: unknown };

/**
 * Returns when a backlog will have drained. Without `etaMs`, that is the time without new work. It
 * is 0 if nothing waits, or only as much as in any busy object. During a snooze's pause, the recent pace says
 * nothing, so it is 0 too.
 */
export function drainMsOf({ activity, wait, pauses }: Pace, backlog: number): number {
  if (pauses !== undefined) return 0;
  const leastMs = (backlog / (activity?.endedPerMin ?? 0)) * 60_000;
  return wait && leastMs >= DRAIN_MS_MIN ? (activity?.etaMs ?? leastMs) : 0;
}

const CRITERIA: readonly ((object: AnyObject) => number)[] = [
  ({ trouble }) => Number(trouble !== undefined),
  slownessOf,
  (object) => countIn(object, "failed") + countIn(object, "needsAttention"),
  backlogOf,
  ({ activity }) => (activity ? 1 + activity.addedPerMin + activity.endedPerMin : 0),
];

export function byRank(a: AnyObject, b: AnyObject): number {
  return CRITERIA.reduce((order, valueOf) => order || valueOf(b) - valueOf(a), 0);
}

/** Ranks the first `wanted` objects whose names begin with `prefix`. */
export function useRanked(kind: string, wanted: number, prefix = ""): Live<Scan<AnyObject>> {
  const { client } = useSession();
  const load = async (signal: AbortSignal): Promise<Scan<AnyObject>> => {
    const read = (after?: string) =>
      client.get<Page<AnyObject>>(`/${kind}`, { prefix, after, limit: PAGE_ITEMS }, signal);
    const { items, isComplete } = await scan(read, { wanted, pages: Infinity });
    return { items: items.toSorted(byRank), isComplete };
  };
  return useLive([kind, prefix], load, {
    size: wanted,
    pauseMsOf: ({ items }) => Math.min(PAUSE.minMs + items.length * PAUSE.perObjectMs, PAUSE.maxMs),
  });
}
