/**
 * The client's link to a server over the native protocol. It uses one connection at a time, and
 * replaces it when it breaks or falls silent. `dialer.ts` opens the connections, and `redirects.ts`
 * finds the leader.
 *
 * Invariants:
 * - I1 Nothing is queued while disconnected. The sender must resend its messages on the `connected`
 *   event.
 * - I2 If the client expects data and the server is silent, the client sends a ping. If no byte
 *   follows, it reconnects.
 * - I3 The old connection stays open until a new one is established, because its server may only
 *   have paused. If that server answers first, the client stays.
 * - I4 Once a login has worked, a refused login is treated as a lost connection.
 */
import { QuorateError, type Failure } from "../../base/errors.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import type { Address } from "../../base/ports/network.ts";
import type { WireState } from "../../contract/keyspace.ts";
import type { Reply, Request } from "../../contract/requests.ts";
import {
  CLIENT_VERSION,
  type ClientMessage,
  type ServerMessage,
} from "../../wire/native/messages.ts";
import type { Connection } from "./connection.ts";
import { Dialer, type DialerEvents } from "./dialer.ts";
import { Endpoints } from "./endpoints.ts";
import { loginRefusedError, noLeaderError, unavailableError } from "./link-errors.ts";
import { Redirects } from "./redirects.ts";
import type { RemoteOptions } from "./remote.ts";

/** New requests are rejected while more than this many bytes wait to be sent. */
const BACKLOG_BYTES_MAX = 64 << 20;
/** How long the server can stay silent before the client pings it. */
const PING_AFTER_MS = 2_000;
/** The same with several endpoints. A cluster usually replaces a failed leader within a second. */
const FAILOVER_PING_MS = 400;
/** If no byte follows a ping within this time, the client begins to reconnect. */
const PONG_MS = 600;
/** After this much silence, the client closes its connection even if it has no other. */
const SILENCE_MAX_MS = 8_000;

export type WatchMessage = Extract<
  ServerMessage,
  { readonly kind: "watchStarted" | "watchBatch" | "watchHint" | "watchEnded" }
>;

export interface LinkEvents extends Pick<DialerEvents, "gone" | "refused"> {
  connected(): void;
  /** Called before `connected` if the server has another store, such as a restored one. */
  replaced(): void;
  replied(id: number, reply: Reply): void;
  watch(message: WatchMessage): void;
  interrupted(): void;
  /** Called when the server refused the login, and therefore did not execute this request. */
  notExecuted(id: number): void;
  /** Called when it is time to resend the requests that were held back, or rejected by a non-leader. */
  readyToRetry(): void;
  /** Returns true if the client is waiting for a reply or for watch events. */
  expecting(): boolean;
  /** Returns true if a watch is open. */
  watching(): boolean;
}

/**
 * The result of sending a message. After `offline`, the sender must resend the message once
 * connected.
 */
export type SendResult = "sent" | "offline" | "tooLarge";

export class Link {
  /** True after the server has sent `goAway`. It accepts no new requests. */
  isServerDraining = false;
  readonly #options: RemoteOptions;
  readonly #events: LinkEvents;
  readonly #endpoints: Endpoints;
  readonly #dialer: Dialer;
  readonly #redirects: Redirects;
  readonly #listeners = new Set<(state: WireState) => void>();
  #connection: Connection | undefined;
  #state: WireState = "suspended";
  /** True once a request has succeeded with the configured credentials. */
  #hasLoggedIn = false;
  /** The last error in reaching a server or the leader. Cleared by a successful handshake or reply. */
  #lastError: QuorateError | undefined;
  #lastReceivedMs = 0;
  /** When the client pinged the server, if no byte has arrived since. */
  #pingedAtMs: number | undefined;
  #cancelLivenessCheck: Cancel = () => {};

  constructor(options: RemoteOptions, events: LinkEvents) {
    this.#options = options;
    this.#events = events;
    this.#endpoints = new Endpoints(options.addresses);
    this.#dialer = new Dialer(options, this.#endpoints, {
      opened: (connection, isNewCluster) => this.#adopt(connection, isNewCluster),
      unreachable: (error) => void (this.#lastError = error),
      gone: (failure) => events.gone(failure),
      refused: (failure) => events.refused(failure),
    });
    this.#redirects = new Redirects(options, {
      endpoints: this.#endpoints,
      dialer: this.#dialer,
      current: () => this.#connection?.address,
      onNoLeader: () => void (this.#lastError ??= noLeaderError(this.#connection?.address)),
      onStay: () => events.readyToRetry(),
    });
  }

  /** True if the connected server must forward requests, because the client cannot reach the leader. */
  get needsForwarding(): boolean {
    return this.#redirects.needsForwarding;
  }

  /** True if the client is connected, but not to the first configured endpoint. */
  get isPastFirstEndpoint(): boolean {
    return this.#state === "connected" && this.#connection?.address !== this.#options.addresses[0];
  }

  /** The cluster of the latest connection. */
  get cluster(): string | undefined {
    return this.#dialer.cluster;
  }

  /** The known reason, if any, why requests get no reply. */
  get connectionError(): QuorateError | undefined {
    if (this.#connection === undefined || this.#pingedAtMs === undefined) return this.#lastError;
    const silentMs = Math.round(this.#options.clock.monotonicMs() - this.#lastReceivedMs);
    return unavailableError(this.#connection.address, `has not answered for ${silentMs} ms`);
  }

  /** Makes the first connection. Tries each endpoint once, and throws the last error if all fail. */
  connect(signal: AbortSignal | undefined): Promise<void> {
    return this.#dialer.connect(signal);
  }

  observe(listener: (state: WireState) => void): () => void {
    this.#listeners.add(listener);
    listener(this.#state);
    return () => this.#listeners.delete(listener);
  }

  /** Calls the observers, although the state is the same. */
  notify(): void {
    for (const listener of this.#listeners) listener(this.#state);
  }

  /** Sets whether the connection keeps the process alive. */
  keepAlive(hold: boolean): void {
    if (hold === this.#dialer.keepsAlive) return;
    this.#connection?.stream.keepAlive(hold);
    this.#dialer.keepAlive(hold);
  }

  /** True if the send backlog exceeds its limit. */
  get full(): boolean {
    return (this.#connection?.backlogBytes ?? 0) > BACKLOG_BYTES_MAX;
  }

  send(message: ClientMessage): SendResult {
    if (this.#connection === undefined) return "offline";
    // A write that is held back can still fail as definite. A renewal has no time to lose.
    const mayWait = message.kind === "request" && message.request.kind !== "leaseKeepAlive";
    if (this.#pingedAtMs !== undefined && this.#state === "suspended" && mayWait) return "offline";
    return this.#connection.send(message) ? "sent" : "tooLarge";
  }

  /**
   * Handles a rejection by a server that is not the leader. Emits `connected` or `readyToRetry` when
   * it is time to resend the request.
   */
  redirect(refusal: Failure): void {
    if (this.#state !== "closed") this.#redirects.onRefusal(refusal);
  }

  /** Drops the connection. The client then reconnects. */
  drop(): void {
    this.#connection?.stream.destroy();
  }

  close(): void {
    this.#redirects.stop();
    this.#dialer.stop();
    this.#cancelLivenessCheck();
    this.#connection?.end();
    this.#connection = undefined;
    this.#setState("closed");
  }

  #adopt(connection: Connection, isNewCluster: boolean): void {
    const before = this.#connection;
    if (before !== undefined) {
      this.#connection = undefined;
      this.#events.interrupted();
      before.discard();
    }
    // An observer may send a request here. It must wait for the login, so the link is still offline.
    if (isNewCluster) this.#events.replaced();
    this.#connection = connection;
    connection.listener = {
      received: () => this.#onSignOfLife(),
      message: (message) => this.#handleMessage(message),
      closed: () => this.#onDisconnect(connection.address),
    };
    connection.stream.keepAlive(this.#dialer.keepsAlive);
    this.#redirects.onNewConnection();
    this.#startLivenessCheck();
    this.isServerDraining = false;
    // The handshake does not show whether the login works again.
    if (!QuorateError.is(this.#lastError?.cause, "UNAUTHENTICATED")) this.#lastError = undefined;
    const { program, credentials } = this.#options;
    connection.send({ kind: "hello", program, version: CLIENT_VERSION });
    if (credentials !== undefined) connection.send({ kind: "authenticate", ...credentials });
    // Resend before the listeners run. A request of theirs would otherwise be sent twice, and its
    // second reply would answer the next request with the same id.
    this.#events.connected();
    if (this.#state === "suspended") this.#setState("connected");
  }

  #onSignOfLife(): void {
    this.#lastReceivedMs = this.#options.clock.monotonicMs();
    this.#pingedAtMs = undefined;
    if (this.#state !== "suspended") return;
    // The server had only paused.
    this.#dialer.stop();
    this.#events.readyToRetry();
    this.#setState("connected");
  }

  #handleMessage(message: ServerMessage): void {
    switch (message.kind) {
      case "reply":
        if (message.reply.ok) this.#onSuccess(message.of);
        else if (this.#dropIfLoginRefused(message.reply.failure))
          return this.#events.notExecuted(message.id);
        this.#events.replied(message.id, message.reply);
        if (!message.reply.ok) this.#logInAgainLater(message.reply.failure);
        return;
      case "watchStarted":
        this.#hasLoggedIn = this.#options.credentials !== undefined;
        return this.#events.watch(message);
      case "watchBatch":
      case "watchHint":
        return this.#events.watch(message);
      case "watchEnded":
        if (this.#dropIfLoginRefused(message.failure)) return;
        return this.#events.watch(message);
      case "goAway":
        this.isServerDraining = true;
        return;
      case "members":
        return this.#redirects.onAnnouncement(message.urls, message.leaderUrls);
      case "pong":
      case "alive":
      case "hello":
      case "ordered":
      // The link never requests a snapshot.
      case "snapshotPart":
      case "snapshotEnded":
        return;
    }
  }

  #onSuccess(kind: Request["kind"]): void {
    this.#hasLoggedIn = this.#options.credentials !== undefined;
    this.#lastError = undefined;
    // A member reports its status even while the cluster is down.
    if (kind === "status") return;
    this.#redirects.resetBackoff();
    this.#dialer.resetBackoff();
  }

  /**
   * Drops the connection if `failure` refuses a login that has worked before, and returns true. The
   * next connection logs in again.
   */
  #dropIfLoginRefused(failure: Failure): boolean {
    if (!this.#hasLoggedIn || failure.code !== "UNAUTHENTICATED") return false;
    if (this.#connection !== undefined)
      this.#lastError = loginRefusedError(this.#connection.address, failure);
    this.drop();
    return true;
  }

  /** A connection logs in only once. After a refused login, later calls need a new connection. */
  #logInAgainLater({ code }: Failure): void {
    if (code !== "UNAUTHENTICATED" || this.#options.credentials === undefined) return;
    if (!this.#events.expecting()) this.drop();
  }

  #startLivenessCheck(): void {
    const { clock } = this.#options;
    this.#lastReceivedMs = clock.monotonicMs();
    this.#pingedAtMs = undefined;
    const checkLater = (): void => {
      this.#cancelLivenessCheck = clock.after(this.#pingAfterMs / 2, check, { idle: true });
    };
    const check = (): void => {
      checkLater();
      this.#checkLiveness();
    };
    this.#cancelLivenessCheck();
    checkLater();
  }

  /** Implements I2. */
  #checkLiveness(): void {
    const address = this.#connection?.address;
    const nowMs = this.#options.clock.monotonicMs();
    if (address === undefined || !this.#events.expecting()) {
      this.#lastReceivedMs = nowMs;
      return;
    }
    const silentMs = nowMs - this.#lastReceivedMs;
    if (this.#pingedAtMs === undefined) {
      if (silentMs >= this.#pingAfterMs) {
        this.#pingedAtMs = nowMs;
        this.send({ kind: "ping" });
      }
    } else if (silentMs >= SILENCE_MAX_MS) {
      return this.drop();
    } else if (nowMs - this.#pingedAtMs >= PONG_MS && address.kind !== "local") {
      // A single server is dialled again too, because a firewall may have dropped only this connection.
      this.#suspend(address);
    }
    if (this.#state === "connected") this.#redirects.leaveIfLeaderless(this.#events.watching());
  }

  get #pingAfterMs(): number {
    if (this.#endpoints.hasMultiple) return FAILOVER_PING_MS;
    return this.#options.pingAfterMs ?? PING_AFTER_MS;
  }

  #onDisconnect(address: Address): void {
    this.#connection = undefined;
    this.#cancelLivenessCheck();
    this.#suspend(address);
    this.#events.interrupted();
  }

  /** Starts to reconnect, because the connection to `address` is closed or silent. */
  #suspend(address: Address): void {
    if (this.#state !== "connected") return;
    this.#endpoints.markDisconnected(address, this.#options.clock.monotonicMs());
    this.#redirects.stop();
    this.#dialer.reconnect();
    this.#setState("suspended");
  }

  #setState(state: WireState): void {
    this.#state = state;
    for (const listener of this.#listeners) listener(state);
  }
}
