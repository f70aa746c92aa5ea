/**
 * Opens the connections of a native client: the first one, the one after a loss, and the one to a
 * new leader.
 *
 * Invariants:
 * - I1 Endpoints are tried in turn. A server that is still loading its data answers late, so a slow
 *   attempt continues beside the next one, and the first handshake wins.
 * - I2 Attempts back off until `resetBackoff`. A handshake alone is no success, because a server may
 *   accept connections and serve no request.
 * - I3 A client without calls leaves gaps between its attempts, so that its process can exit.
 */
import { toArray } from "../../base/bytes.ts";
import { QuorateError, type Failure } from "../../base/errors.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import type { Cancel } from "../../base/ports/clock.ts";
import type { Address, ByteStream } from "../../base/ports/network.ts";
import { onAbort } from "../../base/ports/on-abort.ts";
import { connectAbortedError } from "../../contract/connection-errors.ts";
import { replacedFailure } from "../../contract/gone.ts";
import { MAGIC } from "../../wire/native/messages.ts";
import { Connection } from "./connection.ts";
import type { Endpoints } from "./endpoints.ts";
import {
  handshakeError,
  isVersionMismatch,
  unreachableError,
  wrongProtocolError,
} from "./link-errors.ts";
import type { RemoteOptions } from "./remote.ts";

/** The time between the starts of two connection attempts. It allows at most 38 attempts in 20 s. */
export const DIAL_BACKOFF = { minMs: 20, maxMs: 1_280 } as const;
/** The timeout for connecting and receiving `hello`. */
const HANDSHAKE_MS = 5_000;
/** How long an attempt runs before the client tries another endpoint. */
const FAILOVER_HANDSHAKE_MS = 1_500;
/** An idle client lets all its attempts end after this many have overlapped in a row. */
const IDLE_OVERLAPS_MAX = 3;

export interface DialerEvents {
  /** Hands over a connection whose server has said `hello`. `isNewCluster` is false for the first one. */
  opened(connection: Connection, isNewCluster: boolean): void;
  /** Called when an attempt has failed or become slow. */
  unreachable(error: QuorateError): void;
  /** Called after each failed attempt which shows that another cluster has replaced the old one. */
  gone(failure: Failure): void;
  /** Called when the only server speaks another protocol version. No request can then succeed. */
  refused(failure: Failure): void;
}

export class Dialer {
  readonly #options: RemoteOptions;
  readonly #endpoints: Endpoints;
  readonly #events: DialerEvents;
  readonly #backoff: Backoff;
  /** The open connections that wait for `hello`. */
  readonly #handshakes = new Set<ByteStream>();
  /** Aborts the attempts in progress. */
  #attempts = new AbortController();
  #cluster: string | undefined;
  /** The earliest start of the next attempt, by the monotonic clock. */
  #nextDialMs = -Infinity;
  #keepsAlive = false;
  #isReconnecting = false;
  #cancelRetry: Cancel = () => {};
  /** Defined while an idle client waits for its attempts to end before it starts another. */
  #resumeRetry: (() => void) | undefined;

  constructor(options: RemoteOptions, endpoints: Endpoints, events: DialerEvents) {
    this.#options = options;
    this.#endpoints = endpoints;
    this.#events = events;
    this.#backoff = new Backoff(options, DIAL_BACKOFF);
  }

  /** The cluster of the latest connection. */
  get cluster(): string | undefined {
    return this.#cluster;
  }

  /** The time until the backoff allows the next attempt. */
  get dialInMs(): number {
    return Math.max(0, this.#nextDialMs - this.#options.clock.monotonicMs());
  }

  /** True if the attempts keep the process alive. */
  get keepsAlive(): boolean {
    return this.#keepsAlive;
  }

  keepAlive(hold: boolean): void {
    this.#keepsAlive = hold;
    for (const stream of this.#handshakes) stream.keepAlive(hold);
    if (hold) this.#resumeRetry?.();
  }

  resetBackoff(): void {
    this.#nextDialMs = -Infinity;
    this.#backoff.reset();
  }

  /** Makes the first connection. Tries each endpoint once, and throws the last error if all fail. */
  async connect(signal: AbortSignal | undefined): Promise<void> {
    const attempts: Promise<void>[] = [];
    for (let tries = this.#options.addresses.length; tries > 0; tries--) {
      await new Promise<void>((next) => {
        const attempt = this.dial(this.#endpoints.next(), signal, next);
        attempts.push(attempt);
        attempt.then(next, () => next());
      });
      if (this.#cluster !== undefined || signal?.aborted === true) break;
    }
    await Promise.any(attempts).catch(({ errors }: AggregateError) => {
      throw errors.find((error) => QuorateError.is(error, "ABORTED")) ?? errors.at(-1);
    });
    this.resetBackoff();
  }

  /** Dials the endpoints in turn, until one answers or `stop` is called. */
  reconnect(): void {
    this.#isReconnecting = true;
    this.#retry(new Set(), this.dialInMs, 0);
  }

  /** Ends all attempts. */
  stop(): void {
    this.#isReconnecting = false;
    this.#cancelRetry();
    this.#resumeRetry = undefined;
    this.#attempts.abort();
    this.#attempts = new AbortController();
  }

  /**
   * Makes one attempt, whatever the backoff says. Resolves on the `hello` message, which shows that
   * the peer is a Quorate server.
   *
   * `onSlow` is called when it is time to try another endpoint, and the attempt continues. Without
   * it, the attempt fails then.
   */
  dial(address: Address, signal: AbortSignal | undefined, onSlow?: () => void): Promise<void> {
    const { network, clock, label } = this.#options;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const giveUp = new AbortController();
    let connection: Connection | undefined;
    let limitMs = this.#endpoints.hasMultiple ? FAILOVER_HANDSHAKE_MS : HANDSHAKE_MS;
    let isOver = false;
    let isSlow = false;

    const end = (): void => {
      isOver = true;
      cancelTimer();
      for (const each of stopWaiting) each();
      if (connection !== undefined) this.#handshakes.delete(connection.stream);
    };
    const fail = (reason?: Error, otherCluster?: string): void => {
      if (isOver) return;
      end();
      giveUp.abort();
      connection?.discard();
      if (QuorateError.is(reason, "ABORTED")) return reject(reason);
      const error = unreachableError(address, reason);
      this.#events.unreachable(error);
      if (!isSlow) this.#endpoints.markUnreachable(address);
      this.#checkReplaced(address, otherCluster);
      reject(error);
    };
    const onHello = (opened: Connection, cluster: string): void => {
      if (isOver) return;
      if (!this.#isSameCluster(cluster))
        return fail(new Error("it belongs to another cluster"), cluster);
      end();
      resolve();
      this.stop();
      const isNewCluster = cluster !== (this.#cluster ?? cluster);
      this.#cluster = cluster;
      this.#events.opened(opened, isNewCluster);
    };
    const onTimeout = (): void => {
      const reason = new Error(`no handshake within ${limitMs} ms`);
      if (onSlow === undefined || limitMs === HANDSHAKE_MS) return fail(reason);
      cancelTimer = clock.after(HANDSHAKE_MS - limitMs, onTimeout, { idle: true });
      limitMs = HANDSHAKE_MS;
      isSlow = true;
      // An attempt that hangs is no lasting connection.
      this.#nextDialMs = Math.max(this.#nextDialMs, clock.monotonicMs());
      this.#events.unreachable(unreachableError(address, reason));
      this.#endpoints.markUnreachable(address);
      onSlow();
    };
    const attach = (stream: ByteStream): Connection => {
      const opened = (connection = new Connection(stream, address, clock));
      opened.listener = {
        message: (message) => {
          if (message.kind === "hello") onHello(opened, message.cluster);
          else if (message.kind === "goAway") fail(handshakeError(address, message.failure));
        },
        malformed: (error) => fail(wrongProtocolError(address, error)),
        closed: fail,
      };
      return opened;
    };
    const greet = (stream: ByteStream): void => {
      if (giveUp.signal.aborted) return stream.destroy();
      // The first connection always keeps the process alive, because `connect` waits for it.
      if (this.#cluster !== undefined && !isOver) {
        this.#handshakes.add(stream);
        stream.keepAlive(this.#keepsAlive);
      }
      stream.write(toArray(MAGIC));
    };
    const abandon = (): void => fail(connectAbortedError(label, signal?.reason));

    this.#advanceBackoff();
    let cancelTimer = clock.after(limitMs, onTimeout, { idle: true });
    const stopWaiting = [signal, this.#attempts.signal].map((each) => onAbort(each, abandon));
    if (signal?.aborted === true) abandon();
    else network.dial(address, attach, giveUp.signal).then(greet, fail);
    return promise;
  }

  #advanceBackoff(): void {
    const nowMs = this.#options.clock.monotonicMs();
    // An idle client has no successful requests, so a lasting connection also resets the backoff.
    if (nowMs > this.#nextDialMs + DIAL_BACKOFF.maxMs) this.#backoff.reset();
    this.#nextDialMs = nowMs + this.#backoff.nextMs();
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

  #checkReplaced(failed: Address, otherCluster: string | undefined): void {
    const { clock, label } = this.#options;
    if (!this.#isReconnecting) return;
    if (this.#endpoints.markFailed(failed, otherCluster, clock.monotonicMs()))
      this.#events.gone(replacedFailure(label, "a new or restored cluster has its addresses"));
  }

  /** Dials the next endpoint after `delayMs`. `running` holds the earlier attempts that continue. */
  #retry(running: Set<Promise<void>>, delayMs: number, overlaps: number): void {
    const { signal } = this.#attempts;
    const endpoints = this.#endpoints;
    const address = endpoints.next();
    let hasMovedOn = false;
    const moveOn = (): void => {
      if (hasMovedOn || signal.aborted) return;
      const needsGap =
        !this.#keepsAlive && (overlaps >= IDLE_OVERLAPS_MAX || !endpoints.hasMultiple);
      this.#resumeRetry = needsGap && running.size > 0 ? moveOn : undefined;
      if (this.#resumeRetry !== undefined) return;
      hasMovedOn = true;
      const pauseMs = Math.max(needsGap ? DIAL_BACKOFF.minMs : 0, this.dialInMs);
      this.#retry(running, pauseMs, running.size > 0 ? overlaps + 1 : 0);
    };
    const begin = (): void => {
      const attempt = this.dial(address, undefined, moveOn).catch((error: unknown) => {
        running.delete(attempt);
        if (QuorateError.is(error) && isVersionMismatch(error.failure) && !endpoints.hasMultiple)
          this.#events.refused(error.failure);
        (this.#resumeRetry ?? moveOn)();
      });
      running.add(attempt);
    };
    this.#cancelRetry = this.#options.clock.after(delayMs, begin, { idle: !this.#keepsAlive });
  }
}
