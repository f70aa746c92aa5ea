/**
 * Keeps one open Hocuspocus document equal to its stored log.
 *
 * Invariants:
 * - I1 An editor's update is stored before it is applied.
 * - I2 Every other change to the document closes the gate until it is stored.
 * - I3 A document that cannot be kept equal to its log is abandoned, and sends nothing more.
 * - I4 The server that received an update applies it, so that its hooks learn who made it.
 */
import type { ConnectionTransactionOrigin, Document } from "@hocuspocus/server";
import * as Y from "yjs";
import type { LoadedDocument } from "../../mechanisms/convergence/document/handle.ts";
import { warn } from "../../mechanisms/kit/object/warn.ts";
import { asIndefinite } from "../../mechanisms/kit/object/retry-waiting.ts";
import { Compactor } from "./compactor.ts";
import { Gate } from "./gate.ts";
import { applyLog, applyStored, FROM_LOG } from "./updates.ts";
import { backlogError, deletedError, isDeletion, type Log, lostError, Writer } from "./writer.ts";

export class Replica {
  readonly log: Log;
  readonly document: Document;
  readonly #unloading = new AbortController();
  readonly #abandoning = new AbortController();
  /** Aborts when the document has left memory, or was abandoned. */
  readonly unloaded: AbortSignal = this.#unloading.signal;
  /** Aborts with the error for which the document was abandoned. */
  readonly abandoned: AbortSignal = this.#abandoning.signal;
  readonly #gate = new Gate(() => this.abandon(backlogError(this.log.on)));
  readonly #writer: Writer;
  readonly #compactor: Compactor;
  /** The updates that this server has sent to the log, and has not read back yet. */
  readonly #written = new Set<string>();
  /** The transactions that apply a stored update of an editor. */
  readonly #fromEditors = new WeakSet<Y.Transaction>();
  #isNextFromEditor = false;
  /** Collects the changes that code on the server makes until the next microtask. */
  #changes: Uint8Array[] | undefined;
  #changesStored: Promise<void> = Promise.resolve();
  /** The updates of editors that are being stored. */
  readonly #accepting = new Set<Promise<void>>();

  constructor(log: Log, document: Document, loaded: LoadedDocument) {
    this.log = log;
    this.document = document;
    // A delayed broadcast would merge the whole log, and send it to the first editor a second time.
    const { flushDelay } = document;
    document.flushDelay = false;
    applyLog(log.on.object, document, loaded, this.#warnOfUpdate);
    document.flushDelay = flushDelay;
    const { gc, gcFilter } = document;
    this.#writer = new Writer(log, this.abandoned);
    this.#compactor = new Compactor(log, loaded, { gc, gcFilter }, this.unloaded);
    // The gate closes before the transaction, because Yjs can put an observer's change into the
    // update of the transaction that it observed.
    document.on("beforeTransaction", (transaction) => {
      if (this.#isNextFromEditor) this.#fromEditors.add(transaction);
      else if (transaction.origin !== FROM_LOG) this.#collectChanges();
      this.#isNextFromEditor = false;
    });
    document.on("update", (update, origin, _, transaction) => {
      if (origin !== FROM_LOG && !this.#fromEditors.has(transaction)) this.#changes?.push(update);
    });
    document.on("destroy", () => this.#unloading.abort());
    this.#follow(loaded).catch((error: unknown) => {
      if (!this.unloaded.aborted) this.abandon(error);
    });
  }

  /** Stores an editor's update, and then applies it with `origin`. */
  async accept(update: Uint8Array, origin: ConnectionTransactionOrigin): Promise<void> {
    const stored = this.#store(update, origin.connection);
    this.#accepting.add(stored);
    await stored.finally(() => this.#accepting.delete(stored));
    this.abandoned.throwIfAborted();
    this.#isNextFromEditor = true;
    try {
      Y.applyUpdate(this.document, update, origin);
    } catch (error) {
      this.#warnOfUpdate(error);
    }
  }

  /** Sends a message to an editor as soon as it can reveal only stored changes. */
  send(message: Uint8Array, send: () => void): void {
    if (!this.abandoned.aborted) this.#gate.pass(message, send);
  }

  /** Waits until the changes that code on the server has made so far are stored. */
  async changesStored(): Promise<void> {
    await this.#changesStored;
    if (!this.abandoned.aborted) return;
    // The document may have been abandoned while these changes were on their way.
    throw isDeletion(this.abandoned.reason)
      ? this.abandoned.reason
      : asIndefinite(this.abandoned.reason);
  }

  /** Also waits for the updates of editors, which may have left. */
  async allStored(): Promise<void> {
    await Promise.allSettled(this.#accepting);
    await this.changesStored();
  }

  abandon(error: unknown): void {
    if (this.abandoned.aborted) return;
    if (!isDeletion(error) && !this.log.on.layer.closing.aborted)
      warn(this.log.on, "is unloaded, and its editors will reconnect", error);
    this.#gate.discard();
    this.#abandoning.abort(error);
    this.#unloading.abort();
  }

  async #store(update: Uint8Array, author: object): Promise<void> {
    const key = keyOf(update);
    this.#written.add(key);
    try {
      await this.#writer.write(update, author);
    } catch (error) {
      // If the follower has skipped this update, it is in the log but not in the document.
      if (!this.#written.delete(key) || isDeletion(error)) this.abandon(error);
      throw error;
    }
    this.#compactor.count(update);
  }

  #collectChanges(): void {
    if (this.#changes !== undefined) return;
    const changes: Uint8Array[] = (this.#changes = []);
    const openGate = this.#gate.beginChange();
    const stored = Promise.resolve().then(() => {
      this.#changes = undefined;
      return Promise.all(changes.map((update) => this.#store(update, this)));
    });
    this.#changesStored = Promise.all([this.#changesStored, stored]).then(
      openGate,
      (error: unknown) => this.abandon(error),
    );
  }

  async #follow(from: LoadedDocument): Promise<void> {
    const { on, handle } = this.log;
    for await (const change of handle.follow({ from, signal: this.unloaded })) {
      if (!("position" in change)) throw change.kind === "lost" ? lostError(on) : deletedError(on);
      if (change.kind === "snapshot") this.#written.clear();
      const updates =
        change.kind === "snapshot"
          ? [change.bytes]
          : change.updates.filter((update) => !this.#written.delete(keyOf(update)));
      try {
        applyStored(this.document, updates, this.#warnOfUpdate);
      } catch (error) {
        warn(on, "an observer threw", error);
      }
    }
    throw on.layer.closing.reason;
  }

  readonly #warnOfUpdate = (error: unknown): void =>
    warn(this.log.on, "applying a stored update threw", error);
}

function keyOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}
