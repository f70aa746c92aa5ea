/**
 * Appends the updates of one open document, and waits out outages.
 *
 * Invariants:
 * - I1 Each author has one append in flight, with the updates that arrived during the previous one.
 *   The document joins the appends of all authors, and one that is refused holds up no other.
 * - I2 The updates of an author are stored, and their promises settle, in the order of the calls.
 * - I3 Every append names the generation that was loaded, so it never recreates a deleted document.
 *
 * A retry may store an update twice, which Yjs ignores.
 */
import { fail, QuorateError } from "../../base/errors.ts";
import { retry } from "../../base/ports/backoff.ts";
import type { DocumentHandle } from "../../mechanisms/convergence/document/handle.ts";
import { warn } from "../../mechanisms/kit/object/warn.ts";
import type { PrimitiveObject } from "../../mechanisms/kit/object/object.ts";
import { asIndefinite, isTemporaryForMember } from "../../mechanisms/kit/object/retry-waiting.ts";

const DELETED = "was deleted while it was open";
/** With its lengths, a batch fits into one entry of the log, which takes one round trip. */
const BATCH_BYTES_MAX = 14_000;
const BATCH_UPDATES_MAX = 1_000;
const WAITING_BYTES_MAX = 64 << 20;
/** What a waiting update or message costs in memory, beside its bytes. */
export const OVERHEAD_BYTES = 256;

/** The stored document that an open document belongs to. */
export interface Log {
  readonly on: PrimitiveObject;
  readonly handle: DocumentHandle;
  readonly generation: number;
}

interface Waiting {
  readonly update: Uint8Array;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class Writer {
  readonly #log: Log;
  readonly #signal: AbortSignal;
  /** The updates of each author that has an append in flight. */
  readonly #waiting = new Map<object, Waiting[]>();
  #waitingBytes = 0;

  /** `signal` ends the retries, and refuses the updates that still wait. */
  constructor(log: Log, signal: AbortSignal) {
    this.#log = log;
    this.#signal = signal;
  }

  /** Resolves when `update` is stored. Rejects with `deletedError` if the document was deleted. */
  write(update: Uint8Array, author: object): Promise<void> {
    if (this.#waitingBytes > WAITING_BYTES_MAX) return Promise.reject(backlogError(this.#log.on));
    this.#waitingBytes += update.length + OVERHEAD_BYTES;
    return new Promise((resolve, reject) => {
      const waiting = this.#waiting.get(author);
      if (waiting === undefined) void this.#writeAll(author, [{ update, resolve, reject }]);
      else waiting.push({ update, resolve, reject });
    });
  }

  async #writeAll(author: object, waiting: Waiting[]): Promise<void> {
    this.#waiting.set(author, waiting);
    while (waiting.length > 0) {
      const batch = takeBatch(waiting);
      try {
        await this.#append(batch.map(({ update }) => update));
        for (const { resolve } of batch) resolve();
      } catch (error) {
        for (const { reject } of batch) reject(error);
      }
      for (const { update } of batch) this.#waitingBytes -= update.length + OVERHEAD_BYTES;
    }
    this.#waiting.delete(author);
  }

  async #append(updates: readonly Uint8Array[]): Promise<void> {
    const { on, handle, generation } = this.#log;
    this.#signal.throwIfAborted();
    const bytes = updates.reduce((sum, { length }) => sum + length, 0);
    // Each attempt uploads everything again, so a large update pauses longer.
    const maxMs = Math.min(30_000, 2_000 + bytes / 1_000);
    let [isInDoubt, hasWarned] = [false, false];
    const canRetry = (error: unknown): boolean => {
      isInDoubt ||= !QuorateError.is(error) || error.outcome === "indefinite";
      if (!hasWarned && QuorateError.is(error, "QUOTA")) {
        hasWarned = true;
        warn(on, `${bytes} bytes of edits wait for room`, error);
      }
      // CANCELLED means that the upload of a large update has expired.
      return isTemporaryForMember(error) || QuorateError.is(error, "CANCELLED");
    };
    const append = (): ReturnType<typeof handle.append> => handle.append(updates, { generation });
    const result = await retry(on.layer, append, { canRetry, maxMs, signal: this.#signal }).catch(
      (error: unknown) => Promise.reject(isInDoubt ? asIndefinite(error) : error),
    );
    if (!result.ok) throw deletedError(on);
  }
}

/** A large update goes alone. */
function takeBatch(waiting: Waiting[]): readonly Waiting[] {
  let bytes = 0;
  const end = waiting.findIndex(
    ({ update }, at) => (bytes += update.length) > BATCH_BYTES_MAX || at === BATCH_UPDATES_MAX,
  );
  return waiting.splice(0, end < 0 ? waiting.length : Math.max(1, end));
}

export function deletedError({ object }: PrimitiveObject): QuorateError {
  const remedy = "Open it again to create a new document.";
  return fail("CANCELLED", { object, what: DELETED, remedy });
}

export function lostError({ object }: PrimitiveObject): QuorateError {
  const what = "may lack updates, because the store has lost writes in a failover or a restore";
  return fail("LOST", {
    object,
    what,
    remedy: "Editors send their changes again when they reconnect.",
  });
}

export function isDeletion(error: unknown): boolean {
  return QuorateError.is(error, "CANCELLED") && error.failure.what === DELETED;
}

export function backlogError({ object }: PrimitiveObject): QuorateError {
  const remedy = "Check the backend. Editors send their changes again when they reconnect.";
  return fail("OVERLOADED", { object, what: "has too many waiting messages", remedy });
}
