/**
 * Keeps the data of a view current.
 *
 * Invariants:
 * - I1 A hidden tab sends no requests.
 * - I2 A slow request is repeated less often, so that the console never adds much to an overload.
 * - I3 After an error, the last data stays, and the view says that it is old.
 * - I4 A view polls, and holds no stream. Over HTTP/1.1, all windows share six connections.
 */
import { useEffect, useRef, useState, useSyncExternalStore } from "react";
import { news, Problem } from "./client.ts";

const EVERY_MS = 3_000;
const GAP_MS_MIN = 200;
/** The pause after a request is at least this many times as long as the request. */
const REST_FACTOR = 5;

export interface Live<T> {
  readonly data?: T | undefined;
  readonly problem?: Problem | undefined;
}

interface Options<T> {
  readonly everyMs?: number;
  /** Replaces `everyMs` after a load that has succeeded. */
  readonly pauseMsOf?: (data: T) => number;
  /** When this changes, the data loads again. Unlike with a new key, the old data stays meanwhile. */
  readonly size?: number;
}

/** Calls `load` now, periodically and after each action. Starts afresh when `key` changes. */
export function useLive<T>(
  key: readonly unknown[],
  load: (signal: AbortSignal) => Promise<T>,
  { everyMs = EVERY_MS, pauseMsOf, size }: Options<T> = {},
): Live<T> {
  const id = JSON.stringify(key);
  const [live, setLive] = useState<Live<T> & { readonly id?: string }>({});
  const latest = useRef(load);
  latest.current = load;
  const isHidden = useSyncExternalStore(onVisibility, () => document.hidden);
  useEffect(() => {
    if (isHidden) return undefined;
    const stop = new AbortController();
    const { signal } = stop;
    let dueMs = 0;
    let restedMs = 0;
    // Only the person's own action cuts the rest after a slow request short.
    news.addEventListener("changed", () => void (dueMs = restedMs = 0), { signal });
    void repeat(signal, async () => {
      const beganMs = performance.now();
      if (beganMs < Math.max(dueMs, restedMs)) return;
      dueMs = restedMs = Infinity;
      const loaded = await latest.current(signal).then(
        (data): Live<T> => ({ data }),
        (error: unknown): Live<T> => ({ problem: Problem.of(error) }),
      );
      if (signal.aborted) return;
      setLive((old) => ({ id, data: old.id === id ? old.data : undefined, ...loaded }));
      const pauseMs = loaded.problem
        ? Math.min(everyMs, EVERY_MS)
        : (pauseMsOf?.(loaded.data as T) ?? everyMs);
      const nowMs = performance.now();
      dueMs = Math.min(dueMs, nowMs + pauseMs);
      restedMs = Math.min(restedMs, nowMs + REST_FACTOR * (nowMs - beganMs));
    });
    return () => stop.abort();
  }, [id, size, isHidden]);
  return live.id === id ? live : {};
}

async function repeat(signal: AbortSignal, work: () => Promise<void>) {
  while (!signal.aborted) {
    await work();
    await new Promise((resolve) => setTimeout(resolve, GAP_MS_MIN));
  }
}

function onVisibility(changed: () => void): () => void {
  document.addEventListener("visibilitychange", changed);
  return () => document.removeEventListener("visibilitychange", changed);
}
