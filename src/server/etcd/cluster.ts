/**
 * `etcdserverpb.Cluster`: lists and changes the members. Changes are forwarded to the leader.
 *
 * Unlike in etcd, a new voter always starts as a learner. It is promoted once it has caught up.
 */
import { QuorateError } from "../../base/errors.ts";
import type { ClusterResponse, ClusterCommand, ClusterMember } from "../../contract/cluster.ts";
import { CLUSTER, type Member } from "../../wire/etcd/cluster.ts";
import type { Header } from "../../wire/etcd/messages.ts";
import { etcdError } from "../grpc/etcd-statuses.ts";
import type { Init } from "../../wire/protobuf.ts";
import { unary, type UnaryMethod } from "../grpc/method.ts";
import type { EtcdContext } from "./context.ts";

export function clusterMethods(context: EtcdContext): readonly (readonly [string, UnaryMethod])[] {
  const submitCommand = async (command: ClusterCommand): Promise<ClusterResponse> => {
    context.authorize({ kind: command.kind === "list" ? "attend" : "maintain" });
    return await runCommand(context, command);
  };
  /** As in etcd, the header of a membership response has no revision. */
  const toResponse = (
    members: readonly ClusterMember[],
  ): { readonly header: Init<Header>; readonly members: Init<Member>[] } => ({
    header: context.ids(),
    members: members.map(memberOf),
  });
  return [
    unary(CLUSTER.list, async ({ linearizable }) => {
      context.authorize({ kind: "attend" });
      if (!linearizable) return toResponse(context.cluster.members());
      return toResponse((await submitCommand({ kind: "list" })).members);
    }),
    unary(CLUSTER.add, async ({ peerUrls, isLearner: learner }) => {
      const hasLearner = context.cluster.members().some((each) => each.learner);
      if (learner && hasLearner) throw etcdError("tooManyLearners");
      const result = await submitCommand({ kind: "add", name: "", peerUrls, learner });
      const added = result.members.find(({ id }) => id === result.added);
      const member = added === undefined ? undefined : memberOf({ ...added, learner });
      return { ...toResponse(result.members), member };
    }),
    unary(CLUSTER.remove, async ({ id }) =>
      toResponse((await submitCommand({ kind: "remove", id: toMemberId(id) })).members),
    ),
    unary(CLUSTER.update, async ({ id, peerUrls }) =>
      toResponse((await submitCommand({ kind: "update", id: toMemberId(id), peerUrls })).members),
    ),
    unary(CLUSTER.promote, async ({ id }) => {
      try {
        return toResponse((await submitCommand({ kind: "promote", id: toMemberId(id) })).members);
      } catch (error) {
        if (QuorateError.is(error, "CONTENTION")) throw etcdError("learnerNotReady");
        throw error;
      }
    }),
  ];
}

/** Runs a cluster command on the leader. Rejects with `QuorateError` if the command fails. */
function runCommand({ cluster }: EtcdContext, command: ClusterCommand): Promise<ClusterResponse> {
  return new Promise((resolve, reject) => {
    cluster.submitCommand(command, (reply) => {
      if (reply.ok) resolve(reply.answer);
      else reject(new QuorateError(reply.failure));
    });
  });
}

/**
 * Converts an etcd member id to a number. An id that is not a positive safe integer becomes 0,
 * which matches no member.
 */
function toMemberId(id: bigint): number {
  return id > 0n && id <= BigInt(Number.MAX_SAFE_INTEGER) ? Number(id) : 0;
}

function memberOf({ id, name, peerUrls, clientUrls, learner }: ClusterMember): Init<Member> {
  // A single server has no peer port, but etcd's clients expect every member to have a peer URL.
  const shown = peerUrls.length > 0 ? peerUrls : clientUrls;
  return { id: BigInt(id), name, peerUrls: shown, clientUrls, isLearner: learner };
}

/** Transfers leadership to `target`. As in etcd, only the leader accepts this request. */
export async function moveLeader(context: EtcdContext, target: bigint): Promise<void> {
  if (!context.cluster.isLeader) throw etcdError("notLeader");
  await runCommand(context, { kind: "transfer", to: toMemberId(target) });
}
