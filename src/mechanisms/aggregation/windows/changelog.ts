/**
 * Stores a large map as a log of numbered pages. A commit appends the entries that have changed, so
 * it writes a few keys however many entries it touches. This file does no I/O.
 *
 * Invariants:
 * - I1 Reading the pages from `first` to `next` in order gives the map.
 * - I2 Only the oldest page is dropped, after its live entries were appended again. No older page
 *   remains, so its deletion marks are no longer needed.
 * - I3 Unless `isWasteful`, the pages take at most twice the size of the map, plus `SLACK_BYTES`.
 *
 * Source: Rosenblum and Ousterhout, "The Design and Implementation of a Log-Structured File
 * System" (1992).
 */
import { must } from "../../../base/assert.ts";

/** A page ends before it exceeds this size, unless it has only one entry. */
const PAGE_BYTES = 131_072;
/** One commit drops at most this many pages. */
export const DROPS_MAX = 32;
/** Each page counts as this much larger. Otherwise tiny commits would leave many pages to load. */
const OVERHEAD_BYTES = 1_024;
const SLACK_BYTES = 4 * OVERHEAD_BYTES;

/** The pages from `first` up to, but not including, `next`. */
export interface PageRange {
  readonly first: number;
  readonly next: number;
}

interface Page {
  readonly ids: string[];
  bytes: number;
}

/** A page has a line for each entry: its id, and a tab and its value unless it was deleted. */
export class Changelog {
  readonly #live = new Map<string, { readonly line: string; readonly page: Page }>();
  readonly #pages: Page[] = [];
  #first: number;
  #liveBytes = 0;
  #storedBytes = 0;

  /** `pages` are the stored pages, starting with number `first`. */
  constructor(first: number, pages: readonly string[]) {
    this.#first = first;
    for (const text of pages) {
      const page = this.#addPage();
      for (const line of text.split("\n")) this.#write(page, line);
    }
  }

  get range(): PageRange {
    return { first: this.#first, next: this.#first + this.#pages.length };
  }
  /** The size of all entries, in bytes. */
  get bytes(): number {
    return this.#liveBytes;
  }
  /** True if `append` would drop a page, even without changes. */
  get isWasteful(): boolean {
    return this.#storedBytes > (this.#live.size === 0 ? 0 : 2 * this.#liveBytes + SLACK_BYTES);
  }

  *entries(): Generator<readonly [id: string, value: string], void> {
    for (const [id, { line }] of this.#live) yield [id, line.slice(id.length + 1)];
  }

  /**
   * Applies `changes`, in which undefined deletes an entry. Ids and values must be ASCII without
   * tabs and line breaks. Returns the new pages, which are the last ones of `range`.
   */
  append(changes: ReadonlyMap<string, string | undefined>): readonly string[] {
    const lines: string[] = [];
    for (const [id, value] of changes) {
      const wasStored = this.#forget(id);
      if (value !== undefined) lines.push(`${id}\t${value}`);
      else if (wasStored) lines.push(id);
    }
    const isEmptied = this.#live.size === 0 && lines.every((line) => !line.includes("\t"));
    if (isEmptied && this.#pages.length <= DROPS_MAX) lines.length = 0;
    const oldPages = this.#pages.length;
    const written: string[][] = [];
    const write = (line: string): void => {
      let page = written.length === 0 ? undefined : this.#pages.at(-1);
      if (page === undefined || page.bytes + line.length > PAGE_BYTES) {
        page = this.#addPage();
        written.push([]);
      }
      this.#write(page, line);
      written.at(-1)?.push(line);
    };
    lines.forEach(write);
    let [drops, movedBytes] = [0, 0];
    while (this.isWasteful && drops++ < Math.min(oldPages, DROPS_MAX) && movedBytes < PAGE_BYTES)
      for (const line of this.#dropOldest()) {
        write(line);
        movedBytes += line.length;
      }
    return written.map((each) => each.join("\n"));
  }

  /** Drops the oldest page, and returns the lines that are still live. */
  #dropOldest(): readonly string[] {
    const page = must(this.#pages.shift(), "a wasteful log has a page");
    this.#first++;
    this.#storedBytes -= page.bytes + OVERHEAD_BYTES;
    return page.ids.flatMap((id) => {
      const entry = this.#live.get(id);
      return entry?.page === page ? [entry.line] : [];
    });
  }

  #addPage(): Page {
    const page = { ids: [], bytes: 0 };
    this.#pages.push(page);
    this.#storedBytes += OVERHEAD_BYTES;
    return page;
  }

  #write(page: Page, line: string): void {
    const tab = line.indexOf("\t");
    const id = tab < 0 ? line : line.slice(0, tab);
    this.#forget(id);
    page.bytes += line.length + 1;
    this.#storedBytes += line.length + 1;
    if (tab < 0) return;
    page.ids.push(id);
    this.#live.set(id, { line, page });
    this.#liveBytes += line.length + 1;
  }

  #forget(id: string): boolean {
    const entry = this.#live.get(id);
    if (entry !== undefined) this.#liveBytes -= entry.line.length + 1;
    return this.#live.delete(id);
  }
}
