/**
 * This client's side of the commit lock (`lua/callers.ts`).
 *
 * Invariant: a request that finds the lock taken has written nothing, so it is safe to send again.
 */
import { type Clock, sleep } from "../../base/ports/clock.ts";
import type { RedisReply } from "../../base/ports/redis.ts";
import type { Connection, Request, SendOptions } from "./connection.ts";
import { Postponed } from "./errors.ts";

/** A waiter asks again after 1 ms, then less often, in case no notification arrives. */
const ASK_MS_MAX = 32;
const ASK_MS_NOTIFIED = 16;

interface CommitLockOptions {
  readonly connection: Connection;
  readonly clock: Clock;
  readonly isNotified: () => boolean;
}

/** The outcome of a request that has run. */
export interface Sent {
  readonly reply: RedisReply;
  /** True if the request has waited for the commit lock. */
  readonly hasWaited: boolean;
}

export class CommitLock {
  readonly #options: CommitLockOptions;
  #mayBeHeld = false;
  #wasPassed = false;
  #pause: AbortController | undefined;

  constructor(options: CommitLockOptions) {
    this.#options = options;
  }

  /** Sends `request` until the lock lets it run, or rejects with `Postponed` within `limitMs`. */
  async send(request: Request, options: SendOptions & { limitMs: number }): Promise<Sent> {
    const { connection, clock, isNotified } = this.#options;
    // A `take` can run while another request waits for the lock, so it must not reset `#wasPassed`.
    if (request.op === "take")
      return { reply: await connection.send(request, options), hasWaited: false };
    const until = clock.monotonicMs() + options.limitMs / 2;
    let hasWaited = false;
    this.#mayBeHeld ||= request["takesLock"] === true;
    for (let pauseMs = isNotified() ? ASK_MS_NOTIFIED : 1; ; pauseMs *= 2) {
      // The notification may overtake the reply.
      this.#wasPassed = false;
      const reply = await connection.send(request, options);
      if (!(reply instanceof Uint8Array)) return { reply, hasWaited };
      if (clock.monotonicMs() > until) throw new Postponed("another client holds the commit lock");
      hasWaited = true;
      this.#pause = new AbortController();
      if (!this.#wasPassed) await sleep(clock, Math.min(pauseMs, ASK_MS_MAX), this.#pause.signal);
    }
  }

  /** Handles the notification that the lock has passed to this client. */
  onPassed(): void {
    this.#wasPassed = true;
    this.#pause?.abort();
  }

  /** Records that a round has run, which releases the lock. */
  noteReleased(): void {
    this.#mayBeHeld = false;
  }

  /** Releases the lock. If that fails, the lock expires. */
  async release(): Promise<void> {
    const { connection } = this.#options;
    const isHeld = this.#mayBeHeld && connection.isOpen;
    this.#mayBeHeld = false;
    if (isHeld) await connection.send({ op: "unlock" }).catch(() => {});
  }
}
