/**
 * Fires deadlines on the leader. Each deadline is a record under a key that sorts by time. A pass
 * scans those keys and fires each record whose time has come.
 * Records are evaluated like commands, so many share one flush.
 *
 * Invariants:
 * - I1 Each record fires in its own transaction, which also deletes it. A new leader therefore
 *   fires exactly the records whose transaction was not committed.
 * - I2 A record that fails is kept. Passes skip it, and it is retried after a growing pause.
 *   Retries alternate with other records, so neither can hold up the other.
 * - I3 A pass sees uncommitted changes, so it also fires records that became due during the pass.
 *   Work that is split into a chain of deadlines does not wait for a flush after each.
 * - I4 The uncommitted writes of deadlines are limited in size, so they leave room for client
 *   commands.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import { SYSTEM } from "../../contract/auth.ts";
import { DeadlineFailures } from "../../contract/deadline-failures.ts";
import {
  DEADLINE_PREFIX,
  deadlineTime,
  FIRE_DEADLINE,
  type FireArgs,
} from "../../contract/deadline.ts";
import { encodeArgs } from "../../contract/json-data.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Head } from "../keyspace/head.ts";
import type { ReplicaOutput } from "./inputs.ts";

/**
 * The upper bound for scanning deadlines. Their keys have a decimal time after the prefix,
 * and ":" sorts after every digit.
 */
const TIMES_END = `${DEADLINE_PREFIX}:` as Bytes;

export class DeadlineRunner {
  /**
   * The key at which the next scan for deadlines begins. It is moved past deadlines that failed.
   */
  #start = DEADLINE_PREFIX;
  /** The key at which the current scan continues. Undefined between scans. */
  #cursor: Bytes | undefined;
  /** The store's clock reading when the current scan began. */
  #beganAt = 0;
  readonly #failures = new DeadlineFailures();
  #wasRetry = false;
  /** Whether a retry was due after the last call. */
  #hasRetry = false;
  /** The revision written by the last deadline that ran. */
  #firedRevision = 0;
  /**
   * Bytes written by deadlines. The count restarts once all of those writes are committed.
   */
  #firedBytes = 0;

  get isFiring(): boolean {
    return this.#cursor !== undefined || this.#hasRetry;
  }

  /** Returns an upper bound on the uncommitted bytes that deadlines have written. */
  uncommittedBytes(base: Base): number {
    return base.revision < this.#firedRevision ? this.#firedBytes : 0;
  }

  /**
   * Returns when the next deadline is due, by the store's clock, or Infinity if there is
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
    return Math.min(retryAt, first === undefined ? Infinity : deadlineTime(first.key));
  }

  /** Runs the next deadline that is due at `time`. Ends the current scan if there is none. */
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
    const args = encodeArgs({ key, modRevision }, FIRE_DEADLINE);
    const command = { kind: "run", procedure: FIRE_DEADLINE, args } as const;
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
    if (this.#cursor === undefined || deadlineTime(this.#cursor) > this.#beganAt) {
      this.#rewind(head);
      this.#cursor = this.#start;
      this.#beganAt = time;
    }
    const record = firstRecord(head, this.#cursor, (kv) => {
      const hasFailed = this.#failures.has(kv);
      if (hasFailed) this.#start = after(kv.key);
      return hasFailed;
    });
    const due = record !== undefined && deadlineTime(record.key) <= time ? record : undefined;
    this.#cursor = due?.key;
    return due;
  }

  /** Moves `#start` back if a new call was inserted among the failed ones. */
  #rewind(head: Head): void {
    const key = head.takeLowestDeadlineKey();
    if (key !== undefined && key < this.#start) this.#start = key;
  }
}

/** Returns how long the oldest deadline has been due at `time`, or 0 if none is due. */
export function overdueMs(base: Base, time: number): number {
  const first = firstRecord(base, DEADLINE_PREFIX, () => false);
  return first === undefined ? 0 : Math.max(0, time - deadlineTime(first.key));
}

/**
 * Returns the first deadline at or after the key `from`. Skips keys without a valid time.
 * Only another program could have written such keys.
 */
function firstRecord(
  source: Base | Head,
  from: Bytes,
  skips: (kv: KeyValue) => boolean,
): KeyValue | undefined {
  let first: KeyValue | undefined;
  source.scan(from, TIMES_END, (kv) => {
    if (!Number.isNaN(deadlineTime(kv.key)) && !skips(kv)) first = kv;
    return first === undefined;
  });
  return first;
}
