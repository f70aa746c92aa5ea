/** Notices that a slow transfer holds up the other messages of one connection. */
import { BLOCKED_MS, LARGE_BYTES } from "../../contract/spare.ts";

/** A transfer has ended or stalled if nothing shows its progress for this long. */
const GAP_MS = 1_000;

export class Transfer {
  #hasUploaded = false;
  /** Between these times, parts of frames have kept arriving here or at the server, and no quick reply has. */
  #sinceMs = Infinity;
  #seenMs = -Infinity;

  blocks(nowMs: number): boolean {
    return nowMs - this.#seenMs < GAP_MS && this.#seenMs - this.#sinceMs >= BLOCKED_MS;
  }

  noteWrite(bytes: number): void {
    this.#hasUploaded ||= bytes >= LARGE_BYTES / 4;
  }

  /** The server sends `alive` while a frame arrives, but also while a login waits. */
  noteAlive(nowMs: number): void {
    if (this.#hasUploaded) this.notePart(nowMs);
  }

  notePart(nowMs: number): void {
    if (nowMs - this.#seenMs >= GAP_MS) this.#sinceMs = nowMs;
    this.#seenMs = nowMs;
  }

  noteReply(sentAtMs: number): void {
    if (this.#seenMs - sentAtMs < BLOCKED_MS) this.#seenMs = -Infinity;
  }
}
