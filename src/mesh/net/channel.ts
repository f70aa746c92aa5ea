/**
 * One end of a connection: the handshake, and then encrypted frames.
 *
 *     dialler   hello ──►                 ──► identity, frames
 *     acceptor          hello, identity ──►
 *
 * Invariants:
 * - I1 Each direction has its own key, derived from both hellos. Each hello has a random salt. So a
 *   recorded connection cannot be replayed, and no frame can be reflected.
 * - I2 The nonce is the frame's position. A missing, repeated or changed frame ends the connection.
 * - I3 The owner sees no frame before the other side has proved that it has the key.
 * - I4 Until then, at most `HANDSHAKE_BYTES_MAX` bytes are kept.
 *
 * Source: the key schedule of TLS 1.3 with a pre-shared key (RFC 8446 §2.2 and §5.3), much reduced.
 */
import { arrayCodec, ByteReader, ByteWriter, Malformed } from "../../base/codec.ts";
import type { ByteStream, StreamHandler } from "../../base/ports/network.ts";
import { FrameReader } from "../../wire/native/framing.ts";
import type { MeshMember } from "../member.ts";
import { REQUEST_BYTES_MAX } from "../peers.ts";
import { decode, encode } from "../codec.ts";
import { type Frame, frameCodec, helloCodec } from "./frames.ts";
import type { DropReason, Wire } from "./wire.ts";

const HANDSHAKE_BYTES_MAX = 2_048;
const FRAME_BYTES_MAX = REQUEST_BYTES_MAX + 4_096;
const NO_HEADER = new Uint8Array(0);

/** A process that only asks a member, such as the CLI, has empty texts here. */
export type Identity = Pick<MeshMember, "name" | "startId" | "address">;

export interface ChannelOwner {
  readonly isDialler: boolean;
  /** Takes each frame. The first is the identity of the other side. */
  frame(frame: Frame): void;
  drained(): void;
  /** Called once. `why` completes a sentence about the other side. */
  closed(why: string): void;
}

export class Channel implements StreamHandler {
  readonly stream: ByteStream;
  keyId: number;
  /** Whether the other side has proved its identity. */
  isOpen = false;
  /** Whether the owner should wait for `drained` before it writes more. */
  isFull = false;
  /** Set when bytes arrive. The owner resets it. */
  hasHeard = false;
  readonly #wire: Wire;
  readonly #me: Identity;
  readonly #owner: ChannelOwner;
  readonly #reader = new FrameReader(arrayCodec, FRAME_BYTES_MAX);
  #ownHello: Uint8Array | undefined;
  #keys: Record<"write" | "read", Uint8Array | undefined> | undefined;
  readonly #counts = { written: 0, read: 0, bytes: 0 };
  #isClosed = false;

  constructor(wire: Wire, me: Identity, stream: ByteStream, owner: ChannelOwner) {
    this.#wire = wire;
    this.#me = me;
    this.stream = stream;
    this.#owner = owner;
    this.keyId = wire.currentKeyId;
  }

  /** Sends this side's hello. The dialler calls it once the stream is open. */
  greet(): Uint8Array {
    const label = { mesh: this.#wire.mesh, keyId: this.keyId, salt: this.#wire.newSalt() };
    this.#ownHello = encode(helloCodec, { label, address: this.#me.address });
    this.#write(this.#ownHello);
    return this.#ownHello;
  }

  write(frame: Frame): void {
    const [plain, key] = [encode(frameCodec, frame), this.#keys?.write];
    const position = this.#counts.written++;
    this.#write(key ? this.#wire.cipher.seal(key, position, NO_HEADER, plain) : plain);
  }

  /** Ends the connection. With `"end"`, the other side still gets what was written. */
  close(why: string, how: "end" | "destroy" = "destroy"): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.stream[how]();
    this.#owner.closed(why);
  }

  received(bytes: Uint8Array): void {
    if (this.#isClosed) return;
    this.hasHeard = true;
    this.#wire.traffic.receivedBytes += bytes.length;
    this.#counts.bytes += bytes.length;
    // The `slice` of a Buffer does not copy, so a small body would keep a whole chunk in memory.
    this.#reader.push(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length));
    try {
      this.#reader.take((message) => {
        if (this.#keys === undefined) this.#takeHello(message);
        else this.#takeFrame(message, this.#keys.read);
        return !this.#isClosed;
      });
      if (!this.isOpen && this.#counts.bytes > HANDSHAKE_BYTES_MAX)
        throw new Malformed("a handshake that is too long");
    } catch (error) {
      if (!(error instanceof Malformed)) throw error;
      this.#refuse("malformed", "does not speak the protocol of the mesh");
    }
  }
  drained(): void {
    this.isFull = false;
    if (!this.#isClosed) this.#owner.drained();
  }
  closed(reason: Error | undefined): void {
    this.close(`closed the connection${reason === undefined ? "" : `: ${reason.message}`}`);
  }

  #takeHello(theirs: Uint8Array): void {
    const { label } = decode(helloCodec, theirs);
    const { isDialler } = this.#owner;
    if (isDialler && this.#ownHello === undefined) throw new Malformed("a hello out of order");
    const refusal = this.#wire.refusalOf(label);
    if (!isDialler && refusal === undefined) this.keyId = label.keyId;
    // An acceptor that refuses greets too, so that the dialler can name the cause.
    const own = this.#ownHello ?? this.greet();
    if (refusal === "otherMesh")
      return this.#refuse(refusal, `belongs to the mesh ${JSON.stringify(label.mesh)}`);
    if (refusal !== undefined || label.keyId !== this.keyId)
      return this.#refuse("otherKey", "does not use the same key");
    const hellos = isDialler ? [own, theirs] : [theirs, own];
    const [dialler, acceptor] = ["dialler", "acceptor"].map((side) =>
      this.#wire.derive(this.keyId, side, ...hellos),
    );
    this.#keys = isDialler
      ? { write: dialler, read: acceptor }
      : { write: acceptor, read: dialler };
    this.write({ kind: "identity", name: this.#me.name, startId: this.#me.startId });
  }

  #takeFrame(sealed: Uint8Array, key: Uint8Array | undefined): void {
    const position = this.#counts.read++;
    const plain = key ? this.#wire.cipher.open(key, position, NO_HEADER, sealed) : sealed;
    if (plain === undefined) return this.#refuse("forged", "sent a frame that is not authentic");
    const frame = decode(frameCodec, plain);
    if ((frame.kind === "identity") === this.isOpen) throw new Malformed("a frame out of order");
    this.isOpen = true;
    this.#owner.frame(frame);
  }

  #refuse(reason: DropReason, why: string): void {
    if (this.#isClosed) return;
    this.#wire.drop(reason);
    this.close(why, reason === "otherMesh" || reason === "otherKey" ? "end" : "destroy");
  }

  #write(message: Uint8Array): void {
    if (this.#isClosed) return;
    const writer = new ByteWriter(message.length + 12);
    writer.u32(0);
    arrayCodec.encode(writer, message);
    writer.patchU32(0, writer.length - 4);
    this.#wire.traffic.sentBytes += writer.length;
    this.isFull = !this.stream.write(writer.view());
  }
}

/** Returns the address in a dialler's first bytes. It is not authenticated. */
export function claimedAddress(firstBytes: Uint8Array): string | undefined {
  try {
    const hello = arrayCodec.decode(new ByteReader(firstBytes, 4));
    return helloCodec.decode(new ByteReader(hello)).address;
  } catch {
    return undefined;
  }
}
