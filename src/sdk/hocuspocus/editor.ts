/**
 * Handles the messages of one editor's connection.
 *
 * Hocuspocus finishes a message before it reads the next. Storing an update in `beforeSync` would
 * therefore allow one update per round trip, and would precede the `beforeSync` hook of the server's
 * own configuration. So this class handles updates itself, and calls the same hooks. It passes every
 * other message to Hocuspocus' receiver. The connection's own queue stays unused, because it hides
 * errors.
 *
 * Invariants:
 * - I1 An update is stored only after all `beforeHandleMessage` and `beforeSync` hooks accepted it.
 * - I2 Updates are checked, applied and confirmed in order. Only the waits for the backend overlap.
 * - I3 Any other message waits for the updates before it, except a cursor.
 * - I4 An error closes only this connection, and no later message of it is begun.
 */
import {
  type Connection,
  IncomingMessage,
  MessageReceiver,
  MessageType,
  OutgoingMessage,
} from "@hocuspocus/server";
import { messageYjsSyncStep2, messageYjsUpdate } from "y-protocols/sync";
import { QuorateError } from "../../base/errors.ts";
import { warn } from "../../mechanisms/kit/object/warn.ts";
import { CursorClock } from "./cursor-clock.ts";
import type { Replica } from "./replica.ts";
import { decodeValidUpdate, hasNews } from "./updates.ts";
import { backlogError, isDeletion, OVERHEAD_BYTES } from "./writer.ts";

const WAITING_BYTES_MAX = 32 << 20;
/** Hocuspocus' request to reconnect. */
const RESET = { code: 4205, reason: "Reset Connection" };

interface SyncUpdate {
  readonly type: number;
  readonly payload: Uint8Array;
}

export class Editor {
  readonly #replica: Replica;
  readonly #connection: Connection;
  readonly #cursorClock: CursorClock;
  /** Resolves when every message so far has passed its hooks. */
  #begun: Promise<void> = Promise.resolve();
  /** Resolves when every update that has begun is confirmed or refused. */
  #confirmed: Promise<void> = Promise.resolve();
  #waitingBytes = 0;
  #hasFailed = false;

  constructor(replica: Replica, connection: Connection) {
    this.#replica = replica;
    this.#connection = connection;
    this.#cursorClock = new CursorClock(connection);
    const send = connection.send.bind(connection);
    connection.send = (message) => replica.send(message, () => send(message));
    connection.handleMessage = (message) => this.#receive(message);
    connection.waitForPendingMessages = () => this.#begun.then(() => this.#confirmed);
  }

  #receive(message: Uint8Array): void {
    if (this.#waitingBytes > WAITING_BYTES_MAX) this.#fail(backlogError(this.#replica.log.on));
    if (this.#hasFailed) return;
    const bytes = message.length + OVERHEAD_BYTES;
    this.#waitingBytes += bytes;
    const release = (): void => void (this.#waitingBytes -= bytes);
    this.#begun = this.#begun
      .then(() => this.#begin(message, release))
      .catch((error: unknown) => this.#fail(error));
  }

  async #begin(received: Uint8Array, release: () => void): Promise<void> {
    const parsed = parse(received);
    if (parsed === "other") await this.#confirmed;
    if (this.#hasFailed) return;
    const connection = this.#connection;
    const message = parsed === "cursor" ? this.#cursorClock.raise(received) : received;
    await connection.callbacks.beforeHandleMessage(connection, message);
    const afterHooks = (): Promise<void> =>
      connection.callbacks.afterHandleMessage(connection, message).catch(ignoreLogged);
    if (typeof parsed === "string") {
      await applyMessage(connection, message).finally(afterHooks);
      return release();
    }
    let accepted: Promise<boolean>;
    try {
      await connection.callbacks.beforeSync(connection, parsed);
      accepted = this.#accept(parsed);
    } catch (error) {
      await afterHooks();
      throw error;
    }
    // The chain below handles the error, but only after the earlier updates.
    accepted.catch(() => {});
    this.#confirmed = this.#confirmed
      .then(() => accepted)
      .then(
        (isAccepted) => this.#confirm(isAccepted),
        (error: unknown) => this.#fail(error),
      )
      .then(afterHooks)
      .then(release);
  }

  /** Resolves with whether the document contains the update. Throws at once if it is invalid. */
  #accept({ type, payload }: SyncUpdate): Promise<boolean> {
    const replica = this.#replica;
    const connection = this.#connection;
    // Copy the update, because it is a view into a buffer that the socket shares.
    const update = new Uint8Array(payload);
    const decoded = decodeValidUpdate(update);
    if (decoded === undefined)
      throw replica.log.on.invalid("an editor sent an invalid update", "Nothing was stored.");
    const isNew = hasNews(replica.document, decoded);
    if (connection.readOnly) return Promise.resolve(!isNew && type === messageYjsSyncStep2);
    if (!isNew) return Promise.resolve(true);
    return replica.accept(update, { source: "connection", connection }).then(() => true);
  }

  #confirm(isAccepted: boolean): void {
    // A provider counts confirmations, so one that follows a failed update would stand for that one.
    if (this.#hasFailed) return;
    const status = new OutgoingMessage(this.#connection.messageAddress).writeSyncStatus(isAccepted);
    this.#connection.send(status.toUint8Array());
  }

  #fail(error: unknown): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    if (!this.#replica.abandoned.aborted) warn(this.#replica.log.on, "closed a connection", error);
    if (QuorateError.is(error, "OVERLOADED")) return disconnect(this.#connection, error);
    const { code, reason } = Object(error) as { code?: unknown; reason?: unknown };
    this.#connection.close({
      code: typeof code === "number" ? code : RESET.code,
      reason: typeof reason === "string" ? reason : RESET.reason,
    });
  }
}

/**
 * Ends a connection without waiting for the gate. After a deletion, the provider is told the reason.
 * Otherwise its socket is closed, because only that makes it reconnect at once.
 */
export function disconnect(connection: Connection, error: unknown): void {
  const { webSocket, messageAddress } = connection;
  const event = isDeletion(error) ? { code: 4404, reason: "deleted" } : RESET;
  connection.close(event);
  try {
    if (event === RESET) webSocket.close(RESET.code, RESET.reason);
    else
      webSocket.send(
        new OutgoingMessage(messageAddress).writeCloseMessage(event.reason).toUint8Array(),
      );
  } catch {
    // The socket has closed already.
  }
}

/** Applies a message as `Connection` does, but rejects if that fails. */
function applyMessage(connection: Connection, bytes: Uint8Array): Promise<void> {
  const message = new IncomingMessage(bytes);
  message.readVarString();
  // The reply is written behind this address.
  message.writeVarString(connection.messageAddress);
  return new MessageReceiver(message).apply(connection.document, connection);
}

/** Reads a message with Hocuspocus' own decoder, so that both agree on what is an update. */
function parse(bytes: Uint8Array): SyncUpdate | "cursor" | "other" {
  const message = new IncomingMessage(bytes);
  message.readVarString();
  const kind: MessageType = message.readVarUint();
  if (kind === MessageType.Awareness) return "cursor";
  if (kind !== MessageType.Sync && kind !== MessageType.SyncReply) return "other";
  const type = message.readVarUint();
  if (type !== messageYjsSyncStep2 && type !== messageYjsUpdate) return "other";
  const payload = message.readVarUint8Array();
  if (message.decoder.pos > bytes.length) throw new RangeError("the message is cut short");
  return { type, payload };
}

/** Hocuspocus has logged the error of the hook, and keeps the connection open after it. */
function ignoreLogged(): void {}
