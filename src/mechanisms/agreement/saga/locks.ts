/**
 * Semantic locks. A run holds its locks until it has finished, even if its workers die. All sagas
 * of a namespace share the locks.
 *
 * Each holder or waiter has the key `saga-lock/<name>/<ticket>`, whose value names the run. Each
 * run lists its tickets in the key `L<id>` of its saga. While it waits, it also has a key in `W`.
 *
 * Invariants:
 * - I1 The run with the lowest ticket holds the lock. A new ticket is higher than all others.
 * - I2 When a holder leaves, the same transaction wakes the next run.
 */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import type { Tx } from "../../../contract/procedure.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { encodeInstant, jobName, jobNumber } from "../../assignment/queue/layout.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import { readJson } from "../../kit/records/record.ts";
import * as is from "../../kit/records/schema.ts";
import {
  type Lock,
  LOCK_WAITS,
  locksSchema,
  runPart,
  type RunRef,
  runRefSchema,
} from "./layout.ts";

/** The locks of one run. */
export class Locks {
  readonly #tx: Tx;
  readonly #run: RunRef;
  readonly #wake: (run: RunRef) => void;

  constructor(tx: Tx, run: RunRef, wake: (run: RunRef) => void) {
    [this.#tx, this.#run, this.#wake] = [tx, run, wake];
  }

  /** Takes the locks in order, and queues for the first that is held. Returns true if it has all. */
  acquire(locks: readonly Lock[]): boolean {
    const store = (): void => this.#tx.put(this.#listKey, utf8(JSON.stringify(locks)));
    const hasAll = locks.every((lock) => {
      if (!this.#hasTicket(lock)) {
        this.#takeTicket(lock);
        store();
      }
      const first = this.#end(lock, false);
      if (first === undefined || first.key === keyOf(lock)) return first !== undefined;
      lock.holder = is.positive.read(jobNumber(first.key.slice(prefixOf(lock).length)));
      if (this.#isAbandoned(first)) this.#remove(lock, first.key);
      return false;
    });
    const [first] = locks;
    if (hasAll) this.#endWait(locks);
    else if (first !== undefined && first.queuedAt === undefined) {
      first.queuedAt = this.#tx.now;
      this.#tx.put(this.#waitKey(first.queuedAt), "" as Bytes);
      store();
    }
    return hasAll;
  }

  /** Releases all locks. It needs nothing from the run's record, which may be unreadable. */
  release(): void {
    const kv = this.#tx.get(this.#listKey);
    if (kv === undefined) return;
    this.#tx.delete(kv.key);
    const locks = readJson(kv.value, locksSchema) ?? [];
    this.#endWait(locks);
    for (const lock of locks) if (this.#hasTicket(lock)) this.#remove(lock, keyOf(lock));
  }

  /** Returns the run that holds the lock. */
  holderOf(lock: Lock): RunRef | undefined {
    const first = this.#end(lock, false);
    return first && readJson(first.value, runRefSchema);
  }

  get #listKey(): Bytes {
    return `${this.#run.prefix}L${this.#run.id}` as Bytes;
  }

  #waitKey(queuedAt: number): Bytes {
    return (this.#run.prefix + LOCK_WAITS + encodeInstant(queuedAt) + this.#run.id) as Bytes;
  }

  #endWait([first]: readonly Lock[]): void {
    if (first?.queuedAt !== undefined) this.#tx.delete(this.#waitKey(first.queuedAt));
  }

  /** Reports whether another ticket belongs to a run whose keys were deleted by hand. */
  #isAbandoned({ value }: KeyValue): boolean {
    const run = readJson(value, runRefSchema);
    if (run === undefined || value === this.#value()) return true;
    return this.#tx.get((run.prefix + runPart(run.id)) as Bytes) === undefined;
  }

  #hasTicket(lock: Lock): boolean {
    return lock.ticket !== undefined && this.#tx.get(keyOf(lock))?.value === this.#value();
  }

  #takeTicket(lock: Lock): void {
    const last = this.#end(lock, true)?.key.slice(prefixOf(lock).length) ?? "";
    lock.ticket = is.positive.read(jobNumber(last) + 1) ?? 1;
    this.#tx.put(keyOf(lock), this.#value());
  }

  #remove(lock: Lock, key: Bytes): void {
    this.#tx.delete(key);
    const next = this.#end(lock, false);
    if (next === undefined || next.key < key) return;
    this.#wake(readJson(next.value, runRefSchema) ?? this.#run);
  }

  #end(lock: Lock, reverse: boolean): KeyValue | undefined {
    return this.#tx.range(prefixOf(lock), prefixEnd(prefixOf(lock)), { limit: 1, reverse })[0];
  }

  #value(): Bytes {
    return utf8(JSON.stringify({ prefix: this.#run.prefix, id: this.#run.id }));
  }
}

export function prefixOf({ name }: Lock): Bytes {
  return `saga-lock/${name}/` as Bytes;
}

function keyOf(lock: Lock): Bytes {
  return (prefixOf(lock) + jobName(lock.ticket ?? 0)) as Bytes;
}
