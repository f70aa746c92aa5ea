/**
 * Keeps one object and its snapshot merged: at the start, a while after each change, and at a
 * graceful leave. The backend is one more replica, which never starts an exchange.
 *
 * Invariants:
 * - I1 A snapshot contains every earlier snapshot, however stale its writer was.
 * - I2 A snapshot that cannot be read is reported, and never overwritten.
 * - I3 Nothing on the mesh waits for the backend. An object that does not change causes no request.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import { Limiter } from "../../base/limiter.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import type { CallOptions } from "../../contract/keyspace.ts";
import { errorText } from "../../mechanisms/kit/values/error-text.ts";
import type { Peers } from "../peers.ts";
import type { Head, SnapshotStore } from "./snapshot-store.ts";
import { conflictText, DESTROYED, type ObjectTable } from "./table.ts";
import type { ObjectKey } from "./object-key.ts";

const ATTEMPTS_MAX = 10;

export interface SnapshotSettings {
  readonly store: SnapshotStore;
  readonly everyMs: number;
}

export class Snapshots {
  settings: SnapshotSettings;
  /** Why the latest exchange failed. */
  problem: string | undefined;
  rivals: readonly string[] = [];
  readonly #peers: Peers;
  readonly #table: ObjectTable;
  readonly #key: ObjectKey;
  readonly #retries: Backoff;
  readonly #saves: Limiter;
  /** The id of the latest snapshot that this member has merged or written. */
  #mergedId: string | undefined;
  #savedDigest: number | undefined;
  #cancelTimer: Cancel | undefined;
  /** The store whose snapshot this member has merged, or in which it found none. */
  #restoredFrom: SnapshotStore | undefined;

  constructor(peers: Peers, table: ObjectTable, key: ObjectKey, settings: SnapshotSettings) {
    this.#peers = peers;
    this.#table = table;
    this.#key = key;
    this.settings = settings;
    this.#saves = new Limiter(1, peers.clock);
    const ports = { clock: peers.clock, entropy: peers.random };
    this.#retries = new Backoff(ports, { minMs: 500, maxMs: 30_000 });
    // A random part of the interval keeps the members from writing at the same moment.
    const soon = (): number => (this.settings.everyMs * (1 + peers.random.u32() / 2 ** 32)) / 2;
    table.listen(key, () => this.#plan(soon));
    peers.beforeLeave(async () => void (await this.#saveIfChanged()));
    // Running handlers, and members that leave at the same time, make changes after that save.
    peers.beforeClose(async () => {
      const stop = onAbort(peers.signal, () =>
        this.#report("the leave could not wait for the save"),
      );
      await this.#saveIfChanged();
      stop();
    });
    onAbort(peers.signal, () => this.#cancelTimer?.());
    this.#plan(() => 0);
  }

  get isRestored(): boolean {
    return this.#restoredFrom === this.settings.store;
  }

  get isSaved(): boolean {
    return this.isRestored && this.#digest() === this.#savedDigest;
  }

  /** Takes the settings of the object's latest handle. Another backend has another snapshot. */
  use(settings: SnapshotSettings): void {
    this.settings = settings;
    if (!this.isRestored) this.#plan(() => 0);
  }

  /** Resolves when the snapshot and this member each have all that the other had at the call. */
  save(options: CallOptions = {}): Promise<void> {
    return this.#saves.run(this.#key, options, async () => {
      try {
        await this.#exchange(options);
      } catch (error) {
        if (options.signal?.aborted !== true) this.#report(errorText(error));
        throw error;
      }
      this.#report(undefined);
    });
  }

  /** Reports whether the snapshot has been merged, after one more attempt if it has not. */
  async restore(): Promise<boolean> {
    // Wait for the saves that have been asked for.
    await this.#saves.acquire({});
    this.#saves.release();
    if (!this.isRestored) await this.save().catch(() => {});
    return this.isRestored;
  }

  #plan(delayMs: () => number): void {
    if (this.#cancelTimer !== undefined || this.#peers.signal.aborted) return;
    const run = async (): Promise<void> => {
      const hasSaved = await this.#saveIfChanged();
      this.#cancelTimer = undefined;
      if (hasSaved) this.#retries.reset();
      if (!hasSaved) this.#plan(() => this.#retries.nextMs());
      else if (!this.isSaved) this.#plan(() => this.settings.everyMs);
    };
    this.#cancelTimer = this.#peers.clock.after(delayMs(), () => void run(), { idle: true });
  }

  async #saveIfChanged(): Promise<boolean> {
    try {
      if (!this.isSaved) await this.save({ signal: this.#peers.signal });
      return true;
    } catch {
      return false;
    }
  }

  async #exchange(options: CallOptions): Promise<void> {
    const { store } = this.settings;
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const head = await store.readHead(options);
      if (head.rivals.length > this.rivals.length)
        this.#peers.warn(`${this.#key}: in the snapshots, ${conflictText(head.rivals)}`);
      this.rivals = head.rivals;
      if (!(await this.#mergeSnapshot(store, head, options))) continue;
      if (this.#restoredFrom !== store)
        [this.#restoredFrom, this.#savedDigest] = [store, undefined];
      const [held, digest] = [this.#table.get(this.#key), this.#digest()];
      if (held !== undefined && digest !== head.stored?.digest) {
        const bytes = held === DESTROYED ? new Uint8Array() : held.toBytes();
        const id = await store.replace(head, digest ?? 0, bytes, options);
        if (id === undefined) continue;
        this.#mergedId = id;
      }
      this.#savedDigest = digest;
      return;
    }
    const what = `other members replaced the snapshot ${ATTEMPTS_MAX} times during this save`;
    throw fail("CONTENTION", { object: this.#key, what, remedy: "Raise snapshotEveryMs." });
  }

  /** Returns false if the snapshot was replaced while this member read it. */
  async #mergeSnapshot(store: SnapshotStore, head: Head, options: CallOptions): Promise<boolean> {
    const { stored } = head;
    if (stored === undefined || stored.digest === this.#digest()) return true;
    if (stored.id === this.#mergedId) return true;
    const bytes = await store.read(head, options);
    if (bytes === undefined) return false;
    try {
      this.#table.absorb(
        this.#key,
        stored.chunks === 0 ? DESTROYED : this.#table.parse(this.#key, bytes),
      );
    } catch (error) {
      // A newer format, for example, is no reason to give up the snapshot.
      if (QuorateError.is(error) && !QuorateError.is(error, "DAMAGED")) throw error;
      throw store.damaged(errorText(error));
    }
    this.#mergedId = stored.id;
    return true;
  }

  #digest(): number | undefined {
    return this.#table.tree.digestOf(this.#key);
  }

  /** Logs one line when saving begins to fail, and one when it works again. */
  #report(problem: string | undefined): void {
    if ((problem === undefined) !== (this.problem === undefined))
      this.#peers.warn(`${this.#key}: snapshots ${problem ? `fail: ${problem}` : "work again"}`);
    this.problem = problem;
  }
}
