/**
 * The on-disk log. It appends batches to pre-zeroed segments, one write at a time, and reads them
 * back at startup. Entries are opaque bytes here.
 *
 * Invariants:
 * - I1 A batch is on stable storage once its `append` resolves.
 * - I2 Nothing is written after a failed write. A failed flush is never retried.
 * - I3 The next segment exists before it is needed.
 *
 * Cost: each batch is one write of whole sectors to a file opened in durable mode.
 */
import { assert, must } from "../../base/assert.ts";
import { fail } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../base/ports/disk.ts";
import {
  encodeBatch,
  isZero,
  readBatch,
  SECTOR_BYTES,
  sectorsFor,
  type SegmentId,
  type Position,
} from "../replica/log-format.ts";
import { RESTORE } from "./errors.ts";

const SEGMENT_NAME = /^log-(\d{10})\.seg$/;
/** Size of one read. */
const CHUNK_BYTES: number = 4 << 20;
/** Recovery yields to the event loop after replaying this many bytes. */
const READ_BACK_BYTES: number = 64 << 10;
/**
 * Size of each write that zeroes a new segment. Smaller writes need more flushes, and larger ones
 * delay appends. With 256 concurrent writers, zeroing a whole segment in one flush cut throughput
 * by a third.
 */
const ZEROES_BYTES: number = 512 << 10;
/** The first segment is small, so that a new directory is ready quickly. */
const FIRST_SEGMENT_BYTES: number = 1 << 20;
/**
 * The next segment is created when this fraction of the current one is full. A short-lived program
 * therefore never creates a second segment.
 */
const PREPARED_AT = 1 / 8;

export function segmentName(number: number): string {
  return `log-${String(number).padStart(10, "0")}.seg`;
}

/** Returns the size of segment `number` in bytes. */
export function segmentLength(number: number, segmentBytes: number): number {
  return number === 1 ? Math.min(FIRST_SEGMENT_BYTES, segmentBytes) : segmentBytes;
}

/** Returns the sorted segment numbers in a directory listing. */
export function segmentNumbers(names: readonly string[]): readonly number[] {
  return names
    .flatMap((name) => (SEGMENT_NAME.test(name) ? [Number(name.slice(4, 14))] : []))
    .sort((a, b) => a - b);
}

interface Segment {
  readonly number: number;
  readonly file: DiskFile;
}

export interface LogOptions {
  readonly disk: Disk;
  readonly logId: number;
  readonly segmentBytes: number;
  /** Yields to the event loop during a long recovery. */
  readonly giveWay: () => Promise<void>;
  /** The remedy in corruption errors. The default is to restore a snapshot. */
  readonly remedy?: string | undefined;
}

export class Log {
  readonly #options: LogOptions;
  #current: Segment | undefined;
  /** The segment file that recovery is reading. */
  #reading: DiskFile | undefined;
  #spare: Promise<Segment> | undefined;
  /**
   * The retained segments. Each item records the segment's highest entry index and whether the
   * segment contains a batch.
   */
  #segments: { readonly number: number; lastIndex: number; holdsBatch: boolean }[] = [];
  #sector = 0;
  #nextNumber = 1;
  #checksum = 0;
  #writing = false;
  #bytes = 0;

  private constructor(options: LogOptions) {
    this.#options = options;
  }

  /** Bytes written since the log was opened or last trimmed. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Opens the log for appending. Passes every batch to `each` in order, and discards a torn last
   * batch.
   */
  static async open(options: LogOptions, each: (entry: Uint8Array) => number): Promise<Log> {
    const log = new Log(options);
    try {
      await log.#recover(each);
      return log;
    } catch (error) {
      await log.close();
      throw error;
    }
  }

  async #recover(each: (entry: Uint8Array) => number): Promise<void> {
    const { disk } = this.#options;
    const names = await disk.list();
    for (const name of names) if (name.endsWith(".new")) await disk.remove(name);
    const numbers = segmentNumbers(names);
    let batches = 0;
    let ended = false;
    let cut: (() => Promise<void>) | undefined;
    let last: (() => Promise<void>) | undefined;
    let position: Position = { nextNumber: undefined, checksum: undefined };
    let readBack = 0;
    for (const [at, number] of numbers.entries()) {
      if (at > 0 && number !== (numbers[at - 1] as number) + 1)
        throw this.#damaged(number, 0, "a segment is missing before it");
      const file = await disk.open(segmentName(number), { mode: "write", durable: true });
      this.#reading = file;
      const segment = await this.#read(file, number);
      const place: SegmentId = { logId: this.#options.logId, segment: number };
      let sector = 0;
      if (ended) {
        // Only a preallocated, empty segment may follow the end of the log.
        if (!isZero(segment, 0, segment.length))
          throw this.#damaged(number, 0, "data after the end of the log");
        this.#spare = Promise.resolve({ number, file });
        this.#reading = undefined;
        continue;
      }
      const kept = { number, lastIndex: 0, holdsBatch: false };
      this.#segments.push(kept);
      for (;;) {
        const found = readBatch(segment, sector, place, position);
        if (found.kind === "damage") throw this.#damaged(number, found.sector, found.what);
        if (found.kind === "end") break;
        if (found.kind === "torn") {
          const zeros = new Uint8Array((found.to - found.from) * SECTOR_BYTES);
          // Erase the partially written batch only after the remaining segments are checked. If the
          // log turns out to be corrupt, it must stay unchanged.
          cut = () => file.write(found.from * SECTOR_BYTES, zeros);
          ended = true;
          break;
        }
        kept.lastIndex = Math.max(kept.lastIndex, each(found.batch.entry));
        kept.holdsBatch = true;
        position = { nextNumber: found.batch.number + 1, checksum: found.batch.checksum };
        const bytes = found.batch.sectors * SECTOR_BYTES;
        const at = sector * SECTOR_BYTES;
        last = () => this.#rewrite(number, at, segment.subarray(at, at + bytes));
        sector += found.batch.sectors;
        batches++;
        this.#bytes += bytes;
        readBack += bytes;
        if (readBack < READ_BACK_BYTES) continue;
        readBack = 0;
        await this.#options.giveWay();
      }
      await this.#current?.file.close();
      this.#current = { number, file };
      this.#reading = undefined;
      this.#sector = sector;
      ended ||= sector === 0 && batches > 0;
    }
    await last?.();
    await cut?.();
    this.#nextNumber = position.nextNumber ?? 1;
    this.#checksum = position.checksum ?? 0;
    this.#current ??= await this.#create(1);
    if (this.#segments.length === 0) this.#keep(this.#current.number);
  }

  /**
   * Rewrites a recovered batch to make it durable. After a kill or a failed flush, the last batch
   * may exist only in the page cache. A second flush is not enough, because the kernel may treat
   * the pages of a failed flush as written.
   */
  async #rewrite(number: number, at: number, bytes: Uint8Array): Promise<void> {
    const { disk } = this.#options;
    const file = await disk.open(segmentName(number), { mode: "write", durable: true });
    try {
      await file.write(at, bytes);
    } finally {
      await file.close();
    }
  }

  /**
   * Appends one batch and resolves when it is on stable storage. `index` is the batch's last entry
   * index, or 0 if it has no entries.
   */
  async append(entry: Uint8Array, index: number): Promise<void> {
    assert(!this.#writing, "only one append may be in flight");
    this.#writing = true;
    const sectors = sectorsFor(entry.length);
    assert(sectors * SECTOR_BYTES <= this.#options.segmentBytes, "a batch fits a segment");
    if (this.#sector + sectors > this.#sectors) await this.#roll();
    const segment = this.#current as Segment;
    const place: SegmentId = { logId: this.#options.logId, segment: segment.number };
    const batch = encodeBatch(entry, this.#nextNumber, this.#checksum, place, this.#sector);
    await segment.file.write(this.#sector * SECTOR_BYTES, batch.sectors);
    this.#sector += sectors;
    if (this.#sector >= this.#sectors * PREPARED_AT) this.#prepare();
    this.#nextNumber++;
    this.#checksum = batch.checksum;
    this.#bytes += batch.sectors.length;
    const kept = must(this.#segments.at(-1), "the current segment is retained");
    kept.lastIndex = Math.max(kept.lastIndex, index);
    kept.holdsBatch = true;
    this.#writing = false;
  }

  /** Number of sectors in the current segment. */
  get #sectors(): number {
    const { number } = this.#current as Segment;
    return segmentLength(number, this.#options.segmentBytes) / SECTOR_BYTES;
  }

  #keep(number: number): void {
    this.#segments.push({ number, lastIndex: 0, holdsBatch: false });
  }

  /**
   * Removes the segments that a snapshot at `index` covers. Always keeps the last batch, which
   * holds the term and vote.
   */
  async trim(index: number): Promise<void> {
    let removed = false;
    for (;;) {
      const [first, ...later] = this.#segments;
      if (first === undefined || first.lastIndex > index) break;
      if (!later.some(({ holdsBatch }) => holdsBatch)) break;
      this.#segments.shift();
      const { number } = first;
      await this.#options.disk.remove(segmentName(number));
      removed = true;
    }
    if (removed) await this.#options.disk.syncDirectory();
    this.#bytes = 0;
  }

  async close(): Promise<void> {
    // If creating the spare segment failed, there is nothing to close.
    const spare = await this.#spare?.catch(() => undefined);
    await spare?.file.close();
    await this.#current?.file.close();
    if (this.#reading !== undefined) await this.#reading.close();
  }

  async #roll(): Promise<void> {
    const before = this.#current as Segment;
    this.#prepare();
    this.#current = await (this.#spare as Promise<Segment>);
    this.#spare = undefined;
    this.#sector = 0;
    this.#keep(this.#current.number);
    await before.file.close();
  }

  /** Creates the next segment in the background, so that appends do not wait for it. */
  #prepare(): void {
    if (this.#spare !== undefined) return;
    const spare = this.#create((this.#current as Segment).number + 1);
    // An error is reported later, when `#roll` awaits the segment.
    spare.catch(() => {});
    this.#spare = spare;
  }

  /** Creates a zero-filled segment and flushes both its contents and its directory entry. */
  async #create(number: number): Promise<Segment> {
    const { disk } = this.#options;
    const length = segmentLength(number, this.#options.segmentBytes);
    const name = segmentName(number);
    const fresh = await disk.open(`${name}.new`, { mode: "create", durable: true });
    try {
      const zeros = new Uint8Array(Math.min(ZEROES_BYTES, length));
      for (let at = 0; at < length; at += zeros.length) {
        await fresh.write(at, zeros.subarray(0, Math.min(zeros.length, length - at)));
      }
      await fresh.sync();
    } finally {
      await fresh.close();
    }
    await disk.rename(`${name}.new`, name);
    await disk.syncDirectory();
    return { number, file: await disk.open(name, { mode: "write", durable: true }) };
  }

  async #read(file: DiskFile, number: number): Promise<Uint8Array> {
    const length = segmentLength(number, this.#options.segmentBytes);
    const size = await file.size();
    if (size !== length)
      throw this.#damaged(number, 0, `its length is ${size} bytes and must be ${length}`);
    const segment = new Uint8Array(length);
    for (let at = 0; at < length; at += CHUNK_BYTES) {
      segment.set(await file.read(at, Math.min(CHUNK_BYTES, length - at)), at);
    }
    return segment;
  }

  #damaged(number: number, sector: number, what: string): Error {
    return fail("DAMAGED", {
      object: `log segment ${segmentName(number)} of ${this.#options.disk.label}`,
      what: `${what} (byte ${sector * SECTOR_BYTES})`,
      remedy: this.#options.remedy ?? RESTORE,
      details: { segment: number, byte: sector * SECTOR_BYTES },
    });
  }
}
