/**
 * The record in a log batch: the term, the vote, the commit index and entries. See `log-format.ts`
 * for the layout on disk.
 *
 * Invariants:
 * - I1 Every record holds the term and vote, so the last record is enough to recover them.
 * - I2 A record's first entry replaces all entries at or after its index. With `install`, a
 *   snapshot replaces the whole earlier log.
 * - I3 A record's commit index never points past the entries written so far, including the record's
 *   own.
 */
import { ByteReader, Malformed, type ByteWriter } from "../../base/codec.ts";
import type { Entry, EntryKind, HardState } from "../raft/messages.ts";

/** A position in the Raft log. */
export interface LogPosition {
  readonly index: number;
  readonly term: number;
}

export interface LogRecord {
  readonly hardState: HardState;
  /** The highest index known to be committed. */
  readonly commit: number;
  /**
   * The position of a snapshot that replaces the whole earlier log. Undefined unless this record
   * installs a snapshot.
   */
  readonly install: LogPosition | undefined;
  readonly entries: readonly Entry[];
  /**
   * The last log index. A record without entries stores it, so that the end of a corrupt log can be
   * recovered. Earlier versions did not write it.
   */
  readonly end?: number | undefined;
}

const INSTALLS = 1;
const KINDS: readonly EntryKind[] = ["noop", "data", "config"];

export function encodeRecord(writer: ByteWriter, record: LogRecord): void {
  const { hardState, commit, install, entries, end = -1 } = record;
  writer.u8(install === undefined ? 0 : INSTALLS);
  writer.uint(hardState.term);
  writer.uint(hardState.vote);
  writer.uint(commit);
  if (install !== undefined) {
    writer.uint(install.index);
    writer.uint(install.term);
  }
  writer.uint(entries[0]?.index ?? end + 1);
  writer.uint(entries.length);
  for (const { term, kind, data } of entries) {
    writer.uint(term);
    writer.u8(KINDS.indexOf(kind));
    writer.uint(data.length);
    writer.array(data);
  }
}

/** Returns an upper bound on an entry's encoded size. */
export function recordedBytes(entry: Entry): number {
  return entry.data.length + ENTRY_BYTES;
}
const ENTRY_BYTES = 24;
/** Upper bound on the encoded size of a record without its entries. */
export const RECORD_BYTES = 64;

/** Decodes a record, or throws `Malformed`. The entries' data are views into `array`. */
export function decodeRecord(array: Uint8Array): LogRecord {
  const reader = new ByteReader(array);
  const flags = reader.u8();
  if (flags > INSTALLS) throw new Malformed("a record of an unknown kind");
  const hardState = { term: reader.uint(), vote: reader.uint() };
  const commit = reader.uint();
  const install = flags === INSTALLS ? { index: reader.uint(), term: reader.uint() } : undefined;
  const first = reader.uint();
  const count = reader.uint();
  if (first + count > Number.MAX_SAFE_INTEGER) throw new Malformed("an index beyond 2^53");
  const entries: Entry[] = [];
  for (let at = 0; at < count; at++) {
    const term = reader.uint();
    const kind = KINDS[reader.u8()];
    if (kind === undefined) throw new Malformed("an entry of an unknown kind");
    entries.push({ index: first + at, term, kind, data: reader.view(reader.uint()) });
  }
  if (!reader.done) throw new Malformed("bytes after the record");
  const record = { hardState, commit, install, entries };
  return count === 0 && first > 0 ? { ...record, end: first - 1 } : record;
}
