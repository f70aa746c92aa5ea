/**
 * A replica's durable storage, which consists of the log and the snapshots.
 *
 * Invariants:
 * - I1 A record is completely on stable storage once its `write` resolves. An interrupted write may
 *   store only the first few of the record's entries. No entry is ever stored without the record's
 *   term and vote.
 * - I2 The log is trimmed only up to an existing snapshot.
 * - I3 The newest snapshot is kept, and so is a snapshot that is being sent to another member.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/codec.ts";
import type { Base } from "../keyspace/base.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Disk } from "../../base/ports/disk.ts";
import type { Entry } from "../raft/messages.ts";
import { PAYLOAD_BYTES, SECTOR_BYTES } from "../replica/log-format.ts";
import {
  encodeRecord,
  RECORD_BYTES,
  recordedBytes,
  type LogRecord,
  type LogPosition,
} from "../replica/log-record.ts";
import type { OpenedDirectory } from "./data-directory.ts";
import { removeSnapshots, writeSnapshot } from "./snapshot-files.ts";

export class Storage {
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #opened: OpenedDirectory;
  readonly #writer = new ByteWriter(64 << 10);
  readonly #batchBytesMax: number;
  /**
   * The position of a snapshot that has replaced the log. The next record stores this position.
   * Undefined if there is no replacement to record.
   */
  #install: LogPosition | undefined;
  #snapshotIndex: number;
  /** Size of the last snapshot written since the directory was opened, or 0 if there was none. */
  #snapshotBytes = 0;
  #snapshotting: Promise<number> | undefined;
  #trimming: Promise<void> = Promise.resolve();
  /** The index of the snapshot that is being sent to another member. */
  pinned: number | undefined;

  constructor(disk: Disk, clock: Clock, opened: OpenedDirectory) {
    this.#disk = disk;
    this.#clock = clock;
    this.#opened = opened;
    this.#install = opened.install;
    this.#snapshotIndex = opened.snapshotIndex;
    this.#batchBytesMax = (opened.identity.segmentBytes / SECTOR_BYTES - 1) * PAYLOAD_BYTES;
  }

  get logBytes(): number {
    return this.#opened.log.bytes;
  }
  /** The index of the newest snapshot, or 0 if there is none. */
  get snapshotIndex(): number {
    return this.#snapshotIndex;
  }

  /**
   * Reports whether the log is large enough to need a snapshot. It must exceed `leastBytes`. It
   * must also exceed the last snapshot's size multiplied by `share`.
   */
  needsSnapshot(leastBytes: number, share: number): boolean {
    return this.logBytes > Math.max(leastBytes, this.#snapshotBytes * share);
  }

  /** Writes a record, splitting it into several batches if it is too large for one. */
  async write(record: LogRecord): Promise<void> {
    const install = record.install ?? this.#install;
    this.#install = undefined;
    if (record.install !== undefined) this.#snapshotIndex = record.install.index;
    let from = 0;
    do {
      const to = this.#batchEnd(record.entries, from);
      const entries =
        from === 0 && to === record.entries.length
          ? record.entries
          : record.entries.slice(from, to);
      const end = entries.at(-1)?.index ?? Infinity;
      this.#writer.reset();
      encodeRecord(this.#writer, {
        hardState: record.hardState,
        commit: Math.min(record.commit, end),
        install: from === 0 ? install : undefined,
        entries,
        end: record.end,
      });
      await this.#opened.log.append(this.#writer.view(), entries.at(-1)?.index ?? 0);
      from = to;
    } while (from < record.entries.length);
    if (record.install !== undefined) await this.#trimTo(record.install.index);
  }

  /** Returns the largest `end` such that `entries[from, end)` fits in one batch. */
  #batchEnd(entries: readonly Entry[], from: number): number {
    let bytes = RECORD_BYTES;
    for (let at = from; at < entries.length; at++) {
      bytes += recordedBytes(entries[at] as Entry);
      if (bytes > this.#batchBytesMax && at > from) return at;
    }
    return entries.length;
  }

  /** Writes a snapshot, or waits for the one in progress. Returns its index. */
  snapshot(base: Base, replaces = false): Promise<number> {
    this.#snapshotting ??= this.#snapshot(base, replaces).finally(() => {
      this.#snapshotting = undefined;
    });
    return this.#snapshotting;
  }

  get isSnapshotting(): boolean {
    return this.#snapshotting !== undefined;
  }

  async #snapshot(base: Base, replaces: boolean): Promise<number> {
    const { index, bytes } = await writeSnapshot(this.#disk, this.#clock, base, replaces);
    if (bytes > 0) this.#snapshotBytes = bytes;
    // A newer snapshot may have arrived from the leader meanwhile.
    this.#snapshotIndex = Math.max(this.#snapshotIndex, index);
    await this.#trimTo(this.#snapshotIndex);
    return index;
  }

  /** Waits for the previous trim, because two at once would remove the same file. */
  #trimTo(index: number): Promise<void> {
    this.#trimming = this.#trimming.then(async () => {
      await removeSnapshots(this.#disk, index, this.pinned);
      await this.#opened.log.trim(index);
    });
    return this.#trimming;
  }

  /** Call after a snapshot from another member has been stored under its final name. */
  received(index: number): void {
    assert(index > this.#snapshotIndex, "a received snapshot is newer than the local one");
    this.#snapshotIndex = index;
  }

  async close(): Promise<void> {
    await this.#snapshotting?.catch(() => undefined);
    await this.#opened.log.close();
  }

  release(): Promise<void> {
    return this.#opened.lock.release();
  }
}
