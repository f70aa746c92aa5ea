/**
 * The wire format of the peer handshake. The dialler sends `PEER_MAGIC` and one opening frame, and
 * receives one reply. After a `welcome`, it sends Raft messages or requests. Only requests get
 * replies on the same connection. An empty frame from either side is a keepalive.
 *
 * The handshake is the same in every protocol version, so any two members can report a version
 * mismatch. Later frames use the negotiated version.
 */
import type { Bytes } from "../../../base/bytes.ts";
import {
  listOf,
  oneOf,
  struct,
  textCodec,
  uintCodec,
  union,
  type ByteReader,
  type ByteWriter,
  type Codec,
} from "../../../base/codec.ts";
import type { ClusterMember } from "../../../contract/cluster.ts";
import { STORE_FORMAT } from "../../../contract/formats.ts";
import type { MemberId, Message } from "../../raft/messages.ts";
import { memberCodec } from "../../../wire/native/member-commands.ts";
import { peerCodec } from "./peer-messages.ts";

/** First bytes of a connection between members. */
export const PEER_MAGIC: Bytes = "\0QUORP1\n" as Bytes;
/** The only version of the peer protocol that this release speaks. Version 1 had store format 2. */
export const PEER_VERSION: number = STORE_FORMAT - 1;
/** Maximum size of a handshake frame. */
export const HANDSHAKE_BYTES_MAX: number = 64 << 10;

/**
 * The two connections (lanes) that carry Raft messages to a peer. `bulk` carries entries and
 * snapshots in order. `prompt` carries latency-sensitive messages.
 */
export type MessageLane = "prompt" | "bulk";
/**
 * The purpose of a peer connection. A `requests` connection carries client requests that are
 * forwarded to the leader.
 */
export type Lane = MessageLane | "requests";

/** An empty frame. */
export const KEEPALIVE_FRAME: Uint8Array = new Uint8Array(4);

export interface PeerHello {
  readonly kind: "hello";
  readonly oldest: number;
  readonly newest: number;
  readonly cluster: string;
  readonly from: MemberId;
  /** The identity of the dialler's data directory. */
  readonly identity: string;
  readonly name: string;
  /** The dialler's URLs for peers and for clients. */
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  /**
   * The id and directory identity of the member being dialled. The identity is empty if unknown.
   */
  readonly to: MemberId;
  readonly toIdentity: string;
  readonly lane: Lane;
}

export type PeerOpening =
  | PeerHello
  /** Requests the member list. Sent by a server that is about to join. */
  | { readonly kind: "ask" };

/** The reason for rejecting a peer. */
export type RefusalReason =
  /** The two sides have no protocol version in common. */
  | "version"
  /** The dialler belongs to another cluster. */
  | "cluster"
  /** The dialler reached the wrong member or data directory, or both sides have the same id. */
  | "member"
  /** The rejected member's data directory was lost or replaced. */
  | "identity"
  /** The member was removed. */
  | "removed";

export interface Refusal {
  readonly reason: RefusalReason;
  /** One sentence without a full stop, for the rejected member's log. */
  readonly what: string;
}

export type HandshakeReply =
  | { readonly kind: "welcome"; readonly version: number; readonly identity: string }
  | ({ readonly kind: "refused" } & Refusal)
  | {
      readonly kind: "told";
      readonly cluster: string;
      readonly members: readonly ClusterMember[];
    };

const empty: Codec<object> = struct<object>({});

export const openingCodec: Codec<PeerOpening> = union<PeerOpening>({
  hello: struct<Omit<PeerHello, "kind">>({
    oldest: uintCodec,
    newest: uintCodec,
    cluster: textCodec,
    from: uintCodec,
    identity: textCodec,
    name: textCodec,
    peerUrls: listOf(textCodec),
    clientUrls: listOf(textCodec),
    to: uintCodec,
    toIdentity: textCodec,
    lane: oneOf<Lane>(["prompt", "bulk", "requests"]),
  }),
  ask: empty,
} as Parameters<typeof union<PeerOpening>>[0]);

export const handshakeReplyCodec: Codec<HandshakeReply> = union<HandshakeReply>({
  welcome: struct({ version: uintCodec, identity: textCodec }),
  refused: struct({
    reason: oneOf<RefusalReason>(["version", "cluster", "member", "identity", "removed"]),
    what: textCodec,
  }),
  told: struct({ cluster: textCodec, members: listOf(memberCodec) }),
} as Parameters<typeof union<HandshakeReply>>[0]);

/** Wraps `codec` so that an empty keepalive frame maps to undefined. */
export function withKeepalive<T>(codec: Codec<T>): Codec<T | undefined> {
  return {
    encode: (writer: ByteWriter, message: T | undefined): void => {
      if (message !== undefined) codec.encode(writer, message);
    },
    decode: (reader: ByteReader): T | undefined => (reader.done ? undefined : codec.decode(reader)),
  };
}

/**
 * Returns the codec for a connection that carries Raft messages. It covers the frames that the
 * dialling member sends.
 */
export function laneCodec(from: MemberId, to: MemberId): Codec<Message | undefined> {
  return withKeepalive(peerCodec(from, to));
}

/**
 * The codec for the return direction of a connection that carries Raft messages. The dialling
 * member receives only keepalives there.
 */
export const keepaliveCodec: Codec<undefined> = { encode: () => {}, decode: () => undefined };
