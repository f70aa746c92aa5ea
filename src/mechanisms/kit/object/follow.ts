/**
 * Follows a key or a range: reads its current state, then watches for changes.
 *
 * Invariants:
 * - I1 If the watch ends, the state is read again, so the latest state is never missed.
 * - I2 Following continues across backend restarts. A retryable error is thrown only by the first
 *   read.
 * - I3 If the backend returns with a lower revision, as after a restore, the state is read again.
 */
import { after, type Bytes } from "../../../base/bytes.ts";
import { QuorateError } from "../../../base/errors.ts";
import { requireCallOptions } from "../../../contract/call-options.ts";
import {
  hasMissedEvents,
  type CallOptions,
  type WatchBatch,
  type WatchEvent,
  type WatchOptions,
  type WatchRequest,
} from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { Backoff, retry } from "../../../base/ports/backoff.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { CallTime } from "./call-time.ts";
import { prefixEnd } from "../values/name.ts";
import { attachObjectName, type PrimitiveObject } from "./object.ts";
import { readPages } from "./pages.ts";
import { interruptionError, isTemporary, retryWhileWaiting } from "./retry-waiting.ts";

export interface Change {
  /** Undefined if the key does not exist. */
  readonly kv: KeyValue | undefined;
  readonly revision: number;
  /** True if the key was read rather than watched, so earlier changes may have been missed. */
  readonly isRead?: true | undefined;
}

export interface FollowOptions extends CallOptions {
  /**
   * The revision at which the caller has already read the key. If set, `follow` skips the initial
   * read and yields only later changes.
   */
  readonly after?: number | undefined;
}

/** What `followRange` yields: all keys of the range, or the events of one or more commits. */
export type RangeUpdate = Update<Current>;

interface Current {
  readonly revision: number;
  readonly kvs: readonly KeyValue[];
}

type Update<S> =
  | ({ readonly kind: "current" } & S)
  | { readonly kind: "changes"; readonly revision: number; readonly events: readonly WatchEvent[] };

/**
 * Yields the current value of `key` and then each change, until `signal` aborts. Cost: one round
 * trip and one watch.
 */
export async function* follow(
  on: PrimitiveObject,
  key: Bytes,
  options: FollowOptions = {},
): AsyncGenerator<Change, void> {
  const { signal, timeoutMs } = options;
  const read = async (): Promise<Current> => {
    const { kv, revision } = await on.read(key, { signal, timeoutMs });
    return { kvs: kv === undefined ? [] : [kv], revision };
  };
  for await (const update of readAndWatch(on, read, { key: on.withNamespace(key) }, options))
    if (update.kind === "current")
      yield { kv: update.kvs[0], revision: update.revision, isRead: true };
    else
      for (const { kind, kv } of update.events)
        yield { kv: kind === "put" ? kv : undefined, revision: kv.modRevision };
}

/**
 * Yields the object's keys that start with `part`, and then their changes, until `signal` aborts.
 * After an outage or a compaction it yields `current` again, which replaces all earlier updates.
 * Keys include the namespace. Cost: one round trip per 1,000 keys, and one watch.
 */
export function followRange(
  on: PrimitiveObject,
  part: string,
  { signal, timeoutMs, prevKv }: CallOptions & Pick<WatchRequest, "prevKv"> = {},
): AsyncGenerator<RangeUpdate, void> {
  const read = async (): Promise<Current> => {
    const current = { kvs: [] as KeyValue[], revision: 0 };
    for await (const { kvs, revision } of readPages(on, part, { signal, timeoutMs })) {
      current.kvs.push(...kvs);
      current.revision = revision;
    }
    return current;
  };
  const prefix = on.withNamespace(on.key(part));
  return readAndWatch(on, read, { key: after(prefix), end: prefixEnd(prefix), prevKv }, { signal });
}

/**
 * Like `followRange`, for a state that `read` builds. `range` includes the namespace. `read` returns
 * the revision of its state, and the watch continues from there.
 */
export async function* readAndWatch<S extends { readonly revision: number }>(
  on: PrimitiveObject,
  read: () => Promise<S>,
  range: WatchRequest,
  { signal, after: known, onHint }: FollowOptions & WatchOptions,
): AsyncGenerator<Update<S>, void> {
  const { closing } = on.layer;
  const isStopped = (): boolean => signal?.aborted === true;
  const backoff = new Backoff(on.layer);
  let from = known;
  let isFirst = known === undefined;
  while (!isStopped()) {
    try {
      if (from === undefined) {
        const current = await read();
        yield { kind: "current", ...current };
        from = current.revision;
        isFirst = false;
      }
      const request = { ...range, startRevision: from + 1 };
      from = undefined;
      for await (const { events, revision } of watchUntilRewound(on, request, { signal, onHint })) {
        backoff.reset();
        if (events.length > 0) yield { kind: "changes", revision, events };
      }
    } catch (error) {
      if (isStopped()) return;
      if (closing.aborted || !QuorateError.is(error)) throw error;
      if (hasMissedEvents(error.failure)) continue;
      if (isFirst || !isTemporary(error)) throw attachObjectName(on, error);
      await backoff.pause(signal);
    }
  }
}

/** Ends the watch if the backend's revision goes back (I3). It would otherwise miss changes. */
async function* watchUntilRewound(
  { layer }: PrimitiveObject,
  request: WatchRequest & { readonly startRevision: number },
  { signal: given, onHint }: WatchOptions,
): AsyncGenerator<WatchBatch, void> {
  const rewound = new AbortController();
  const { signal, stop } = layer.anySignal([given, rewound.signal]);
  let [seen, wasAway] = [request.startRevision - 1, false];
  const check = async (known: number): Promise<void> => {
    const read = { kind: "range", key: request.key, countOnly: true } as const;
    if ((await layer.keyspace.call(read, { signal })).revision < known) rewound.abort();
  };
  const stopObserving = layer.keyspace.observe((state) => {
    // A failed read usually means another disconnect. The next reconnect repeats the check.
    if (state === "connected" && wasAway) check(seen).catch(() => {});
    wasAway = state !== "connected";
  });
  try {
    for await (const batch of layer.keyspace.watch(request, { signal, onHint })) {
      seen = Math.max(seen, batch.revision);
      yield batch;
    }
  } catch (error) {
    if (!rewound.signal.aborted) throw error;
  } finally {
    stopObserving();
    stop();
  }
}

/** Like `follow`, but maps each change with `transform` and keeps the process alive. */
export async function* watchKey<T>(
  on: PrimitiveObject,
  key: Bytes,
  options: CallOptions | undefined,
  transform: (change: Change) => T,
): AsyncGenerator<T, void> {
  requireCallOptions(on.object, options, {});
  const following = follow(on, key, options);
  for await (const change of keepingAlive(on.layer, following)) yield transform(change);
}

/** Yields the items of `changes`, and keeps the process alive while waiting for the next item. */
export async function* keepingAlive<T>(
  layer: Pick<CommitmentLayer, "keepProcessAlive">,
  changes: AsyncGenerator<T, void>,
): AsyncGenerator<T, void> {
  try {
    for (;;) {
      const done = layer.keepProcessAlive();
      const next = await changes.next().finally(done);
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    await changes.return();
  }
}

const POLL_MS = 1_000;
/** A failed poll is not repeated sooner than a successful one. */
const POLL_BACKOFF = { minMs: 2 * POLL_MS, maxMs: 4 * POLL_MS };

/**
 * Polls `read` once a second until `signal` aborts. Yields the first value, and then each value
 * whose `fingerprint` has changed. Throws any error of the first read. After that read, polling
 * continues after retryable errors.
 */
export async function* pollChanges<T>(
  on: PrimitiveObject,
  signal: AbortSignal | undefined,
  read: () => Promise<T>,
  fingerprint: (found: T) => string,
): AsyncGenerator<T, void> {
  const isAborted = (): boolean => signal?.aborted === true;
  const { clock, closing } = on.layer;
  const pause = async (): Promise<void> => {
    const stopping = on.layer.anySignal([signal, closing]);
    await sleep(clock, POLL_MS, stopping.signal);
    stopping.stop();
    if (closing.aborted && !isAborted()) throw closing.reason;
  };
  for (let last: string | undefined; !isAborted(); await pause()) {
    const canRetry = (error: unknown): boolean => last !== undefined && isTemporary(error);
    const found = await retry(on.layer, read, { canRetry, signal, ...POLL_BACKOFF }).catch(
      (error: unknown) => {
        if (!isAborted()) throw error;
      },
    );
    if (isAborted()) return;
    if (found === undefined || fingerprint(found) === last) continue;
    last = fingerprint(found);
    yield found;
  }
}

/** Returns a signal that aborts with `signal`, or after `waitMs`. Call `stop` after the wait. */
export function limitWait(
  layer: Pick<CommitmentLayer, "anySignal" | "clock">,
  signal: AbortSignal | undefined,
  waitMs: number,
): { readonly signal: AbortSignal; readonly stop: () => void } {
  const elapsed = new AbortController();
  const cancel = waitMs < Infinity ? layer.clock.after(waitMs, () => elapsed.abort()) : undefined;
  const any = layer.anySignal([signal, elapsed.signal]);
  const stop = (): void => {
    cancel?.();
    any.stop();
  };
  return { signal: any.signal, stop };
}

/** Options of a call that waits. */
export interface WaitOptions extends CallOptions {
  /**
   * How long to wait, in ms. Default: no limit. When `waitMs` elapses, the call returns a result.
   * When `timeoutMs` elapses, the call throws, except in a rate limit.
   */
  readonly waitMs?: number | undefined;
}

/**
 * Follows `key` until `check` returns a value, and returns that value. Returns undefined when
 * `waitMs` elapses. For `afterRevision`, see `after` in `FollowOptions`.
 *
 * Throws ABORTED (definite) when `signal` aborts, and TIMEOUT (definite) when `timeoutMs` elapses.
 * If no read has succeeded when `waitMs` elapses, throws the error of the last read.
 */
export async function waitForKey<T>(
  on: PrimitiveObject,
  key: Bytes,
  options: WaitOptions | undefined,
  check: (kv: KeyValue | undefined) => T | undefined,
  afterRevision?: number | undefined,
): Promise<T | undefined> {
  requireCallOptions(on.object, options, { waitMs: true });
  const { layer } = on;
  const { signal } = options ?? {};
  const time = new CallTime(layer.clock, options ?? {}, Infinity);
  const waitElapsed = new AbortController();
  const following = layer.anySignal([signal, layer.closing, waitElapsed.signal]);
  let cancel = (): void => {};
  const restartTimer = (): void => {
    cancel();
    const leftMs = Math.max(0, time.waitMs);
    if (leftMs < Infinity) cancel = layer.clock.after(leftMs, () => waitElapsed.abort());
  };
  const attempt = async (): Promise<T | undefined> => {
    const timeoutMs = options?.timeoutMs === undefined ? undefined : time.requestTimeoutMs;
    const call = { signal: following.signal, timeoutMs, after: afterRevision };
    for await (const { kv } of follow(on, key, call)) {
      const result = check(kv);
      if (result !== undefined || time.waitMs <= 0) return result;
      restartTimer();
    }
    return undefined;
  };
  const done = layer.keepProcessAlive();
  try {
    if (afterRevision !== undefined) restartTimer();
    const result = await retryWhileWaiting(on, time, signal, attempt);
    if (result !== undefined) return result;
  } finally {
    done();
    cancel();
    following.stop();
  }
  if (layer.closing.aborted || signal?.aborted === true) throw interruptionError(on, signal);
  if (time.hasTimedOut)
    throw time.timeoutError(on.object, "the awaited change has not happened", layer.keyspace);
  return undefined;
}
