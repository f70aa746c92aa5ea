/**
 * The packets that members exchange, and their binary form.
 *
 * Invariants:
 * - Decoding returns a packet within the limits below, or nothing. It never throws.
 * - Every part of a decoded packet can be encoded again, so it can be passed on.
 */
import { utf8 } from "../../base/bytes.ts";
import {
  arrayCodec,
  booleanCodec,
  ByteReader,
  ByteWriter,
  listOf,
  Malformed,
  oneOf,
  struct,
  textCodec,
  uintCodec,
  union,
  type Codec,
} from "../../base/codec.ts";

/** The largest name, start id and address, in bytes of UTF-8. None may be empty. */
export const NAME_BYTES_MAX = 128;
export const START_ID_BYTES_MAX = 32;
export const ADDRESS_BYTES_MAX = 260;
/** The largest sum of the keys and values of a member's tags, in bytes of UTF-8. */
export const TAGS_BYTES_MAX = 512;
export const TAGS_MAX = 32;
/** The largest payload of a broadcast. It leaves room for the sender's own framing. */
export const PAYLOAD_BYTES_MAX = 1_100;
/** The most live members in a view, and the most dead members that are remembered. */
export const MEMBERS_MAX = 2_048;
export const DEAD_MAX = 1_024;
/** The longest list of accusers or rivals in a report. */
export const STARTS_MAX = 3;
export const INCARNATION_MAX: number = 2 ** 52;

/** The states of a member. At the same incarnation, a later state outranks an earlier one. */
export const STATES = ["alive", "suspect", "dead", "left"] as const;
export type State = (typeof STATES)[number];

export interface Sender {
  readonly name: string;
  readonly startId: string;
  readonly address: string;
  /** Orders the reports about one name. Only the member itself raises it. */
  readonly incarnation: number;
}

/** What is known about one member. Members store reports, and gossip them unchanged. */
export interface Report extends Sender {
  readonly state: State;
  readonly tags: Readonly<Record<string, string>>;
  /** The member's wall clock at its start. It decides a conflict over the name. */
  readonly startedAtMs: number;
  /** The other starts of this name that this start has had to outrank. */
  readonly rivals: readonly string[];
  /** The start ids of the members whose own probe of a suspect failed. */
  readonly accusers: readonly string[];
}

/** A message of the user. The origin's start id and the sequence number identify it. */
export interface Broadcast {
  readonly from: string;
  readonly startId: string;
  readonly sequence: number;
  readonly payload: Uint8Array;
}

export type Message =
  /** Only the process with this start id answers. */
  | { readonly kind: "ping"; readonly probe: number; readonly startId: string }
  | { readonly kind: "ack"; readonly probe: number }
  /** Asks the receiver to ping a member for the sender. */
  | {
      readonly kind: "ping-req";
      readonly probe: number;
      readonly name: string;
      readonly startId: string;
    }
  /** The receiver of a `ping-req` got no ack. This shows the prober that its own network works. */
  | { readonly kind: "nack"; readonly probe: number }
  | { readonly kind: "gossip"; readonly broadcasts: readonly Broadcast[] }
  /** A hash of the sender's view. A receiver with another view starts a sync. */
  | { readonly kind: "digest"; readonly hash: number }
  /** The packet's reports come from the sender's table. */
  | { readonly kind: "sync"; readonly wantsReply: boolean };

/** One message, with the reports that travel with it. */
export interface Packet {
  readonly from: Sender;
  readonly message: Message;
  readonly reports: readonly Report[];
}

/** Reports whether `tags` are within `TAGS_MAX` and `TAGS_BYTES_MAX`. */
export function tagsFit(tags: Report["tags"]): boolean {
  const entries = Object.entries(tags);
  return entries.length <= TAGS_MAX && utf8(entries.flat().join("")).length <= TAGS_BYTES_MAX;
}

function checked<T>(codec: Codec<T>, isValid: (value: T) => boolean): Codec<T> {
  return {
    encode: (writer, value) => codec.encode(writer, value),
    decode: (reader) => {
      const value = codec.decode(reader);
      if (!isValid(value)) throw new Malformed("a value outside its range");
      return value;
    },
  };
}

function textUpTo(bytesMax: number): Codec<string> {
  return checked(textCodec, (value) => value !== "" && utf8(value).length <= bytesMax);
}

/** Checks the length before it decodes any item. */
function listUpTo<T>(lengthMax: number, item: Codec<T>): Codec<readonly T[]> {
  const length = checked(uintCodec, (value) => value <= lengthMax);
  const list = listOf(item);
  return {
    encode: (writer, values) => list.encode(writer, values),
    decode: (reader) => Array.from({ length: length.decode(reader) }, () => item.decode(reader)),
  };
}

const name = textUpTo(NAME_BYTES_MAX);
const startId = textUpTo(START_ID_BYTES_MAX);
const incarnation = checked(uintCodec, (value) => value <= INCARNATION_MAX);
const sender = { name, startId, address: textUpTo(ADDRESS_BYTES_MAX), incarnation };

const tagList = listUpTo<readonly [string, string]>(TAGS_MAX, {
  encode: (writer, pair) => pair.forEach((each) => textCodec.encode(writer, each)),
  decode: (reader) => [textCodec.decode(reader), textCodec.decode(reader)],
});
const tagsCodec: Codec<Report["tags"]> = {
  encode: (writer, tags) => tagList.encode(writer, Object.entries(tags)),
  decode: (reader) => Object.freeze(Object.fromEntries(tagList.decode(reader))),
};

const reportCodec = struct<Report>({
  ...sender,
  state: oneOf(STATES),
  tags: checked(tagsCodec, tagsFit),
  startedAtMs: uintCodec,
  rivals: listUpTo(STARTS_MAX, startId),
  accusers: listUpTo(STARTS_MAX, startId),
});

const broadcastCodec = struct<Broadcast>({
  from: name,
  startId,
  sequence: uintCodec,
  payload: checked(arrayCodec, ({ length }) => length <= PAYLOAD_BYTES_MAX),
});

const packetCodec = struct<Packet>({
  from: struct<Sender>(sender),
  message: union<Message>({
    ping: struct({ probe: uintCodec, startId }),
    ack: struct({ probe: uintCodec }),
    "ping-req": struct({ probe: uintCodec, name, startId }),
    nack: struct({ probe: uintCodec }),
    gossip: struct({ broadcasts: listUpTo(1_024, broadcastCodec) }),
    digest: struct({ hash: uintCodec }),
    sync: struct({ wantsReply: booleanCodec }),
  }),
  reports: listUpTo(MEMBERS_MAX + DEAD_MAX, reportCodec),
});

const scratch = new ByteWriter();

function write<T>(codec: Codec<T>, value: T): ByteWriter {
  scratch.reset();
  codec.encode(scratch, value);
  return scratch;
}

export function encodePacket(packet: Packet): Uint8Array {
  return write(packetCodec, packet).take();
}

/** Returns undefined unless `bytes` is exactly one valid packet. */
export function decodePacket(bytes: Uint8Array): Packet | undefined {
  // A Buffer's `slice` shares memory, and the packet must not keep the socket's buffer.
  const reader = new ByteReader(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length));
  try {
    const packet = packetCodec.decode(reader);
    return reader.done ? packet : undefined;
  } catch (error) {
    if (error instanceof Malformed) return undefined;
    throw error;
  }
}

/** Returns the length of the binary form. */
export function sizeOf(item: Packet | Report | Broadcast): number {
  if ("message" in item) return write(packetCodec, item).length;
  return ("payload" in item ? write(broadcastCodec, item) : write(reportCodec, item)).length;
}
