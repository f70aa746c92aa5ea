/**
 * The client's connection to a server over the native protocol. Uses one connection at a time and
 * reconnects with backoff.
 *
 * Invariants:
 * - I1 Messages sent in the same event-loop turn are batched into few writes.
 * - I2 Nothing is queued while disconnected. The sender must resend its messages on the `connected`
 *   event.
 * - I3 Endpoints are tried in turn, the leader first. Except in a redirect, a slow attempt continues
 *   beside the next one, and the first handshake wins.
 * - I4 If the client expects data and the server is silent, the client sends a ping and later
 *   disconnects. Meanwhile it tries new connections. It stays if its server answers first.
 * - I5 When the client switches endpoints, it closes the old connection only after the new one is
 *   established.
 * - I6 If the client cannot reach the leader, the connected server forwards requests until a new
 *   leader is reported. It also forwards them on a connection that has been slow from the start.
 * - I7 Connection attempts back off until a request succeeds. A handshake alone is no success. Only
 *   the attempt to reach a newly reported leader never waits.
 * - I8 Once a login has worked, a refused login is treated as a lost connection.
 * - I9 A client with a watch leaves a member that has known no leader for `LEADERLESS_MAX_MS`. A
 *   client with forwarded requests tries to leave at once, and keeps trying.
 */
import { toArray } from "../../base/bytes.ts";
import { QuorateError, type Failure } from "../../base/errors.ts";
import { replacedFailure } from "../../contract/gone.ts";
import type { WireState } from "../../contract/keyspace.ts";
import type { Reply, Request } from "../../contract/requests.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import type { Address, ByteStream, StreamHandler } from "../../base/ports/network.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { FrameReader, FrameWriter } from "../../wire/native/framing.ts";
import {
  CLIENT_VERSION,
  clientCodec,
  MAGIC,
  REPLY_FRAME_BYTES_MAX,
  REQUEST_FRAME_BYTES_MAX,
  serverCodec,
  type ClientMessage,
  type ServerMessage,
} from "../../wire/native/messages.ts";
import { connectAbortedError } from "../../contract/await-reply.ts";
import { Endpoints } from "./endpoints.ts";
import {
  wrongProtocolError,
  isVersionMismatch,
  loginRefusedError,
  noLeaderError,
  unavailableError,
  unreachableError,
  handshakeError,
} from "./link-errors.ts";
import type { RemoteOptions } from "./remote.ts";

/** The time between the starts of two connection attempts. It allows at most 38 attempts in 20 s. */
export const DIAL_BACKOFF = { minMs: 20, maxMs: 1_280 } as const;
/** The pause before a request that a non-leader rejected is resent. Elections end quickly. */
const REDIRECT_BACKOFF = { minMs: 20, maxMs: 120 };
/** The timeout for connecting and receiving `hello`. The server may still be loading its data. */
const HANDSHAKE_MS = 5_000;
/** How long an attempt runs before the client tries another endpoint. */
const FAILOVER_HANDSHAKE_MS = 1_500;
/** An idle client lets all its attempts end after this many have overlapped in a row. */
const IDLE_OVERLAPS_MAX = 3;
/** New requests are rejected while more than this many bytes wait to be sent. */
const BACKLOG_BYTES_MAX = 64 << 20;
/**
 * How long the server can stay silent before the client pings it. At its next check, it dials again.
 * After `SILENCE_MAX_MS` of silence, the client disconnects.
 */
export const PING_AFTER_MS = 2_000;
export const SILENCE_MAX_MS = 8_000;
/**
 * After this much silence, a client with several endpoints sends a ping, and then tries the others.
 * Within this time, a cluster has usually replaced a failed leader.
 */
const FAILOVER_PING_MS = 400;
const FAILOVER_SILENCE_MS = 1_000;
/** A link is slow above `minMs`. Timeouts grow with its round trip up to `maxMs`. */
const SLOW_ROUND_TRIP = { minMs: 300, maxMs: 3_000 } as const;
/** How long a watch stays on a member that knows no leader. A normal election ends sooner. */
const LEADERLESS_MAX_MS = 2_000;

export type WatchMessage = Extract<
  ServerMessage,
  { readonly kind: "watchStarted" | "watchBatch" | "watchHint" | "watchEnded" }
>;

type Hello = Extract<ServerMessage, { readonly kind: "hello" }>;

export interface LinkEvents {
  connected(): void;
  /** Called before `connected` if the server has another store, such as a restored one. */
  replaced(): void;
  /** Called after each failed attempt which shows that another cluster has replaced the old one. */
  gone(failure: Failure): void;
  replied(id: number, reply: Reply): void;
  watch(message: WatchMessage): void;
  interrupted(): void;
  /** Called when the server refused the login, and therefore did not execute this request. */
  notExecuted(id: number): void;
  /** Called when it is time to resend the requests that were held back, or rejected by a non-leader. */
  readyToRetry(): void;
  /**
   * Called when the client has only one server and that server speaks another protocol version. No
   * request can then succeed.
   */
  refused(failure: Failure): void;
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
  readonly #options: RemoteOptions;
  readonly #events: LinkEvents;
  readonly #writer = new FrameWriter<ClientMessage>(clientCodec, REQUEST_FRAME_BYTES_MAX);
  readonly #listeners = new Set<(state: WireState) => void>();
  readonly #endpoints: Endpoints;
  /** Aborts the connection attempts in progress. */
  #attempts = new AbortController();
  /** The open connections that wait for `hello`. */
  readonly #handshakes = new Set<ByteStream>();
  #stream: ByteStream | undefined;
  /** The address of `#stream`. */
  #current: Address | undefined;
  #cluster: string | undefined;
  readonly #dialBackoff: Backoff;
  /** The earliest start of the next connection attempt, by the monotonic clock. */
  #nextDialMs = -Infinity;
  readonly #redirectBackoff: Backoff;
  /** True if a non-leader has rejected a request since the last success or change of leader. */
  #wasRedirected = false;
  /** True once a request has succeeded with the configured credentials. */
  #hasLoggedIn = false;
  /** True while rejected requests wait for the client to find the leader and connect to it. */
  #isRedirecting = false;
  /** The highest term for which a server has reported a leader. */
  #leaderTerm = 0;
  /** The comma-separated URLs of the last reported leader. Empty if no leader is known. */
  #leader = "";
  /** The comma-separated URLs of a leader that this client cannot reach. Otherwise empty. */
  #unreachableLeader = "";
  /**
   * The last error in reaching a server or the leader. Cleared by a successful handshake or reply.
   */
  #lastError: QuorateError | undefined;
  #state: WireState = "suspended";
  #flushScheduled = false;
  #keepsAlive = false;
  #backlog = 0;
  #lastReceivedMs = 0;
  /** True if the server has been silent for long enough to be pinged. */
  #isSilent = false;
  /** When the unanswered ping was sent. There is at most one. */
  #pingedAtMs: number | undefined;
  /** How long the latest ping or handshake took, up to `SLOW_ROUND_TRIP.maxMs`. */
  #roundTripMs = 0;
  /**
   * The longest round trip that delays the failover. It grows only after the other endpoints have
   * had their chance, and is undefined from then until the next measurement.
   */
  #toleratedMs: number | undefined;
  /** Only a handshake sets this. Otherwise forwarded requests could pass earlier, rejected ones. */
  #wasAlwaysSlow = false;
  /** The URLs of the announced leader, until `followLeader` has tried them. */
  #leaderToTry: readonly string[] = [];
  /** When to leave the connected member. Undefined unless it has announced that it has no leader. */
  #leaveAtMs: number | undefined;
  #cancelRetry: Cancel = () => {};
  /** Defined while an idle client waits for its attempts to end before it starts another. */
  #resumeRetry: (() => void) | undefined;
  #cancelRedirect: Cancel = () => {};
  #cancelLivenessCheck: Cancel = () => {};
  /** True after the server has sent `goAway`. It accepts no new requests. */
  isServerDraining = false;

  constructor(options: RemoteOptions, events: LinkEvents) {
    this.#options = options;
    this.#events = events;
    this.#endpoints = new Endpoints(options.addresses);
    this.#dialBackoff = new Backoff(options, DIAL_BACKOFF);
    this.#redirectBackoff = new Backoff(options, REDIRECT_BACKOFF);
  }

  /**
   * True if the connected server must forward requests, because the client cannot reach the leader.
   * Also true on a slow link, where a redirect costs far more than a hop within the cluster.
   */
  get needsForwarding(): boolean {
    if (this.#unreachableLeader !== "") return true;
    return this.#wasAlwaysSlow && this.#isLinkSlow && this.#endpoints.hasMultiple;
  }

  get #isLinkSlow(): boolean {
    return this.#roundTripMs > SLOW_ROUND_TRIP.minMs && this.#current?.kind !== "local";
  }

  /** True if the client is connected, but not to the first configured endpoint. */
  get isPastFirstEndpoint(): boolean {
    return this.#state === "connected" && this.#current !== this.#options.addresses[0];
  }

  /** The cluster of the latest connection. */
  get cluster(): string | undefined {
    return this.#cluster;
  }

  /** The known reason, if any, why requests get no reply. */
  get connectionError(): QuorateError | undefined {
    if (this.#current === undefined || !this.#isSilent) return this.#lastError;
    const silentMs = Math.round(this.#options.clock.monotonicMs() - this.#lastReceivedMs);
    return unavailableError(this.#current, `has not answered for ${silentMs} ms`);
  }

  /**
   * Makes the first connection. Tries each endpoint once, and throws the last error if all fail.
   */
  async connect(signal: AbortSignal | undefined): Promise<void> {
    const attempts: Promise<void>[] = [];
    for (let tries = this.#options.addresses.length; tries > 0; tries--) {
      await new Promise<void>((next) => {
        const attempt = this.#dial(this.#endpoints.next(), signal, next);
        attempts.push(attempt);
        attempt.then(next, () => next());
      });
      if (this.#cluster !== undefined || signal?.aborted === true) break;
    }
    await Promise.any(attempts).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => QuorateError.is(error, "ABORTED")) ?? errors.at(-1);
    });
    this.#resetDialBackoff();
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
    if (hold === this.#keepsAlive) return;
    this.#keepsAlive = hold;
    this.#stream?.keepAlive(hold);
    for (const stream of this.#handshakes) stream.keepAlive(hold);
    if (hold) this.#resumeRetry?.();
  }

  /** True if the send backlog exceeds its limit. */
  get full(): boolean {
    return this.#backlog > BACKLOG_BYTES_MAX;
  }

  send(message: ClientMessage): SendResult {
    if (this.#stream === undefined) return "offline";
    // A write that is held back can still fail as definite. A renewal has no time to lose.
    const mayWait = message.kind === "request" && message.request.kind !== "leaseKeepAlive";
    if (this.#isSilent && this.#state === "suspended" && mayWait) return "offline";
    if (!this.#writer.add(message)) return "tooLarge";
    if (this.#writer.full) this.#flush();
    else this.#flushSoon();
    return "sent";
  }

  /** Drops the connection. The client then reconnects. */
  drop(): void {
    this.#stream?.destroy();
  }

  close(): void {
    this.#flush();
    this.#cancelRedirect();
    this.#cancelLivenessCheck();
    this.#setState("closed");
    this.#stopDialling();
    this.#stream?.end();
    this.#stream = undefined;
  }

  #flushSoon(): void {
    if (this.#flushScheduled) return;
    this.#flushScheduled = true;
    this.#options.clock.soon(() => {
      this.#flushScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#writer.length === 0 || this.#stream === undefined) return;
    const gathered = this.#writer.take();
    this.#backlog = this.#stream.write(gathered) ? 0 : this.#backlog + gathered.length;
  }

  /**
   * Connects to `address`. Resolves on the `hello` message, which shows that the peer is a Quorate
   * server.
   *
   * `onSlow` is called when it is time to try another endpoint, and the attempt continues. Without
   * it, the attempt fails then.
   */
  #dial(address: Address, signal: AbortSignal | undefined, onSlow?: () => void): Promise<void> {
    const { network, clock, label } = this.#options;
    const nowMs = clock.monotonicMs();
    // An idle client has no successful requests, so a lasting connection also resets the backoff.
    if (nowMs > this.#nextDialMs + DIAL_BACKOFF.maxMs) this.#dialBackoff.reset();
    this.#nextDialMs = nowMs + this.#dialBackoff.nextMs();
    return new Promise((resolve, reject) => {
      const giveUp = new AbortController();
      let opened: ByteStream | undefined;
      let greeted = false;
      let isOver = false;
      let isSlow = false;
      const stop = (reason?: Error, otherCluster?: string): void => {
        if (isOver) return;
        isOver = true;
        cancelTimer();
        for (const each of stopWaiting) each();
        if (opened !== undefined) this.#handshakes.delete(opened);
        if (greeted) return resolve();
        giveUp.abort();
        opened?.destroy();
        if (QuorateError.is(reason, "ABORTED")) return reject(reason);
        this.#lastError = unreachableError(address, reason);
        if (!isSlow) this.#endpoints.markUnreachable(address);
        if (
          this.#state === "suspended" &&
          this.#endpoints.markFailed(address, otherCluster, clock.monotonicMs())
        )
          this.#events.gone(replacedFailure(label, "a new or restored cluster has its addresses"));
        reject(this.#lastError);
      };
      const abandon = (): void => stop(connectAbortedError(label, signal?.reason));
      let limitMs = this.#endpoints.hasMultiple ? FAILOVER_HANDSHAKE_MS : HANDSHAKE_MS;
      // TCP, TLS and `hello` need three round trips. Waiting for them costs nothing while the
      // connected member has no leader.
      if (onSlow === undefined && this.#leaveAtMs !== undefined)
        limitMs = Math.min(HANDSHAKE_MS, Math.max(limitMs, Math.ceil(4 * this.#roundTripMs)));
      const onTimeout = (): void => {
        const reason = new Error(`no handshake within ${limitMs} ms`);
        if (onSlow === undefined || limitMs === HANDSHAKE_MS) return stop(reason);
        cancelTimer = clock.after(HANDSHAKE_MS - limitMs, onTimeout, { idle: true });
        limitMs = HANDSHAKE_MS;
        isSlow = true;
        // An attempt that hangs is no lasting connection.
        this.#nextDialMs = Math.max(this.#nextDialMs, clock.monotonicMs());
        this.#lastError = unreachableError(address, reason);
        this.#endpoints.markUnreachable(address);
        onSlow();
      };
      let cancelTimer = clock.after(limitMs, onTimeout, { idle: true });
      const stopWaiting = [signal, this.#attempts.signal].map((each) => onAbort(each, abandon));
      if (signal?.aborted === true || this.#state === "closed") return abandon();
      const attach = (stream: ByteStream): StreamHandler =>
        this.#handler(
          stream,
          address,
          (hello) => {
            if (isOver) return;
            if (!this.#isSameCluster(hello.cluster))
              return stop(new Error("it belongs to another cluster"), hello.cluster);
            greeted = true;
            stop();
            this.#toleratedMs = undefined;
            this.#wasAlwaysSlow = true;
            this.#measureRoundTrip(nowMs);
            this.#onHello(stream, address, hello);
          },
          stop,
        );
      network.dial(address, attach, giveUp.signal).then((stream) => {
        opened = stream;
        if (giveUp.signal.aborted) return stream.destroy();
        // The first connection always keeps the process alive, because `connect` waits for it.
        if (this.#cluster !== undefined && !isOver) {
          this.#handshakes.add(stream);
          stream.keepAlive(this.#keepsAlive);
        }
        stream.write(toArray(MAGIC));
      }, stop);
    });
  }

  #handler(
    stream: ByteStream,
    address: Address,
    greeted: (hello: Hello) => void,
    ended: (reason: Error | undefined) => void,
  ): StreamHandler {
    const reader = new FrameReader<ServerMessage>(serverCodec, REPLY_FRAME_BYTES_MAX);
    let known = false;
    const onMessage = (message: ServerMessage): boolean => {
      if (known) {
        if (this.#stream === stream) this.#handleMessage(message);
      } else if (message.kind === "hello") {
        known = true;
        greeted(message);
      } else if (message.kind === "goAway") ended(handshakeError(address, message.failure));
      return true;
    };
    return {
      received: (bytes) => {
        if (this.#stream === stream) this.#onSignOfLife();
        try {
          reader.push(bytes);
          reader.take(onMessage);
        } catch (error) {
          // The data is malformed, so drop the connection. Requests in flight are resent after the
          // reconnect.
          if (!known) ended(wrongProtocolError(address, error));
          stream.destroy();
        }
      },
      drained: () => {
        if (this.#stream === stream) this.#backlog = 0;
      },
      closed: (reason) => {
        if (known) this.#onDisconnect(stream);
        else ended(reason);
      },
    };
  }

  /**
   * Returns true if `cluster` is the cluster that this client connected to before. A client with a
   * single endpoint accepts any cluster, because the cluster may have been recreated, unless its
   * options name one.
   */
  #isSameCluster(cluster: string): boolean {
    if (this.#options.cluster !== undefined) return cluster === this.#options.cluster;
    return !this.#endpoints.hasMultiple || (this.#cluster ?? cluster) === cluster;
  }

  #onHello(stream: ByteStream, address: Address, { cluster }: Hello): void {
    if (this.#state === "closed") return stream.destroy();
    this.#stopDialling();
    const before = this.#stream;
    if (before !== undefined) {
      this.#stream = undefined;
      this.#events.interrupted();
      before.destroy();
    }
    this.#stream = stream;
    this.#current = address;
    if (cluster !== (this.#cluster ?? cluster)) this.#events.replaced();
    this.#cluster = cluster;
    this.#backlog = 0;
    this.#leaveAtMs = undefined;
    this.#leaderToTry = [];
    // The handshake does not show whether the login works again.
    if (!QuorateError.is(this.#lastError?.cause, "UNAUTHENTICATED")) this.#lastError = undefined;
    this.isServerDraining = false;
    stream.keepAlive(this.#keepsAlive);
    // Discard unsent messages of the previous connection. Their senders resend them.
    this.#writer.take();
    this.send({ kind: "hello", program: this.#options.program, version: CLIENT_VERSION });
    const { credentials } = this.#options;
    if (credentials !== undefined) this.send({ kind: "authenticate", ...credentials });
    this.#startLivenessCheck();
    // Resend before the listeners run. A request of theirs would otherwise be sent twice, and its
    // second reply would answer the next request with the same id.
    this.#events.connected();
    if (this.#state === "suspended") this.#setState("connected");
  }

  #onSignOfLife(): void {
    this.#lastReceivedMs = this.#options.clock.monotonicMs();
    this.#isSilent = false;
    if (this.#state !== "suspended") return;
    // The server or the link was only slow.
    this.#toleratedMs = undefined;
    this.#stopDialling();
    this.#events.readyToRetry();
    this.#setState("connected");
  }

  #measureRoundTrip(sentAtMs: number): void {
    const tookMs = this.#options.clock.monotonicMs() - sentAtMs;
    this.#roundTripMs = Math.min(tookMs, SLOW_ROUND_TRIP.maxMs);
    this.#toleratedMs ??= this.#roundTripMs;
    if (tookMs > SLOW_ROUND_TRIP.minMs) return;
    this.#toleratedMs = 0;
    this.#wasAlwaysSlow = false;
  }

  /**
   * Handles a rejection by a server that is not the leader. If `refusal` names the leader, connects
   * to the leader. Otherwise connects to the next endpoint after a delay. Emits `connected` or
   * `readyToRetry` when it is time to resend the request.
   */
  redirect(refusal: Failure): void {
    if (this.#isRedirecting || this.#state === "closed") return;
    const urls = String(refusal.details?.["leaderUrls"] ?? "");
    const term = Number(refusal.details?.["term"] ?? 0);
    // Only a higher term resets the backoff. Otherwise two servers that name each other as leader
    // would cause a busy loop.
    const isNewTerm = urls !== "" && term > this.#leaderTerm;
    if (isNewTerm) {
      this.#leaderTerm = term;
      this.#resetRedirects();
      this.#unreachableLeader = "";
    }
    // If the server names the unreachable leader again, it could not forward the request. Try the
    // other endpoints.
    this.#scheduleRedirect(urls === "" || urls === this.#unreachableLeader ? [] : urls.split(","));
  }

  /** Call this after a write. A slow member forwards instead of redirecting, but the leader may be near. */
  followLeader(): void {
    if (!this.#wasAlwaysSlow || this.#isRedirecting || this.#leaderToTry.length === 0) return;
    this.#scheduleRedirect(this.#leaderToTry);
    this.#leaderToTry = [];
  }

  /**
   * Handles a leader announcement. The client switches to the new leader if it is searching for a
   * leader, or if its current server is only forwarding requests.
   */
  #onLeaderAnnounced(urls: readonly string[]): void {
    const leader = urls.join();
    if (leader === this.#leader) return;
    if (this.#unreachableLeader === "" && (!this.#isRedirecting || leader === "")) return;
    this.#resetRedirects();
    this.#scheduleRedirect(urls);
  }

  #scheduleRedirect(leaderUrls: readonly string[]): void {
    const leader = leaderUrls.join();
    this.#leader = leader;
    this.#isRedirecting = true;
    const isKnownUnreached = leader !== "" && leader === this.#unreachableLeader;
    const where = this.#endpoints.prefer(isKnownUnreached ? [] : leaderUrls, this.#current);
    if (leader === "") this.#lastError ??= noLeaderError(this.#current);
    else if (where === "unreachable") this.#unreachableLeader = leader;
    const isAtOnce = !this.#wasRedirected && leader !== "" && where !== "here";
    const delayMs = isAtOnce ? 0 : this.#redirectBackoff.nextMs();
    this.#wasRedirected = true;
    this.#cancelRedirect();
    const go = (): void => {
      // Staying costs little, because the connected server announces a new leader.
      const mustStay = !isAtOnce && this.#dialInMs > 0;
      if (mustStay || (leader !== "" && where !== "elsewhere")) this.#retryHere();
      else this.#switchEndpoint(leader);
    };
    this.#cancelRedirect = this.#options.clock.after(delayMs, go, { idle: !this.#keepsAlive });
  }

  #retryHere(): void {
    this.#isRedirecting = false;
    if (this.#stream !== undefined) this.#events.readyToRetry();
  }

  /**
   * Connects to the next endpoint. `leader` holds the leader's URLs if that endpoint is the leader,
   * and is empty otherwise.
   */
  #switchEndpoint(leader: string): void {
    if (this.#stream === undefined || this.#state === "closed") return this.#retryHere();
    const address = this.#endpoints.next();
    if (address === this.#current && !this.#endpoints.mayBeBalancer(address))
      return this.#retryHere();
    // A paused server accepts the connection but stays silent. Abort the attempt if another leader
    // is reported meanwhile.
    const elsewhere = new AbortController();
    this.#cancelRedirect = () => elsewhere.abort();
    // On success, the `connected` event resends waiting requests. On failure, they are retried on
    // the old connection.
    const ended = (isThere: boolean) => (): void => {
      if (elsewhere.signal.aborted) return;
      if (leader !== "") this.#unreachableLeader = isThere ? "" : leader;
      if (isThere) this.#isRedirecting = false;
      else this.#retryHere();
    };
    this.#dial(address, elsewhere.signal).then(ended(true), ended(false));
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
        this.#endpoints.learn(message.urls);
        this.#leaderToTry = message.leaderUrls;
        // A standalone server announces neither members nor a leader.
        if (message.urls.length === 0 || message.leaderUrls.length > 0) this.#leaveAtMs = undefined;
        else this.#leaveAtMs ??= this.#options.clock.monotonicMs() + LEADERLESS_MAX_MS;
        return this.#onLeaderAnnounced(message.leaderUrls);
      case "pong":
        if (this.#pingedAtMs !== undefined) this.#measureRoundTrip(this.#pingedAtMs);
        this.#pingedAtMs = undefined;
        return;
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
    this.#resetRedirects();
    this.#resetDialBackoff();
  }

  #resetRedirects(): void {
    this.#wasRedirected = false;
    this.#redirectBackoff.reset();
  }

  #resetDialBackoff(): void {
    this.#nextDialMs = -Infinity;
    this.#dialBackoff.reset();
  }

  /** The time until the next connection attempt may start. */
  get #dialInMs(): number {
    return Math.max(0, this.#nextDialMs - this.#options.clock.monotonicMs());
  }

  /**
   * Drops the connection if `failure` refuses a login that has worked before, and returns true. The
   * next connection logs in again.
   */
  #dropIfLoginRefused(failure: Failure): boolean {
    if (!this.#hasLoggedIn || failure.code !== "UNAUTHENTICATED") return false;
    if (this.#current !== undefined) this.#lastError = loginRefusedError(this.#current, failure);
    this.drop();
    return true;
  }

  /** A connection logs in only once. After a refused login, later calls need a new connection. */
  #logInAgainLater({ code }: Failure): void {
    if (code !== "UNAUTHENTICATED" || this.#options.credentials === undefined) return;
    if (!this.#events.expecting()) this.drop();
  }

  /**
   * Starts a periodic check that pings a silent server, and disconnects if the server stays silent.
   */
  #startLivenessCheck(): void {
    const { clock } = this.#options;
    this.#lastReceivedMs = clock.monotonicMs();
    this.#isSilent = false;
    this.#pingedAtMs = undefined;
    const checkLater = (): void => {
      this.#cancelLivenessCheck = clock.after(this.#pingAfterMs / 2, check, { idle: true });
    };
    const check = (): void => {
      checkLater();
      const silentMs = clock.monotonicMs() - this.#lastReceivedMs;
      if (!this.#events.expecting()) this.#lastReceivedMs = clock.monotonicMs();
      else if (!this.#isSilent) this.#isSilent = silentMs >= this.#pingAfterMs;
      else if (silentMs >= SILENCE_MAX_MS) return this.drop();
      else if (silentMs >= FAILOVER_SILENCE_MS && this.#shouldFailOver) return this.#suspend();
      // A long round trip may have been a single pause, so measure it again.
      if ((this.#isSilent || this.#isLinkSlow) && this.#pingedAtMs === undefined) {
        this.#pingedAtMs = clock.monotonicMs();
        this.send({ kind: "ping" });
      }
      if (this.#state === "connected") this.#leaveIfLeaderless();
    };
    this.#cancelLivenessCheck();
    checkLater();
  }

  /**
   * A partitioned member still replies to pings. But its watches get no events, and it holds forwarded
   * requests for seconds.
   */
  #leaveIfLeaderless(): void {
    if (this.#leaveAtMs === undefined || this.#isRedirecting) return;
    const nowMs = this.#options.clock.monotonicMs();
    const isWatchDue = this.#events.watching() && nowMs >= this.#leaveAtMs;
    if (!isWatchDue && !(this.needsForwarding && this.#events.expecting())) return;
    this.#leaveAtMs = nowMs + LEADERLESS_MAX_MS;
    this.#scheduleRedirect([]);
  }

  /**
   * True if the pong is late even for this link. A single server is dialled again too, because a
   * firewall may have dropped only this connection.
   */
  get #shouldFailOver(): boolean {
    if (this.#current?.kind === "local" || this.#pingedAtMs === undefined) return false;
    const usualMs = Math.min(this.#roundTripMs, this.#toleratedMs ?? Infinity);
    return this.#options.clock.monotonicMs() - this.#pingedAtMs >= 1.5 * usualMs;
  }

  get #pingAfterMs(): number {
    if (this.#endpoints.hasMultiple) return FAILOVER_PING_MS;
    return this.#options.pingAfterMs ?? PING_AFTER_MS;
  }

  #onDisconnect(stream: ByteStream): void {
    if (this.#stream !== stream) return;
    const address = this.#current;
    this.#stream = this.#current = undefined;
    this.#cancelLivenessCheck();
    this.#suspend(address);
    this.#events.interrupted();
  }

  /** Starts to reconnect, because the connection to `address` is closed or silent. */
  #suspend(address = this.#current): void {
    if (this.#state !== "connected") return;
    if (address !== undefined)
      this.#endpoints.markDisconnected(address, this.#options.clock.monotonicMs());
    this.#cancelRedirect();
    this.#isRedirecting = false;
    this.#retry();
    this.#setState("suspended");
  }

  /** Dials the next endpoint after the backoff. `running` holds the earlier attempts that continue. */
  #retry(running = new Set<Promise<void>>(), delayMs = this.#dialInMs, overlaps = 0): void {
    const { signal } = this.#attempts;
    const address = this.#endpoints.next();
    let hasMovedOn = false;
    const moveOn = (): void => {
      if (hasMovedOn || signal.aborted) return;
      // A dial keeps the process alive. A gap without attempts lets an idle process exit.
      const needsGap =
        !this.#keepsAlive && (overlaps >= IDLE_OVERLAPS_MAX || !this.#endpoints.hasMultiple);
      this.#resumeRetry = needsGap && running.size > 0 ? moveOn : undefined;
      if (this.#resumeRetry !== undefined) return;
      hasMovedOn = true;
      const pauseMs = Math.max(needsGap ? DIAL_BACKOFF.minMs : 0, this.#dialInMs);
      this.#retry(running, pauseMs, running.size > 0 ? overlaps + 1 : 0);
    };
    const reconnect = (): void => {
      const attempt = this.#dial(address, undefined, moveOn).catch((error: unknown) => {
        running.delete(attempt);
        if (
          QuorateError.is(error) &&
          isVersionMismatch(error.failure) &&
          !this.#endpoints.hasMultiple
        )
          this.#events.refused(error.failure);
        (this.#resumeRetry ?? moveOn)();
      });
      running.add(attempt);
    };
    this.#cancelRetry = this.#options.clock.after(delayMs, reconnect, { idle: !this.#keepsAlive });
  }

  #stopDialling(): void {
    this.#cancelRetry();
    this.#resumeRetry = undefined;
    this.#attempts.abort();
    this.#attempts = new AbortController();
  }

  #setState(state: WireState): void {
    this.#state = state;
    for (const listener of this.#listeners) listener(state);
  }
}
