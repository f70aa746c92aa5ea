/**
 * Runs LISTEN and checks that it works. Behind a transaction pooler, the statement succeeds but no
 * notification arrives. A firewall may also drop the connection silently.
 *
 * Invariants:
 * - I1 LISTEN counts as working only after a probe notification from another connection has
 *   arrived.
 * - I2 An unresponsive connection is replaced.
 * - I3 Through a transaction pooler, the listener subscribes only to the channel of its probe. Other
 *   clients of the pooler would get its notifications.
 * - I4 The listener subscribes to the store's channel only while the client has watches, and for
 *   `LINGER_MS` afterwards. Every commit would otherwise wake this process.
 * - I5 Only the payloads of trusted senders are passed on. See `senders.ts`.
 */
import { Backoff } from "../../base/ports/backoff.ts";
import { idle, sleep, type Clock } from "../../base/ports/clock.ts";
import { id63, type Entropy } from "../../base/ports/entropy.ts";
import type { SqlConnect } from "../../base/ports/sql.ts";
import { Connection } from "./connection.ts";
import { isTransient } from "./errors.ts";
import { TrustedSenders } from "./senders.ts";

const CHECK_MS = 1_000;
const LINGER_MS = 2_000;
const PROBE_MS = 1_000;
const AFTER_ERROR = { minMs: 250, maxMs: 4_000 };
/** The pauses between probes that show that LISTEN is not supported. */
const WHEN_UNSUPPORTED = { minMs: 4_000, maxMs: 600_000 };

export interface ListenerOptions {
  readonly connect: SqlConnect;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly schema: string;
  /** The store's channel, on which every commit sends a notice. */
  readonly channel: string;
  /** A channel that only this client listens to. */
  readonly ownChannel: string;
  /** A second connection, which sends the test notification that shows whether LISTEN works. */
  readonly sender: Connection;
  /** For both channels, `payload` is undefined if its sender is not trusted. */
  readonly onNotice: (payload: string | undefined) => void;
  readonly onOwn: (payload: string | undefined) => void;
  readonly needsNotices: () => boolean;
  /** Called when LISTEN starts or stops working, or notices begin. Some may have been missed. */
  readonly changed: () => void;
  /** Called once, after two lost probes in a row. A single probe may just have been slow. */
  readonly onUnsupported: () => void;
}

export class Listener {
  works = false;
  /** True while notices arrive. */
  isSubscribed = false;
  readonly connection: Connection;
  readonly #options: ListenerOptions;
  readonly #probeChannel: string;
  readonly #senders: TrustedSenders;
  readonly #afterError: Backoff;
  readonly #whenUnsupported: Backoff;
  #nextCheckAt = 0;
  #lostProbes = 0;
  #neededAt = -Infinity;
  /** True from the request to subscribe until the request to unsubscribe. */
  #wantsNotices = false;
  #probed = new AbortController();

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#probeChannel = `quorate probe ${id63(options.entropy)}`;
    this.#senders = new TrustedSenders(options.schema, options.clock);
    this.#afterError = new Backoff(options, AFTER_ERROR);
    this.#whenUnsupported = new Backoff(options, WHEN_UNSUPPORTED);
    this.connection = new Connection(options.connect, options.clock, {
      events: {
        notified: (channel, payload, senderId) => {
          const trusted = this.#senders.has(senderId) ? payload : undefined;
          if (channel === options.channel) options.onNotice(trusted);
          else if (channel === options.ownChannel) options.onOwn(trusted);
          else if (channel === this.#probeChannel) this.#probed.abort();
        },
        broken: () => this.#set(false),
      },
    });
  }

  /** Starts listening, and checks the connection until `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const clock = idle(this.#options.clock);
    while (!signal.aborted) {
      await sleep(clock, this.#nextCheckAt - clock.monotonicMs(), signal);
      if (!signal.aborted) this.#nextCheckAt = (await this.#check(clock)) + clock.monotonicMs();
    }
  }

  /** Subscribes to the store's channel now, or as soon as LISTEN works. */
  subscribe(): void {
    this.#neededAt = this.#options.clock.monotonicMs();
    if (!this.works || this.#wantsNotices) return;
    this.#wantsNotices = true;
    this.connection.query(`listen "${this.#options.channel}"`).then(
      () => {
        this.isSubscribed = this.#wantsNotices;
        this.#options.changed();
      },
      () => this.connection.drop(),
    );
  }

  /** Returns the time until the next check, in ms. */
  async #check(clock: Clock): Promise<number> {
    try {
      if (this.works) await this.#renew();
      else if (await this.probe(clock)) {
        await this.connection.query(`listen "${this.#options.ownChannel}"`);
        await this.#senders.refresh(this.connection);
        this.#lostProbes = 0;
        this.#set(true);
        if (this.#options.needsNotices()) this.subscribe();
      } else {
        this.connection.drop();
        if (++this.#lostProbes === 2) this.#options.onUnsupported();
        return this.#whenUnsupported.nextMs();
      }
    } catch (error) {
      this.connection.drop();
      // Some poolers reject LISTEN.
      return (isTransient(error) ? this.#afterError : this.#whenUnsupported).nextMs();
    }
    this.#afterError.reset();
    this.#whenUnsupported.reset();
    return CHECK_MS;
  }

  /** Ends a subscription that nobody needs, and refreshes the senders. That tests the connection. */
  async #renew(): Promise<void> {
    const { clock, channel, needsNotices } = this.#options;
    if (needsNotices()) this.#neededAt = clock.monotonicMs();
    if (this.#wantsNotices && clock.monotonicMs() - this.#neededAt >= LINGER_MS) {
      this.#wantsNotices = this.isSubscribed = false;
      await this.connection.query(`unlisten "${channel}"`);
    }
    await this.#senders.refresh(this.connection);
  }

  /** Returns true if a probe notification reaches this connection. */
  async probe(clock: Clock): Promise<boolean> {
    const { signal } = (this.#probed = new AbortController());
    await this.connection.query(`listen "${this.#probeChannel}"`);
    await this.#options.sender.query(`notify "${this.#probeChannel}"`);
    await sleep(clock, PROBE_MS, signal);
    if (signal.aborted) return true;
    await this.connection.query(`unlisten "${this.#probeChannel}"`);
    return false;
  }

  #set(works: boolean): void {
    if (this.works === works) return;
    this.works = works;
    this.#wantsNotices = this.isSubscribed = false;
    this.#options.changed();
  }
}
