/**
 * Remembers the deadlines that failed, and when to retry each. The leader and the clients'
 * deadline pollers both use it. It lives in memory, so a new leader or client retries all at once.
 *
 * Invariants:
 * - I1 The pause before a retry starts at 1 s and doubles up to 30 s.
 * - I2 At most one failure per second produces a warning.
 */
import { printable, utf8, type Bytes } from "../base/bytes.ts";
import type { Failure } from "../base/errors.ts";
import { OrderedMap } from "../base/ordered-map.ts";
import { deadlineKey, type FireArgs } from "./deadline.ts";

const FIRST_PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 30_000;
const WARN_EVERY_MS = 1_000;
const KEY_SHOWN_MAX = 500;

interface Retry extends FireArgs {
  readonly pauseMs: number;
  readonly atMs: number;
}

export class DeadlineFailures {
  readonly #byKey = new Map<string, Retry>();
  readonly #byTime = new OrderedMap<Retry>();
  #warnedAt = -Infinity;

  /** The retry that is due first. */
  get next(): Retry | undefined {
    return this.#byKey.size === 0 ? undefined : this.#byTime.cursor("").value;
  }

  /** Reports whether this version of the record has failed. */
  has({ key, modRevision }: FireArgs): boolean {
    return this.#byKey.get(key)?.modRevision === modRevision;
  }

  /** Schedules a retry. Returns a warning to log, unless there was one in the last second. */
  add({ key, modRevision }: FireArgs, failure: Failure, nowMs: number): string | undefined {
    const before = this.#byKey.get(key);
    const pauseMs =
      before === undefined ? FIRST_PAUSE_MS : Math.min(2 * before.pauseMs, PAUSE_MS_MAX);
    const retry = { key, modRevision, pauseMs, atMs: nowMs + pauseMs };
    this.delete(key);
    this.#byKey.set(key, retry);
    this.#byTime.set(deadlineKey(retry.atMs, key), retry);
    if (nowMs - this.#warnedAt < WARN_EVERY_MS) return undefined;
    this.#warnedAt = nowMs;
    // Both parts can contain a client's text, which must not be able to forge log lines.
    const name = printable(key.slice(0, KEY_SHOWN_MAX) as Bytes);
    const reason = printable(utf8(`${failure.code} ${failure.object}: ${failure.what}`));
    return `deadline ${name} failed and is retried in ${pauseMs / 1_000} s (${this.#byKey.size} failing): ${reason}`;
  }

  /** Forgets a record that has fired or no longer exists. */
  delete(key: string): void {
    const retry = this.#byKey.get(key);
    if (retry === undefined) return;
    this.#byKey.delete(key);
    this.#byTime.delete(deadlineKey(retry.atMs, key));
  }
}
