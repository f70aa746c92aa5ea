/**
 * Whether a file still has the name that this process gave it. The file must stay open: no other one can get its inode then.
 */
import type { FSWatcher, Stats } from "node:fs";
import { watch } from "node:fs";
import { lstat } from "node:fs/promises";
import { idleClock } from "./clock.ts";

/** How often it is looked at. Linux also tells when the name goes. */
const LOOK_MS = 1_000;

export class SameInode {
  readonly #path: string;
  readonly #own: Stats;
  #watcher: FSWatcher | undefined;
  #cancel = (): void => {};
  #forgotten = false;

  private constructor(path: string, own: Stats) {
    this.#path = path;
    this.#own = own;
  }

  static async of(path: string): Promise<SameInode> {
    return new SameInode(path, await lstat(path));
  }

  async isThere(): Promise<boolean> {
    try {
      const { ino, dev } = await lstat(this.#path);
      return ino === this.#own.ino && dev === this.#own.dev;
    } catch (error) {
      // Any other error, such as too many open files, says nothing about the name.
      const { code } = error as NodeJS.ErrnoException;
      return code !== "ENOENT" && code !== "ENOTDIR";
    }
  }

  /** Calls `listener` once when the name has gone, unless `forget` was called before. */
  onGone(listener: () => void): void {
    const look = async (): Promise<void> => {
      if ((await this.isThere()) || this.#forgotten) return;
      this.forget();
      listener();
    };
    const lookAgain = (): void => {
      this.#cancel = idleClock.after(LOOK_MS, () => {
        lookAgain();
        void look();
      });
    };
    lookAgain();
    try {
      this.#watcher = watch(this.#path, { persistent: false }, () => void look());
      this.#watcher.on("error", () => {});
    } catch {
      // Too many watchers, or a system that cannot watch a socket.
    }
  }

  forget(): void {
    this.#forgotten = true;
    this.#cancel();
    this.#watcher?.close();
  }
}
