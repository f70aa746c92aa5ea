/**
 * Sends inventory steps, and retries them until the reply is final. A step may have to wait for
 * overdue holds to expire, for an SQL transaction to end, or for stock to become free.
 *
 * Invariant: after an attempt with an unknown outcome, the call's errors are indefinite until the
 * backend replies again.
 */
import type { DeferredCall } from "../../../contract/sql.ts";
import { TIMEOUT_MS, type CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { sleep } from "../../../base/ports/clock.ts";
import { randomId } from "../../../base/ports/entropy.ts";
import { unwrapStep } from "../../kit/records/batch.ts";
import { CallTime } from "../../kit/object/call-time.ts";
import { waitForKey, type WaitOptions } from "../../kit/object/follow.ts";
import { joinTransaction, type TxOptions } from "../../kit/object/sql-transaction.ts";
import { waitForStaged, withObjectName, type PrimitiveObject } from "../../kit/object/object.ts";
import { deletedMeanwhile } from "../../kit/object/results.ts";
import { retryWhileWaiting } from "../../kit/object/retry-waiting.ts";
import { freeOf, holdRecord, totalsRecord, unitRecord, type Portion } from "./layout.ts";
import {
  inventorySteps,
  type ConfirmStep,
  type HoldStep,
  type Reply,
  type Shortage,
  type Step,
} from "./procedures.ts";

/**
 * How often a call that waits for stock renews its waiter record, in ms. The record expires after
 * twice this time.
 */
const RENEW_MS = 10_000;
const CLOSING_POLL_MS = 100;

/**
 * Sends an inventory operation, and repeats it while the backend asks for a retry. `attempt` sends
 * it once.
 */
export async function send<S extends Step>(
  on: PrimitiveObject,
  first: S,
  { signal, timeoutMs = TIMEOUT_MS }: CallOptions = {},
  attempt: (step: S, options: CallOptions) => Promise<Reply> = (step, options) =>
    on.step(inventorySteps, [on.prefix, step], options),
): Promise<Reply> {
  const time = new CallTime(on.layer.clock, { timeoutMs }, Infinity);
  for (let step = first; ;) {
    const reply = await attempt(step, { signal, timeoutMs: time.requestTimeoutMs });
    if (reply.is !== "again" && reply.is !== "busy") return reply;
    if (reply.is === "again") step = { ...first, since: reply.since };
    else {
      const isSettled = await waitForTransaction(on, reply.id, signal, Math.max(0, time.waitMs));
      const why = `an open SQL transaction is confirming hold ${reply.id}`;
      if (isSettled !== true) throw time.timeoutError(on.object, why, on.layer.keyspace);
    }
    if (time.hasTimedOut)
      throw time.timeoutError(on.object, "other holds had to end first", on.layer.keyspace);
  }
}

/** Returns true if the SQL transaction that confirms hold `id` may have ended within `waitMs`. */
async function waitForTransaction(
  on: PrimitiveObject,
  id: string,
  signal: AbortSignal | undefined,
  waitMs: number,
): Promise<true | undefined> {
  const { clock, closing, drained } = on.layer;
  try {
    return await waitForKey(on, on.key(`h${id}`), { signal, waitMs }, (kv) =>
      kv === undefined || holdRecord.decode(kv).state !== "confirming" ? true : undefined,
    );
  } catch (error) {
    // `close()` ends every wait for a key, but still lets an urgent call finish. So that call polls.
    if (on.priority === undefined || !closing.aborted || drained?.aborted !== false) throw error;
    await sleep(clock, Math.min(CLOSING_POLL_MS, waitMs), signal);
    return waitMs > CLOSING_POLL_MS || undefined;
  }
}

/**
 * Confirms a hold within the SQL transaction `options.tx`. The hold cannot expire while the
 * transaction is open. A commit turns the hold into a sale, and a rollback makes it an ordinary
 * hold again.
 */
export async function confirmInTransaction(
  on: PrimitiveObject,
  first: ConfirmStep,
  options: TxOptions,
): Promise<Reply> {
  const joined = await joinTransaction(on, options);
  const settle = (transaction: string, part?: Portion): DeferredCall =>
    inventorySteps.defer([on.prefix, { do: "settle", id: first.id, transaction, part }]);
  const attempt = async (step: ConfirmStep, call: CallOptions): Promise<Reply> => {
    // A committed sale may have freed the stock, and a refusal would be final.
    if (step.retake === true) await waitForStaged(on, call, on.inSql);
    const [outcome] = await joined.prepare(
      inventorySteps,
      (transaction) => [[on.prefix, { ...step, transaction }] as const],
      ([prepared], transaction) => {
        const reply = prepared !== undefined && "result" in prepared ? prepared.result : undefined;
        if (reply?.is !== "done") return undefined;
        const { quantity, units, ranks } = reply.hold;
        const onCommit = settle(transaction, { quantity, units, ranks });
        return { onCommit, onRollback: settle(transaction) };
      },
      call.signal,
    );
    return unwrapStep(outcome);
  };
  return await joined.outside((starved) => {
    const any = on.layer.anySignal([starved, options.signal]);
    return withObjectName(on, send(on, first, { signal: any.signal }, attempt)).finally(() =>
      any.stop(),
    );
  });
}

/**
 * Keeps trying to reserve stock. Gives up when `waitMs` has passed, or when the requested stock has
 * been sold.
 */
export async function holdOrWait(
  on: PrimitiveObject,
  step: HoldStep,
  options: WaitOptions,
): Promise<Reply> {
  const { signal, waitMs = 0 } = options;
  if (waitMs === 0) return await send(on, step, options);
  const { clock, keyspace } = on.layer;
  const time = new CallTime(clock, options, 0);
  // Use a new hold id for each attempt. If a reply was lost, the previous id may belong to a hold
  // that has already ended.
  const attempt = (): Promise<Reply> =>
    send(
      on,
      { ...step, id: randomId(on.layer.entropy) },
      { signal, timeoutMs: time.requestTimeoutMs },
    );
  let hasWaited = false;
  try {
    for (;;) {
      const reply = await retryWhileWaiting(on, time, signal, attempt);
      if (hasWaited && reply.is === "short" && reply.reason === "not-found")
        return { ...reply, ...deletedMeanwhile("the stock") };
      if (reply.is !== "short" || !reply.canSucceedLater || time.waitMs <= 0) return reply;
      hasWaited = true;
      await retryWhileWaiting(on, time, signal, () => waitForStock(on, step, reply, time, signal));
      if (time.hasTimedOut) throw time.timeoutError(on.object, reply.why, keyspace);
      if (time.isOver) return reply;
    }
  } finally {
    // If the delete fails, the waiter's entry expires by itself.
    if (hasWaited) on.delete(on.key(`w/${step.id}`)).catch(() => {});
  }
}

/** Waits until a retry may give a different result, or until the waiter's entry must be renewed. */
async function waitForStock(
  on: PrimitiveObject,
  { id, wanted }: HoldStep,
  { taken: [unit] }: Shortage,
  time: CallTime,
  signal: AbortSignal | undefined,
): Promise<void> {
  const hasChanged = (kv: KeyValue, part: string): boolean => {
    if (typeof wanted === "number") {
      const totals = totalsRecord.decode(kv);
      return wanted <= freeOf(totals) || wanted > totals.total - totals.sold;
    }
    const { hold, sold, withdrawn } = unitRecord.decode(kv);
    return sold === true || withdrawn === true || (part === `u${unit}` && hold === undefined);
  };
  const entry = { do: "wait", id, wanted, forMs: 2 * RENEW_MS } as const;
  await send(on, entry, { signal, timeoutMs: time.requestTimeoutMs });
  const waitMs = Math.max(0, Math.min(RENEW_MS, time.waitMs));
  const over = new AbortController();
  const any = on.layer.anySignal([signal, over.signal]);
  const changes = (typeof wanted === "number" ? [""] : wanted.map((name) => `u${name}`)).map(
    (part) =>
      waitForKey(on, on.key(part), { signal: any.signal, waitMs }, (kv) =>
        kv === undefined || hasChanged(kv, part) ? true : undefined,
      ),
  );
  await Promise.race(changes).finally(() => {
    over.abort();
    any.stop();
  });
}
