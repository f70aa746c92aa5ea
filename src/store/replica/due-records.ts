/**
 * Runs scheduled procedure calls on the leader. Each call is stored as a due record, under a key
 * that sorts by time. A pass scans those keys and runs (fires) each record whose time has come.
 * Records are evaluated like commands, so many share one flush.
 *
 * Invariants:
 * - I1 Each record fires in its own transaction, which also deletes it. A new leader therefore
 *   fires exactly the records whose transaction was not committed.
 * - I2 A record that fails is kept. Later passes skip it for one second and then retry it.
 * - I3 A pass sees uncommitted changes, so it also fires records that became due during the pass.
 *   Work that is split into a chain of calls does not wait for a flush after each call.
 * - I4 The uncommitted writes of these calls are limited in size, so they leave room for client
 *   commands.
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
/**
 * The upper bound for scanning scheduled calls. Their keys have a decimal time after the prefix,
 * and ":" sorts after every digit.
 */
const TIMES_END = `${DUE_PREFIX}:` as Bytes;

export class DueRecords {
  /**
   * The key at which the next scan for scheduled calls begins. It is moved past calls that failed.
   */
  #start = DUE_PREFIX;
  /** The key at which the current scan continues. Undefined between scans. */
  #cursor: Bytes | undefined;
  /** The store's clock reading when the current scan began. */
  #beganAt = 0;
  /**
   * When to retry the scheduled calls that failed, by the store's clock. Their keys are before
   * `#start`.
   */
  #retryAt = Infinity;
  /** The revision written by the last scheduled call that ran. */
  #firedRevision = 0;
  /**
   * Bytes written by scheduled calls. The count restarts once all of those writes are committed.
   */
  #firedBytes = 0;

  get isFiring(): boolean {
    return this.#cursor !== undefined;
  }

  /** Returns an upper bound on the uncommitted bytes that scheduled calls have written. */
  uncommittedBytes(base: Base): number {
    return base.revision < this.#firedRevision ? this.#firedBytes : 0;
  }

  /**
   * Returns when the next scheduled call is due, by the store's clock, or Infinity if there is
   * none.
   */
  nextAt(base: Base, head: Head): number {
    if (this.isFiring) return 0;
    // Scan the committed state (`base`) if possible, because that is cheaper. While a call's writes
    // are uncommitted, `base` still lists the call, so scan `head` instead.
    const first = firstRecord(this.uncommittedBytes(base) > 0 ? head : base, this.#start);
    return Math.min(this.#retryAt, first === undefined ? Infinity : dueTime(first.key));
  }

  /** Runs the next scheduled call that is due at `time`. Ends the current scan if there is none. */
  fireNext(base: Base, head: Head, time: number): void {
    // New calls may have been inserted before the cursor. To find them, restart the scan once the
    // cursor passes the scan's start time.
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
 * Returns the first scheduled call at or after the key `from`. Skips keys without a valid time.
 * Only another program could have written such keys.
 */
function firstRecord(source: Base | Head, from: Bytes): KeyValue | undefined {
  let first: KeyValue | undefined;
  source.scan(from, TIMES_END, (kv) => {
    if (!Number.isNaN(dueTime(kv.key))) first = kv;
    return first === undefined;
  });
  return first;
}
