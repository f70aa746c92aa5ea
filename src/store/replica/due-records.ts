/**
 * The leader's pass over the due index. It evaluates each record at the head, as it does a command, so many share one flush.
 *
 * Invariants:
 * I1 each record is a transaction of its own, which deletes the record: a new leader fires exactly those that were not committed.
 * I2 a record that fails stays in the index. Later passes begin behind it, until it is tried again after a second.
 * I3 a pass reads the head, so it also fires what its own records have made due: work in pages does not wait for a flush per page.
 * I4 uncommitted firings take a bounded number of bytes, so they leave room for commands.
 */
import type { Bytes } from "../../base/bytes.ts";
import { after } from "../../base/bytes.ts";
import { SYSTEM } from "../../contract/auth.ts";
import { DUE_PREFIX, dueTime, FIRE_DUE } from "../../contract/due.ts";
import { argsText } from "../../contract/json-data.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Base } from "../keyspace/base.ts";
import type { Head } from "../keyspace/head.ts";

const RETRY_MS = 1_000;
/** After every key of the index that begins with a digit. */
const TIMES_END = `${DUE_PREFIX}:` as Bytes;

export class DueRecords {
  /** Where the next pass begins. */
  #start = DUE_PREFIX;
  /** Where the present pass continues; undefined between passes. */
  #cursor: Bytes | undefined;
  /** Keyspace time at which the present pass began. */
  #beganAt = 0;
  /** Keyspace time at which the records before `#start` are tried again. */
  #retryAt = Infinity;
  /** The revision of the last firing. */
  #firedRevision = 0;
  /** What was fired since all firings were last committed. */
  #firedBytes = 0;

  get isFiring(): boolean {
    return this.#cursor !== undefined;
  }

  /** An upper bound of the bytes of firings that are not committed. */
  uncommittedBytes(base: Base): number {
    return base.revision < this.#firedRevision ? this.#firedBytes : 0;
  }

  /** The keyspace time at which there is something to fire; Infinity if the index is empty. */
  nextAt(base: Base, head: Head): number {
    if (this.isFiring) return 0;
    // The base is cheaper to scan, but it still has the records whose firing is not committed.
    const first = firstRecord(this.uncommittedBytes(base) > 0 ? head : base, this.#start);
    return Math.min(this.#retryAt, first === undefined ? Infinity : dueTime(first.key));
  }

  /** Fires the next record that is due at `time`. Ends the pass if there is none. */
  fireNext(base: Base, head: Head, time: number): void {
    // A pass that has caught up begins again, for records that were set behind it meanwhile.
    const caughtUp = this.#cursor !== undefined && dueTime(this.#cursor) > this.#beganAt;
    if (caughtUp) this.#endPass(time);
    if (!this.isFiring) this.#beginPass(time);
    const record = firstRecord(head, this.#cursor ?? this.#start);
    if (record === undefined || dueTime(record.key) > time) return this.#endPass(time);
    const { key, modRevision } = record;
    const args = argsText({ key, modRevision }, FIRE_DUE);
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

/** Passes over keys that name no time: another program has written them. */
function firstRecord(source: Base | Head, from: Bytes): KeyValue | undefined {
  let first: KeyValue | undefined;
  source.scan(from, TIMES_END, (kv) => {
    if (!Number.isNaN(dueTime(kv.key))) first = kv;
    return first === undefined;
  });
  return first;
}
