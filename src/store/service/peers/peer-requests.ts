/**
 * The wire format of client requests that a member forwards to the leader.
 *
 * Each request carries the client's identity. The leader trusts that identity and checks its
 * permissions.
 */
import {
  intCodec,
  oneOf,
  optional,
  struct,
  textCodec,
  uintCodec,
  union,
  type Codec,
} from "../../../base/codec.ts";
import type { Identity } from "../../../contract/auth.ts";
import type { ClusterCommand } from "../../../contract/cluster.ts";
import { callerStampCodec, requestCodec } from "../../../contract/request-codec.ts";
import type { CallerStamp, Reply, Request } from "../../../contract/requests.ts";
import {
  clusterCommandCodec,
  clusterReplyCodec,
  type ClusterReply,
} from "../../../wire/native/member-commands.ts";
import { replyCodec } from "../../../wire/native/messages.ts";

/** A request or cluster command forwarded to the leader. */
export type PeerRequest =
  | {
      readonly kind: "request";
      readonly id: number;
      readonly request: Request;
      readonly caller?: CallerStamp | undefined;
      readonly identity: Identity;
    }
  | { readonly kind: "order"; readonly id: number; readonly order: ClusterCommand };

export type PeerReply =
  | {
      readonly kind: "reply";
      readonly id: number;
      readonly of: Request["kind"];
      readonly reply: Reply;
    }
  | { readonly kind: "ordered"; readonly id: number; readonly reply: ClusterReply };

const empty: Codec<object> = struct<object>({});

const identityCodec: Codec<Identity> = union<Identity>({
  system: empty,
  nobody: empty,
  user: struct({ name: textCodec, revision: intCodec }),
  refused: struct({ reason: oneOf(["badToken", "badPassword", "changed"]) }),
} as Parameters<typeof union<Identity>>[0]);

export const peerRequestCodec: Codec<PeerRequest> = union<PeerRequest>({
  request: struct<Omit<Extract<PeerRequest, { kind: "request" }>, "kind">>({
    id: uintCodec,
    request: requestCodec,
    caller: optional(callerStampCodec),
    identity: identityCodec,
  }),
  order: struct({ id: uintCodec, order: clusterCommandCodec }),
} as Parameters<typeof union<PeerRequest>>[0]);

export const peerReplyCodec: Codec<PeerReply> = union<PeerReply>({
  reply: replyCodec,
  ordered: struct({ id: uintCodec, reply: clusterReplyCodec }),
} as Parameters<typeof union<PeerReply>>[0]);
