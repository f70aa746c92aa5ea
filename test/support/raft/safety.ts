/**
 * Checks the safety properties from figure 3 of the Raft paper, and that reads are not stale.
 * - Election safety: each term has at most one leader.
 * - Log matching: entries with the same index and term have the same content and predecessor.
 * - Leader completeness: a leader has every entry that was committed in an earlier term.
 * - State machine safety: all members apply the same entry at each index.
 * - Reads: a read's index covers every write acknowledged before the read began.
 */
import { fromArray } from "../../../src/base/bytes.ts";
import type { ReadConfirmed } from "../../../src/store/raft/inputs.ts";
import type { Entry } from "../../../src/store/raft/messages.ts";
import type { Raft } from "../../../src/store/raft/raft.ts";
import type { Observer } from "./sim-member.ts";

/** Thrown when a safety or liveness property is violated. */
export class Violation extends Error {
  override readonly name = "Violation";
}

interface PendingRead {
  readonly id: number;
  /** The highest acknowledged index when the read began. */
  readonly minIndex: number;
}

export class Safety implements Observer {
  private leaders = new Map<number, number>();
  /** The content of every entry written by any member, and the term of its predecessor. */
  private contents = new Map<string, string>();
  /** The committed entry at each index, recorded when it was first applied. */
  private committed = new Map<number, string>();
  private terms = new Map<number, number>();
  /** For each log index, the term in which the checker first saw that index committed. */
  private since = new Map<number, number>();
  private pendingReads: readonly PendingRead[] = [];
  /** The highest log index that a leader has acknowledged to a client. */
  acknowledged = 0;
  /** Highest committed index. */
  last = 0;
  elections = 0;

  roleChanged(raft: Raft): void {
    if (raft.role !== "leader") return;
    const other = this.leaders.get(raft.term);
    if (other !== undefined && other !== raft.id)
      throw new Violation(`election safety: ${other} and ${raft.id} lead term ${raft.term}`);
    if (other === raft.id) return;
    this.elections++;
    this.leaders.set(raft.term, raft.id);
    const { log } = raft;
    for (const [index, term] of this.terms) {
      if (index < log.first || (this.since.get(index) ?? 0) >= raft.term) continue;
      if (log.term(index) !== term)
        throw new Violation(
          `leader completeness: ${raft.id} leads term ${raft.term} without ${index}/${term}`,
        );
    }
  }

  wrote(member: number, entries: readonly Entry[]): void {
    for (const [at, { index, term, kind, data }] of entries.entries()) {
      const previous = at === 0 ? undefined : entries[at - 1]?.term;
      const place = `${index}/${term}`;
      const content = `${kind} ${fromArray(data)}`;
      const known = this.contents.get(place);
      if (known !== undefined && known !== content)
        throw new Violation(
          `log matching: entry ${place} on member ${member} differs from another copy`,
        );
      this.contents.set(place, content);
      if (previous === undefined) continue;
      const before = this.contents.get(`<${place}`);
      if (before !== undefined && before !== String(previous))
        throw new Violation(
          `log matching: entry ${place} on member ${member} has a different predecessor than another copy`,
        );
      this.contents.set(`<${place}`, String(previous));
    }
  }

  applied(raft: Raft, entry: Entry, byLeader: boolean): void {
    const { index, term } = entry;
    const what = `${term} ${entry.kind} ${fromArray(entry.data)}`;
    const known = this.committed.get(index);
    if (known !== undefined && known !== what)
      throw new Violation(
        `state machine safety: ${raft.id} applies ${what} at ${index}, not ${known}`,
      );
    this.committed.set(index, what);
    this.terms.set(index, term);
    if (known === undefined) this.since.set(index, raft.term);
    this.last = Math.max(this.last, index);
    if (byLeader) this.acknowledged = Math.max(this.acknowledged, index);
  }

  /** Records the start of a read. Ids must be unique across the cluster. */
  readBegan(id: number): void {
    this.pendingReads = [...this.pendingReads, { id, minIndex: this.acknowledged }];
  }

  readConfirmed(member: number, read: ReadConfirmed): void {
    const pending = this.pendingReads.find(({ id }) => id === read.id);
    this.pendingReads = this.pendingReads.filter(({ id }) => id !== read.id);
    if (pending !== undefined && read.index < pending.minIndex)
      throw new Violation(
        `reads: member ${member} confirmed index ${read.index}, but index ${pending.minIndex} was already acknowledged`,
      );
  }

  /** Returns the committed entries in index order. */
  history(): readonly string[] {
    return [...this.committed].sort(([a], [b]) => a - b).map(([, what]) => what);
  }

  copy(): Safety {
    const copied = Object.assign(new Safety(), this);
    copied.leaders = new Map(this.leaders);
    copied.contents = new Map(this.contents);
    copied.committed = new Map(this.committed);
    copied.terms = new Map(this.terms);
    copied.since = new Map(this.since);
    return copied;
  }

  fingerprint(): string {
    const leaders = [...this.leaders].sort(([a], [b]) => a - b).join(" ");
    const reads = this.pendingReads.map(({ id, minIndex }) => `${id}>${minIndex}`).join(" ");
    const terms = [...this.terms]
      .map(([index, term]) => `${index}/${term}<${this.since.get(index)}`)
      .join(" ");
    return [leaders, terms, this.acknowledged, reads].join("|");
  }
}
