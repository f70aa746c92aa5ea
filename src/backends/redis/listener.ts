/**
 * Receives notifications on a connection of its own. The channels are sharded ones within the store's
 * prefix, so a Cluster keeps them on the store's node, and an ACL can restrict them like the keys.
 *
 * Invariants:
 * - I1 An unresponsive connection is replaced.
 * - I2 The listener subscribes to the notices of commits only while the client has watches, and for
 *   `LINGER_MS` afterwards. Every commit would otherwise wake this process.
 *
 * Limit: Redis does not name the sender. A user that may publish on these channels can forge answers.
 */
import { fromArray, utf8 } from "../../base/bytes.ts";
import { Backoff } from "../../base/ports/backoff.ts";
import { idle, sleep, toBeat, type Clock } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { PrimaryConnection, RedisConnection } from "../../base/ports/redis.ts";
import type { Subscriber } from "../commands/client.ts";
import { SILENCE_MS } from "../commands/dialect.ts";
import { withTimeout } from "../commands/dialer.ts";
import type { Connection } from "./connection.ts";
import { isTransient } from "./errors.ts";

const CHECK_MS = 1_000;
const LINGER_MS = 2_000;
const AFTER_ERROR = { minMs: 100, maxMs: 4_000 };
const WHEN_REFUSED = { minMs: 4_000, maxMs: 600_000 };

export interface ListenerOptions {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly prefix: string;
  /** The listener connects only while this connection works. */
  readonly scripts: Connection;
  readonly onNotice: (payload: string) => void;
  readonly onOwn: (payload: string) => void;
  readonly needsNotices: () => boolean;
  /** Called when notifications start or stop, or notices begin. Some may have been missed. */
  readonly changed: () => void;
  /** Called once, when Redis has refused a subscription. */
  readonly onRefused: () => void;
}

export class Listener implements Subscriber {
  works = false;
  isSubscribed = false;
  readonly #options: ListenerOptions;
  readonly #afterError: Backoff;
  #whenRefused: Backoff | undefined;
  #socket: RedisConnection | undefined;
  #checking: Promise<number> | undefined;
  #nextCheckAt = 0;
  #neededAt = -Infinity;
  /** True from the request to subscribe until the request to unsubscribe. */
  #wantsNotices = false;

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#afterError = new Backoff(options, AFTER_ERROR);
  }

  async run(signal: AbortSignal): Promise<void> {
    const clock = idle(this.#options.clock);
    while (!signal.aborted) {
      await sleep(clock, this.#nextCheckAt - clock.monotonicMs(), signal);
      if (signal.aborted) return;
      // An earlier `run` may still be checking.
      const pauseMs = await (this.#checking ??= this.#check());
      this.#checking = undefined;
      this.#nextCheckAt = clock.monotonicMs() + pauseMs;
    }
  }

  subscribe(): void {
    this.#neededAt = this.#options.clock.monotonicMs();
    const socket = this.#socket;
    if (!this.works || this.#wantsNotices || socket === undefined) return;
    this.#wantsNotices = true;
    this.#send(socket, "SSUBSCRIBE", "notices").then(
      () => {
        this.isSubscribed = this.#wantsNotices;
        this.#options.changed();
      },
      (error: unknown) => this.drop(socket, error),
    );
  }

  /** Closes the connection. The next check opens another one. */
  drop(socket: RedisConnection | undefined = this.#socket, cause?: unknown): void {
    if (socket === undefined || socket !== this.#socket) return;
    this.#socket = undefined;
    socket.close(cause);
    this.works = this.#wantsNotices = this.isSubscribed = false;
    this.#options.changed();
  }

  /** Returns the time until the next check, in ms. */
  async #check(): Promise<number> {
    const primary = this.#options.scripts.socket;
    if (primary === undefined) return AFTER_ERROR.minMs;
    try {
      await (this.#socket === undefined ? this.#start(primary) : this.#renew(this.#socket));
      this.#afterError.reset();
      return toBeat(this.#options.clock, CHECK_MS);
    } catch (error) {
      const wasConnected = this.#socket !== undefined;
      this.drop(this.#socket, error);
      if (!wasConnected || isTransient(error)) return this.#afterError.nextMs();
      if (this.#whenRefused === undefined) this.#options.onRefused();
      return (this.#whenRefused ??= new Backoff(this.#options, WHEN_REFUSED)).nextMs();
    }
  }

  async #start(primary: PrimaryConnection): Promise<void> {
    const { scripts, onNotice, onOwn, needsNotices, changed } = this.#options;
    const notices = utf8(this.#channel("notices"));
    let socket: RedisConnection | undefined = undefined;
    this.#socket = socket = await primary.openSubscriber({
      message: (channel, payload) =>
        (fromArray(channel) === notices ? onNotice : onOwn)(fromArray(payload)),
      broken: () => socket && this.drop(socket),
    });
    if (scripts.socket !== primary) return this.drop();
    await this.#send(socket, "SSUBSCRIBE", scripts.client);
    this.works = this.#socket === socket;
    changed();
    if (needsNotices()) this.subscribe();
  }

  /** Ends a subscription that nobody needs, and tests the connection. */
  async #renew(socket: RedisConnection): Promise<unknown> {
    const { clock, needsNotices } = this.#options;
    if (needsNotices()) this.#neededAt = clock.monotonicMs();
    if (!this.#wantsNotices || clock.monotonicMs() - this.#neededAt < LINGER_MS)
      return await withTimeout(clock, socket.send("PING", [], CHECK_MS), SILENCE_MS);
    this.#wantsNotices = this.isSubscribed = false;
    return await this.#send(socket, "SUNSUBSCRIBE", "notices");
  }

  async #send(socket: RedisConnection, command: string, channel: string): Promise<void> {
    const args = [this.#channel(channel)];
    await withTimeout(this.#options.clock, socket.send(command, args), SILENCE_MS);
  }

  /** Channels ignore the number of the database, so each name has the store's id. */
  #channel(name: string): string {
    const { prefix, scripts } = this.#options;
    return `${prefix}${scripts.store?.id}:${name}`;
  }
}
