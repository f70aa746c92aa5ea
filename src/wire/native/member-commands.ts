/** Codecs for cluster membership commands and their replies. */
import {
  booleanCodec,
  listOf,
  optional,
  struct,
  textCodec,
  uintCodec,
  union,
  type Codec,
} from "../../base/codec.ts";
import type { Failure } from "../../base/errors.ts";
import type { ClusterResponse, ClusterCommand, ClusterMember } from "../../contract/cluster.ts";
import { failureCodec } from "../../contract/request-codec.ts";

export type ClusterReply =
  | { readonly ok: true; readonly answer: ClusterResponse }
  | { readonly ok: false; readonly failure: Failure };

const empty: Codec<object> = struct<object>({});
const byId = struct<{ readonly id: number }>({ id: uintCodec });
const urls = listOf(textCodec);

export const memberCodec: Codec<ClusterMember> = struct<ClusterMember>({
  id: uintCodec,
  name: textCodec,
  peerUrls: urls,
  clientUrls: urls,
  learner: booleanCodec,
});

export const clusterCommandCodec: Codec<ClusterCommand> = union<ClusterCommand>({
  list: empty,
  add: struct({ name: textCodec, peerUrls: urls, learner: booleanCodec }),
  promote: byId,
  remove: byId,
  update: struct({ id: uintCodec, peerUrls: urls }),
  transfer: struct({ to: uintCodec }),
} as Parameters<typeof union<ClusterCommand>>[0]);

const clusterResultCodec: Codec<ClusterResponse> = struct<ClusterResponse>({
  members: listOf(memberCodec),
  leader: uintCodec,
  term: uintCodec,
  added: uintCodec,
});

interface ClusterReplyShape {
  readonly answer?: ClusterResponse | undefined;
  readonly failure?: Failure | undefined;
}
const clusterReplyShape: Codec<ClusterReplyShape> = struct<ClusterReplyShape>({
  answer: optional(clusterResultCodec),
  failure: optional(failureCodec),
});

export const clusterReplyCodec: Codec<ClusterReply> = {
  encode: (writer, reply) =>
    clusterReplyShape.encode(
      writer,
      reply.ok ? { answer: reply.answer } : { failure: reply.failure },
    ),
  decode: (reader) => {
    const { answer, failure } = clusterReplyShape.decode(reader);
    if (failure !== undefined) return { ok: false, failure };
    return { ok: true, answer: answer ?? { members: [], leader: 0, term: 0, added: 0 } };
  },
};
