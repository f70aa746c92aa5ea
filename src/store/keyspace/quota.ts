/**
 * Decides which writes a nearly full store accepts. The quota is divided by purpose, so that new
 * data is refused first and the store can still drain.
 *
 * Invariants:
 * - I1 A write is refused only if it makes the live data grow beyond the share of its purpose.
 * - I2 History does not count, because it is trimmed to fit. If the operator keeps all history,
 *   every put counts in full.
 * - I3 The decision depends only on the replicated state and the quota. Nothing records that the
 *   store was full, so nothing has to be cleared.
 * - I4 Replies that are stored for retries have the share that no purpose may use. They are trimmed
 *   to fit, so they never cause a refusal.
 */
import { fail } from "../../base/errors.ts";
import { type Tx, WRITE_BYTES_MAX } from "../../contract/procedure.ts";
import type { Purpose, Room } from "../../contract/quota-tx.ts";
import type { RangeSource } from "../../contract/range.ts";
import { PURPOSES } from "../../contract/requests.ts";
import type { Base } from "./base.ts";
import { changeBytes, liveBytes, type Overlay } from "./overlay.ts";

/** The share of the quota up to which each purpose may make the live data grow. */
const SHARES: Readonly<Record<Purpose, number>> = {
  data: 0.85,
  work: 0.9,
  locks: 0.94,
  deadlines: 0.96,
};
const REFUSED: Readonly<Record<Purpose, string>> = {
  data: "new data",
  work: "running work",
  locks: "sessions and locks",
  deadlines: "deadlines",
};
/** The store reports NOSPACE from here on, just before it refuses new data. */
const ALARM_SHARE = 0.84;
/** Room is scarce from the alarm on, and at least this early. That covers what one step adds to stored counts. */
const SCARCE_BYTES_MIN: number = 32 << 10;
/** A write of this size registers a worker, and claims a job. */
const SMALL_WRITE_BYTES: number = 2 << 10;
/** History is trimmed when it brings the store above this share. */
const TRIM_SHARE = 0.98;
/** This share is always available for caller ids. Without an id, a client cannot even delete. */
const CALLERS_SHARE = 0.02;
/** A tiny store still keeps this many bytes of replies. */
const REPLY_BYTES_MIN: number = 1 << 20;
const RESULT_BYTES_MIN: number = 32 << 20;
/** The history that readers may hold back beyond its usual quarter of the quota. */
const HELD_BYTES_MAX: number = 16 << 20;

export interface QuotaOptions {
  readonly quotaBytes: number;
  /** Set if history is never trimmed automatically. */
  readonly keepsHistory?: boolean | undefined;
}

/** Returns the committed bytes that count against the quota. History counts only if it is kept. */
export function usedBytes(base: Base, { keepsHistory }: QuotaOptions): number {
  const history = keepsHistory === true ? 0 : base.versions.historyBytes;
  return base.bytes - base.callers.replyBytes - history;
}

/** Returns the bytes that the replies of all callers may take together. */
export function replyBytesMax({ quotaBytes }: QuotaOptions): number {
  return Math.max((1 - SHARES.deadlines) * quotaBytes, REPLY_BYTES_MIN);
}

/** Returns the bytes that the ranges of one request may return. The heap follows from the quota. */
export function resultBytesMax({ quotaBytes }: QuotaOptions): number {
  return Math.max(quotaBytes / 2, RESULT_BYTES_MIN);
}

/** Reports whether the committed state leaves next to no room for new data. */
export function isFull(base: Base, options: QuotaOptions): boolean {
  return usedBytes(base, options) >= ALARM_SHARE * options.quotaBytes;
}

/** Returns the last purpose for which the committed state leaves next to no room. */
export function fullFor(base: Base, options: QuotaOptions): Purpose | undefined {
  if (new Set(base.alarms).has("NOSPACE")) return "deadlines";
  const needed = usedBytes(base, options) + SMALL_WRITE_BYTES;
  const last = PURPOSES.findLast((purpose) => needed > SHARES[purpose] * options.quotaBytes);
  return last ?? (isFull(base, options) ? "data" : undefined);
}

/** Applies the quota to the leader's latest state, including uncommitted changes. */
export class Quota {
  readonly #base: Base;
  readonly #overlay: Overlay;
  readonly #options: QuotaOptions;
  #hasRefused = false;

  constructor(base: Base, overlay: Overlay, options: QuotaOptions) {
    this.#base = base;
    this.#overlay = overlay;
    this.#options = options;
  }

  /** Whether a put counts in full, even if it replaces a larger value. */
  get countsEveryPut(): boolean {
    return this.#options.keepsHistory === true || this.#overlay.alarm("NOSPACE");
  }

  /** Whether any single transaction fits, so that its steps need no accounting. */
  get hasAmpleRoom(): boolean {
    return this.#roomAfter(WRITE_BYTES_MAX) === "ample";
  }

  /** Reports whether room is scarce, or a write has lacked room since the last check. */
  checkScarcity(): boolean {
    const hasRefused = this.#hasRefused;
    this.#hasRefused = false;
    return !this.#overlay.alarm("NOSPACE") && (hasRefused || this.#roomAfter(0) !== "ample");
  }

  #roomAfter(growth: number): Tx["room"] {
    const margin = Math.max(
      (SHARES.data - ALARM_SHARE) * this.#options.quotaBytes,
      SCARCE_BYTES_MIN,
    );
    if (this.#fits(growth + margin, "data")) return "ample";
    return this.#fits(growth + 1, "data") ? "scarce" : "none";
  }

  get #usedBytes(): number {
    const { bytes, growth } = this.#overlay;
    const uncommitted = this.#options.keepsHistory === true ? bytes : growth;
    return usedBytes(this.#base, this.#options) + uncommitted;
  }

  #fits(growth: number, purpose: Purpose): boolean {
    // Nobody can delete data before the upgrade has ended, so a full store must allow it.
    if (this.#base.members.needsUpgrade) return true;
    const limit = SHARES[purpose] * this.#options.quotaBytes;
    return this.#usedBytes + growth <= limit && !this.#overlay.alarm("NOSPACE");
  }

  /** Throws QUOTA unless `growth` more bytes fit into the share of `purpose`. */
  require(growth: number, purpose: Purpose): void {
    if (this.#fits(growth, purpose)) return;
    if (this.#overlay.alarm("NOSPACE")) {
      throw fail("QUOTA", {
        object: "keyspace",
        what: "an operator has raised the alarm NOSPACE, which blocks all puts",
        remedy: "Run quorate alarm clear NOSPACE.",
      });
    }
    this.#hasRefused = true;
    const { quotaBytes, keepsHistory } = this.#options;
    const [used, limit] = [this.#usedBytes, Math.floor(SHARES[purpose] * quotaBytes)];
    throw fail("QUOTA", {
      object: "keyspace",
      what: `has no room for ${growth} more bytes: ${used} are in use, and the limit for ${REFUSED[purpose]} is ${limit} of the quota of ${quotaBytes}`,
      remedy:
        keepsHistory === true
          ? "This server keeps all history. Delete keys and run quorate compact --all, or raise --quota-bytes."
          : "Try again when work has finished or records have expired. Or delete data, or raise --quota-bytes.",
      details: { quotaBytes },
    });
  }

  /** Returns the room for a procedure that reads `stored`. */
  roomFor(stored: RangeSource): Room {
    return {
      require: (growth, purpose) => this.require(growth, purpose),
      after: (growth) => this.#roomAfter(growth),
      bytesOf: (key, write) => {
        if (write !== undefined) return write.kind === "put" ? changeBytes(write) : 0;
        return this.countsEveryPut ? 0 : liveBytes(stored.get(key));
      },
    };
  }

  /** Throws QUOTA unless a new caller id, which takes `growth` bytes, fits. */
  requireForCaller(growth: number): void {
    const taken = this.#base.callerBytes + Math.max(0, this.#overlay.growth) + growth;
    const { quotaBytes } = this.#options;
    if (taken <= CALLERS_SHARE * quotaBytes) return;
    if (this.#usedBytes + growth > SHARES.locks * quotaBytes) this.require(growth, "locks");
  }

  /** Throws OVERLOADED while slow readers keep so much history that the quota is exceeded. */
  requireTrimmed(): void {
    const { quotaBytes, keepsHistory } = this.#options;
    const base = this.#base;
    if (base.bytes <= quotaBytes || keepsHistory === true) return;
    if (base.versions.historyBytes <= quotaBytes / 4 + HELD_BYTES_MAX) return;
    throw fail("OVERLOADED", {
      object: "keyspace",
      what: `holds ${base.versions.historyBytes} bytes of history that it cannot trim yet`,
      remedy: "Try again. If this lasts, end the snapshot download that is reading that history.",
    });
  }

  /** Returns the revision to compact to if the history no longer fits beside the data. */
  trimTarget(): number | undefined {
    const { quotaBytes, keepsHistory } = this.#options;
    const [base, overlay] = [this.#base, this.#overlay];
    const excess = base.bytes + overlay.bytes - TRIM_SHARE * quotaBytes;
    if (excess <= 0 || keepsHistory === true) return undefined;
    if (overlay.compactRevision > base.compactRevision || !base.isCompactionDone) return undefined;
    const { historyBytes } = base.versions;
    // Keep the newer half if that is enough, because watchers may not have read it yet.
    const target = excess < historyBytes / 2 ? base.historyMiddle : base.revision;
    return historyBytes > 0 && target > base.compactRevision ? target : undefined;
  }
}
