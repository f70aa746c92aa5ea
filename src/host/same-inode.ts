/**
 * Detects when a path no longer refers to the same file. The file must stay open, so that its inode
 * cannot be reused.
 */
import { watch, type FSWatcher, type Stats } from "node:fs";
import { lstat } from "node:fs/promises";
import { idleClock } from "./clock.ts";

/** The polling interval. On Linux, a file watcher also reports a removal immediately. */
const POLL_MS = 1_000;

export class SameInode {
  readonly #path: string;
  readonly #own: Stats;
  #watcher: FSWatcher | undefined;
  #cancel = (): void => {};
  #isStopped = false;

  private constructor(path: string, own: Stats) {
    this.#path = path;
    this.#own = own;
  }

  static async of(path: string): Promise<SameInode> {
    return new SameInode(path, await lstat(path));
  }

  async exists(): Promise<boolean> {
    try {
      const { ino, dev } = await lstat(this.#path);
      return ino === this.#own.ino && dev === this.#own.dev;
    } catch (error) {
      // Other errors, such as too many open files, do not mean that the file is gone.
      const { code } = error as NodeJS.ErrnoException;
      return code !== "ENOENT" && code !== "ENOTDIR";
    }
  }

  /**
   * Calls `listener` once when the file is removed or replaced, unless `stopWatching` was called
   * first.
   */
  onGone(listener: () => void): void {
    const check = async (): Promise<void> => {
      if ((await this.exists()) || this.#isStopped) return;
      this.stopWatching();
      listener();
    };
    const schedulePoll = (): void => {
      this.#cancel = idleClock.after(POLL_MS, () => {
        schedulePoll();
        void check();
      });
    };
    schedulePoll();
    try {
      this.#watcher = watch(this.#path, { persistent: false }, () => void check());
      this.#watcher.on("error", () => {});
    } catch {
      // The system has too many watchers or cannot watch a socket. Polling still works.
    }
  }

  stopWatching(): void {
    this.#isStopped = true;
    this.#cancel();
    this.#watcher?.close();
  }
}
