/**
 * Sends calls in the order in which they were made, however long their schemas take.
 *
 * Invariants:
 * - I1 A call with `tx` waits only for the calls of its transaction. Any other call waits only for
 *   those of its object and connection.
 * - I2 A schema that hangs holds up later calls only until its own call times out.
 * - I3 A call with `tx` throws only after the concurrent calls have sent their statements.
 *   Otherwise those statements could run after the rollback, and commit outside the transaction.
 */
import { fail } from "../../../base/errors.ts";
import { onAbort } from "../../../base/ports/on-abort.ts";
import { type CallOptions, TIMEOUT_MS } from "../../../contract/keyspace.ts";
import type { JoinedTransaction } from "../../../contract/sql.ts";
import type { PrimitiveObject } from "./object.ts";
import { joinAndWait, type TxOptions } from "./sql-transaction.ts";

export interface OrderedCall<P, R> {
  readonly hasSchema: boolean;
  /** Runs at once. */
  readonly prepare: () => P | Promise<P>;
  /** The next call is sent once this calls `onSent`, or has ended. `left` has the remaining time. */
  readonly send: (
    prepared: P,
    onSent: () => void,
    left: CallOptions,
    joining?: Promise<JoinedTransaction>,
  ) => Promise<R>;
}

/** The calls of a connection or a transaction, by object. Each promise resolves once its calls are sent. */
class Unsent extends Map<string, Promise<void>> {}

const UNSENT_IN_TX = new WeakMap<object, Unsent>();

function unsentIn(tx: object): Unsent {
  const unsent = UNSENT_IN_TX.get(tx) ?? new Unsent();
  UNSENT_IN_TX.set(tx, unsent);
  return unsent;
}

export async function inCallOrder<P, R>(
  on: PrimitiveObject,
  options: TxOptions,
  { hasSchema, prepare, send }: OrderedCall<P, R>,
): Promise<R> {
  const { tx, signal, timeoutMs } = options;
  const { keyspace, state } = on.layer;
  const isInTx = tx !== undefined;
  const unsent = isInTx ? unsentIn(Object(tx)) : state.of(Unsent);
  const name = isInTx ? "" : on.withNamespace(on.prefix);
  const before = unsent.get(name);
  let onSent = (): void => {};
  if (!isInTx && (keyspace.spansRequests === true || (!hasSchema && before === undefined)))
    return await send(await prepare(), onSent, { signal, timeoutMs });
  const own = Promise.all([before, new Promise<void>((sent) => (onSent = sent))]).then(() => {
    if (unsent.get(name) === own) unsent.delete(name);
  });
  unsent.set(name, own);
  try {
    const prepared = prepare();
    const ready = isInTx
      ? withinLimits(on, [prepared], {}).finally(() => before)
      : withinLimits(on, [prepared, before], { signal, timeoutMs });
    const joining = isInTx ? joinAndWait(on, options, ready) : undefined;
    // If an argument is invalid, `ready` throws first and nobody awaits `joining`.
    joining?.catch(() => {});
    const left = await ready;
    return await send(await prepared, onSent, left, joining).finally(onSent);
  } catch (error) {
    // Yield first, so that `unsent` includes the later calls of this tick (I3).
    await Promise.resolve().then(onSent);
    if (isInTx) await unsent.get(name);
    throw error;
  }
}

/**
 * Waits for all of `work`. Returns the limits, with the waiting time subtracted from a given timeout.
 * `why` names the wait in the message of a timeout.
 */
export async function withinLimits(
  { object, layer: { clock } }: Pick<PrimitiveObject, "layer" | "object">,
  work: readonly unknown[],
  { signal, timeoutMs: given }: CallOptions,
  why = "for the schema of this or an earlier payload",
): Promise<CallOptions> {
  const timeoutMs = given ?? TIMEOUT_MS;
  const endsAt = clock.monotonicMs() + timeoutMs;
  const stops: (() => void)[] = [];
  await new Promise((resolve, reject) => {
    const giveUp = (code: "ABORTED" | "TIMEOUT", what: string): void =>
      reject(
        fail(code, { object, what, remedy: "Try again.", outcome: "definite" }, signal?.reason),
      );
    const abort = (): void => giveUp("ABORTED", "was aborted");
    const timeOut = (): void => giveUp("TIMEOUT", `waited ${timeoutMs} ms ${why}`);
    Promise.all(work).then(resolve, reject);
    if (signal?.aborted === true) return abort();
    stops.push(onAbort(signal, abort));
    if (timeoutMs < Infinity) stops.push(clock.after(timeoutMs, timeOut));
  }).finally(() => stops.forEach((stop) => stop()));
  return { signal, timeoutMs: given && Math.max(1, Math.ceil(endsAt - clock.monotonicMs())) };
}
