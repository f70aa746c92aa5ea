/**
 * Identifies the member that opened a connection from its first bytes. Quorate's handshake carries
 * the member's name, and etcd's requests carry its id.
 */
import { FrameReader } from "../../../wire/native/framing.ts";
import {
  HANDSHAKE_BYTES_MAX,
  openingCodec,
  PEER_MAGIC,
  type PeerOpening,
} from "../../../store/service/peers/peer-handshake.ts";

/** The name for a connecting member that does not identify itself, as in a discovery request. */
const ANONYMOUS = "";
const MAGIC = Buffer.from(PEER_MAGIC, "latin1");

/**
 * Returns the connecting member's name from the bytes received so far, or undefined if more bytes
 * are needed.
 */
export function parseDialler(first: Buffer): string | undefined {
  const isNative = first.subarray(0, MAGIC.length).equals(MAGIC.subarray(0, first.length));
  if (!isNative) return parseEtcdDialler(first.toString("latin1"));
  if (first.length < MAGIC.length) return undefined;
  const reader = new FrameReader<PeerOpening>(openingCodec, HANDSHAKE_BYTES_MAX);
  reader.push(first.subarray(MAGIC.length));
  let found: string | undefined;
  reader.take((opening) => {
    found = opening.kind === "hello" ? opening.name : ANONYMOUS;
    return false;
  });
  return found;
}

function parseEtcdDialler(head: string): string | undefined {
  if (!head.includes("\r\n\r\n")) return undefined;
  return /^x-server-from: *([0-9a-f]+)/im.exec(head)?.[1] ?? ANONYMOUS;
}
