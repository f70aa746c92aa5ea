/**
 * What packets and connections share: the label at their start, the keys, and the counts of what
 * was dropped.
 *
 * Invariants:
 * - I1 Every packet and every connection begins with the name of its mesh, also without a key.
 * - I2 A member with keys accepts nothing without one, and a member without keys nothing with one.
 * - I3 A key of the user encrypts nothing itself. It only derives keys, each for one purpose.
 *
 * Source: decision 0033.
 */
import {
  ByteWriter,
  Malformed,
  textCodec,
  u32At,
  type ByteReader,
  type Codec,
} from "../../base/codec.ts";
import type { Cipher } from "../../base/ports/cipher.ts";
import type { Entropy } from "../../base/ports/entropy.ts";
import { encode } from "../codec.ts";

/** "Qm" and the version of the format. */
const MAGIC = [0x51, 0x6d, 1];
const NO_KEY = 0;
export const SALT_BYTES = 16;

/** How many packets and connections a member has refused, by reason. */
export interface MeshDropped {
  /** Not in the format of the mesh. */
  readonly malformed: number;
  /** From a mesh with another name. */
  readonly otherMesh: number;
  /** With a key that this member does not have, or without the key that it requires. */
  readonly otherKey: number;
  /** Meant for another member, or for an earlier start of this one. */
  readonly otherMember: number;
  /** Changed on the way, or made without the key. */
  readonly forged: number;
  /** Received before. */
  readonly replayed: number;
}

export type DropReason = keyof MeshDropped;

export interface Label {
  readonly mesh: string;
  /** Names a key without revealing it. */
  readonly keyId: number;
  /** Random bytes of the sender, from which keys are derived. */
  readonly salt: Uint8Array;
}

export const labelCodec: Codec<Label> = {
  encode: (writer, { mesh, keyId, salt }) => {
    for (const byte of MAGIC) writer.u8(byte);
    textCodec.encode(writer, mesh);
    writer.u32(keyId);
    if (keyId !== NO_KEY) writer.array(salt);
  },
  decode: (reader: ByteReader) => {
    if (MAGIC.some((byte) => reader.u8() !== byte)) throw new Malformed("not from a mesh");
    const mesh = textCodec.decode(reader);
    const keyId = reader.u32();
    return { mesh, keyId, salt: reader.view(keyId === NO_KEY ? 0 : SALT_BYTES) };
  },
};

export class Wire {
  readonly mesh: string;
  readonly cipher: Cipher;
  readonly dropped: Record<DropReason, number> = {
    malformed: 0,
    otherMesh: 0,
    otherKey: 0,
    otherMember: 0,
    forged: 0,
    replayed: 0,
  };
  /** The bytes of packets and connections, without the headers of UDP, TCP and IP. */
  readonly traffic = { sentBytes: 0, receivedBytes: 0 };
  /** Called after each drop, with the new count. */
  onDrop: (reason: DropReason, count: number) => void = () => {};
  readonly #random: Entropy;
  /** By id. The first is the current key. */
  #keys = new Map<number, Uint8Array>();

  constructor(mesh: string, keys: readonly Uint8Array[], cipher: Cipher, random: Entropy) {
    this.mesh = mesh;
    this.cipher = cipher;
    this.#random = random;
    this.setKeys(keys);
  }

  setKeys(keys: readonly Uint8Array[]): void {
    const context = encode(textCodec, "quorate mesh key id");
    const idOf = (key: Uint8Array): number => u32At(this.cipher.derive(key, context), 0) || 1;
    this.#keys = new Map(keys.map((key) => [idOf(key), key]));
  }
  get keyIds(): readonly number[] {
    return [...this.#keys.keys()];
  }
  /** The id of the key for new packets and connections. */
  get currentKeyId(): number {
    return this.#keys.keys().next().value ?? NO_KEY;
  }
  accepts(keyId: number): boolean {
    return this.#keys.size === 0 ? keyId === NO_KEY : this.#keys.has(keyId);
  }

  /** Says why this member refuses a label, or returns undefined if it does not. */
  refusalOf({ mesh, keyId }: Label): "otherMesh" | "otherKey" | undefined {
    if (mesh !== this.mesh) return "otherMesh";
    return this.accepts(keyId) ? undefined : "otherKey";
  }

  /** Derives a key from an accepted one. Returns undefined in a mesh without keys. */
  derive(keyId: number, purpose: string, ...context: Uint8Array[]): Uint8Array | undefined {
    const key = this.#keys.get(keyId);
    if (key === undefined) return undefined;
    const writer = new ByteWriter();
    textCodec.encode(writer, `quorate mesh ${purpose}`);
    for (const part of context) writer.array(part);
    return this.cipher.derive(key, writer.view());
  }

  drop(reason: DropReason): void {
    this.onDrop(reason, ++this.dropped[reason]);
  }

  newSalt(): Uint8Array {
    const writer = new ByteWriter(SALT_BYTES);
    while (writer.length < SALT_BYTES) writer.u32(this.#random.u32());
    return writer.view();
  }
}
