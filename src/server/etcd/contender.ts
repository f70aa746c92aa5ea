/**
 * The queue of contenders behind etcd's locks and elections. Each lease has one key under a common
 * prefix, and the oldest key wins.
 *
 * Invariants:
 * - I1 A contender wins only if its key was the oldest under the prefix at some revision.
 * - I2 A wait ends if the call ends or the contender's own key is deleted. In etcd, a contender
 *   keeps waiting after its key is deleted.
 *
 * Source: etcd `client/v3/concurrency/{mutex,election,key}.go`.
 */
import type { Bytes } from "../../base/bytes.ts";
import { QuorateError } from "../../base/errors.ts";
import { hasMissedEvents } from "../../contract/keyspace.ts";
import type { Compare, KeyValue, TxnOperation } from "../../contract/requests.ts";
import type { WatchHandle } from "../../contract/watch-stream.ts";
import { statusOf } from "../grpc/etcd-statuses.ts";
import { GRPC, RpcStatus } from "../grpc/status.ts";
import type { Call } from "../grpc/method.ts";
import type { EtcdContext } from "./context.ts";

/** If a caller passes no lease, the server grants a lease with this TTL and never renews it. */
const SESSION_TTL_MS = 60_000;

export interface Contender {
  readonly prefix: Bytes;
  readonly key: Bytes;
  readonly lease: bigint;
  /** The revision at which the contender's key was created. */
  readonly created: number;
}

/** Returns the key prefix of the lock or election `name`. */
export function prefixOf(name: Bytes): Bytes {
  return `${name}/` as Bytes;
}

function prefixRange(prefix: Bytes): { readonly key: Bytes; readonly end: Bytes } {
  return { key: prefix, end: `${prefix.slice(0, -1)}0` as Bytes };
}

/**
 * Returns a transaction condition that holds if `key` was created at revision `created`. If
 * `created` is 0, the key must not exist.
 */
export function createdAt(key: Bytes, created: number): Compare {
  return { key, result: "equal", target: { kind: "create", value: created } };
}

interface Joined {
  readonly contender: Contender;
  /** The store's revision when the contender joined. */
  readonly revision: number;
  /** The contender's existing key, if a contender with the same lease was already queued. */
  readonly before: KeyValue | undefined;
}

/**
 * Queues a contender for the lease `given`, or returns the existing contender. If `given` is 0,
 * grants a new lease.
 */
export async function join(
  context: EtcdContext,
  prefix: Bytes,
  given: bigint,
  value: Bytes,
): Promise<Joined> {
  const lease = given === 0n ? await grant(context) : given;
  const key = `${prefix}${lease.toString(16)}` as Bytes;
  const { revision, succeeded, responses } = await context.submit({
    kind: "txn",
    compare: [createdAt(key, 0)],
    success: [{ kind: "put", key, value, lease }],
    failure: [{ kind: "range", key }],
  });
  const found = responses[0]?.kind === "range" ? responses[0].kvs[0] : undefined;
  const created = succeeded || found === undefined ? revision : found.createRevision;
  return { contender: { prefix, key, lease, created }, revision, before: found };
}

async function grant(context: EtcdContext): Promise<bigint> {
  return (await context.submit({ kind: "leaseGrant", id: 0n, ttlMs: SESSION_TTL_MS })).id;
}

/**
 * Waits until the contender is first in the queue, and returns the store's revision at that point.
 * Returns undefined if the contender's key was deleted.
 */
export async function waitInQueue(
  context: EtcdContext,
  { prefix, key, created }: Contender,
  signal: AbortSignal,
): Promise<number | undefined> {
  for (;;) {
    if (signal.aborted) throw abortStatus(signal);
    const { revision, responses } = await context.submit({
      kind: "txn",
      compare: [],
      success: [{ kind: "range", key, keysOnly: true }, newestBefore(prefix, created)],
      failure: [],
    });
    const [own, ahead] = responses.map((each) => (each.kind === "range" ? each.kvs[0] : undefined));
    if (own?.createRevision !== created) return undefined;
    if (ahead === undefined) return revision;
    await waitForDelete(context, [ahead.key, key], revision + 1, signal);
  }
}

function newestBefore(prefix: Bytes, created: number): TxnOperation {
  return {
    kind: "range",
    ...prefixRange(prefix),
    maxCreateRevision: created - 1,
    sort: { target: "create", order: "descend" },
    limit: 1,
    keysOnly: true,
  };
}

/** Returns the oldest contender's key and the store's revision. */
export async function findOldest(
  context: EtcdContext,
  prefix: Bytes,
): Promise<{ readonly kv: KeyValue | undefined; readonly revision: number }> {
  const { kvs, revision } = await context.submit({
    kind: "range",
    ...prefixRange(prefix),
    sort: { target: "create", order: "ascend" },
    limit: 1,
  });
  return { kv: kvs[0], revision };
}

/**
 * Waits for the first put under `prefix` at or after revision `from`. Returns undefined if the call
 * ends first.
 */
export async function waitForPut(
  context: EtcdContext,
  prefix: Bytes,
  from: number,
  signal: AbortSignal,
): Promise<KeyValue | undefined> {
  const range = { ...prefixRange(prefix), startRevision: from, without: "delete" } as const;
  for await (const { events } of context.watch(range, signal)) {
    const [first] = events;
    if (first !== undefined) return first.kv;
  }
  return undefined;
}

/** Deletes the contender's key, unless the key has been recreated since. */
export async function leave(context: EtcdContext, contender: Contender): Promise<number> {
  const { key, created } = contender;
  const { revision } = await context.submit({
    kind: "txn",
    compare: [createdAt(key, created)],
    success: [{ kind: "deleteRange", key }],
    failure: [],
  });
  return revision;
}

/** Tries to remove `contender` from the queue, then throws `error`. */
export async function leaveAndThrow(
  context: EtcdContext,
  contender: Contender,
  error: unknown,
): Promise<never> {
  await leave(context, contender).catch(() => {});
  throw error;
}

/**
 * Resolves when one of `keys` is deleted at or after revision `from`, or when a watch misses
 * events.
 */
function waitForDelete(
  context: EtcdContext,
  keys: readonly Bytes[],
  from: number,
  signal: AbortSignal,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const handles: WatchHandle[] = [];
    const stop = (): void => {
      for (const handle of handles) handle.cancel();
      signal.removeEventListener("abort", aborted);
    };
    const done = (): void => {
      stop();
      resolve();
    };
    const aborted = (): void => {
      stop();
      reject(abortStatus(signal));
    };
    for (const key of keys) {
      const handle = context.driver.watch(
        { key, startRevision: from, without: "put" },
        {
          started: () => {},
          batch: ({ events }) => {
            if (events.length > 0) done();
            return true;
          },
          ended: (reason) => {
            if (hasMissedEvents(reason)) return done();
            stop();
            reject(new QuorateError(reason));
          },
        },
      );
      handles.push(handle);
    }
    signal.addEventListener("abort", aborted, { once: true });
    // The call may have been aborted while the queue was being read.
    if (signal.aborted) aborted();
  });
}

/**
 * Status codes that pass through unchanged, because clients use them to decide whether to retry.
 */
const PRESERVED_CODES: ReadonlySet<number> = new Set([GRPC.cancelled, GRPC.unavailable]);

/**
 * Wraps `run` so that most errors get the code UNKNOWN. etcd's lock and election services do the
 * same, because they use an internal client.
 */
export function withClientErrors<Q, S>(
  run: (request: Q, call: Call) => Promise<S>,
): (request: Q, call: Call) => Promise<S> {
  return async (request, call) => {
    try {
      return await run(request, call);
    } catch (error) {
      const { code, message } = statusOf(error);
      throw new RpcStatus(PRESERVED_CODES.has(code) ? code : GRPC.unknown, message);
    }
  };
}

/** Returns the status of a call that was aborted while waiting. */
function abortStatus({ reason }: AbortSignal): RpcStatus {
  return reason instanceof RpcStatus ? reason : new RpcStatus(GRPC.cancelled, "context canceled");
}
