/**
 * Following one key: its current value, then every change.
 *
 * Invariants:
 * I1 no state is skipped in silence: after a watch that ended the key is read again.
 * I2 who follows survives restarts of the backend. Only the first read can fail.
 */
import type { Bytes } from "../../base/bytes.ts";
import { fail, QuorateError } from "../../base/errors.ts";
import { requireCallOptions } from "../../contract/call-options.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import { hasMissedEvents } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { sleep } from "../../base/ports/clock.ts";
import { CallTime } from "./call-time.ts";
import type { PrimitiveObject } from "./object.ts";

const RETRY_MS = 100;
const RETRY_MS_MAX = 5_000;

export interface Change {
  /** Undefined: the key does not exist. */
  readonly kv: KeyValue | undefined;
  readonly revision: number;
}

export interface FollowOptions extends CallOptions {
  /** The revision at which the caller has read the key. It begins with the changes after that and saves a round trip. */
  readonly after?: number | undefined;
}

/** The value of `key` now and at each change, until `signal` aborts. Cost: one round trip and one watch. */
export async function* follow(
  on: PrimitiveObject,
  key: Bytes,
  { signal, timeoutMs, after }: FollowOptions = {},
): AsyncGenerator<Change, void> {
  const { keyspace, clock, closing } = on.layer;
  const isStopped = (): boolean => signal?.aborted === true;
  let retryMs = RETRY_MS;
  let from = after;
  let isFirst = after === undefined;
  while (!isStopped()) {
    try {
      if (from === undefined) {
        const { kv, revision } = await on.read(key, { signal, timeoutMs });
        yield { kv, revision };
        from = revision;
        isFirst = false;
      }
      const request = { key: on.inStore(key), startRevision: from + 1 };
      from = undefined;
      for await (const batch of keyspace.watch(request, { signal })) {
        retryMs = RETRY_MS;
        for (const { kind, kv: changed } of batch.events)
          yield { kv: kind === "put" ? changed : undefined, revision: changed.modRevision };
      }
    } catch (error) {
      if (isStopped()) return;
      if (isFirst || closing.aborted || !QuorateError.is(error)) throw error;
      if (hasMissedEvents(error.failure)) continue;
      if (error.retry === "never") throw error;
      await sleep(clock, retryMs, signal);
      retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
    }
  }
}

/** The value of `key` now and at each change, as `show` makes it. Keeps the process alive. */
export async function* changes<T>(
  on: PrimitiveObject,
  key: Bytes,
  options: CallOptions | undefined,
  show: (change: Change) => T,
): AsyncGenerator<T, void> {
  requireCallOptions(on.object, options, {});
  const following = follow(on, key, options);
  for await (const change of keepingAlive(on.layer, following)) yield show(change);
}

/** `changes`, for a loop that awaits them: the process stays alive while it waits for the next one. */
export async function* keepingAlive<T>(
  layer: Pick<CommitmentLayer, "busy">,
  changes: AsyncGenerator<T, void>,
): AsyncGenerator<T, void> {
  try {
    for (;;) {
      const done = layer.busy();
      const next = await changes.next().finally(done);
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    await changes.return();
  }
}

const LOOK_MS = 1_000;

/**
 * What `read` returns, now and when `shown` of it has changed, at most once a second, until `signal` aborts. While the backend is
 * away it looks again.
 */
export async function* summaries<T>(
  on: PrimitiveObject,
  signal: AbortSignal | undefined,
  read: () => Promise<T>,
  shown: (found: T) => string,
): AsyncGenerator<T, void> {
  const isOver = (): boolean => signal?.aborted === true;
  for (let last: string | undefined; !isOver(); await sleep(on.layer.clock, LOOK_MS, signal)) {
    const found = await read().catch((error: unknown) => {
      if (isOver() || (QuorateError.is(error) && error.retry !== "never")) return undefined;
      throw error;
    });
    if (isOver()) return;
    if (found === undefined || shown(found) === last) continue;
    last = shown(found);
    yield found;
  }
}

/** Options of a call that waits. */
export interface WaitOptions extends CallOptions {
  /** How long to wait, ms; default: for ever. Its end is a result. That of `timeoutMs`, which limits the whole call, is an error. */
  readonly waitMs?: number | undefined;
}

/**
 * Waits until `says` returns something for the value of `key`, and returns that; undefined when `waitMs` is over. `after`: as in
 * `FollowOptions`.
 * Throws ABORTED (definite) when `signal` aborts, TIMEOUT (definite) when `timeoutMs` is over, and what the first read throws.
 */
export async function until<T>(
  on: PrimitiveObject,
  key: Bytes,
  options: WaitOptions | undefined,
  says: (kv: KeyValue | undefined) => T | undefined,
  after?: number | undefined,
): Promise<T | undefined> {
  requireCallOptions(on.object, options, { waitMs: true });
  const { layer } = on;
  const { signal, timeoutMs } = options ?? {};
  const time = new CallTime(layer.clock, options ?? {}, Infinity);
  const over = new AbortController();
  const following = layer.follow([signal, layer.closing, over.signal]);
  let cancel = (): void => {};
  const endLater = (): void => {
    cancel();
    const leftMs = Math.max(0, time.waitMs);
    if (leftMs < Infinity) cancel = layer.clock.after(leftMs, () => over.abort());
  };
  const done = layer.busy();
  try {
    if (after !== undefined) endLater();
    for await (const { kv } of follow(on, key, { signal: following.signal, timeoutMs, after })) {
      const said = says(kv);
      if (said !== undefined) return said;
      if (time.waitMs <= 0) break;
      endLater();
    }
  } finally {
    done();
    cancel();
    following.stop();
  }
  if (layer.closing.aborted || signal?.aborted === true) throw whyStopped(on, signal);
  if (time.isOver)
    throw time.timeout(on.object, "what it waits for has not happened", layer.keyspace);
  return undefined;
}

/** Why a wait was stopped: the connection was closed, or `signal` aborted (ABORTED, definite). */
export function whyStopped(on: PrimitiveObject, signal: AbortSignal | undefined): unknown {
  if (on.layer.closing.aborted) return on.layer.closing.reason;
  const what = "was aborted while it waited";
  const given = { object: on.object, what, remedy: "Nothing is held." } as const;
  return fail("ABORTED", { ...given, outcome: "definite" }, signal?.reason);
}
