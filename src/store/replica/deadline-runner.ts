/**
 * Fires deadlines on the leader. Each deadline is a record under a key that sorts by time. A cursor
 * passes the records whose time has come, and these then take turns by namespace.
 * Records are evaluated like commands, so many share one flush.
 *
 * Invariants:
 * - I1 Each record fires in its own transaction, which also deletes it. A new leader therefore
 *   fires exactly the records whose transaction was not committed.
 * - I2 Each record before the cursor waits for its turn, or has failed. A record that fails is kept,
 *   and gets another turn after a growing pause.
 * - I3 The cursor sees uncommitted changes. Work that is split into a chain of deadlines therefore
 *   does not wait for a flush after each.
 * - I4 The uncommitted writes of deadlines are limited in size, so they leave room for client
 *   commands.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import type { Failure } from "../../base/errors.ts";
import { SYSTEM } from "../../contract/auth.ts";
import { STEPS_MAX, stepsTaken } from "../../contract/budget.ts";
import { DeadlineFailures, reasonOf } from "../../contract/deadline-failures.ts";
import { DeadlineTurns } from "../../contract/deadline-turns.ts";
import {
  DEADLINE_PREFIX,
  deadlineTime,
  FIRE_DEADLINE,
  noteTrouble,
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

/** The records that join the turns each time that one fires. */
const ADMITTED_MAX = 1_024;
/** A deadline of this cost is logged, although it has fired. */
const EXPENSIVE_STEPS = STEPS_MAX / 4;

export class DeadlineRunner {
  readonly #base: Base;
  readonly #head: Head;
  #cursor = DEADLINE_PREFIX;
  readonly #turns = new DeadlineTurns();
  readonly #failures: DeadlineFailures;
  /** Whether the last call of `fireNext` found a record. */
  isFiring = false;
  /** The revision written by the last deadline that ran. */
  #firedRevision = 0;
  /**
   * Bytes written by deadlines. The count restarts once all of those writes are committed.
   */
  #firedBytes = 0;

  /**
   * The runner is valid until `head` is rolled back or a move loads keys. It continues the pauses of
   * `earlier`. Otherwise a record that is slow enough to cause an election would cause one each term.
   */
  constructor(base: Base, head: Head, earlier?: DeadlineRunner) {
    this.#failures = earlier === undefined ? new DeadlineFailures() : earlier.#failures;
    this.#base = base;
    this.#head = head;
    head.onDeadline = ({ kind, key }): void => {
      if (key >= this.#cursor || !hasTime(key)) return;
      if (kind === "put") this.#turns.add(key);
      else this.#turns.delete(key);
    };
  }

  /** An upper bound on the uncommitted bytes that deadlines have written. */
  get uncommittedBytes(): number {
    return this.#base.revision < this.#firedRevision ? this.#firedBytes : 0;
  }

  /** When the next deadline is due, by the store's clock, or Infinity if there is none. */
  get nextAt(): number {
    if (!this.#turns.isEmpty) return 0;
    // Scan the committed state if possible, because that is cheaper. It lacks the next page of a
    // deadline whose writes are uncommitted.
    const source = this.uncommittedBytes > 0 ? this.#head : this.#base;
    return Math.min(this.#failures.next?.atMs ?? Infinity, firstTime(source, this.#cursor));
  }

  /** Runs the deadline whose turn it is at `time`, if any is due. */
  fireNext(time: number, outputs: ReplicaOutput[]): void {
    this.#admit(time);
    const key = this.#turns.take();
    this.isFiring = key !== undefined;
    if (key === undefined) return;
    const record = { key, modRevision: this.#head.get(key)?.modRevision ?? 0 };
    const before = stepsTaken();
    const failure = this.#run(FIRE_DEADLINE, record, time);
    const steps = stepsTaken() - before;
    if (failure !== undefined) {
      outputs.push({ kind: "deadlineFailed", warning: this.#failures.add(record, failure, time) });
      this.#run(noteTrouble.name, { key, why: reasonOf(failure) }, time);
    } else if (this.#failures.delete(key)) this.#run(noteTrouble.name, { key }, time);
    if (failure === undefined && steps >= EXPENSIVE_STEPS) {
      const what = `took ${Math.round((100 * steps) / STEPS_MAX)} % of its budget, and slows the store`;
      outputs.push({ kind: "deadlineSlow", warning: this.#failures.warning(key, what, time) });
    }
    // Admit the next page of the same work first, so that its namespace is there to be charged.
    this.#admit(time);
    this.#turns.charge(key, steps);
  }

  /** Gives a turn to the records and retries whose time has come. */
  #admit(time: number): void {
    let left = ADMITTED_MAX;
    for (let retry; left > 1 && (retry = this.#failures.takeDue(time)); left--)
      this.#turns.add(retry.key as Bytes);
    this.#head.scan(this.#cursor, TIMES_END, (record) => {
      const { key } = record;
      if (!hasTime(key)) return true;
      if (deadlineTime(key) > time) return false;
      if (!this.#failures.isPaused(record, time)) this.#turns.add(key);
      this.#cursor = after(key);
      return --left > 0;
    });
  }

  #run(procedure: string, given: unknown, time: number): Failure | undefined {
    const head = this.#head;
    const command = { kind: "run", procedure, args: encodeArgs(given, procedure) } as const;
    const bytesBefore = head.overlayBytes;
    const { reply } = head.evaluate(command, undefined, time, SYSTEM);
    if (!reply.ok) return reply.failure;
    this.#firedBytes = this.uncommittedBytes + head.overlayBytes - bytesBefore;
    this.#firedRevision = head.revision;
    return undefined;
  }
}

/** Returns how long the oldest deadline has been due at `time`, or 0 if none is due. */
export function overdueMs(base: Base, time: number): number {
  return Math.max(0, time - firstTime(base, DEADLINE_PREFIX));
}

/** Returns the time of the first deadline at or after the key `from`, or Infinity. */
function firstTime(source: Base | Head, from: Bytes): number {
  let first: KeyValue | undefined;
  source.scan(from, TIMES_END, (kv) => !hasTime(kv.key) || !(first = kv));
  return first === undefined ? Infinity : deadlineTime(first.key);
}

/** Only another program could have written a key without a valid time. It is ignored. */
function hasTime(key: Bytes): boolean {
  return !Number.isNaN(deadlineTime(key));
}
