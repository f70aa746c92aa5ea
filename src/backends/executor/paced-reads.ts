/**
 * Keeps the reads of deadlines from filling the link. Any client may fire any deadline, and so may
 * have to read large values that it never asked for.
 *
 * The backend omits the values that do not fit into a request. A deadline that needs one is postponed,
 * and its poller fires it again. Meanwhile each attempt downloads one more part of the value.
 *
 * Invariants:
 * - I1 The mirror gets only whole values. All parts of a value have the same mod revision.
 * - I2 A postponed deadline delays no other call by more than a few parts.
 * - I3 A download survives failed requests, and a mirror that forgets.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { READ_BYTES_MAX } from "../../contract/procedure.ts";
import type { KeyValue } from "../../contract/requests.ts";
import { BatchLimit } from "../../contract/send-window.ts";
import type { Page, Range, Scan, Snapshot, SyncRequest } from "./port.ts";

/** The time that a part may add to a request. A posted renewal can wait for several requests. */
const PART_MS = 80;
const KEPT_BYTES_MAX = 2 * READ_BYTES_MAX;
/** Downloads are dropped if no deadline has waited for one in this time. */
const KEPT_MS = 30_000;

export class PacedReads {
  readonly #clock: Clock;
  readonly #limit: BatchLimit;
  /** The values, or their first parts, that have been downloaded. The oldest comes first. */
  readonly #downloads = new Map<Bytes, KeyValue>();
  readonly #wanted = new Set<Bytes>();
  #wantedAt = 0;
  /** The sizes of the values that the backend has omitted in this attempt. */
  readonly #omitted = new Map<Bytes, number>();
  #attemptBytes = 0;
  #hasAskedForPart = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#limit = new BatchLimit(clock, PART_MS);
  }

  /** True once this attempt has read so much that it should finish only its first deadline. */
  get isSpent(): boolean {
    return this.#attemptBytes > 2 * this.#limit.bytes;
  }

  beginAttempt(): void {
    [this.#attemptBytes, this.#hasAskedForPart] = [0, false];
    if (this.#omitted.size > 0) this.#omitted.clear();
    if (this.#downloads.size > 0 && this.#clock.monotonicMs() > this.#wantedAt + KEPT_MS)
      this.#trim(-1);
  }

  /** Reports whether `range` has omitted values. If so, downloads the first of them when it can. */
  needsDownload({ from, to }: Range, reverse: boolean): boolean {
    const keys = [...this.#omitted.keys()].filter((key) => from <= key && key < to).sort();
    if (keys.length === 0) return false;
    this.#wantedAt = this.#clock.monotonicMs();
    if (this.#wanted.size > 0) return true;
    this.#trim(KEPT_BYTES_MAX);
    let room = this.#limit.bytes;
    for (const key of reverse ? keys.reverse() : keys) {
      if (room > 0) this.#wanted.add(key);
      room -= this.#omitted.get(key) ?? 0;
    }
    return true;
  }

  /** Sends `request`, and returns a snapshot whose pages have only whole values. */
  fetch<S extends Snapshot>(
    request: SyncRequest,
    holdsLock: boolean,
    send: (request: SyncRequest) => Promise<S>,
  ): Promise<S> {
    const parts = holdsLock || this.#hasAskedForPart ? [] : this.#nextParts();
    const hasPaced =
      parts.length > 0 || request.scans.some(isPaced) || request.rescans.some(isPaced);
    if (!hasPaced) return send(request);
    this.#hasAskedForPart ||= parts.length > 0;
    const [pacedBytes, sentAt] = [this.#limit.bytes, this.#clock.monotonicMs()];
    return send({ ...request, scans: [...parts, ...request.scans], pacedBytes }).then(
      (snapshot) => {
        const before = this.#attemptBytes;
        const pages = snapshot.pages.flatMap((page, at) => this.#complete(page, parts[at]?.offset));
        this.#limit.note(this.#attemptBytes - before, this.#clock.monotonicMs() - sentAt, true);
        return { ...snapshot, pages };
      },
      (error: unknown) => {
        this.#limit.note(pacedBytes, this.#clock.monotonicMs() - sentAt, false);
        throw error;
      },
    );
  }

  #nextParts(): Scan[] {
    return [...this.#wanted].map((key) => {
      const offset = this.#downloads.get(key)?.value.length ?? 0;
      return { from: key, to: after(key), limit: 1, reverse: false, isPaced: true, offset };
    });
  }

  /** Fills in the downloaded values, and splits the page around those that it still lacks. */
  #complete(page: Page, offset: number | undefined): readonly Page[] {
    if (offset !== undefined) this.#addPart(page, offset);
    if (page.sizes === undefined) {
      if (this.#omitted.size > 0) for (const { key } of page.kvs) this.#omitted.delete(key);
      return [page];
    }
    let last = { from: page.from, to: page.to, kvs: [] as KeyValue[] };
    const pages = [last];
    for (const [at, kv] of page.kvs.entries()) {
      const [{ key }, size = 0] = [kv, page.sizes[at]];
      this.#attemptBytes += key.length + kv.value.length;
      const value = kv.value.length === size ? kv.value : this.#downloaded(kv);
      if (value.length === size) {
        last.kvs.push({ ...kv, value });
        this.#omitted.delete(key);
        this.#wanted.delete(key);
      } else {
        this.#omitted.set(key, size);
        last.to = key;
        pages.push((last = { from: after(key), to: page.to, kvs: [] }));
      }
    }
    return pages;
  }

  /** The download of a value that has changed ends, because no deadline may need the new one. */
  #addPart({ from: key, kvs: [kv] }: Page, offset: number): void {
    const start = kv && this.#downloaded(kv);
    this.#downloads.delete(key);
    if (kv === undefined || start?.length !== offset) this.#wanted.delete(key);
    else this.#downloads.set(key, { ...kv, value: (start + kv.value) as Bytes });
  }

  #downloaded({ key, modRevision }: KeyValue): Bytes {
    const known = this.#downloads.get(key);
    return known?.modRevision === modRevision ? known.value : ("" as Bytes);
  }

  #trim(bytesMax: number): void {
    let bytes = 0;
    for (const { key, value } of [...this.#downloads.values()].reverse())
      if ((bytes += key.length + value.length) > bytesMax) this.#downloads.delete(key);
    this.#wanted.clear();
  }
}

function isPaced(scan: Scan): boolean {
  return scan.isPaced === true;
}
