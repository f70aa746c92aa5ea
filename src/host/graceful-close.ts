/**
 * Closes a connection gracefully. The peer gets a short time to read the last message and close its
 * side.
 *
 * Further input is discarded. After a small amount, the socket stops reading, so that a fast sender
 * cannot waste CPU time and trigger garbage collections.
 */
import type { Socket } from "node:net";
import { idleClock } from "./clock.ts";

/** How long to wait for the peer to close its side. */
const GRACE_MS = 1_000;
/** How much input to read after closing, to allow for data that was already in flight. */
const LATE_BYTES: number = 64 << 10;

/** Sends the queued data and closes `socket`. */
export function closeGracefully(socket: Socket): void {
  let left = LATE_BYTES;
  socket.on("data", (chunk: Buffer) => {
    left -= chunk.length;
    if (left < 0) socket.pause();
  });
  socket.once(
    "close",
    idleClock.after(GRACE_MS, () => socket.destroy()),
  );
  socket.end();
}
