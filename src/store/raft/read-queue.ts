/**
 * Tracks pending reads, and the heartbeat rounds that confirm leadership for them.
 *
 * Invariants:
 * - I1 A read is confirmed only by a round that began after the read arrived.
 * - I2 At most one round is in progress. Reads that arrive during a round share the next round.
 *
 * Source: Ongaro's dissertation §6.4.
 */
import { assert } from "../../base/assert.ts";
import type { MemberId } from "./messages.ts";

interface Waiting {
  readonly id: number;
  readonly index: number;
}

export class ReadQueue {
  /** Reads that wait for the next round of heartbeats. */
  #waiting: Waiting[] = [];
  /** Reads that the current round of heartbeats will confirm. */
  #inRound: Waiting[] = [];
  #round = 0;
  #isOpen = false;
  /** The highest heartbeat round that each member has replied to. */
  #replied = new Map<MemberId, number>();

  get size(): number {
    return this.#waiting.length + this.#inRound.length;
  }
  /** The round number to send in heartbeats. */
  get round(): number {
    return this.#round;
  }
  /** Whether reads are waiting and no heartbeat round is in progress. */
  get isDue(): boolean {
    return !this.#isOpen && this.#waiting.length > 0;
  }
  get isOpen(): boolean {
    return this.#isOpen;
  }

  add(id: number, index: number): void {
    assert(
      id > (this.#waiting.at(-1)?.id ?? this.#inRound.at(-1)?.id ?? -1),
      "read ids must increase",
    );
    this.#waiting.push({ id, index });
  }

  begin(): void {
    assert(!this.#isOpen, "I2: at most one round may be in progress");
    this.#round++;
    this.#isOpen = true;
    this.#inRound = this.#waiting;
    this.#waiting = [];
  }

  recordReply(member: MemberId, round: number): void {
    assert(round <= this.#round, "a reply must not be for a future round");
    this.#replied.set(member, Math.max(round, this.#replied.get(member) ?? 0));
  }

  hasReplied(member: MemberId): boolean {
    return this.#replied.get(member) === this.#round;
  }

  /** Completes the current heartbeat round and returns the reads that it confirms. */
  confirm(): readonly Waiting[] {
    assert(this.#isOpen, "a round must be in progress");
    this.#isOpen = false;
    const confirmed = this.#inRound;
    this.#inRound = [];
    return confirmed;
  }

  /**
   * Drops all reads and returns their ids. The round number is not reset, so a late reply cannot
   * match a new round.
   */
  clear(): readonly number[] {
    const ids = [...this.#inRound, ...this.#waiting].map(({ id }) => id);
    this.#inRound = [];
    this.#waiting = [];
    this.#isOpen = false;
    this.#replied.clear();
    return ids;
  }

  copy(): ReadQueue {
    const copied = new ReadQueue();
    copied.#waiting = this.#waiting.slice();
    copied.#inRound = this.#inRound.slice();
    copied.#round = this.#round;
    copied.#isOpen = this.#isOpen;
    copied.#replied = new Map(this.#replied);
    return copied;
  }

  fingerprint(): string {
    const list = (reads: readonly Waiting[]): string =>
      reads.map(({ id, index }) => `${id}@${index}`).join(" ");
    const replied = [...this.#replied].map(([member, round]) => `${member}:${this.#round - round}`);
    return [list(this.#waiting), list(this.#inRound), this.#isOpen, ...replied].join(";");
  }
}
