/**
 * Runs scheduled procedure calls on the leader. Each call is stored as a due record, under a key
 * that sorts by time. A pass scans those keys and runs (fires) each record whose time has come.
 * Records are evaluated like commands, so many share one flush.
 *
 * Invariants:
 * - I1 Each record fires in its own transaction, which also deletes it. A new leader therefore
 *   fires exactly the records whose transaction was not committed.
 * - I2 A record that fails is kept. Passes skip it, and it is retried after a growing pause.
 *   Retries take turns with other records, so neither can hold up the other.
 * - I3 A pass sees uncommitted changes, so it also fires records that became due during the pass.
 *   Work that is split into a chain of calls does not wait for a flush after each call.
 * - I4 The uncommitted writes of these calls are limited in size, so they leave room for client
 *   commands.
 */
import type { Bytes } from "../../base/bytes.ts";
import { after } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import { SYSTEM } from "../../contract/auth.ts";
import { DueFailures } from "../../contract/due-failures.ts";
import type { FireArgs } from "../../contract/due.ts";
import { DUE_PREFIX, dueTime, FIRE_DUE } from "../../contract/due.ts";
import { encodeArgs } from "../../contract/json-data.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Head } from "../keyspace/head.ts";
import type { ReplicaOutput } from "./inputs.ts";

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
  readonly #failures = new DueFailures();
  #wasRetry = false;
  /** Whether a retry was due after the last call. */
  #hasRetry = false;
  /** The revision written by the last scheduled call that ran. */
  #firedRevision = 0;
  /**
   * Bytes written by scheduled calls. The count restarts once all of those writes are committed.
   */
  #firedBytes = 0;

  get isFiring(): boolean {
    return this.#cursor !== undefined || this.#hasRetry;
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
    const source = this.uncommittedBytes(base) > 0 ? head : base;
    this.#rewind(head);
    const first = firstRecord(source, this.#start, (kv) => this.#failures.has(kv));
    const retryAt = this.#failures.next?.atMs ?? Infinity;
    return Math.min(retryAt, first === undefined ? Infinity : dueTime(first.key));
  }

  /** Runs the next scheduled call that is due at `time`. Ends the current scan if there is none. */
  fireNext(base: Base, head: Head, time: number, outputs: ReplicaOutput[]): void {
    const retry = this.#wasRetry ? undefined : this.#dueRetry(time);
    this.#wasRetry = retry !== undefined;
    const record = retry ?? this.#advance(head, time);
    const failure = record === undefined ? undefined : this.#fire(base, head, record, time);
    if (record !== undefined && failure !== undefined)
      outputs.push({ kind: "deadlineFailed", warning: this.#failures.add(record, failure, time) });
    this.#hasRetry = this.#dueRetry(time) !== undefined;
  }

  #dueRetry(time: number): FireArgs | undefined {
    const { next } = this.#failures;
    return next !== undefined && next.atMs <= time ? next : undefined;
  }

  #fire(base: Base, head: Head, { key, modRevision }: FireArgs, time: number): Failure | undefined {
    const args = encodeArgs({ key, modRevision }, FIRE_DUE);
    const command = { kind: "run", procedure: FIRE_DUE, args } as const;
    const bytesBefore = head.overlayBytes;
    const { reply } = head.evaluate(command, undefined, time, SYSTEM);
    if (!reply.ok) return reply.failure;
    this.#failures.delete(key);
    this.#firedBytes = this.uncommittedBytes(base) + head.overlayBytes - bytesBefore;
    this.#firedRevision = head.revision;
    return undefined;
  }

  /** Moves the cursor to the next call that is due and has not failed, and returns that call. */
  #advance(head: Head, time: number): KeyValue | undefined {
    // New calls may have been inserted before the cursor. To find them, restart the scan once the
    // cursor passes the scan's start time.
    if (this.#cursor === undefined || dueTime(this.#cursor) > this.#beganAt) {
      this.#rewind(head);
      this.#cursor = this.#start;
      this.#beganAt = time;
    }
    const record = firstRecord(head, this.#cursor, (kv) => {
      const hasFailed = this.#failures.has(kv);
      if (hasFailed) this.#start = after(kv.key);
      return hasFailed;
    });
    const due = record !== undefined && dueTime(record.key) <= time ? record : undefined;
    this.#cursor = due?.key;
    return due;
  }

  /** Moves `#start` back if a new call was inserted among the failed ones. */
  #rewind(head: Head): void {
    const key = head.takeLowestDueKey();
    if (key !== undefined && key < this.#start) this.#start = key;
  }
}

/** Returns how long the oldest scheduled call has been due at `time`, or 0 if none is due. */
export function overdueMs(base: Base, time: number): number {
  const first = firstRecord(base, DUE_PREFIX, () => false);
  return first === undefined ? 0 : Math.max(0, time - dueTime(first.key));
}

/**
 * Returns the first scheduled call at or after the key `from`. Skips keys without a valid time.
 * Only another program could have written such keys.
 */
function firstRecord(
  source: Base | Head,
  from: Bytes,
  skips: (kv: KeyValue) => boolean,
): KeyValue | undefined {
  let first: KeyValue | undefined;
  source.scan(from, TIMES_END, (kv) => {
    if (!Number.isNaN(dueTime(kv.key)) && !skips(kv)) first = kv;
    return first === undefined;
  });
  return first;
}
