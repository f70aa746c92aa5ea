/**
 * The messages of etcd's lock and election services. Field names and numbers follow
 * `v3lockpb/v3lock.proto` and `v3electionpb/v3election.proto`.
 */
import type { Message } from "../protobuf.ts";
import * as pb from "../protobuf.ts";
import { header, HeaderOnly, KeyValue, type Method } from "./messages.ts";

const LockRequest = pb.message({
  name: pb.bytes(1),
  lease: pb.big64(2),
});
const LockResponse = pb.message({ header, key: pb.bytes(2) });

const UnlockRequest = pb.message({ key: pb.bytes(1) });

/** Identifies an election's leader by its key and the key's create revision. */
const LeaderKey = pb.message({
  name: pb.bytes(1),
  key: pb.bytes(2),
  rev: pb.int64(3),
  lease: pb.big64(4),
});
export type LeaderKey = pb.Decoded<typeof LeaderKey>;

const CampaignRequest = pb.message({
  name: pb.bytes(1),
  lease: pb.big64(2),
  value: pb.bytes(3),
});
const CampaignResponse = pb.message({
  header,
  leader: pb.nested(2, () => LeaderKey),
});

const ProclaimRequest = pb.message({
  leader: pb.nested(1, () => LeaderKey),
  value: pb.bytes(2),
});

const LeaderRequest = pb.message({ name: pb.bytes(1) });
const LeaderResponse = pb.message({
  header,
  kv: pb.nested(2, () => KeyValue),
});
export type LeaderResponse = pb.Decoded<typeof LeaderResponse>;

const ResignRequest = pb.message({
  leader: pb.nested(1, () => LeaderKey),
});

export const LOCK = {
  lock: { path: "/v3lockpb.Lock/Lock", request: LockRequest, response: LockResponse },
  unlock: { path: "/v3lockpb.Lock/Unlock", request: UnlockRequest, response: HeaderOnly },
} as const;

const election = <Q extends object, S extends object>(
  name: string,
  request: Message<Q>,
  response: Message<S>,
): Method<Q, S> => ({ path: `/v3electionpb.Election/${name}`, request, response });

export const ELECTION = {
  campaign: election("Campaign", CampaignRequest, CampaignResponse),
  proclaim: election("Proclaim", ProclaimRequest, HeaderOnly),
  leader: election("Leader", LeaderRequest, LeaderResponse),
  observe: election("Observe", LeaderRequest, LeaderResponse),
  resign: election("Resign", ResignRequest, HeaderOnly),
} as const;
