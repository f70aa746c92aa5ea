/**
 * The worker's side of `idle-workers.ts`. One watch lasts as long as the worker, and reports only
 * the deletions of its own key. On PostgreSQL, such a watch needs no reads.
 *
 * Invariants:
 * - I1 A deletion that precedes the worker's latest turn does not wake it. It would find no work.
 * - I2 A watch that starts or restarts counts as a deletion, because it may have missed one.
 * - I3 A server's hint wakes an idle worker before the deletion is committed. Its turn sees the new
 *   work, and the reply waits for both commits.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { readAndWatch } from "../object/follow.ts";
import { prefixEnd } from "../values/name.ts";
import type { PrimitiveObject } from "../object/object.ts";

export class WakeUps {
  readonly #wake: () => void;
  /** The revision of the worker's key. Infinite while the worker is busy or takes a turn. */
  #idleSince = Infinity;
  /** The revision of the latest deletion that arrived since the latest turn began. */
  #deletedAt = 0;

  constructor(wake: () => void) {
    this.#wake = wake;
  }

  turnBegins(): void {
    this.#idleSince = Infinity;
    this.#deletedAt = 0;
  }

  turnEnded(idleSince: number | undefined): void {
    this.#idleSince = idleSince ?? Infinity;
    this.#deleted(0);
  }

  /** Watches the keys that start with `idleKey`, until `signal` aborts. */
  async watch(on: PrimitiveObject, idleKey: Bytes, signal: AbortSignal): Promise<void> {
    const key = on.withNamespace(idleKey);
    const range = { key, end: prefixEnd(key), without: "put" } as const;
    const read = (): Promise<{ readonly revision: number }> =>
      on.unordered.read(idleKey, { signal });
    const onHint = (): void => {
      if (this.#idleSince < Infinity) this.#wake();
    };
    for await (const update of readAndWatch(on, read, range, { signal, onHint }))
      if (update.kind === "current") this.#deleted(update.revision);
      else for (const { kv } of update.events) this.#deleted(kv.modRevision);
  }

  #deleted(revision: number): void {
    this.#deletedAt = Math.max(this.#deletedAt, revision);
    // Equal revisions count, because one commit can contain a turn and a later deletion.
    if (this.#deletedAt >= this.#idleSince) this.#wake();
  }
}
