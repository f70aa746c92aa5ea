/**
 * The in-memory part of the Raft log, with its durable and committed positions. The host does the
 * actual disk I/O.
 *
 * Invariants:
 * - I1 Entries are contiguous from `first` to `last`, and their terms never decrease.
 * - I2 No entry at or below `commit` is ever truncated.
 * - I3 `written` ≤ `last`, and the log on disk equals this log up to `written`. When an entry is
 *   replaced, `written` stays below its index until the new entry is durable.
 * - I4 At most one write is in progress.
 * - I5 A configuration takes effect as soon as its entry is appended.
 *
 * Source: Ongaro's dissertation §3.5, §4.1, §5, §10.2.1.
 */
import { assert, must } from "../../base/assert.ts";
import { decodeConfiguration } from "./configuration.ts";
import { entryBytes, type Configuration, type Entry, type SnapshotMeta } from "./messages.ts";
import type { LogEnd } from "./rules.ts";

interface IndexedConfig {
  readonly index: number;
  readonly config: Configuration;
}

/** The contents of one disk write. The snapshot must be stored before the entries. */
export interface LogWrite {
  /** A snapshot that replaces the entire log. */
  readonly install: SnapshotMeta | undefined;
  /**
   * Entries to append. They replace all stored entries at or after the index of the first new
   * entry.
   */
  readonly entries: readonly Entry[];
}

export class RaftLog {
  #entries: Entry[];
  /** The index and term just before the first retained entry. */
  #before: LogEnd;
  #snapshot: SnapshotMeta;
  /** Configurations in index order. The list starts at or before the first retained entry. */
  #configs: IndexedConfig[];
  #install: SnapshotMeta | undefined;
  #commit: number;
  #written: number;
  /** The last index of the write in progress. Truncation lowers it. */
  #writing: number;
  /** The last index handed to the host for writing. */
  #handed: number;
  readonly #truncatesConfiguration: boolean;
  #uncommittedBytes = 0;
  /**
   * The size of the entries not yet handed to the host. `#writingBytes` covers the write in
   * progress.
   */
  #waitingBytes = 0;
  #writingBytes = 0;

  /** `truncatesConfiguration` is false only when a test injects a bug. See `rules.ts`. */
  constructor(snapshot: SnapshotMeta, entries: readonly Entry[], truncatesConfiguration: boolean) {
    this.#truncatesConfiguration = truncatesConfiguration;
    this.#snapshot = snapshot;
    this.#before = { index: snapshot.index, term: snapshot.term };
    this.#configs = [{ index: snapshot.index, config: snapshot.config }];
    this.#entries = [];
    this.#commit = this.#written = this.#writing = this.#handed = snapshot.index;
    for (const entry of entries) if (entry.index > snapshot.index) this.append(entry);
    this.#written = this.#writing = this.#handed = this.last;
    this.#waitingBytes = 0;
  }

  get first(): number {
    return this.#before.index + 1;
  }
  get last(): number {
    return this.#before.index + this.#entries.length;
  }
  get end(): LogEnd {
    const entry = this.#entries.at(-1);
    return entry === undefined ? this.#before : { index: entry.index, term: entry.term };
  }
  get commit(): number {
    return this.#commit;
  }
  /** The last index that is durable. */
  get written(): number {
    return this.#written;
  }
  /** The newest snapshot, which is either durable or being installed. */
  get snapshot(): SnapshotMeta {
    return this.#snapshot;
  }
  get uncommittedBytes(): number {
    return this.#uncommittedBytes;
  }
  get unwrittenBytes(): number {
    return this.#waitingBytes + this.#writingBytes;
  }
  get config(): Configuration {
    return must(this.#configs.at(-1), "there is always a configuration").config;
  }
  get configIndex(): number {
    return must(this.#configs.at(-1), "there is always a configuration").index;
  }
  /**
   * The previous configuration, if known. It takes effect again if the newest configuration entry
   * is truncated.
   */
  get previousConfig(): Configuration | undefined {
    return this.#configs.at(-2)?.config;
  }

  /** Returns the term at `index`, or undefined if the index is outside the retained log. */
  term(index: number): number | undefined {
    if (index === this.#before.index) return this.#before.term;
    return this.#entries[index - this.first]?.term;
  }

  at(index: number): Entry | undefined {
    return this.#entries[index - this.first];
  }

  /**
   * Returns the entries in [from, to], limited to `bytesMax` bytes. The first entry is returned
   * regardless of its size.
   */
  slice(from: number, to: number, bytesMax: number): readonly Entry[] {
    assert(from >= this.first, "slice: the first entry must not be compacted");
    const start = from - this.first;
    const stop = Math.min(to, this.last) - this.first + 1;
    let end = start;
    for (let bytes = 0; end < stop; end++) {
      bytes += entryBytes(this.#entries[end] as Entry);
      if (bytes > bytesMax && end > start) break;
    }
    return this.#entries.slice(start, Math.max(start, end));
  }

  /**
   * Returns the last position at or before `index` whose term is at most `term`. After a conflict,
   * this is the next position at which the leader's and follower's logs might match.
   */
  findTerm(index: number, term: number): LogEnd {
    let at = Math.min(index, this.last);
    while (at > this.#before.index && (this.term(at) as number) > term) at--;
    return { index: at, term: this.term(at) ?? this.#before.term };
  }

  append(entry: Entry): void {
    assert(entry.index === this.last + 1, "append: entries must be contiguous");
    assert(entry.term >= this.end.term, "append: terms must not decrease");
    this.#entries.push(entry);
    this.#uncommittedBytes += entryBytes(entry);
    this.#waitingBytes += entryBytes(entry);
    if (entry.kind === "config")
      this.#configs.push({ index: entry.index, config: decodeConfiguration(entry.data) });
  }

  /** Removes the entry at `index` and all later entries. */
  truncate(index: number): void {
    assert(index > this.#commit, "truncate: committed entries must not be removed");
    for (let at = index; at <= this.last; at++) {
      const bytes = entryBytes(this.#entries[at - this.first] as Entry);
      this.#uncommittedBytes -= bytes;
      if (at > this.#handed) this.#waitingBytes -= bytes;
    }
    this.#entries.length = index - this.first;
    if (this.#truncatesConfiguration)
      while ((this.#configs.at(-1)?.index ?? 0) >= index) this.#configs.pop();
    this.#written = Math.min(this.#written, index - 1);
    this.#writing = Math.min(this.#writing, index - 1);
    this.#handed = Math.min(this.#handed, index - 1);
    assert(this.#configs.length > 0, "truncate: a configuration must remain");
  }

  /** Advances the commit index to `index`. */
  commitTo(index: number): void {
    assert(index <= this.last, "commitTo: the index must be in the log");
    for (let at = this.#commit + 1; at <= index; at++)
      this.#uncommittedBytes -= entryBytes(this.#entries[at - this.first] as Entry);
    this.#commit = Math.max(this.#commit, index);
  }

  /** Replaces the log with a snapshot received from the leader. */
  install(snapshot: SnapshotMeta): void {
    assert(
      snapshot.index > this.#commit,
      "install: the snapshot must be ahead of the commit index",
    );
    this.#written = Math.min(this.#written, this.#commit);
    this.#writing = Math.min(this.#writing, this.#commit);
    this.#entries = [];
    this.#before = { index: snapshot.index, term: snapshot.term };
    this.#configs = [{ index: snapshot.index, config: snapshot.config }];
    this.#snapshot = this.#install = snapshot;
    this.#commit = this.#handed = snapshot.index;
    this.#uncommittedBytes = this.#waitingBytes = 0;
  }

  /** Records a local snapshot and discards durable entries up to `dropTo`. */
  compact(snapshot: SnapshotMeta, dropTo: number): void {
    assert(snapshot.index <= this.#commit, "compact: the snapshot index must be committed");
    assert(snapshot.index >= this.#snapshot.index, "compact: the snapshot index must not decrease");
    assert(dropTo <= snapshot.index, "compact: the snapshot must cover the dropped entries");
    this.#snapshot = snapshot;
    const to = Math.min(dropTo, this.#written);
    if (to < this.first) return;
    const term = must(this.term(to), "the last entry to drop is in the log");
    this.#entries = this.#entries.slice(to - this.#before.index);
    this.#before = { index: to, term };
    while ((this.#configs[1]?.index ?? Infinity) <= to) this.#configs.shift();
  }

  /** Returns the configuration at `index`, which must be committed and not yet compacted. */
  configAt(index: number): Configuration {
    const found = this.#configs.filter((each) => each.index <= index).at(-1);
    return must(found, "every retained index has a configuration").config;
  }

  /** Whether an installed snapshot has yet to be handed to the host for writing. */
  get awaitsInstall(): boolean {
    return this.#install !== undefined;
  }

  get hasUnwritten(): boolean {
    return this.#install !== undefined || this.#handed < this.last;
  }

  /** Starts a write and returns its contents. */
  takeUnwritten(): LogWrite {
    const entries = this.#entries.slice(this.#handed - this.#before.index);
    const install = this.#install;
    this.#install = undefined;
    this.#handed = this.#writing = this.last;
    this.#writingBytes = this.#waitingBytes;
    this.#waitingBytes = 0;
    return { install, entries };
  }

  /** Records that the write in progress is durable. */
  finishWrite(): void {
    this.#written = Math.max(this.#written, this.#writing);
    this.#writingBytes = 0;
  }

  copy(): RaftLog {
    const copied = new RaftLog(this.#snapshot, [], this.#truncatesConfiguration);
    copied.#entries = this.#entries.slice();
    copied.#before = this.#before;
    copied.#configs = this.#configs.slice();
    copied.#install = this.#install;
    copied.#commit = this.#commit;
    copied.#written = this.#written;
    copied.#writing = this.#writing;
    copied.#handed = this.#handed;
    copied.#uncommittedBytes = this.#uncommittedBytes;
    copied.#waitingBytes = this.#waitingBytes;
    copied.#writingBytes = this.#writingBytes;
    return copied;
  }

  /** Serialises the write positions and configurations for the model checker. */
  fingerprint(): string {
    const configs = this.#configs.map(({ index, config }) => `${index}:${JSON.stringify(config)}`);
    const { index, source } = this.#snapshot;
    const installs = this.#install !== undefined;
    return [this.#written, this.#writing, this.#handed, index, source, installs, ...configs].join();
  }

  invariants(): void {
    assert(this.#commit <= this.last, "log I2: the commit index must not exceed the last index");
    assert(this.#written <= this.last, "log I3: the written index must not exceed the last index");
    assert(this.#snapshot.index <= this.#commit, "log: the snapshot index must be committed");
    assert(
      this.#snapshot.index >= this.#before.index,
      "log: there must be no gap after the snapshot",
    );
    let previous = this.#before;
    for (const entry of this.#entries) {
      assert(entry.index === previous.index + 1, "log I1: entries must be contiguous");
      assert(entry.term >= previous.term, "log I1: terms must not decrease");
      previous = entry;
    }
  }
}
