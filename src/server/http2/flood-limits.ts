/**
 * Per-connection limits against denial-of-service attacks.
 *
 * Invariants:
 * - I1 Resets and no-op frames are rate-limited, and exceeding the rate ends the connection. Resets
 *   include streams that the client cancels and streams that the server rejects.
 * - I2 The output that is waiting for the peer is bounded.
 *
 * Sources: CVE-2023-44487 (rapid reset), CVE-2025-8671 (made you reset), CVE-2019-9512 to 9518
 * (floods), CVE-2024-27316 (CONTINUATION; see `header-blocks.ts`).
 */
import { LeakyBucket } from "../../base/leaky-bucket.ts";
import { CODE, ensure } from "./errors.ts";
import { STREAMS_MAX } from "./settings.ts";

/**
 * The number of stream resets allowed in a burst. A legitimate client may cancel all its calls at
 * once.
 */
const RESET_BURST: number = STREAMS_MAX;
const RESETS_PER_SECOND = 1_000;
/** Limits for no-op frames: repeated SETTINGS, PRIORITY, empty DATA and unknown types. */
const NOOP_BURST = 1_000;
const NOOPS_PER_SECOND = 100;
/** Maximum size of the encoded frames that the peer has not read. */
const OUTPUT_BYTES_MAX: number = 4 << 20;
/**
 * New calls are refused while more than this much response data is queued. Above
 * `QUEUED_BYTES_MAX`, the connection is closed.
 */
const QUEUED_BYTES_FULL: number = 64 << 20;
const QUEUED_BYTES_MAX: number = 256 << 20;

export class Guard {
  readonly #resets = new LeakyBucket(RESET_BURST, RESETS_PER_SECOND);
  readonly #noops = new LeakyBucket(NOOP_BURST, NOOPS_PER_SECOND);
  readonly #exceedsSharedLimit: () => boolean;
  /** The time at which the current input is processed. */
  nowMs = 0;

  /**
   * `exceedsSharedLimit` is called for each reset. It checks the limit across all of the client's
   * connections.
   */
  constructor(exceedsSharedLimit: () => boolean = () => false) {
    this.#exceedsSharedLimit = exceedsSharedLimit;
  }

  /** Counts a reset or refused stream. Throws `ConnectionError` above the limit. */
  countReset(): void {
    const allowed = this.#resets.spend(this.nowMs) && !this.#exceedsSharedLimit();
    ensure(allowed, CODE.enhanceYourCalm, "too many stream resets");
  }

  /** Counts a no-op frame. Throws `ConnectionError` above the limit. */
  countNoop(): void {
    ensure(this.#noops.spend(this.nowMs), CODE.enhanceYourCalm, "too many no-op frames");
  }

  /** Throws `ConnectionError` if the peer has left too much output unread. */
  checkUnread(bytes: number): void {
    ensure(bytes <= OUTPUT_BYTES_MAX, CODE.enhanceYourCalm, "too many unread frames");
  }

  /** Returns whether so much response data is queued that new calls must be refused. */
  full(queuedBytes: number): boolean {
    return queuedBytes > QUEUED_BYTES_FULL;
  }

  /**
   * Returns whether so much response data is queued that the connection must close. `queuedBytes`
   * excludes the stream that is currently writing.
   */
  overfull(queuedBytes: number): boolean {
    return queuedBytes > QUEUED_BYTES_MAX;
  }
}
