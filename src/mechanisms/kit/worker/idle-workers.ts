/**
 * The procedures' side of waking workers. Each idle worker has a key of its own, `<prefix>/<worker>`,
 * and deleting that key wakes it (`wake-ups.ts`). The key `<prefix>` names the awaited worker: the
 * one that is expected to take the next turn. New work needs no other worker meanwhile.
 *
 * A primitive wakes a worker when work appears and none was waiting. A worker that leaves work
 * behind wakes another.
 *
 * Invariants:
 * - I1 The worker that has been idle longest is woken first, so work spreads over all workers.
 * - I2 If the awaited worker is `WAKE_TIMEOUT_MS` late, the idle workers are woken page by page
 *   until one takes a turn.
 * - I3 A key is never deleted by the transaction that created it, because no watch would see that.
 *
 * Source: the spinning threads of Go's scheduler (runtime/proc.go, "Worker thread parking").
 */
import { type Bytes, EMPTY, utf8 } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { prefixEnd } from "../values/name.ts";
import { byPrefix, deadlineProcedure } from "../records/procedure.ts";
import { readJson } from "../records/record.ts";
import * as is from "../records/schema.ts";

export const WAKE_TIMEOUT_MS = 1_000;
/** The number of workers that one check wakes. */
const PAGE = 32;

const awaitedSchema = is.shape({
  /** Absent after the worker's turn. The record stays, so later waits can reuse its deadline. */
  worker: is.optional(is.bytes),
  /** When the worker counts as late. */
  lateAt: is.number,
  /** When `checkAwaited` runs next. */
  checkAt: is.number,
});
type Awaited = is.Read<typeof awaitedSchema>;

export class IdleWorkers {
  readonly #tx: Tx;
  readonly #prefix: Bytes;

  constructor(tx: Tx, prefix: string) {
    this.#tx = tx;
    this.#prefix = prefix as Bytes;
  }

  /** Wakes a worker, unless one is awaited. */
  wake(): void {
    if (this.#awaited()?.worker === undefined) this.wakeAnother();
  }

  /** Wakes a worker, even if one is awaited. */
  wakeAnother(): void {
    const [first, second] = this.#oldest(2);
    if (first === undefined) return;
    // This transaction created the key, so it must not delete it (I3). Await a name that no worker
    // has, so that `checkAwaited` wakes this worker after the commit.
    if (first.createRevision === 0) return this.#await("", this.#tx.now);
    this.#tx.delete(first.key);
    // Schedule a check only if there is another idle worker for the check to wake.
    if (second !== undefined)
      this.#await(first.key.slice(this.#prefix.length + 1), this.#tx.now + WAKE_TIMEOUT_MS);
  }

  /**
   * Awaits a worker that will poll at `atMs`, when the waiting work may start. Returns false if it
   * need not poll, because another worker is already expected by that time.
   */
  expect(worker: string, atMs: number): boolean {
    const [awaited, lateAt] = [this.#awaited(), atMs + WAKE_TIMEOUT_MS];
    if (awaited?.worker !== undefined && awaited.lateAt <= Math.ceil(lateAt)) return false;
    this.#await(worker, lateAt);
    return true;
  }

  /** Records the turn of a worker. That turn must wake another worker if it leaves work behind. */
  arrive(worker: string): void {
    const awaited = this.#awaited();
    if (awaited?.worker === undefined) return;
    if (awaited.worker === worker || awaited.lateAt <= this.#tx.now)
      this.#store({ ...awaited, worker: undefined });
  }

  /**
   * Marks a worker as idle. Returns `idleSince` for the reply to its turn.
   *
   * `limits` is any text that describes the options by which the worker limits its claims.
   * `isHeldBack` means that these limits keep it from claiming waiting work. In that case, this
   * wakes a worker that has different limits and is not held back.
   */
  add(worker: string, limits: string, isHeldBack: boolean): number {
    const [key, own] = [this.#keyOf(worker), utf8(`limits ${limits}`)];
    const other = (isHeldBack ? this.#oldest(PAGE) : []).find(
      (kv) => kv.value !== EMPTY && kv.value !== own && kv.key !== key && kv.createRevision !== 0,
    );
    if (other !== undefined) this.#tx.delete(other.key);
    const [known, value] = [this.#tx.get(key), isHeldBack ? EMPTY : own];
    if (known?.value === value) return known.modRevision || this.#tx.commitRevision;
    this.#tx.put(key, value);
    return this.#tx.commitRevision;
  }

  /** Returns the names of the workers that would be woken next. */
  longestIdle(limit: number): readonly string[] {
    return this.#oldest(limit).map(({ key }) => key.slice(this.#prefix.length + 1));
  }

  /** Call this when a worker has no capacity left, stops or expires. */
  remove(worker: string): void {
    if (this.#tx.get(this.#keyOf(worker)) !== undefined) this.#tx.delete(this.#keyOf(worker));
  }

  /** The body of `checkAwaited`. */
  check(): void {
    const [awaited, { now }] = [this.#awaited(), this.#tx];
    if (awaited?.worker === undefined) return this.#tx.delete(this.#prefix);
    if (awaited.lateAt > now) return this.#storeWithCheck(awaited.worker, awaited.lateAt);
    const page = this.#oldest(PAGE);
    for (const { key } of page) this.#tx.delete(key);
    if (page.length === PAGE) this.#storeWithCheck(awaited.worker, now);
    else this.#tx.delete(this.#prefix);
  }

  /** Replaces the awaited worker. Keeps the earlier `lateAt`, so that timeouts do not add up. */
  #await(worker: string, until: number): void {
    const before = this.#awaited();
    const lateAt = Math.min(until, before?.worker === undefined ? Infinity : before.lateAt);
    if (before !== undefined && before.checkAt <= lateAt)
      this.#store({ ...before, worker, lateAt });
    else this.#storeWithCheck(worker, lateAt);
  }

  #storeWithCheck(worker: string, lateAt: number): void {
    this.#tx.setDeadline(lateAt, this.#prefix, checkAwaited, { prefix: this.#prefix });
    this.#store({ worker, lateAt, checkAt: lateAt });
  }

  #store(awaited: Awaited): void {
    this.#tx.put(this.#prefix, utf8(JSON.stringify(awaited)));
  }

  #awaited(): Awaited | undefined {
    const kv = this.#tx.get(this.#prefix);
    return kv && readJson(kv.value, awaitedSchema);
  }

  #oldest(limit: number): readonly KeyValue[] {
    const from = this.#keyOf("");
    return this.#tx.byAge(from, prefixEnd(from), { limit });
  }

  #keyOf(worker: string): Bytes {
    return `${this.#prefix}/${worker}` as Bytes;
  }
}

/** Wakes all idle workers if the awaited one is late. It may be dead, paused, busy or cut off. */
export const checkAwaited = deadlineProcedure(
  "assignment/idle-workers/wake@1",
  is.shape({ prefix: is.key }),
  (tx, { prefix }): void => new IdleWorkers(tx, prefix).check(),
  byPrefix,
);
