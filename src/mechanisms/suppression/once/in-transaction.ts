/**
 * Idempotency keys inside a user's SQL transaction. The transaction locks the key, and stages the
 * write of its record. The record is then the same as that of a call without `tx`.
 *
 * Invariants:
 * - I1 The record of a key and the writes of the work commit atomically.
 * - I2 If the work throws, the transaction cannot commit.
 * - I3 The call needs another connection only if the work awaits `effectKey`.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { fail, QuorateError } from "../../../base/errors.ts";
import { Backoff } from "../../../base/ports/backoff.ts";
import { JSON_REMEDY, toJsonData } from "../../../contract/json-data.ts";
import type { JoinedTransaction, StagedWrite } from "../../../contract/sql.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { callWork, type OnceAttempt, WorkSignal } from "./attempt.ts";
import { answerOf, type Answered, refuseInFlight, type Wanted } from "./begin.ts";
import { keysOf, POLL_PAUSES, type Seen, seenIn } from "./beside-transactions.ts";
import * as layout from "./layout.ts";
import { onceSteps } from "./procedures.ts";
import { lazyKey, recordUse } from "./uses.ts";

/** No record has this value. */
const NO_MATCH = "" as Bytes;
/** The `keep` of a staged record, which must not expire. `keepMs` starts once it is stored. */
const UNTIL_STORED = Number.MAX_SAFE_INTEGER;

/** Cost: three statements, or one for a duplicate. Awaiting `effectKey` adds a write and a statement. */
export async function runInTransaction(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  wanted: Wanted,
  work: (once: OnceAttempt<PromiseLike<string>>) => unknown,
): Promise<Answered | { readonly ok: true; readonly value: unknown; readonly duplicate: false }> {
  const seen = await lockKey(on, joined, wanted);
  if ("ok" in seen) return seen;
  const { clock, sha256 } = on.layer;
  const { key, claim, print, keepMs } = wanted.step;
  // The signal cannot interrupt the statement that waits for another transaction.
  const interruption = wanted.wait.interruption();
  if (interruption !== undefined) {
    await joined.finish(key, undefined);
    throw interruption;
  }
  joined.requireNoRollback();
  const { salt, counter } = seen.state ?? seen;
  const attempt = (seen.state?.attempt ?? 0) + 1;
  const unstorable = (problem: string, remedy: string): QuorateError => {
    const what = `the work for ${wanted.name} ran, but its ${problem}`;
    const about = { object: on.object, what, remedy: `Roll the transaction back. ${remedy}` };
    return fail("INVALID", { ...about, outcome: "indefinite" });
  };
  const beganAt = clock.monotonicMs();
  let isForgotten = false;
  let isFirstUse = false;
  let isRunning = true;
  const signal = new WorkSignal(on, () => {});
  const given: OnceAttempt<PromiseLike<string>> = {
    effectKey: lazyKey(on, async () => {
      const use = { beganAt: seen.now, key, claim, counter: counter ?? 0, keepMs };
      const isFirst = await recordUse(on, joined, { do: "use", ...use }, wanted.wait.call().signal);
      if (!isRunning) throw on.invalid("the work has ended", "Await effectKey inside the work.");
      // This throws if the transaction has ended. Another call may then have missed the use.
      await joined.read([key], true);
      isFirstUse = isFirst;
      return layout.effectKeyOf(key, { salt, counter }, sha256);
    }),
    attempt,
    signal: signal.get(),
    forget: () => void (isForgotten = true),
  };
  let hasReturned = false;
  try {
    const copy = toJsonData(await callWork(on, key, signal, () => work(given)), "result");
    hasReturned = true;
    if ("problem" in copy) throw unstorable(copy.problem, JSON_REMEDY);
    const until = Math.ceil(seen.now + clock.monotonicMs() - beganAt);
    const ended = { print, claim, salt, counter, attempt, until, keep: UNTIL_STORED, keepMs };
    // `forget` changes the `effectKey` only if this attempt has read it and no earlier one may have.
    let write: StagedWrite | undefined;
    if (!isForgotten) write = store(key, { ...ended, done: true, result: copy.value });
    else if (attempt > 1)
      write = store(key, {
        ...seen.state,
        ...ended,
        error: undefined,
        until: seen.now,
        rerun: true,
      });
    else if (isFirstUse) write = raiseCounter(key, ended);
    await joined.finish(key, write);
    return { ok: true, value: copy.value, duplicate: false };
  } catch (error) {
    // A caller that catches the error must not commit half of the work.
    await joined.abort();
    if (hasReturned && QuorateError.is(error, "TOO_LARGE"))
      throw unstorable("result is too large", "Return less data.");
    throw hasReturned ? asIndefinite(error) : error;
  } finally {
    isRunning = false;
    signal.end();
  }
}

/** Locks a key whose work may run. Otherwise returns the result of the call. */
async function lockKey(
  on: PrimitiveObject,
  joined: JoinedTransaction,
  { name, step, wait }: Wanted,
): Promise<Seen | Answered> {
  const { clock, closing } = on.layer;
  const { key } = step;
  const leftMs = (): number => Math.max(0, wait.until - clock.monotonicMs());
  const backoff = new Backoff(on.layer, POLL_PAUSES);
  for (; ; await backoff.pause(closing)) {
    if (closing.aborted) throw closing.reason;
    const error = wait.interruption();
    if (error !== undefined) throw error;
    let values = await joined.read(keysOf(key));
    // Only `lock` shows a staged write. A call that will not run the work must not keep that lock.
    for (let isCurrent = false; ; isCurrent = true) {
      const seen = seenIn(on, key, values);
      const obstacle = obstacleIn(seen, step);
      if (obstacle?.is === "running" && leftMs() > 0) break;
      // A result is final, so duplicates need not wait for each other's transactions.
      if (obstacle !== undefined && (isCurrent || seen.state?.done === true))
        return answerOf(on, name, obstacle);
      const expected = obstacle === undefined ? values.values[0] : NO_MATCH;
      const locked = await joined.lock(keysOf(key), leftMs(), expected);
      if (locked === undefined) return refuseInFlight(name);
      if (locked.values[0] === expected) return seenIn(on, key, locked);
      values = locked;
    }
  }
}

/** For a transaction, a key that a late step has reserved is still running. */
function obstacleIn({ state, now }: Seen, step: Wanted["step"]): layout.Obstacle | undefined {
  const held = state && { ...state, until: Math.max(state.until, state.reservedUntil ?? 0) };
  return layout.obstacleIn(held, step, now);
}

function store(key: Bytes, state: layout.OnceState): StagedWrite {
  const call = onceSteps.defer({ do: "store", key, claim: state.claim, state });
  return { key, value: layout.onceState.encode(state), call };
}

function raiseCounter(key: Bytes, state: layout.OnceState): StagedWrite {
  const { claim, salt, counter, keepMs } = state;
  const left = { ...layout.afterForget(state, 0), keep: UNTIL_STORED };
  const call = onceSteps.defer({ do: "raise", key, claim, salt, counter, keepMs });
  return {
    key: layout.keyIn(layout.COUNTERS, key),
    value: layout.counterRecord.encode(left),
    call,
  };
}
