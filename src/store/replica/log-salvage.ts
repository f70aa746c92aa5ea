/**
 * Recovers the term, the vote and the last position from a corrupt log. It recovers no entries.
 *
 * Invariants:
 * - I1 Recovery succeeds only if the last batch is intact, because that batch holds the current
 *   term and vote.
 * - I2 The reported end is at least as up to date as the true end, by Raft's voting rule. If the
 *   last entry's term is lost, the member's current term is used instead. The current term is never
 *   lower than any entry's term.
 *
 * Source: Alagappan et al., "Protocol-Aware Recovery" (FAST 2018). Until its log is repaired, a
 * member must not act as if it never had the lost entries.
 */
import { decodeConfiguration } from "../raft/configuration.ts";
import type { Configuration, HardState } from "../raft/messages.ts";
import { readBatch, readSector, SECTOR_BYTES, stampOf, type SegmentId } from "./log-format.ts";
import { decodeRecord, type LogRecord, type LogPosition } from "./log-record.ts";

export interface SalvagedState {
  readonly hardState: HardState;
  /** The last position of the log. */
  readonly end: LogPosition;
  /** The newest readable configuration in the log. */
  readonly config: Configuration | undefined;
}

/**
 * Disables the continuity checks of `readBatch`. Gaps are detected from the batch numbers instead.
 */
const ANYWHERE = { nextNumber: undefined, checksum: undefined };

export class LogSalvage {
  #hardState: HardState | undefined;
  /**
   * The end of the log as read so far. Undefined after a gap, because the missing batches may have
   * appended or truncated entries.
   */
  #end: LogPosition | undefined;
  #configs: { readonly index: number; readonly config: Configuration }[] = [];
  #stamp: number | undefined;
  /** Whether no corruption has been seen since the last intact batch. */
  #isIntact = false;

  /**
   * Scans the next segment. `hasFullLength` says whether its file has the expected size. Throws
   * `Malformed` if an intact batch holds a record that cannot be decoded.
   */
  addSegment(bytes: Uint8Array, place: SegmentId, hasFullLength: boolean): void {
    const sectors = bytes.length / SECTOR_BYTES;
    for (let sector = 0; sector < sectors;) {
      // Skip all-zero sectors only after corruption. After an intact batch, they may be the missing
      // start of a partially written batch.
      if (!this.#isIntact && readSector(bytes, sector, place).kind === "zero") {
        sector++;
        continue;
      }
      const found = readBatch(bytes, sector, place, ANYWHERE);
      if (found.kind === "batch") {
        this.#addBatch(found.batch.number, decodeRecord(found.batch.entry));
        sector += found.batch.sectors;
      } else if (found.kind === "end" || (found.kind === "torn" && this.#isIntact)) break;
      else {
        this.#isIntact = false;
        sector++;
      }
    }
    if (!hasFullLength) this.#isIntact = false;
  }

  #addBatch(stamp: number, record: LogRecord): void {
    const { hardState, install, entries, end } = record;
    if (this.#stamp === undefined || stamp !== stampOf(this.#stamp + 1)) this.#end = undefined;
    this.#stamp = stamp;
    this.#isIntact = true;
    this.#hardState = hardState;
    if (install !== undefined) this.#end = install;
    const [first, last] = [entries[0], entries.at(-1)];
    if (first !== undefined) this.#cut(first.index);
    for (const { index, kind, data } of entries)
      if (kind === "config") this.#configs.push({ index, config: decodeConfiguration(data) });
    if (last !== undefined) this.#end = { index: last.index, term: last.term };
    else if (end !== undefined) this.#end ??= { index: end, term: hardState.term };
  }

  #cut(index: number): void {
    this.#configs = this.#configs.filter((each) => each.index < index);
  }

  /** Returns the salvaged state, or undefined if it cannot be determined. */
  result(): SalvagedState | undefined {
    if (!this.#isIntact || this.#hardState === undefined || this.#end === undefined)
      return undefined;
    return { hardState: this.#hardState, end: this.#end, config: this.#configs.at(-1)?.config };
  }
}
