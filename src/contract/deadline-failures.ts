/**
 * Remembers the deadlines that failed, and when to retry each. The leader and the clients'
 * deadline pollers both use it. It lives in memory, so each process first retries all at once.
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
const SHOWN_MAX = 500;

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

  /** Reports whether this version of the record has failed, and its pause has not ended. */
  isPaused(record: FireArgs, nowMs: number): boolean {
    return this.has(record) && (this.#byKey.get(record.key)?.atMs ?? 0) > nowMs;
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
    const retried = `is retried in ${pauseMs / 1_000} s (${this.#byKey.size} failing)`;
    return this.warning(key, `failed and ${retried}: ${reasonOf(failure)}`, nowMs);
  }

  /** Returns a warning about the deadline `key`, unless there was one in the last second. */
  warning(key: string, what: string, nowMs: number): string | undefined {
    if (nowMs - this.#warnedAt < WARN_EVERY_MS) return undefined;
    this.#warnedAt = nowMs;
    return `deadline ${printable(key.slice(0, SHOWN_MAX) as Bytes)} ${what}`;
  }

  /** Removes and returns a retry that is due. The record still counts as failed. */
  takeDue(nowMs: number): FireArgs | undefined {
    const { next } = this;
    if (next === undefined || next.atMs > nowMs) return undefined;
    this.#byTime.delete(deadlineKey(next.atMs, next.key));
    return next;
  }

  /** Forgets a record that has fired or no longer exists. Reports whether it had failed. */
  delete(key: string): boolean {
    const retry = this.#byKey.get(key);
    if (retry === undefined) return false;
    this.#byTime.delete(deadlineKey(retry.atMs, key));
    return this.#byKey.delete(key);
  }
}

/** Describes an error. It can contain a client's text, which must not be able to forge log lines. */
export function reasonOf({ code, object, what, remedy }: Failure): string {
  const cause = `${object.slice(0, SHOWN_MAX)}: ${what.slice(0, SHOWN_MAX)}`;
  return printable(utf8(`${code} ${cause}. ${remedy}`));
}
