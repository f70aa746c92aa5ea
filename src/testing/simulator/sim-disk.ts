/**
 * A simulated disk. Flushed data survives a crash. Unflushed data may or may not survive.
 *
 * Model:
 * - A 512-byte sector is written atomically.
 * - A crash keeps a random subset of the unflushed sectors. It keeps the unsynced directory changes
 *   up to a random point, and loses the later ones.
 * - If only the process exits, its writes stay in the page cache. The next process reads them even
 *   if they are not durable.
 * - Tests can inject failed writes and flushes, a full disk and flipped bits.
 * - A failed flush marks the dirty sectors as clean, so a second flush does nothing.
 * - With `honest: false` the disk ignores `durable`, as if files were opened without O_DSYNC.
 */
import { assert } from "../../base/assert.ts";
import type { Prng } from "../../base/prng.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { Disk, DiskFile, OpenOptions } from "../../base/ports/disk.ts";

const SECTOR = 512;

/** The content of a file, in the page cache and on stable storage. */
interface Content {
  cached: Uint8Array;
  stable: Uint8Array;
  stableLength: number;
  length: number;
  readonly dirty: Set<number>;
}

type DirectoryChange = { readonly name: string; readonly content: Content | undefined };

export interface SimDiskOptions {
  readonly random: Prng;
  /** If false, writes to a file opened as `durable` are acknowledged without a flush. */
  readonly honest?: boolean | undefined;
}

export class SimDisk {
  readonly #random: Prng;
  readonly #honest: boolean;
  #names = new Map<string, Content>();
  #stableNames = new Map<string, Content>();
  #changes: DirectoryChange[] = [];
  /**
   * Incremented at each crash or process exit. Disk operations in progress at that moment neither
   * complete nor take effect.
   */
  #incarnation = 0;
  /** The number of writes or flushes that succeed before one fails. If undefined, none fails. */
  failAfter: number | undefined;
  /** Set when `failAfter` has caused an error. The owner of the disk resets it. */
  hasFailed = false;
  failWith = "EIO: i/o error, write";
  /** Called once, when the next write has reached the cache but not stable storage. */
  inWrite: (() => void) | undefined;
  /** Extra latency per operation, in ms. */
  slowMs = 0;

  constructor(options: SimDiskOptions) {
    this.#random = options.random;
    this.#honest = options.honest !== false;
  }

  /**
   * Simulates a power loss. A random part of the unflushed data survives. Operations on a `Disk`
   * mounted before the crash never complete.
   */
  crash(): void {
    this.#incarnation++;
    const kept = this.#random.below(this.#changes.length + 1);
    for (const change of this.#changes.slice(0, kept)) apply(this.#stableNames, change);
    this.#changes = [];
    for (const content of this.#stableNames.values()) this.#crashFile(content);
    this.#names = new Map(this.#stableNames);
  }

  /**
   * Simulates a process exit. The page cache survives. Operations on a `Disk` mounted before the
   * exit never complete.
   */
  end(): void {
    this.#incarnation++;
  }

  /** Returns the names of the files on stable storage. */
  names(): readonly string[] {
    return [...this.#stableNames.keys()].sort();
  }
  /**
   * Returns a file's bytes on stable storage, without copying. Tests may inspect or corrupt them.
   */
  stable(name: string): Uint8Array {
    const content = this.#stableNames.get(name);
    assert(content !== undefined, `no stable file ${name}`);
    return content.stable;
  }
  /**
   * Corrupts a file on stable storage by applying `change`. The next open sees the corrupt bytes.
   */
  damage(name: string, change: (bytes: Uint8Array) => void): void {
    const content = this.#stableNames.get(name);
    assert(content !== undefined, `no stable file ${name}`);
    change(content.stable);
    content.cached = content.stable.slice();
  }
  /** Makes a file on stable storage longer or shorter by `by` bytes. */
  resize(name: string, by: number): void {
    const content = this.#stableNames.get(name);
    assert(content !== undefined, `no stable file ${name}`);
    content.stableLength += by;
    content.length = content.stableLength;
    content.stable = resized(content.stable.subarray(0, content.length), content.length);
    content.cached = content.stable.slice();
  }
  /**
   * Returns a new disk with a copy of this disk's flushed data, so that a test can corrupt the same
   * data in many ways.
   */
  clone(random: Prng): SimDisk {
    const copy = new SimDisk({ random });
    for (const [name, content] of this.#stableNames) {
      const same: Content = {
        cached: content.stable.slice(),
        stable: content.stable.slice(),
        stableLength: content.stableLength,
        length: content.stableLength,
        dirty: new Set(),
      };
      copy.#stableNames.set(name, same);
      copy.#names.set(name, same);
    }
    return copy;
  }

  #crashFile(content: Content): void {
    for (const sector of content.dirty) if (this.#random.chance(1, 2)) stabilise(content, sector);
    content.dirty.clear();
    if (this.#random.chance(1, 2))
      content.stableLength = Math.max(content.stableLength, content.length);
    content.length = content.stableLength;
    content.cached = content.stable.slice();
  }

  /** Returns a `Disk` that a process can use until the next crash. */
  mount(clock: Clock): Disk {
    const incarnation = this.#incarnation;
    const soon = <T>(act: () => T): Promise<T> => this.#soon(clock, incarnation, act);
    return {
      label: "simulated disk",
      lock: () =>
        Promise.resolve({
          onLost: () => {},
          announce: () => Promise.resolve(),
          accept: () => {},
          release: () => Promise.resolve(),
        }),
      list: () => soon(() => [...this.#names.keys()].sort()),
      open: (name, options) => soon(() => this.#open(name, options, soon)),
      rename: (from, to) =>
        soon(() => {
          const content = this.#names.get(from);
          assert(content !== undefined, `rename: no ${from}`);
          // A rename is atomic, so record it as a single directory change with both the old and the
          // new name.
          this.#change({ name: `${from}\0${to}`, content });
        }),
      remove: (name) =>
        soon(() => {
          assert(this.#names.has(name), `remove: no ${name}`);
          this.#change({ name, content: undefined });
        }),
      syncDirectory: () =>
        soon(() => {
          for (const change of this.#changes) apply(this.#stableNames, change);
          this.#changes = [];
        }),
    };
  }

  #open(name: string, options: OpenOptions, soon: Soon): DiskFile {
    const known = this.#names.get(name);
    if (options.mode !== "create") {
      if (known === undefined) throw new Error(`ENOENT: no such file, open '${name}'`);
      return this.#file(known, options.durable === true, soon);
    }
    assert(known === undefined, `create: ${name} exists`);
    const empty = new Uint8Array(0);
    const content: Content = {
      cached: empty,
      stable: empty,
      stableLength: 0,
      length: 0,
      dirty: new Set(),
    };
    this.#change({ name, content });
    return this.#file(content, options.durable === true, soon);
  }

  #change(change: DirectoryChange): void {
    apply(this.#names, change);
    this.#changes.push(change);
  }

  #file(content: Content, durable: boolean, soon: Soon): DiskFile {
    return {
      write: (offset, data) => {
        // The caller must not reuse its buffer until the promise has resolved.
        const given = data.slice();
        return soon(() => {
          if (this.#fails()) {
            this.#writePartially(content, offset, given);
            throw new Error(this.failWith);
          }
          grow(content, offset + given.length);
          content.cached.set(given, offset);
          for (
            let sector = Math.floor(offset / SECTOR);
            sector * SECTOR < offset + given.length;
            sector++
          ) {
            content.dirty.add(sector);
          }
          this.#notifyWrite();
        }).then(() =>
          soon(() => (durable && this.#honest ? flush(content, offset, given.length) : undefined)),
        );
      },
      read: (offset, length) =>
        soon(() => content.cached.slice(offset, Math.min(content.length, offset + length))),
      size: () => soon(() => content.length),
      sync: () =>
        soon(() => {
          if (this.#fails()) {
            content.dirty.clear();
            throw new Error(this.failWith);
          }
          flush(content, 0, content.length);
        }),
      close: () => Promise.resolve(),
    };
  }

  #notifyWrite(): void {
    const callback = this.inWrite;
    this.inWrite = undefined;
    callback?.();
  }

  #fails(): boolean {
    if (this.failAfter === undefined || this.failAfter-- > 0) return false;
    this.failAfter = undefined;
    this.hasFailed = true;
    return true;
  }

  /**
   * Simulates a failed write. A random prefix of the data reaches the page cache but is not marked
   * for flushing.
   */
  #writePartially(content: Content, offset: number, given: Uint8Array): void {
    const length = this.#random.below(Math.floor(given.length / SECTOR) + 1) * SECTOR;
    if (length === 0) return;
    grow(content, offset + length);
    content.cached.set(given.subarray(0, length), offset);
  }

  /** Runs `act` after a short random delay, unless a crash or process exit comes first. */
  #soon<T>(clock: Clock, incarnation: number, act: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      if (incarnation !== this.#incarnation) return;
      clock.after(this.#random.below(3) + this.slowMs, () => {
        if (incarnation !== this.#incarnation) return;
        try {
          resolve(act());
        } catch (error) {
          reject(error as Error);
        }
      });
    });
  }
}

type Soon = <T>(act: () => T) => Promise<T>;

function apply(names: Map<string, Content>, { name, content }: DirectoryChange): void {
  const [from, to] = name.split("\0") as [string, string | undefined];
  if (to !== undefined) {
    names.delete(from);
    names.set(to, content as Content);
  } else if (content === undefined) names.delete(name);
  else names.set(name, content);
}

function grow(content: Content, length: number): void {
  if (length <= content.length) return;
  if (length > content.cached.length) {
    const size = Math.ceil(Math.max(length, content.cached.length * 2) / SECTOR) * SECTOR;
    content.cached = resized(content.cached, size);
    content.stable = resized(content.stable, size);
  }
  content.length = length;
}

function resized(array: Uint8Array, size: number): Uint8Array {
  const larger = new Uint8Array(size);
  larger.set(array);
  return larger;
}

function stabilise(content: Content, sector: number): void {
  const at = sector * SECTOR;
  content.stable.set(content.cached.subarray(at, at + SECTOR), at);
}

function flush(content: Content, offset: number, length: number): void {
  for (let sector = Math.floor(offset / SECTOR); sector * SECTOR < offset + length; sector++) {
    if (content.dirty.delete(sector)) stabilise(content, sector);
  }
  content.stableLength = Math.max(content.stableLength, Math.min(content.length, offset + length));
}
