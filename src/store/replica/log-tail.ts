/**
 * Decides how many applied entries stay in Raft's in-memory log for lagging members. A member that
 * lags further gets a snapshot, which is created on demand.
 *
 * Invariants:
 * - I1 A replica without other members keeps no applied entries.
 * - I2 More entries are kept during a snapshot transfer, and until they are sent. Otherwise the
 *   receiver would need another snapshot right afterwards.
 */
import { entryBytes, type Entry } from "../raft/messages.ts";
import type { Raft } from "../raft/raft.ts";

/** The size limit is multiplied by this factor during a snapshot transfer. */
const TRANSFER_FACTOR = 8;
/**
 * The end of a transfer makes the leader log an empty entry with the time. A few of those must fit, or
 * two receivers would make each other's snapshots too old for ever.
 */
const TRANSFER_BYTES_MIN = 192;

export class LogTail {
  readonly #raft: Raft;
  readonly #bytesMax: number;
  /** Total size of the retained applied entries. */
  #bytes = 0;
  #keepsMore = false;

  constructor(raft: Raft, bytesMax: number) {
    this.#raft = raft;
    this.#bytesMax = bytesMax;
    const { log } = raft;
    if (log.first <= log.commit)
      for (const entry of log.slice(log.first, log.commit, Infinity))
        this.#bytes += entryBytes(entry);
  }

  applied(entries: readonly Entry[]): void {
    for (const entry of entries) this.#bytes += entryBytes(entry);
  }

  /** Call after a snapshot has replaced the log. */
  installed(): void {
    this.#bytes = 0;
  }

  /**
   * Returns the index up to which entries can be dropped, or undefined to keep all. `index` is the
   * applied index.
   */
  trim(index: number): number | undefined {
    const { voters, learners } = this.#raft.config;
    if (voters.length === 1 && learners.length === 0) {
      this.#bytes = 0;
      return index;
    }
    this.#keepsMore = this.isSendingSnapshot || (this.#keepsMore && this.#hasUnsent(index));
    // Allow 25% over the limit, so that entries are dropped in batches.
    const bytesMax = this.#keepsMore
      ? Math.max(this.#bytesMax * TRANSFER_FACTOR, TRANSFER_BYTES_MIN)
      : this.#bytesMax;
    if (this.#bytes <= bytesMax * 1.25) return undefined;
    const { log } = this.#raft;
    let at = log.first;
    for (; this.#bytes > bytesMax && at <= index; at++) {
      const entry = log.at(at);
      if (entry === undefined) break;
      this.#bytes -= entryBytes(entry);
    }
    return at - 1;
  }

  #hasUnsent(index: number): boolean {
    const followers = [...this.#raft.progress.values()];
    return followers.some(({ state, next }) => state === "replicate" && next <= index);
  }

  /** Whether a snapshot is being sent to any member. */
  get isSendingSnapshot(): boolean {
    for (const { state } of this.#raft.progress.values()) if (state === "snapshot") return true;
    return false;
  }

  /**
   * Returns the index up to which Raft may drop entries after a snapshot at `index`. The entries
   * kept for lagging members are not dropped.
   */
  dropLimit(index: number): number {
    return Math.min(index, this.#raft.log.first - 1);
  }
}
