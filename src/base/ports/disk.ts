/**
 * The disk port, with the operations that the log and the snapshots need. `host` implements it on a
 * real disk. The simulator's implementation injects torn writes, bit flips, lost writes and errors.
 *
 * Durability guarantees:
 * - A `write` to a file opened as `durable` is on stable storage when its promise resolves.
 * - Any other write is durable only after `sync`.
 * - Creating, renaming or removing a file is durable only after `syncDirectory`.
 *
 * If `write` or `sync` fails, the contents of the range are undefined and the caller must stop.
 * Never retry a failed flush (Rebello et al., "Can Applications Recover from fsync Failures?", ATC
 * 2020).
 */

import type { ByteStream, StreamHandler } from "./network.ts";

export interface OpenOptions {
  /** `create` fails if the file exists. */
  readonly mode: "read" | "write" | "create";
  /**
   * If true, a write is on stable storage when its promise resolves. Uses O_DSYNC if available, and
   * otherwise flushes after each write.
   */
  readonly durable?: boolean | undefined;
}

/** An open file. Offsets and lengths are in bytes. */
export interface DiskFile {
  /** Writes all of `data` at `offset`. At most one write per file is in flight. */
  write(offset: number, data: Uint8Array): Promise<void>;
  /** Reads `length` bytes at `offset`. Returns fewer bytes only at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>;
  size(): Promise<number>;
  sync(): Promise<void>;
  close(): Promise<void>;
}

/** The process that holds the lock on a data directory. */
export interface DirectoryHolder {
  readonly pid: number;
  readonly program: string;
  readonly url: string;
}

/** An exclusive lock on a data directory. */
export interface DirectoryLock {
  /** Calls `listener` once if the directory is deleted or replaced while this lock is held. */
  onLost(listener: () => void): void;
  /** Publishes the URL at which other processes can reach this process. */
  announce(url: string): Promise<void>;
  /**
   * Calls `attach` for each connection from another local process, including connections that are
   * already waiting.
   */
  accept(attach: (stream: ByteStream) => StreamHandler): void;
  /** Releases the lock. Accepted streams stay open. */
  release(): Promise<void>;
}

/** One data directory. All names are plain file names within it. */
export interface Disk {
  /** The directory's name in error messages. */
  readonly label: string;
  /**
   * Locks the directory exclusively. If it is already locked, returns the holder instead. Creates
   * the directory if it is missing.
   */
  lock(): Promise<DirectoryLock | DirectoryHolder>;
  list(): Promise<readonly string[]>;
  open(name: string, options: OpenOptions): Promise<DiskFile>;
  rename(from: string, to: string): Promise<void>;
  remove(name: string): Promise<void>;
  syncDirectory(): Promise<void>;
}
