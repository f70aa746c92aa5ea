/**
 * Keeps waits in this process while the backend's queue of their key or group is full.
 *
 * Invariants:
 * - I1 Only the first `POLLING_MAX` waits of a backlog poll. The others follow in order.
 * - I2 A backlog is kept only while it has waits.
 */
import { Limiter } from "../../../base/limiter.ts";
import { sleep } from "../../../base/ports/clock.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";

/** Waits that poll together share a request. One alone would book one turn per round trip. */
const POLLING_MAX = 64;
/** A wait pauses for this fraction of its delay. By then the queue has room, but is not empty. */
const PAUSE_SHARE = 1 / 4;
const PAUSE_MS_MIN = 50;

/** The reason why a wait has no turn yet. */
export interface NoRoom {
  /** The stored key that delays the wait. */
  readonly key: string;
  readonly delayMs: number;
  /** False if the wait only yields to earlier waits. */
  readonly isRefused: boolean;
}

interface Backlog {
  readonly key: string;
  readonly polling: Limiter;
  /** Until this time, new waits join the backlog. Otherwise they could take all the room. */
  fullUntil: number;
}

const BACKLOGS = new WeakMap<Keyspace, Map<string, Backlog>>();

/** The place of one wait in a backlog. */
export class Overflow {
  hasWaited = false;
  readonly #layer: CommitmentLayer;
  readonly #backlogs: Map<string, Backlog>;
  #pollsFor: Backlog | undefined;

  constructor(layer: CommitmentLayer) {
    this.#layer = layer;
    this.#backlogs = BACKLOGS.get(layer.keyspace) ?? new Map();
    // On an edge runtime, a call must not depend on the timers of another call.
    if (layer.keyspace.spansRequests !== true) BACKLOGS.set(layer.keyspace, this.#backlogs);
  }

  /** Reports whether earlier waits need the room in the queue of `key`. */
  mustYield(key: string): boolean {
    const backlog = this.#backlogs.get(this.#layer.prefix + key);
    if (this.hasWaited || backlog === undefined) return false;
    return backlog.fullUntil > this.#layer.clock.monotonicMs();
  }

  /** Resolves when the wait should ask again, after `leftMs`, or when `signal` aborts. */
  async pause(noRoom: NoRoom, leftMs: number, signal: AbortSignal): Promise<void> {
    if (signal.aborted) return;
    const { clock, prefix } = this.#layer;
    const key = prefix + noRoom.key;
    const polling = this.#backlogs.get(key)?.polling ?? new Limiter(POLLING_MAX, clock);
    const backlog = this.#backlogs.get(key) ?? { key, polling, fullUntil: -Infinity };
    this.#backlogs.set(key, backlog);
    if (noRoom.isRefused) backlog.fullUntil = clock.monotonicMs() + noRoom.delayMs;
    this.hasWaited = true;
    if (this.#pollsFor !== backlog) {
      this.leave();
      const isBehind = polling.length >= POLLING_MAX;
      if (await polling.acquire({ signal, timeoutMs: leftMs })) this.#pollsFor = backlog;
      // An earlier wait has just left, so there may be room.
      if (isBehind) return;
    }
    const pauseMs = Math.max(PAUSE_MS_MIN, PAUSE_SHARE * noRoom.delayMs);
    await sleep(clock, Math.min(pauseMs, leftMs), signal);
  }

  /** Lets the next wait poll. */
  leave(): void {
    const backlog = this.#pollsFor;
    this.#pollsFor = undefined;
    backlog?.polling.release();
    if (backlog?.polling.length === 0) this.#backlogs.delete(backlog.key);
  }
}
