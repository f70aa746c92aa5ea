/**
 * Buffers a connection's ClientHello, so that no TLS state is allocated until the ClientHello has
 * arrived. Only the first record is awaited, and its content is not parsed.
 *
 * Source: RFC 8446, §5.1 (records).
 */
import type { Socket } from "node:net";

const HANDSHAKE = 22;
const HEAD_BYTES = 5;
/** Maximum size of a TLS record. */
const RECORD_BYTES_MAX: number = HEAD_BYTES + (1 << 14);

/**
 * Calls `onComplete` when the first record has arrived. The record remains readable from `socket`.
 */
export function waitForClientHello(socket: Socket, onComplete: () => void): void {
  let read: Buffer = Buffer.alloc(0);
  const onData = (chunk: Buffer): void => {
    read = read.length === 0 ? chunk : Buffer.concat([read, chunk]);
    if (!isComplete(read)) return;
    socket.off("data", onData);
    socket.pause();
    socket.unshift(read);
    onComplete();
  };
  socket.on("data", onData);
}

/**
 * Returns whether the first TLS record has fully arrived. Also returns true for invalid input, so
 * that the TLS library can reject it.
 */
function isComplete(read: Buffer): boolean {
  if (read[0] !== HANDSHAKE) return true;
  if (read.length < HEAD_BYTES) return false;
  return read.length >= Math.min(RECORD_BYTES_MAX, HEAD_BYTES + read.readUInt16BE(3));
}
