/**
 * Transfers snapshots between members. Reads outgoing chunks from snapshot files and writes
 * incoming chunks to disk.
 *
 * Invariants:
 * - I1 If a requested snapshot does not exist, the transfer restarts with a newer snapshot. If
 *   there is none, this member writes one.
 * - I2 An incoming snapshot keeps a temporary name until it is complete, flushed and verified.
 * - I3 It is loaded only after Raft has installed it and the old state is freed, because two states
 *   may not fit into the heap. No further chunk is written meanwhile.
 * - I4 A file is verified before a member gets all of it again. A damaged one counts as missing.
 */
import { QuorateError } from "../../base/errors.ts";
import type { Base } from "../keyspace/base.ts";
import type { Disk, DiskFile } from "../../base/ports/disk.ts";
import type { ChunkRead, ChunkWrite } from "../raft/inputs.ts";
import type { ReplicaInput } from "../replica/inputs.ts";
import { Importer } from "../keyspace/snapshot/import.ts";
import {
  importFile,
  readSnapshot,
  snapshotIndex,
  snapshotName,
  snapshotNames,
} from "./snapshot-files.ts";
import type { Storage } from "./storage.ts";

const INCOMING = "incoming.new";
const SENT_AGAIN = "The leader sends a new copy. Check the disks of the leader and the receiver.";
/** Chunk size. It is small enough that a chunk barely delays other messages. */
export const CHUNK_BYTES: number = 256 << 10;

export interface SnapshotTransferOptions {
  readonly disk: Disk;
  readonly storage: Storage;
  readonly base: () => Base;
  readonly step: (input: ReplicaInput) => void;
  readonly failed: (error: unknown) => void;
  readonly warn?: ((warning: string) => void) | undefined;
  readonly chunkBytes?: number | undefined;
}

export class SnapshotTransfer {
  readonly #options: SnapshotTransferOptions;
  #incoming: { readonly file: DiskFile; readonly index: number } | undefined;
  readonly #pending = new Set<Promise<void>>();
  /** For each member, the index of the snapshot whose last chunk it was sent. */
  readonly #sent = new Map<number, number>();
  #writing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(options: SnapshotTransferOptions) {
    this.#options = options;
  }

  /** Reads a chunk for a member. */
  read(chunk: ChunkRead): void {
    void this.#track(() => this.#read(chunk));
  }

  async #read({ to, index, offset }: ChunkRead): Promise<void> {
    const { storage, step, chunkBytes = CHUNK_BYTES } = this.#options;
    const isRepeat = offset === 0 && this.#sent.get(to) === index;
    this.#sent.delete(to);
    const file = await this.#openPinned(index, isRepeat);
    if (file === undefined) {
      const made = await this.#newerThan(index);
      storage.pinned = made;
      step({ kind: "snapshotTaken", index: made });
      return step({ kind: "chunkRead", to, index, offset, last: false });
    }
    try {
      const data = await file.read(offset, chunkBytes);
      const last = offset + data.length >= (await file.size());
      if (last) this.#sent.set(to, index);
      step({ kind: "chunkRead", to, index, offset, data, last });
    } finally {
      await file.close();
    }
  }

  /**
   * Opens the snapshot at `index` and protects it from cleanup. Returns undefined if it does not
   * exist, or if `verifies` is set and it is damaged.
   */
  async #openPinned(index: number, verifies: boolean): Promise<DiskFile | undefined> {
    const { disk, storage } = this.#options;
    const name = snapshotName(index);
    if (!(await disk.list()).includes(name)) return undefined;
    storage.pinned = index;
    try {
      if (verifies && (await this.#verify(name, index)) === undefined) return undefined;
      return await disk.open(name, { mode: "read" });
    } catch (error) {
      // A cleanup that was already running may have removed the file.
      if ((await disk.list()).includes(name)) throw error;
      return undefined;
    }
  }

  /** Returns the index of a snapshot newer than `index`. If there is none, writes the current state. */
  async #newerThan(index: number): Promise<number> {
    const { disk, storage, base } = this.#options;
    const newest = snapshotNames(await disk.list())[0];
    const newestIndex = newest === undefined ? 0 : snapshotIndex(newest);
    if (newestIndex > index) return newestIndex;
    return base().isLoaded ? await storage.snapshot(base(), true) : base().appliedIndex;
  }

  /** Writes an incoming chunk to disk. */
  write(chunk: ChunkWrite): void {
    // Serialize the writes, because a new snapshot may start while a chunk of the previous one is
    // being written.
    const before = this.#writing;
    this.#writing = this.#track(async () => {
      await before;
      if (!this.#isClosed) await this.#write(chunk);
    });
  }

  async #write({ snapshot, offset, data, last }: ChunkWrite): Promise<void> {
    const { index } = snapshot;
    const { disk, step, base } = this.#options;
    const file = await this.#file(index, offset);
    await file.write(offset, data);
    const next = offset + data.length;
    if (!last) return step({ kind: "chunkWritten", index, next, valid: true });
    await file.sync();
    await file.close();
    this.#incoming = undefined;
    const received = await this.#verify(INCOMING, index);
    if (received === undefined || this.#isClosed)
      return step({ kind: "chunkWritten", index, next, valid: false });
    const name = await this.#keepIncoming(index);
    const old = base();
    step({ kind: "chunkWritten", index, next, valid: true, base: received });
    // Raft may no longer need the snapshot.
    if (base() === old) return;
    await new Promise<void>((resolve) => old.unload(resolve));
    step({ kind: "loaded", base: await readSnapshot(disk, name) });
  }

  async #file(index: number, offset: number): Promise<DiskFile> {
    const { disk } = this.#options;
    if (offset > 0 && this.#incoming?.index === index) return this.#incoming.file;
    await this.#incoming?.file.close();
    if ((await disk.list()).includes(INCOMING)) await disk.remove(INCOMING);
    const file = await disk.open(INCOMING, { mode: "create" });
    this.#incoming = { file, index };
    return file;
  }

  /** Returns a file's state without loading its data, or undefined if it is invalid. */
  async #verify(name: string, index: number): Promise<Base | undefined> {
    const { disk, warn } = this.#options;
    try {
      const base = await importFile(disk, name, new Importer("verify"), SENT_AGAIN);
      return base.appliedIndex === index ? base : undefined;
    } catch (error) {
      if (!QuorateError.is(error, "DAMAGED")) throw error;
      warn?.(error.message);
      return undefined;
    }
  }

  /** Gives the received snapshot its final name, and returns the name under which to read it. */
  async #keepIncoming(index: number): Promise<string> {
    const { disk, storage } = this.#options;
    // If a local snapshot is at least as new as the received one, this member has already caught up
    // through the log.
    if (index <= storage.snapshotIndex) return INCOMING;
    await disk.rename(INCOMING, snapshotName(index));
    await disk.syncDirectory();
    storage.received(index);
    return snapshotName(index);
  }

  #track(work: () => Promise<void>): Promise<void> {
    if (this.#isClosed) return Promise.resolve();
    const task = work()
      .catch(this.#options.failed)
      .finally(() => this.#pending.delete(task));
    this.#pending.add(task);
    return task;
  }

  /** Waits for pending reads and writes, then closes the incoming file. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#pending);
    await this.#incoming?.file.close();
  }
}
