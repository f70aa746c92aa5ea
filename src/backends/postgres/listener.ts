/**
 * Runs LISTEN and checks that it works. Behind a transaction pooler, the statement succeeds but no
 * notification arrives. A firewall may also drop the connection silently.
 *
 * Invariants:
 * - I1 LISTEN counts as working only after a probe notification from another connection has
 *   arrived.
 * - I2 An unresponsive connection is replaced.
 * - I3 The listener never subscribes to the store's channel through a transaction pooler, where
 *   other clients would get the notifications.
 */
import { Backoff } from "../../base/ports/backoff.ts";
import type { Clock } from "../../base/ports/clock.ts";
import { idle, sleep } from "../../base/ports/clock.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import type { SqlConnect } from "../../base/ports/sql.ts";
import { Connection } from "./connection.ts";
import { isTransient } from "./errors.ts";

const CHECK_MS = 1_000;
const PROBE_MS = 1_000;
const AFTER_ERROR = { minMs: 250, maxMs: 4_000 };
/** The pauses between probes that show that LISTEN is not supported. */
const WHEN_UNSUPPORTED = { minMs: 4_000, maxMs: 600_000 };

export interface ListenerOptions {
  readonly connect: SqlConnect;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly channel: string;
  /** A channel that only this client uses. */
  readonly probeChannel: string;
  /** A second connection, which sends the test notification that shows whether LISTEN works. */
  readonly sender: Connection;
  readonly notified: (payload: string) => void;
  /** Called when LISTEN starts or stops working. Notifications may have been missed. */
  readonly changed: () => void;
}

export class Listener {
  works = false;
  readonly connection: Connection;
  readonly #options: ListenerOptions;
  readonly #afterError: Backoff;
  readonly #whenUnsupported: Backoff;
  #nextCheckAt = 0;
  #probed = new AbortController();

  constructor(options: ListenerOptions) {
    this.#options = options;
    this.#afterError = new Backoff(options, AFTER_ERROR);
    this.#whenUnsupported = new Backoff(options, WHEN_UNSUPPORTED);
    this.connection = new Connection(options.connect, options.clock, {
      notified: (channel, payload) => {
        if (channel === options.channel) options.notified(payload);
        else if (channel === options.probeChannel) this.#probed.abort();
      },
      broken: () => this.#set(false),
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

  /** Returns the time until the next check, in ms. */
  async #check(clock: Clock): Promise<number> {
    try {
      if (this.works) await this.connection.query("select 1");
      else if (await this.probe(clock)) {
        await this.connection.query(`listen "${this.#options.channel}"`);
        this.#set(true);
      } else {
        this.connection.drop();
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

  /** Sends a probe notification and returns true if it reaches this connection. */
  async probe(clock: Clock): Promise<boolean> {
    const { probeChannel, sender } = this.#options;
    const { signal } = (this.#probed = new AbortController());
    await this.connection.query(`listen "${probeChannel}"`);
    await sender.query(`notify "${probeChannel}"`);
    await sleep(clock, PROBE_MS, signal);
    const hasArrived = signal.aborted;
    await this.connection.query(`unlisten "${probeChannel}"`);
    return hasArrived;
  }

  #set(works: boolean): void {
    if (this.works === works) return;
    this.works = works;
    this.#options.changed();
  }
}
