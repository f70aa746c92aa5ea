/**
 * Rebuilds a member's state from a snapshot and the log records after it.
 *
 * Invariants:
 * - I1 Entries recorded as committed are applied once and in order, with the normal apply code.
 * - I2 Other entries stay in the log, and a later record may replace them.
 * - I3 For a sole voter, every written entry is committed.
 * - I4 A bounded tail of applied entries stays in the log for lagging members.
 * - I5 Compacted history leaves the memory at once, because the log can be larger than the heap.
 *
 * Source: Raft §5.2, §7. A snapshot replaces a log that does not contain the snapshot's last entry.
 */
import { runToCompletion } from "../../contract/range.ts";
import type { Base } from "../keyspace/base.ts";
import type { Durable } from "../raft/core.ts";
import { decodeConfiguration } from "../raft/configuration.ts";
import {
  entryBytes,
  NOBODY,
  type Configuration,
  type Entry,
  type HardState,
  type MemberId,
  type SnapshotMeta,
} from "../raft/messages.ts";
import { keyspaceEntry } from "./entries.ts";
import type { LogRecord, LogPosition } from "./log-record.ts";

/** The records contradict each other or the snapshot. */
export class Contradiction extends Error {
  override readonly name = "Contradiction";
}

export interface Recovered {
  readonly durable: Durable;
  /**
   * The snapshot position at which the log restarts. The next record must store this position.
   * Undefined unless recovery discarded the log.
   */
  readonly install: LogPosition | undefined;
}

export class Recovery {
  readonly #base: Base;
  readonly #self: MemberId;
  readonly #tailBytesMax: number;
  /** The last log position that the snapshot covers. */
  readonly #start: LogPosition;
  #hardState: HardState;
  #recordedTerm = 0;
  /** The last entry read from the log, even if the snapshot covers it. */
  #last: LogPosition | undefined;
  /** False if the log conflicts with the snapshot's last entry. */
  #matchesSnapshot = true;
  #pending: Entry[] = [];
  #commit: number;
  #config: Configuration;
  /** The retained applied entries. `#before` is the position and configuration just before them. */
  #tail: Entry[] = [];
  #tailBytes = 0;
  #before: LogPosition & { readonly config: Configuration };

  constructor(base: Base, self: MemberId, tailBytesMax: number) {
    this.#base = base;
    this.#self = self;
    this.#tailBytesMax = tailBytesMax;
    this.#start = { index: base.appliedIndex, term: base.term };
    this.#hardState = { term: base.term, vote: NOBODY };
    this.#commit = base.appliedIndex;
    this.#config = base.members.membership;
    this.#before = { ...this.#start, config: this.#config };
  }

  /** Replays the next record and returns the log's new last index. */
  add(record: LogRecord): number {
    const { hardState } = record;
    if (hardState.term < this.#recordedTerm) throw new Contradiction("has a decreasing term");
    this.#recordedTerm = hardState.term;
    // A received snapshot may have a later term than the local log.
    if (hardState.term >= this.#hardState.term) this.#hardState = hardState;
    if (record.install !== undefined) this.#restartFrom(record.install);
    for (const entry of record.entries) this.#addEntry(entry);
    this.#commit = Math.max(this.#commit, record.commit);
    this.#apply();
    return this.#last?.index ?? 0;
  }

  #restartFrom(position: LogPosition): void {
    if (position.index > this.#start.index)
      throw new Contradiction(`continues from a snapshot at ${position.index} that is missing`);
    this.#pending = [];
    this.#last = position;
    this.#matchesSnapshot =
      position.index < this.#start.index || position.term === this.#start.term;
  }

  #addEntry(entry: Entry): void {
    const { index, term } = entry;
    const last = this.#last?.index ?? Math.min(index - 1, this.#start.index);
    if (index > last + 1)
      throw new Contradiction(
        `continues at entry ${index}, but the state before it ends at ${last}`,
      );
    this.#last = { index, term };
    if (index <= this.#start.index) {
      this.#pending = [];
      this.#matchesSnapshot = index < this.#start.index || term === this.#start.term;
      return;
    }
    if (index <= this.#base.appliedIndex)
      throw new Contradiction(`replaces entry ${index}, which was committed`);
    if (!this.#matchesSnapshot) return;
    const keep = index - this.#base.appliedIndex - 1;
    if (this.#pending.length > keep) {
      this.#pending.length = keep;
      this.#config = this.#newestConfig();
    }
    this.#pending.push(entry);
    if (entry.kind === "config") this.#config = decodeConfiguration(entry.data);
  }

  /** Returns the newest configuration, committed or not. */
  #newestConfig(): Configuration {
    const found = this.#pending.findLast(({ kind }) => kind === "config");
    return found === undefined ? this.#base.members.membership : decodeConfiguration(found.data);
  }

  #apply(): void {
    const { voters, learners } = this.#config;
    const alone = voters.length === 1 && voters[0] === this.#self;
    const to = alone ? Infinity : this.#commit;
    let count = 0;
    for (const entry of this.#pending) {
      if (entry.index > to) break;
      this.#base.apply(keyspaceEntry(entry, this.#base), 0);
      if (!this.#base.isCompactionDone) runToCompletion(this.#base.compactWork());
      this.#keep(entry, alone && learners.length === 0 ? 0 : this.#tailBytesMax);
      count++;
    }
    if (count === this.#pending.length) this.#pending = [];
    else if (count > 0) this.#pending.splice(0, count);
  }

  #keep(entry: Entry, bytesMax: number): void {
    if (bytesMax === 0 && this.#tail.length === 0) return this.#advanceTailStart(entry);
    this.#tail.push(entry);
    this.#tailBytes += entryBytes(entry);
    let drop = 0;
    // Allow 25% over the limit, so that entries are dropped in batches.
    if (this.#tailBytes <= bytesMax * 1.25) return;
    for (; this.#tailBytes > bytesMax; drop++) {
      const first = this.#tail[drop] as Entry;
      this.#tailBytes -= entryBytes(first);
      this.#advanceTailStart(first);
    }
    this.#tail.splice(0, drop);
  }

  #advanceTailStart({ index, term, kind, data }: Entry): void {
    const config = kind === "config" ? decodeConfiguration(data) : this.#before.config;
    this.#before = { index, term, config };
  }

  /** Finishes recovery and returns the initial state for Raft. */
  end(): Recovered {
    const { index, term, config } = this.#before;
    const snapshot: SnapshotMeta = { index, term, source: this.#self, config };
    const entries = [...this.#tail, ...this.#pending];
    const applied = this.#base.appliedIndex;
    this.#base.users.forgetTokens();
    const behind = (this.#last?.index ?? this.#start.index) < this.#start.index;
    return {
      durable: { hardState: this.#hardState, snapshot, entries, applied },
      install: behind || !this.#matchesSnapshot ? this.#start : undefined,
    };
  }
}
