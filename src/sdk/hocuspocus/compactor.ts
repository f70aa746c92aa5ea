/**
 * Compacts the log of one open document when it has grown.
 *
 * Invariants:
 * - I1 A snapshot is built from the stored log, never from the document in memory.
 * - I2 A server counts the updates that it loaded or wrote, so servers rarely compact together.
 * - I3 Compaction takes at most a tenth of the time, even if it keeps failing.
 * - I4 An update that Yjs refuses is saved as a version before a snapshot replaces it.
 */
import { fail } from "../../base/errors.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import type { LoadedDocument } from "../../mechanisms/convergence/document/handle.ts";
import { warn } from "../../mechanisms/kit/object/warn.ts";
import { type DocOptions, mergeLog, type StoredLog } from "./updates.ts";
import { deletedError, type Log } from "./writer.ts";

/** The log is compacted when its updates exceed both this size and a quarter of its snapshot. */
const UPDATE_BYTES_MIN = 16 << 10;
/** Counted for each update, because many small ones load more slowly than one large one. */
const BYTES_PER_UPDATE = 16;
const RETRY_MS = 5_000;
/** More unreadable updates than this suggest another writer, such as a newer Yjs, that needs them. */
const SET_ASIDE_MAX = 10;

export class Compactor {
  readonly #log: Log;
  readonly #options: DocOptions;
  readonly #unloaded: AbortSignal;
  #snapshotBytes: number;
  #updateBytes = 0;
  #isRunning = false;

  constructor(log: Log, loaded: StoredLog, options: DocOptions, unloaded: AbortSignal) {
    this.#log = log;
    this.#options = options;
    this.#unloaded = unloaded;
    this.#snapshotBytes = loaded.snapshot?.bytes.length ?? 0;
    for (const update of loaded.updates) this.count(update);
  }

  /** Counts a stored update, and starts a compaction if one is due. */
  count(update: Uint8Array): void {
    this.#updateBytes += update.length + BYTES_PER_UPDATE;
    if (!this.#isRunning && this.#isDue()) void this.#run();
  }

  #isDue(): boolean {
    return this.#updateBytes > Math.max(UPDATE_BYTES_MIN, this.#snapshotBytes / 4);
  }

  async #run(): Promise<void> {
    const { on } = this.#log;
    const { clock, closing } = on.layer;
    this.#isRunning = true;
    // The first pause lets the caller count the rest of its updates.
    for (let pauseMs = 0; ;) {
      await sleep(idle(clock), pauseMs, this.#unloaded);
      if (!this.#isDue()) break;
      const startedAt = clock.monotonicMs();
      try {
        await this.#compact();
        pauseMs = 0;
      } catch (error) {
        if (closing.aborted || this.#unloaded.aborted) break;
        warn(on, "compaction failed and will be retried", error);
        pauseMs = RETRY_MS;
      }
      pauseMs = Math.max(pauseMs, 9 * (clock.monotonicMs() - startedAt));
    }
    this.#isRunning = false;
  }

  async #compact(): Promise<void> {
    const counted = this.#updateBytes;
    await this.#log.handle.compact(async (log) => {
      const refused = new Map<number, unknown>();
      const merged = mergeLog(
        this.#log.on.object,
        log,
        (error, at) => refused.set(at, error),
        this.#options,
      );
      await this.#setAside(log, refused);
      this.#snapshotBytes = merged.length;
      return merged;
    });
    // If this compaction lost a race, the winner has done the work.
    this.#updateBytes -= counted;
  }

  /** `refused` has the errors of Yjs, by the index of the update. */
  async #setAside(log: LoadedDocument, refused: ReadonlyMap<number, unknown>): Promise<void> {
    const { on, handle } = this.#log;
    if (refused.size > SET_ASIDE_MAX)
      throw fail("DAMAGED", {
        object: on.object,
        what: `has ${refused.size} updates that this Yjs cannot read`,
        remedy: "Upgrade Yjs, or remove them with q.document(name).compact().",
      });
    for (const [at, error] of refused) {
      const name = `unreadable-${(log.snapshot?.position ?? 0) + at + 1}`;
      // If the version exists, an earlier compaction has saved it.
      await handle.saveVersion(name, ({ generation }) => {
        if (generation !== log.generation) throw deletedError(on);
        return log.updates[at] as Uint8Array;
      });
      warn(on, `set an update aside as the version ${name}`, error);
    }
  }
}
