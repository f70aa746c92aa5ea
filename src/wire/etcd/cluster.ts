/**
 * The cluster and maintenance messages that only the server needs: membership, hashes,
 * defragmentation and leadership transfer. Field names and numbers follow
 * `api/etcdserverpb/rpc.proto`.
 */
import * as pb from "../protobuf.ts";
import { Empty, header, HeaderOnly, method } from "./messages.ts";

export const Member = pb.message({
  id: pb.big64(1),
  name: pb.string(2),
  peerUrls: pb.strings(3),
  clientUrls: pb.strings(4),
  isLearner: pb.bool(5),
});
export type Member = pb.Decoded<typeof Member>;

const MemberAddRequest = pb.message({
  peerUrls: pb.strings(1),
  isLearner: pb.bool(2),
});
const MemberAddResponse = pb.message({
  header,
  member: pb.nested(2, () => Member),
  members: pb.list(3, () => Member),
});

const MemberId = pb.message({ id: pb.big64(1) });

const MemberUpdateRequest = pb.message({
  id: pb.big64(1),
  peerUrls: pb.strings(2),
});

const MemberListRequest = pb.message({
  linearizable: pb.bool(1),
});
const Members = pb.message({
  header,
  members: pb.list(2, () => Member),
});

const HashResponse = pb.message({ header, hash: pb.int32(2) });

const MoveLeaderRequest = pb.message({
  targetId: pb.big64(1),
});

/** `action`: 0 validate, 1 enable, 2 cancel. */
const DowngradeRequest = pb.message({
  action: pb.int32(1),
  version: pb.string(2),
});
export type DowngradeRequest = pb.Decoded<typeof DowngradeRequest>;
const DowngradeResponse = pb.message({
  header,
  version: pb.string(2),
});

const SnapshotResponse = pb.message({
  header,
  remainingBytes: pb.int64(2),
  blob: pb.bytes(3),
});
export type SnapshotResponse = pb.Decoded<typeof SnapshotResponse>;

export const CLUSTER = {
  add: method("Cluster/MemberAdd", MemberAddRequest, MemberAddResponse),
  remove: method("Cluster/MemberRemove", MemberId, Members),
  update: method("Cluster/MemberUpdate", MemberUpdateRequest, Members),
  list: method("Cluster/MemberList", MemberListRequest, Members),
  promote: method("Cluster/MemberPromote", MemberId, Members),
} as const;

/** The methods of the Maintenance service that are not in `METHODS`. */
export const MAINTENANCE = {
  hash: method("Maintenance/Hash", Empty, HashResponse),
  defragment: method("Maintenance/Defragment", Empty, HeaderOnly),
  snapshot: method("Maintenance/Snapshot", Empty, SnapshotResponse),
  moveLeader: method("Maintenance/MoveLeader", MoveLeaderRequest, HeaderOnly),
  downgrade: method("Maintenance/Downgrade", DowngradeRequest, DowngradeResponse),
} as const;
