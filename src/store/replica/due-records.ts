/**
 * The leader's pass over the due index. Each record is evaluated at the head like a command, so
 * many records share one flush.
 *
 * Invariants:
 * - I1 Each record fires in its own transaction, which also deletes it. A new leader therefore
 *   fires exactly the records whose firing was not committed.
 * - I2 A record that fails stays in the index. Later passes skip it until it is retried after a
 *   second.
 * - I3 A pass reads the head, so it also fires records that became due during the pass. Paged work
 *   does not wait for a flush per page.
 * - I4 Uncommitted firings are limited in size, so they leave room for commands.
 */
import type { Bytes } from "../../base/bytes.ts";
import { after } from "../../base/bytes.ts";
import { SYSTEM } from "../../contract/auth.ts";
import { DUE_PREFIX, dueTime, FIRE_DUE } from "../../contract/due.ts";
import { encodeArgs } from "../../contract/json-data.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Head } from "../keyspace/head.ts";

const RETRY_MS = 1_000;
/** Sorts after every index key that starts with a digit. */
const TIMES_END = `${DUE_PREFIX}:` as Bytes;

export class DueRecords {
  /** Where the next pass begins. */
  #start = DUE_PREFIX;
  /** Where the current pass continues. Undefined between passes. */
  #cursor: Bytes | undefined;
  /** Keyspace time at which the current pass began. */
  #beganAt = 0;
  /** Keyspace time at which the records before `#start` are tried again. */
  #retryAt = Infinity;
  /** The revision of the last firing. */
  #firedRevision = 0;
  /** Bytes written by firings since the last time that all firings were committed. */
  #firedBytes = 0;

  get isFiring(): boolean {
    return this.#cursor !== undefined;
  }

  /** Returns an upper bound on the size of uncommitted firings. */
  uncommittedBytes(base: Base): number {
    return base.revision < this.#firedRevision ? this.#firedBytes : 0;
  }

  /**
   * Returns the keyspace time at which the next record is due, or Infinity if the index is empty.
   */
  nextAt(base: Base, head: Head): number {
    if (this.isFiring) return 0;
    // The base is cheaper to scan, but it still has the records whose firing is not committed.
    const first = firstRecord(this.uncommittedBytes(base) > 0 ? head : base, this.#start);
    return Math.min(this.#retryAt, first === undefined ? Infinity : dueTime(first.key));
  }

  /** Fires the next record that is due at `time`. Ends the pass if there is none. */
  fireNext(base: Base, head: Head, time: number): void {
    // Restart a pass that has caught up, to find records that were added before the cursor.
    const caughtUp = this.#cursor !== undefined && dueTime(this.#cursor) > this.#beganAt;
    if (caughtUp) this.#endPass(time);
    if (!this.isFiring) this.#beginPass(time);
    const record = firstRecord(head, this.#cursor ?? this.#start);
    if (record === undefined || dueTime(record.key) > time) return this.#endPass(time);
    const { key, modRevision } = record;
    const args = encodeArgs({ key, modRevision }, FIRE_DUE);
    const command = { kind: "run", procedure: FIRE_DUE, args } as const;
    const bytesBefore = head.overlayBytes;
    if (!head.evaluate(command, undefined, time, SYSTEM).reply.ok) {
      this.#cursor = this.#start = after(key);
      return;
    }
    this.#cursor = key;
    this.#firedBytes = this.uncommittedBytes(base) + head.overlayBytes - bytesBefore;
    this.#firedRevision = head.revision;
  }

  #beginPass(time: number): void {
    this.#beganAt = time;
    if (time < this.#retryAt) return;
    this.#start = DUE_PREFIX;
    this.#retryAt = Infinity;
  }

  #endPass(time: number): void {
    this.#cursor = undefined;
    if (this.#start !== DUE_PREFIX) this.#retryAt = Math.min(this.#retryAt, time + RETRY_MS);
  }
}

/**
 * Returns the first record at or after `from`. Skips keys without a valid time, which another
 * program must have written.
 */
function firstRecord(source: Base | Head, from: Bytes): KeyValue | undefined {
  let first: KeyValue | undefined;
  source.scan(from, TIMES_END, (kv) => {
    if (!Number.isNaN(dueTime(kv.key))) first = kv;
    return first === undefined;
  });
  return first;
}
