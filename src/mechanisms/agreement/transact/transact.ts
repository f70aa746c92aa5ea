/**
 * Runs a callback as a serializable transaction over the keys of `kv`. The callback runs in this
 * process and takes no locks. One conditional request commits its writes.
 *
 * Invariants:
 * - I1 At most one attempt commits. Another begins only if the last one certainly wrote nothing.
 * - I2 Only the commit can fail with an indefinite error.
 *
 * Rules: TRANSACT-1 to TRANSACT-9.
 */
import { fail, type QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { formatValue, requireCallOptions } from "../../../contract/call-options.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { CommitmentLayer, OnCommitment } from "../../../contract/layer.ts";
import { PROCEDURE_KEYS_MAX } from "../../../contract/procedure.ts";
import type { Compare, TxnRequest } from "../../../contract/requests.ts";
import { parseRetry, type RetryOptions } from "../../../contract/retry-options.ts";
import {
  attachObjectName,
  type Refused,
  requireGuarantee,
  withObjectName,
} from "../../kit/object/object.ts";
import { asDefinite, TimeLimit } from "../time-limit.ts";
import { Attempt, OBJECT, type Transaction } from "./transaction.ts";

export interface TransactOptions extends CallOptions {
  /** The time limit for all attempts together, in ms. Default: 10,000. */
  readonly timeoutMs?: number | undefined;
  /** The budget for conflicts. Default: `{ attempts: 64, minMs: 2, maxMs: 200 }`. */
  readonly retry?: RetryOptions | undefined;
  /** Commits only if all conditions are true. For example, pass a lock's `held.condition()`. */
  readonly conditions?: readonly Compare[] | undefined;
  /**
   * With `serializable`, the first attempt may read an old snapshot from a lagging server. A
   * transaction that writes nothing can then return old values. Default: `linearizable`.
   */
  readonly consistency?: "linearizable" | "serializable" | undefined;
}

/** Without `conditions`, the result is always `ok`. `value` is what the callback returned. */
export type Transacted<T> = { readonly ok: true; readonly value: T } | Refused<"condition">;

const RETRY = { attempts: 64, minMs: 2, maxMs: 200 };
/** A request has room for 128 compares on etcd. The rest is for `conditions`. */
const KEYS_MAX = PROCEDURE_KEYS_MAX;

/**
 * Calls `work` and commits its writes, all or none. If another client has changed anything that
 * `work` read, nothing is written and `work` runs again. So `work` must have no other effects.
 *
 * Guarantee: transactions are strictly serializable. Each takes effect at one instant during its
 * call. Every attempt reads a consistent snapshot, even one that is later discarded.
 *
 * Cost of an attempt: one round trip per read, and one round trip and flush if it writes.
 *
 * If `work` throws, nothing is written and its error is rethrown. Other errors:
 * - CONTENTION (definite) if every attempt had a conflict.
 * - TOO_MANY_OPERATIONS (definite) if a transaction that writes has read or written over 96 keys.
 * - TOO_LARGE (definite) if it writes more than 1.5 MiB.
 * - TIMEOUT, ABORTED, UNAVAILABLE. If the error is indefinite, the last attempt may have committed.
 */
export async function transact<T>(
  on: OnCommitment,
  work: (tx: Transaction) => T | Promise<T>,
  options: TransactOptions = {},
): Promise<Transacted<T>> {
  const layer = requireGuarantee(on.commitment, { consistency: "linearizable" }, OBJECT);
  requireArguments(work, options);
  const { conditions = [] } = options;
  return await runAttempts(layer, work, options, async (current, value, call) => {
    if (current.writes.length === 0 && conditions.length === 0) return { ok: true, value };
    const reply = layer.keyspace.call(commitRequest(current, conditions), call);
    const { succeeded, responses } = await withObjectName({ object: OBJECT }, reply);
    if (!succeeded)
      return { ok: false, reason: "condition", why: "a condition for the transaction is false" };
    const [inner] = responses;
    return inner?.kind === "txn" && inner.succeeded ? { ok: true, value } : "conflict";
  });
}

/** Commits an attempt whose callback has returned `value`. After a conflict, nothing is written. */
type Commit<T, R> = (attempt: Attempt, value: T, call: CallOptions) => Promise<R | "conflict">;

/** The loop of `transact`, for a primitive that commits the writes together with its own. */
export async function runAttempts<T, R>(
  layer: CommitmentLayer,
  work: (tx: Transaction) => T | Promise<T>,
  options: Omit<TransactOptions, "conditions">,
  commit: Commit<T, R>,
): Promise<R> {
  const { attempts, ...pauses } = parseRetry(OBJECT, RETRY, options.retry);
  const backoff = new Backoff(layer, pauses);
  return await TimeLimit.run({ layer, object: OBJECT }, options, async (limit) => {
    for (let count = 1; ; count++) {
      // After a conflict, an old snapshot would only conflict again.
      const consistency = count === 1 ? options.consistency : undefined;
      const result = await attempt(layer, work, consistency, limit, commit);
      if (result !== "conflict") return result;
      if (count === attempts) throw contention(attempts);
      limit.waitingFor = `a retry after ${count} conflicts`;
      await backoff.pause(limit.signal);
      if (limit.signal.aborted) throw limit.signal.reason;
    }
  });
}

async function attempt<T, R>(
  layer: CommitmentLayer,
  work: (tx: Transaction) => T | Promise<T>,
  consistency: TransactOptions["consistency"],
  limit: TimeLimit,
  commit: Commit<T, R>,
): Promise<R | "conflict"> {
  const current = new Attempt(layer, async (request) => {
    try {
      return await layer.keyspace.call({ ...request, consistency }, limit.call);
    } catch (error) {
      throw asDefinite(attachObjectName({ object: OBJECT }, error));
    }
  });
  let value: T;
  try {
    limit.waitingFor = "its callback or a read";
    value = await limit.race(() => work(current.transaction));
  } catch (error) {
    if (current.hasLostSnapshot) return "conflict";
    throw error;
  } finally {
    current.end();
  }
  // The callback may have caught the error of that read.
  return current.hasLostSnapshot ? "conflict" : await commit(current, value, limit.call);
}

/** Nests two transactions, so that the response tells a false condition from a conflict. */
function commitRequest(current: Attempt, conditions: readonly Compare[]): TxnRequest {
  const { compares, writes } = changesOf(current);
  const inner = { kind: "txn", compare: compares, success: writes, failure: [] } as const;
  return { kind: "txn", compare: conditions, success: [inner], failure: [] };
}

/** Returns what an attempt must commit. Throws TOO_MANY_OPERATIONS if that is too much. */
export function changesOf({ compares, writes }: Attempt): Pick<Attempt, "compares" | "writes"> {
  if (Math.max(compares.length, writes.length) > KEYS_MAX)
    throw fail("TOO_MANY_OPERATIONS", {
      object: OBJECT,
      what: `read ${compares.length} keys and ranges and wrote ${writes.length} keys, but the limit for each is ${KEYS_MAX}`,
      remedy: "Split the transaction, or keep what changes together in one value.",
    });
  return { compares, writes };
}

function requireArguments(work: unknown, options: TransactOptions): void {
  requireCallOptions(OBJECT, options, { retry: true, conditions: true, consistency: true });
  const { conditions = [], consistency = "linearizable" } = options;
  const invalid = (what: string, given: unknown, remedy: string): Error =>
    fail("INVALID", { object: OBJECT, what: `${what} is ${formatValue(given)}`, remedy });
  if (typeof work !== "function")
    throw invalid("its callback", work, "Give a function, such as async (tx) => { … }.");
  if (!Array.isArray(conditions))
    throw invalid("conditions", conditions, "Give an array, such as [held.condition()].");
  if (!["linearizable", "serializable"].includes(consistency))
    throw invalid("consistency", consistency, "Use linearizable or serializable.");
}

function contention(attempts: number): QuorateError {
  return fail("CONTENTION", {
    object: OBJECT,
    what: `had a conflict in each of its ${attempts} attempts, and wrote nothing`,
    remedy: "Read fewer keys, raise retry.attempts, or take a lock around the transaction.",
  });
}
