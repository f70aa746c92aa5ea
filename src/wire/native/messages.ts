/**
 * The messages of the native protocol and their codecs. The client starts a connection by sending
 * `MAGIC`. After that, both sides send frames, each with a 32-bit length and one message.
 *
 * Rules:
 * - NAT-1 An oversized or malformed frame closes the connection with PROTOCOL.
 * - NAT-2 The client chooses the ids. Each request gets one reply, and each watch gets at most one
 *   `watchEnded`.
 * - NAT-3 The server sends at most `WATCH_WINDOW` unacknowledged batches per watch.
 */
import type { Bytes } from "../../base/bytes.ts";
import {
  booleanCodec,
  bytesCodec,
  intCodec,
  listOf,
  Malformed,
  oneOf,
  optional,
  memoized,
  struct,
  textCodec,
  uintCodec,
  union,
  type ByteReader,
  type Codec,
} from "../../base/codec.ts";
import type { Failure } from "../../base/errors.ts";
import type { WatchBatch, WatchEvent, WatchRequest } from "../../contract/keyspace.ts";
import {
  callerStampCodec,
  decodeReply,
  encodeReply,
  failureCodec,
  keyValueCodec,
  requestCodec,
  requestKindCodec,
} from "../../contract/request-codec.ts";
import type { ClusterCommand } from "../../contract/cluster.ts";
import type { CallerStamp, Reply, Request } from "../../contract/requests.ts";
import { clusterCommandCodec, clusterReplyCodec, type ClusterReply } from "./member-commands.ts";

/**
 * The protocol version, from 1 to 35. Increment it whenever a message changes, so that mismatched
 * peers report their versions instead of misreading bytes. The server replies to a mismatch with
 * `goAway`, so the format of that message must never change.
 */
export const PROTOCOL = 6;
/** The offset of the version in `MAGIC`. */
export const PROTOCOL_AT = 6;
/** First bytes of a native connection. No HTTP request starts with a zero byte. */
export const MAGIC: Bytes = `\0QUORA${PROTOCOL.toString(36)}\n` as Bytes;
/** The longest frame a client may send. */
export const REQUEST_FRAME_BYTES_MAX: number = 4 << 20;
/** The longest frame a server may send. */
export const REPLY_FRAME_BYTES_MAX: number = 256 << 20;
/** The maximum number of unacknowledged batches per watch. */
export const WATCH_WINDOW = 64;

/** When a request was sent, by the client's monotonic clock, and how long the client then waits. */
export interface RequestTiming {
  readonly sentMs: number;
  readonly leftMs: number;
}

export type ClientMessage =
  | { readonly kind: "hello"; readonly program: string; readonly version: string }
  | {
      readonly kind: "request";
      readonly id: number;
      readonly request: Request;
      readonly caller?: CallerStamp | undefined;
      /** Asks a follower to forward the request. Set when the client cannot reach the leader. */
      readonly forward?: true | undefined;
      /** Absent if the request has no timeout. */
      readonly timing?: RequestTiming | undefined;
    }
  | { readonly kind: "watchOpen"; readonly id: number; readonly request: WatchRequest }
  /** Tells the server how many more event batches of this watch the client has consumed. */
  | { readonly kind: "watchTaken"; readonly id: number; readonly batches: number }
  | { readonly kind: "watchProgress"; readonly id: number }
  | { readonly kind: "watchCancel"; readonly id: number }
  | { readonly kind: "ping" }
  /** Requests a snapshot of the current state, which the client can save as a file. */
  | { readonly kind: "snapshotOpen"; readonly id: number; readonly allowsStale?: boolean }
  /** Logs in. Later requests run as this user, or are rejected if the password is wrong. */
  | { readonly kind: "authenticate"; readonly user: string; readonly password: string }
  /** A cluster membership command. */
  | { readonly kind: "order"; readonly id: number; readonly order: ClusterCommand };

export type ServerMessage =
  | {
      readonly kind: "hello";
      readonly version: string;
      readonly cluster: string;
      readonly procedures: readonly string[];
    }
  | {
      readonly kind: "reply";
      readonly id: number;
      readonly of: Request["kind"];
      readonly reply: Reply;
    }
  | { readonly kind: "watchStarted"; readonly id: number; readonly revision: number }
  | { readonly kind: "watchBatch"; readonly id: number; readonly batch: WatchBatch }
  | { readonly kind: "watchHint"; readonly id: number }
  | { readonly kind: "watchEnded"; readonly id: number; readonly failure: Failure }
  | { readonly kind: "pong" }
  /** The server is alive, but cannot answer a ping yet. */
  | { readonly kind: "alive" }
  /**
   * The server is closing the connection. It accepts no new requests but still replies to those in
   * flight.
   */
  | { readonly kind: "goAway"; readonly failure: Failure }
  /** The next part of a snapshot, as framed records in the snapshot file format. */
  | { readonly kind: "snapshotPart"; readonly id: number; readonly bytes: Bytes }
  /** Ends a snapshot. `failure` is set if the snapshot is incomplete. */
  | { readonly kind: "snapshotEnded"; readonly id: number; readonly failure?: Failure | undefined }
  /**
   * Announces the client URLs of all members and of the leader, if any. The server sends this
   * message after a client's `hello` with version 2, and whenever the URLs change.
   */
  | {
      readonly kind: "members";
      readonly urls: readonly string[];
      readonly leaderUrls: readonly string[];
    }
  | { readonly kind: "ordered"; readonly id: number; readonly reply: ClusterReply };

/** The version that a client sends in `hello` if it supports every message in this file. */
export const CLIENT_VERSION = "2";

export const watchRequestCodec: Codec<WatchRequest> = struct<Omit<WatchRequest, "keysOnly">>({
  key: bytesCodec,
  end: optional(bytesCodec),
  startRevision: optional(intCodec),
  without: optional(oneOf(["put", "delete"])),
  prevKv: optional(booleanCodec),
  progress: optional(booleanCodec),
  fragment: optional(booleanCodec),
  hints: optional(booleanCodec),
});
const watchEventCodec: Codec<WatchEvent> = struct<WatchEvent>({
  kind: oneOf(["put", "delete"]),
  kv: keyValueCodec,
  prevKv: optional(keyValueCodec),
});
export const watchBatchCodec: Codec<WatchBatch> = memoized(
  struct<WatchBatch>({
    revision: uintCodec,
    events: listOf(watchEventCodec),
    partial: booleanCodec,
  }),
);

const idOnly = struct<{ readonly id: number }>({ id: uintCodec });
const empty: Codec<object> = struct<object>({});

type RequestFrame = Omit<Extract<ClientMessage, { readonly kind: "request" }>, "kind">;
/**
 * A hand-written codec, like those in `request-codec.ts`. The `forward` flag has no bytes of its
 * own, only a bit in the bitmap of present fields. An older server ignores that bit and rejects the
 * request instead of forwarding it.
 */
const requestFrame: Codec<RequestFrame> = {
  encode: (writer, { id, request, caller, forward, timing }) => {
    writer.uint(id);
    requestCodec.encode(writer, request);
    writer.uint(
      (caller === undefined ? 0 : 1) |
        (forward === undefined ? 0 : 2) |
        (timing === undefined ? 0 : 4),
    );
    if (caller !== undefined) callerStampCodec.encode(writer, caller);
    if (timing === undefined) return;
    writer.uint(timing.sentMs);
    writer.uint(timing.leftMs);
  },
  decode: (reader) => {
    const id = reader.uint();
    const request = requestCodec.decode(reader);
    const present = reader.uint();
    const caller = (present & 1) === 0 ? undefined : callerStampCodec.decode(reader);
    const frame: { -readonly [K in keyof RequestFrame]: RequestFrame[K] } = { id, request };
    if (caller !== undefined) frame.caller = caller;
    if ((present & 2) !== 0) frame.forward = true;
    if ((present & 4) !== 0) frame.timing = { sentMs: reader.uint(), leftMs: reader.uint() };
    return frame;
  },
};

export const clientCodec: Codec<ClientMessage> = union<ClientMessage>({
  hello: struct({ program: textCodec, version: textCodec }),
  request: requestFrame,
  watchOpen: struct<{ id: number; request: WatchRequest }>({
    id: uintCodec,
    request: watchRequestCodec,
  }),
  watchTaken: struct({ id: uintCodec, batches: uintCodec }),
  watchProgress: idOnly,
  watchCancel: idOnly,
  ping: empty,
  snapshotOpen: struct({ id: uintCodec, allowsStale: optional(booleanCodec) }),
  authenticate: struct({ user: textCodec, password: textCodec }),
  order: struct({ id: uintCodec, order: clusterCommandCodec }),
} as Parameters<typeof union<ClientMessage>>[0]);

/** Returns the answer that refuses a message, of which only the start has been read. */
export function refusalOf(head: ByteReader, failure: Failure): ServerMessage {
  const [kind, id] = [head.u8(), head.uint()];
  // These are the positions of `request` and `watchOpen` in `clientCodec`.
  if (kind === 1)
    return { kind: "reply", id, of: requestKindCodec.decode(head), reply: { ok: false, failure } };
  if (kind === 2) return { kind: "watchEnded", id, failure };
  throw new Malformed("a long message before its login");
}

export const replyCodec: Codec<{
  readonly id: number;
  readonly of: Request["kind"];
  readonly reply: Reply;
}> = {
  encode: (writer, value) => {
    writer.uint(value.id);
    requestKindCodec.encode(writer, value.of);
    encodeReply(writer, value.of, value.reply);
  },
  decode: (reader) => {
    const id = reader.uint();
    const of = requestKindCodec.decode(reader);
    return { id, of, reply: decodeReply(reader, of) };
  },
};

export const serverCodec: Codec<ServerMessage> = union<ServerMessage>({
  hello: struct({ version: textCodec, cluster: textCodec, procedures: listOf(textCodec) }),
  reply: replyCodec,
  watchStarted: struct({ id: uintCodec, revision: uintCodec }),
  watchBatch: struct({ id: uintCodec, batch: watchBatchCodec }),
  watchEnded: struct({ id: uintCodec, failure: failureCodec }),
  pong: empty,
  goAway: struct({ failure: failureCodec }),
  snapshotPart: struct({ id: uintCodec, bytes: bytesCodec }),
  snapshotEnded: struct<{ id: number; failure?: Failure | undefined }>({
    id: uintCodec,
    failure: optional(failureCodec),
  }),
  members: struct({ urls: listOf(textCodec), leaderUrls: listOf(textCodec) }),
  ordered: struct({ id: uintCodec, reply: clusterReplyCodec }),
  watchHint: idOnly,
  alive: empty,
} as Parameters<typeof union<ServerMessage>>[0]);
