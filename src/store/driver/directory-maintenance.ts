/** Removes the marker file of a finished repair from an open data directory. A failure stops the driver. */
import type { Disk } from "../../base/ports/disk.ts";
import type { OpenedDirectory } from "./data-directory.ts";
import { endRepair } from "./repair.ts";

export class DirectoryMaintenance {
  readonly #disk: Disk;
  readonly #failed: (error: unknown) => void;
  #isMarked: boolean;
  #pending: Promise<unknown> = Promise.resolve();

  constructor(disk: Disk, opened: OpenedDirectory, failed: (error: unknown) => void) {
    this.#disk = disk;
    this.#failed = failed;
    this.#isMarked = opened.repair !== undefined;
  }

  /**
   * Removes the file that marks a repair as unfinished, and returns true if there was one. Call it
   * after the log is complete again and holds the term and vote.
   */
  finishRepair(): boolean {
    if (!this.#isMarked) return false;
    this.#isMarked = false;
    this.#pending = endRepair(this.#disk).catch(this.#failed);
    return true;
  }

  /** Waits for pending updates. */
  async close(): Promise<void> {
    await this.#pending;
  }
}
