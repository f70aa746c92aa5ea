/**
 * A client's copy of parts of the keyspace.
 *
 * Invariants:
 * - I1 Within the known ranges, the mirror equals the store at `revision`.
 * - I2 Entries outside the known ranges are guesses, and may be stale.
 * - I3 Known ranges neither overlap nor touch.
 */
import { after, type Bytes } from "../../base/bytes.ts";
import { OrderedMap } from "../../base/ordered-map.ts";
import type { KeyValue } from "../../contract/requests.ts";
import type { Page, Range, Snapshot, Verdict } from "./port.ts";

/** `trim` empties a mirror whose entries and known ranges exceed this size. */
const BYTES_MAX = 32 << 20;
/** The memory that an entry or a known range takes besides its bytes. */
const OVERHEAD_BYTES = 160;
const KEPT_BYTES_MAX = 256 << 10;

export class Mirror {
  revision = 0;
  #entries = new OrderedMap<KeyValue>();
  /** Maps the end of each known range to its start. */
  #known = new OrderedMap<Bytes>();
  #bytes = 0;

  get(key: Bytes): KeyValue | undefined {
    return this.#entries.get(key);
  }

  /** Visits the entries of `range` until `visit` returns false. */
  scan({ from, to }: Range, reverse: boolean, visit: (kv: KeyValue) => boolean): void {
    if (reverse) this.#entries.scanBack(from, to, (_, kv) => visit(kv));
    else this.#entries.scan(from, to, (_, kv) => visit(kv));
  }

  entries(range: Range): KeyValue[] {
    const kvs: KeyValue[] = [];
    this.scan(range, false, (kv) => kvs.push(kv) > 0);
    return kvs;
  }

  /** Sets or deletes an entry, and returns the previous one. */
  set(key: Bytes, kv: KeyValue | undefined): KeyValue | undefined {
    const before = this.#entries.get(key);
    if (kv !== undefined) this.#entries.set(key, kv);
    else if (before !== undefined) this.#entries.delete(key);
    this.#bytes += sizeOf(kv) - sizeOf(before);
    return before;
  }

  /** Returns what remains of `range` without the known ranges at its two ends, if anything. */
  unknownPart({ from, to }: Range): Range | undefined {
    const first = this.#known.first(from);
    const start = first !== undefined && first[1] <= from ? (first[0] as Bytes) : from;
    if (start >= to) return undefined;
    const last = this.#known.first(to);
    return { from: start, to: last !== undefined && last[1] < to ? last[1] : to };
  }

  /**
   * Moves the mirror to the snapshot's revision. The snapshot must have been requested with `since`
   * equal to `this.revision`. If it omits the changes but its round has committed, the entries have
   * proved useful and are kept as guesses.
   */
  advance({ revision, changes, pages, verdict }: Snapshot & { readonly verdict?: Verdict }): void {
    if (changes === undefined && verdict?.kind === "committed") this.#forgetRanges();
    else if (changes === undefined) this.#forget();
    for (const { key, kv } of changes ?? []) {
      const isKnown = this.unknownPart({ from: key, to: after(key) }) === undefined;
      if (kv === "omitted") this.#forgetKey(key);
      else if (isKnown || this.get(key) !== undefined) this.set(key, kv);
    }
    for (const page of pages) this.#load(page);
    this.revision = revision;
  }

  /** Limits memory use. Call it only after calls finish, so that one call's reads always fit. */
  trim(): void {
    if (this.#bytes > BYTES_MAX) this.#forget();
  }

  /** Deletes the entry of `key`, and splits the known range around it. */
  #forgetKey(key: Bytes): void {
    this.set(key, undefined);
    const [end, start] = this.#known.first(after(key)) ?? [];
    if (end === undefined || start === undefined || start > key) return;
    this.#deleteRange(start, end);
    this.#addRange(start, key);
    this.#addRange(after(key), end);
  }

  #forgetRanges(): void {
    this.#known.scan("", undefined, (end, start) => {
      this.#bytes -= OVERHEAD_BYTES + start.length + end.length;
      return true;
    });
    this.#known = new OrderedMap();
  }

  /**
   * Forgets the known ranges and the entries. Some keys with a lease stay as guesses, because usually only their
   * owner changes them. The release of a lock then needs no read.
   */
  #forget(): void {
    const old = this.#entries;
    const isSmall = this.#known.size === 0 && this.#bytes <= KEPT_BYTES_MAX;
    if (isSmall && old.scan("", undefined, (_, kv) => kv.lease !== 0n)) return;
    [this.#entries, this.#known, this.#bytes] = [new OrderedMap(), new OrderedMap(), 0];
    old.scan("", undefined, (_, kv) => {
      if (kv.lease !== 0n && this.#bytes + sizeOf(kv) <= KEPT_BYTES_MAX) this.set(kv.key, kv);
      return true;
    });
  }

  #load(page: Page): void {
    let { from, to } = page;
    if (from >= to) return;
    for (const { key } of this.entries(page)) this.set(key, undefined);
    for (const kv of page.kvs) this.set(kv.key, kv);
    for (;;) {
      const [end, start] = this.#known.first(from) ?? [];
      if (end === undefined || start === undefined || start > to) break;
      this.#deleteRange(start, end);
      if (start < from) from = start;
      if (end > to) to = end as Bytes;
    }
    this.#addRange(from, to);
  }

  #deleteRange(from: Bytes, to: string): void {
    this.#known.delete(to);
    this.#bytes -= OVERHEAD_BYTES + from.length + to.length;
  }

  #addRange(from: Bytes, to: string): void {
    if (from >= to) return;
    this.#known.set(to, from);
    this.#bytes += OVERHEAD_BYTES + from.length + to.length;
  }
}

function sizeOf(kv: KeyValue | undefined): number {
  return kv === undefined ? 0 : OVERHEAD_BYTES + kv.key.length + kv.value.length;
}
