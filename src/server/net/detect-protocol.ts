/**
 * Detects a connection's protocol from its first bytes. A zero byte starts the native or the peer
 * protocol, and the sixth byte distinguishes them. `PRI` starts HTTP/2. Anything else is HTTP/1.
 */
import type { Socket } from "node:net";
import { PEER_MAGIC } from "../../store/service/peers/peer-handshake.ts";

export type Protocol = "native" | "peer" | "http2" | "http1";

/** A connection is closed if its protocol is still unknown after this time. */
const DETECT_TIMEOUT_MS = 10_000;
const PREFACE = "PRI";
const TLS_HANDSHAKE = 22;

/** Calls `onDetected` with the protocol and all bytes read so far. */
export function detectProtocol(
  socket: Socket,
  onDetected: (protocol: Protocol, first: Buffer) => void,
): void {
  const timer = setTimeout(() => socket.destroy(), DETECT_TIMEOUT_MS);
  timer.unref();
  socket.once("close", () => clearTimeout(timer));
  let read: Buffer = Buffer.alloc(0);
  const onData = (chunk: Buffer): void => {
    read = read.length === 0 ? chunk : Buffer.concat([read, chunk]);
    // This is TLS on a plaintext port, or TLS inside TLS. The client could not read an error reply.
    if (read[0] === TLS_HANDSHAKE) return void socket.destroy();
    const protocol = protocolOf(read);
    if (protocol === undefined) return;
    clearTimeout(timer);
    socket.off("data", onData);
    onDetected(protocol, read);
  };
  socket.on("data", onData);
}

/** Returns the protocol, or undefined if more bytes are needed. */
function protocolOf(read: Buffer): Protocol | undefined {
  if (read[0] === 0) return nativeOf(read);
  const start = read.toString("latin1", 0, PREFACE.length);
  if (start === PREFACE) return "http2";
  return PREFACE.startsWith(start) ? undefined : "http1";
}

/** Distinguishes the native and peer protocols, whose magic bytes share a prefix. */
function nativeOf(read: Buffer): Protocol | undefined {
  const apart = PEER_MAGIC.indexOf("P") + 1;
  const start = read.toString("latin1", 0, apart);
  if (!PEER_MAGIC.startsWith(start)) return "native";
  return start.length === apart ? "peer" : undefined;
}
