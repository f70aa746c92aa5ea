/**
 * The wire format of Raft messages.
 *
 * The connection determines the sender and the recipient, so a peer cannot send as another member.
 * A message's entries are consecutive, so only one index is encoded. Configuration entries are
 * validated here, before Raft receives them.
 *
 * Rules:
 * - PEER-1 Every message survives a round trip.
 * - PEER-2 Invalid input throws `Malformed` and no other error.
 */
import {
  arrayCodec,
  booleanCodec,
  Malformed,
  oneOf,
  struct,
  uintCodec,
  union,
  type ByteReader,
  type ByteWriter,
  type Codec,
} from "../../../base/codec.ts";
import { configurationCodec, decodeConfiguration } from "../../raft/configuration.ts";
import type {
  Entry,
  EntryKind,
  MemberId,
  Message,
  MessageBody,
  SnapshotMeta,
} from "../../raft/messages.ts";

/**
 * Maximum frame size between members. An append message with the largest allowed entry must fit in
 * one frame.
 */
export const PEER_FRAME_BYTES_MAX: number = 64 << 20;

type BodyOf<K extends MessageBody["kind"]> = Omit<
  Extract<MessageBody, { readonly kind: K }>,
  "kind"
>;

const kindCodec: Codec<EntryKind> = oneOf<EntryKind>(["noop", "data", "config"]);

const appendCodec: Codec<BodyOf<"append">> = {
  encode: (writer, { prevIndex, prevTerm, entries, commit }) => {
    writer.uint(prevIndex);
    writer.uint(prevTerm);
    writer.uint(commit);
    writer.uint(entries.length);
    for (const { term, kind, data } of entries) {
      writer.uint(term);
      kindCodec.encode(writer, kind);
      arrayCodec.encode(writer, data);
    }
  },
  decode: (reader) => {
    const prevIndex = reader.uint();
    const prevTerm = reader.uint();
    const commit = reader.uint();
    const count = reader.uint();
    if (prevIndex + count > Number.MAX_SAFE_INTEGER) throw new Malformed("an index beyond 2^53");
    const entries: Entry[] = [];
    for (let at = 1; at <= count; at++) entries.push(readEntry(reader, prevIndex + at));
    return { prevIndex, prevTerm, entries, commit };
  },
};

function readEntry(reader: ByteReader, index: number): Entry {
  const term = reader.uint();
  const kind = kindCodec.decode(reader);
  const data = arrayCodec.decode(reader);
  if (kind === "config") decodeConfiguration(data);
  return { index, term, kind, data };
}

const snapshotCodec: Codec<SnapshotMeta> = struct<SnapshotMeta>({
  index: uintCodec,
  term: uintCodec,
  source: uintCodec,
  config: configurationCodec,
});

const logEnd = { lastIndex: uintCodec, lastTerm: uintCodec };
const granted: Codec<BodyOf<"voteReply">> = struct({ granted: booleanCodec });
const empty: Codec<object> = struct<object>({});

/** The order of the cases is part of the wire format. Add new kinds at the end. */
const bodyCodec: Codec<MessageBody> = union<MessageBody>({
  preVote: struct<BodyOf<"preVote">>(logEnd),
  preVoteReply: granted,
  vote: struct<BodyOf<"vote">>({ ...logEnd, transfer: booleanCodec }),
  voteReply: granted,
  append: appendCodec,
  appendReply: struct<BodyOf<"appendReply">>({ index: uintCodec }),
  appendRefused: struct<BodyOf<"appendRefused">>({
    prevIndex: uintCodec,
    hintIndex: uintCodec,
    hintTerm: uintCodec,
  }),
  heartbeat: struct<BodyOf<"heartbeat">>({ commit: uintCodec, round: uintCodec }),
  heartbeatReply: struct<BodyOf<"heartbeatReply">>({ round: uintCodec, flushTicks: uintCodec }),
  chunk: struct<BodyOf<"chunk">>({
    snapshot: snapshotCodec,
    offset: uintCodec,
    data: arrayCodec,
    last: booleanCodec,
  }),
  chunkReply: struct<BodyOf<"chunkReply">>({ index: uintCodec, next: uintCodec }),
  timeoutNow: empty,
  outdated: empty,
} as Parameters<typeof union<MessageBody>>[0]);

/** The message kinds that may carry the sender's wall-clock time. */
export const KINDS_WITH_CLOCK: ReadonlySet<MessageBody["kind"]> = new Set([
  "voteReply",
  "heartbeatReply",
]);

/** Returns the codec for one direction of a peer connection. */
export function peerCodec(from: MemberId, to: MemberId): Codec<Message> {
  return {
    encode: (writer: ByteWriter, message: Message): void => {
      writer.uint(message.term);
      bodyCodec.encode(writer, message);
      // Only some replies have this trailing field.
      if (message.wallMs !== undefined) writer.uint(Math.max(0, Math.round(message.wallMs)));
    },
    decode: (reader: ByteReader): Message => {
      const term = reader.uint();
      const message = { from, to, term, ...bodyCodec.decode(reader) } as Message;
      if (reader.done || !KINDS_WITH_CLOCK.has(message.kind)) return message;
      return { ...message, wallMs: reader.uint() };
    },
  };
}
