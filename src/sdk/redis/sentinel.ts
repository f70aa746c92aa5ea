/**
 * Asks Sentinel for the primary, and listens for a change of it.
 *
 * Invariant: if the connection to a Sentinel ends, the Sentinels are asked in turn until one answers.
 * An answer with another primary counts as an announcement. The primary stays in use meanwhile.
 */
import { Backoff } from "../../base/ports/backoff.ts";
import { idle } from "../../base/ports/clock.ts";
import type { RedisEvents } from "../../base/ports/redis.ts";
import { hostClock } from "../../host/clock.ts";
import { hostEntropy } from "../../host/entropy.ts";
import { textOf } from "./inspection.ts";
import type { NodeAddress } from "./url.ts";

/** The answer of a Sentinel, and the subscription to its announcements. */
export interface Subscription {
  readonly primary: NodeAddress;
  close(): void;
}

export interface Sentinels {
  /** The name of the primary. */
  readonly name: string;
  readonly nodes: readonly NodeAddress[];
  subscribe(node: NodeAddress, events: RedisEvents): Promise<Subscription>;
}

export class SentinelWatch {
  /** True once a Sentinel has named another primary. */
  isStale = false;
  onSwitch: () => void = () => {};
  readonly #sentinels: Sentinels;
  readonly #closing = new AbortController();
  readonly #backoff = new Backoff({ clock: idle(hostClock), entropy: hostEntropy });
  #current: Subscription | undefined;

  constructor(sentinels: Sentinels) {
    this.#sentinels = sentinels;
  }

  /** Aborts when the watch is closed, which a switch does too. */
  get signal(): AbortSignal {
    return this.#closing.signal;
  }

  /** Returns the primary that `node` names. Rejects with a `RedisError`. */
  async ask(node: NodeAddress): Promise<NodeAddress> {
    let own: Subscription | undefined = undefined;
    own = await this.#sentinels.subscribe(node, {
      message: (_, text) => {
        if (textOf(text).startsWith(`${this.#sentinels.name} `)) this.#switch();
      },
      broken: () => void (own && this.#askAgain(node)),
    });
    const { host, port } = (this.#current ?? own).primary;
    this.#current = own;
    if (this.#closing.signal.aborted) own.close();
    else if (host !== own.primary.host || port !== own.primary.port) this.#switch();
    return own.primary;
  }

  close(): void {
    this.#closing.abort();
    this.#current?.close();
  }

  async #askAgain(lost: NodeAddress): Promise<void> {
    const [{ nodes }, { signal }] = [this.#sentinels, this.#closing];
    this.#current?.close();
    this.#backoff.reset();
    for (let at = nodes.indexOf(lost) + 1; ; at++) {
      await this.#backoff.pause(signal);
      if (signal.aborted) return;
      const node = nodes[at % nodes.length] as NodeAddress;
      if (await this.ask(node).catch(() => undefined)) return;
    }
  }

  #switch(): void {
    if (this.#closing.signal.aborted) return;
    this.isStale = true;
    this.close();
    this.onSwitch();
  }
}
