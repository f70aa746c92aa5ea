/**
 * A Raft core with a simulated host. The host provides a disk, chunked snapshots and a state
 * machine that records applied entries.
 *
 * A disk write is pending until `flush` is called. It stores the term and vote first, then the
 * entries in order. A crash can interrupt that sequence at any point, and the rest of the write is
 * lost.
 *
 * Applying an entry takes no time. `copy` returns an independent member for the model checker.
 */
import { assert, must } from "../../../src/base/assert.ts";
import { fromArray, toArray, type Bytes } from "../../../src/base/bytes.ts";
import type { Durable } from "../../../src/store/raft/core.ts";
import type {
  Admitted,
  ChunkWrite,
  RaftInput,
  ReadConfirmed,
  Ready,
  Write,
} from "../../../src/store/raft/inputs.ts";
import {
  NOBODY,
  type Configuration,
  type Entry,
  type Message,
  type SnapshotMeta,
} from "../../../src/store/raft/messages.ts";
import type { RaftOptions } from "../../../src/store/raft/options.ts";
import { entryText } from "../../../src/store/raft/fingerprint.ts";
import { startRaft, type Raft } from "../../../src/store/raft/raft.ts";
import { RULES, type Rules } from "../../../src/store/raft/rules.ts";

/** Receives the events of a member, for safety checks and traces. */
export interface Observer {
  wrote(member: number, entries: readonly Entry[]): void;
  /** Called when an entry is applied. `byLeader` is true on the leader that proposed the entry. */
  applied(raft: Raft, entry: Entry, byLeader: boolean): void;
  roleChanged(raft: Raft): void;
  readConfirmed(member: number, read: ReadConfirmed): void;
}

const SILENT: Observer = { wrote() {}, applied() {}, roleChanged() {}, readConfirmed() {} };

export interface SimMemberOptions extends RaftOptions {
  readonly rules?: Rules | undefined;
  /** Delays chunk writes until `flushChunks` is called. */
  readonly slowChunks?: boolean | undefined;
  /** The size of a snapshot chunk in bytes. Default 8. */
  readonly chunkBytes?: number | undefined;
}

/**
 * Returns the storage of a new member. To start a new cluster, pass its voters. To join an existing
 * cluster, pass an empty list.
 */
export function emptyDisk(voters: readonly number[]): Durable {
  const config: Configuration = { voters, learners: [] };
  return {
    hardState: { term: 0, vote: NOBODY },
    snapshot: { index: 0, term: 0, source: NOBODY, config },
    entries: [],
  };
}

export class SimMember {
  readonly options: SimMemberOptions;
  private machine: Raft;
  /** The state that survives a crash. */
  disk: Durable;
  /** Content of the snapshot on the disk. */
  private image: Bytes = "" as Bytes;
  /** The state machine, which is the concatenation of all applied data entries. */
  private content: Bytes;
  private incoming: Bytes = "" as Bytes;
  private installing: Bytes | undefined;
  pending: Write | undefined;
  private chunks: ChunkWrite[] = [];
  isUp = true;
  /** Outgoing messages that have not been collected yet. */
  out: Message[] = [];
  reads: ReadConfirmed[] = [];
  refusedReads: number[] = [];
  private appliedIndex: number;
  observer: Observer = SILENT;

  constructor(options: SimMemberOptions, disk: Durable) {
    this.options = options;
    this.disk = disk;
    this.machine = startRaft(options, disk, options.rules ?? RULES);
    this.content = this.image;
    this.appliedIndex = disk.applied ?? disk.snapshot.index;
  }

  get id(): number {
    return this.options.id;
  }
  get raft(): Raft {
    return this.machine;
  }
  get state(): Bytes {
    return this.content;
  }
  get isWritingChunks(): boolean {
    return this.chunks.length > 0;
  }
  get applied(): number {
    return this.appliedIndex;
  }

  step(input: RaftInput): Admitted | undefined {
    if (!this.isUp) return undefined;
    const admitted = this.machine.step(input);
    this.pump();
    return admitted;
  }

  private pump(): void {
    for (let hasMore = true; hasMore;) {
      const ready = this.machine.ready();
      hasMore = this.processReady(ready);
    }
    this.machine.invariants();
  }

  /**
   * Performs the work that Raft requested in `ready`. Returns true if that produced new inputs for
   * Raft.
   */
  private processReady(ready: Ready): boolean {
    if (ready.roleState !== undefined) this.observer.roleChanged(this.machine);
    this.out.push(...ready.messages);
    if (ready.write !== undefined) this.begin(ready.write);
    for (const read of ready.reads) {
      this.observer.readConfirmed(this.id, read);
      this.reads.push(read);
    }
    this.refusedReads.push(...ready.readsRefused);
    for (const entry of ready.apply) this.apply(entry);
    if (ready.apply.length > 0) this.machine.step({ kind: "applied", index: this.appliedIndex });
    for (const { to, index, offset } of ready.chunkReads) {
      const size = this.options.chunkBytes ?? 8;
      const isThere = this.disk.snapshot.index === index;
      const data = isThere ? toArray(this.image.slice(offset, offset + size) as Bytes) : undefined;
      const last = offset + size >= this.image.length;
      this.machine.step({ kind: "chunkRead", to, index, offset, data, last });
    }
    if (this.options.slowChunks === true) this.chunks.push(...ready.chunkWrites);
    else for (const chunk of ready.chunkWrites) this.storeChunk(chunk);
    return ready.apply.length + ready.chunkReads.length + ready.chunkWrites.length > 0;
  }

  private begin(write: Write): void {
    assert(this.pending === undefined, "at most one write may be in progress");
    this.pending = write;
    if (!this.isPrivateUntilFlush(write)) this.observer.wrote(this.id, write.entries);
    if (write.install === undefined) return;
    this.content = must(this.installing, "a snapshot is received before it is installed");
    this.appliedIndex = write.install.index;
  }

  /**
   * Reports whether the write's entries stay hidden from other members until they are flushed. That
   * is the case if this member is the only voter and the write starts a new term.
   */
  private isPrivateUntilFlush({ hardState }: Write): boolean {
    const { voters } = this.machine.config;
    const alone = voters.length === 1 && voters[0] === this.id;
    return alone && hardState !== undefined;
  }

  private apply(entry: Entry): void {
    assert(entry.index === this.appliedIndex + 1, "entries must be applied exactly once, in order");
    this.appliedIndex = entry.index;
    if (entry.kind === "data") this.content = `${this.content}${fromArray(entry.data)};` as Bytes;
    const byLeader = this.machine.role === "leader" && this.machine.term === entry.term;
    this.observer.applied(this.machine, entry, byLeader);
  }

  /** Completes all pending chunk writes. */
  flushChunks(): void {
    if (!this.isUp || this.chunks.length === 0) return;
    for (const chunk of this.chunks.splice(0)) this.storeChunk(chunk);
    this.pump();
  }

  private storeChunk({ snapshot, offset, data, last }: ChunkWrite): void {
    this.incoming = `${this.incoming.slice(0, offset)}${fromArray(data)}` as Bytes;
    if (last) this.installing = this.incoming;
    const next = offset + data.length;
    this.machine.step({ kind: "chunkWritten", index: snapshot.index, next, valid: true });
  }

  /** Makes the pending write durable. */
  flush(): void {
    const { pending } = this;
    if (pending === undefined) return;
    this.pending = undefined;
    this.store(pending, pending.entries.length);
    this.step({ kind: "written", ticket: pending.ticket });
  }

  /** Flushes until no write is pending. */
  flushAll(): void {
    while (this.pending !== undefined) this.flush();
  }

  private store(write: Write, count: number): void {
    if (this.isPrivateUntilFlush(write))
      this.observer.wrote(this.id, write.entries.slice(0, count));
    const hardState = write.hardState ?? this.disk.hardState;
    let { snapshot, entries } = this.disk;
    if (write.install !== undefined) {
      snapshot = write.install;
      entries = [];
      this.image = must(this.installing, "a snapshot is received before it is installed");
    }
    const first = write.entries[0]?.index;
    if (count > 0 && first !== undefined) {
      let keep = entries.length;
      while ((entries[keep - 1]?.index ?? 0) >= first) keep--;
      entries = [...entries.slice(0, keep), ...write.entries.slice(0, count)];
    }
    this.disk = { hardState, snapshot, entries };
  }

  /**
   * Crashes the member. The first `kept` parts of the pending write survive. The term and vote are
   * one part, and each entry is another.
   */
  crash(kept: number): void {
    const { pending } = this;
    if (pending !== undefined && kept > 0)
      this.store(pending, Math.min(kept - 1, pending.entries.length));
    this.pending = undefined;
    this.isUp = false;
    this.out = [];
    this.reads = [];
    this.refusedReads = [];
  }

  restart(): void {
    this.machine = startRaft(this.options, this.disk, this.options.rules ?? RULES);
    this.content = this.image;
    this.appliedIndex = this.disk.snapshot.index;
    this.incoming = "" as Bytes;
    this.installing = undefined;
    this.chunks = [];
    this.isUp = true;
    this.pump();
  }

  /** Snapshots the applied state and compacts the log, keeping the last `kept` applied entries. */
  snapshot(kept: number): void {
    const index = this.appliedIndex;
    const { log } = this.machine;
    // A newer snapshot may be waiting to be installed.
    if (index <= Math.max(this.disk.snapshot.index, log.snapshot.index)) return;
    const config = log.configAt(index);
    const term = must(log.term(index), "entries after the snapshot are in the log");
    const meta: SnapshotMeta = { index, term, source: this.id, config };
    this.image = this.content;
    const entries = this.disk.entries.filter((entry) => entry.index > index);
    this.disk = { hardState: this.disk.hardState, snapshot: meta, entries };
    this.step({ kind: "snapshotTaken", index, dropTo: Math.max(0, index - kept) });
  }

  copy(observer: Observer): SimMember {
    const copied = Object.assign(Object.create(SimMember.prototype) as SimMember, this);
    copied.machine = this.machine.copy();
    copied.out = this.out.slice();
    copied.chunks = this.chunks.slice();
    copied.reads = this.reads.slice();
    copied.refusedReads = this.refusedReads.slice();
    copied.observer = observer;
    return copied;
  }

  /**
   * Returns a fingerprint of the member's state in memory and on disk. Equal states have equal
   * fingerprints.
   */
  fingerprint(): string {
    const { disk, pending } = this;
    const stored = disk.entries.map(entryText).join("");
    const unflushed = pending === undefined ? "" : pending.entries.map(entryText).join("");
    const volatile = this.isUp ? this.machine.fingerprint() : "down";
    const { term, vote } = disk.hardState;
    const chunks = this.chunks.map(({ snapshot, offset }) => `${snapshot.index}@${offset}`).join();
    return [
      volatile,
      term,
      vote,
      disk.snapshot.index,
      stored,
      unflushed,
      chunks,
      this.content,
    ].join("|");
  }
}
