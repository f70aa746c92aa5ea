/**
 * Updates the metadata files of an open data directory. It records when the cluster moves to a
 * newer data format, and removes the marker file of a finished repair. Updates run one at a time,
 * and a failed update stops the driver.
 */
import type { Disk } from "../../base/ports/disk.ts";
import type { OpenedDirectory } from "./data-directory.ts";
import { raiseIdentityFormat } from "./identity.ts";
import { endRepair } from "./repair.ts";

export class DirectoryMaintenance {
  readonly #disk: Disk;
  readonly #opened: OpenedDirectory;
  readonly #failed: (error: unknown) => void;
  #format: number;
  #isMarked: boolean;
  #pending: Promise<unknown> = Promise.resolve();

  constructor(disk: Disk, opened: OpenedDirectory, failed: (error: unknown) => void) {
    this.#disk = disk;
    this.#opened = opened;
    this.#failed = failed;
    this.#format = opened.identity.format;
    this.#isMarked = opened.repair !== undefined;
  }

  /** Records that the directory now contains data in `format`. */
  raiseFormat(format: number): void {
    if (format <= this.#format) return;
    this.#format = format;
    this.#enqueue(() => raiseIdentityFormat(this.#disk, this.#opened.identity, format));
  }

  /**
   * Removes the file that marks a repair as unfinished, and returns true if there was one. Call it
   * after the log is complete again and holds the term and vote.
   */
  finishRepair(): boolean {
    if (!this.#isMarked) return false;
    this.#isMarked = false;
    this.#enqueue(() => endRepair(this.#disk));
    return true;
  }

  /** Waits for pending updates. */
  async close(): Promise<void> {
    await this.#pending;
  }

  #enqueue(work: () => Promise<unknown>): void {
    this.#pending = this.#pending.then(work).catch(this.#failed);
  }
}
