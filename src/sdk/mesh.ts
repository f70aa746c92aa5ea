/** The entry point `quorate/mesh`. */
export type { MeshMember, MeshView } from "../mesh/member.ts";
export { inspectMesh, mesh } from "./start-mesh.ts";
export type { InspectMeshOptions, MeshOptions } from "./start-mesh.ts";
export type { Mesh, MeshBroadcast, MeshLoopOptions } from "../mesh/mesh.ts";
export type { MeshRequest, MeshRequestContext, MeshTopic } from "../mesh/mesh.ts";
export type { MeshKey } from "../mesh/arguments.ts";
export type { MeshLeft } from "../mesh/replication.ts";
export type { MeshJoined, MeshRegistry } from "../mesh/discovery.ts";
export type { MeshExplanation } from "../mesh/explanation.ts";
export type { LinkState, MeshMonitor } from "../mesh/monitor.ts";
export type { MeshDropped } from "../mesh/net/wire.ts";
export type { MeshEndpoint, MeshReceiver, MeshTransport } from "../mesh/transport.ts";
export type { ByteStream, StreamHandler } from "../base/ports/network.ts";
export { requestAll, type RequestAllOptions } from "../mesh/request-all.ts";
export type { Gathered, GatheredParts } from "../mesh/scatter.ts";
export { replicated } from "../mesh/objects/replicated.ts";
export type { ReplicatedGCounter, ReplicatedPNCounter } from "../mesh/objects/replicated.ts";
export type { ReplicatedMap, ReplicatedSet } from "../mesh/objects/replicated.ts";
export type { ReplicatedRegister, ReplicatedSequence } from "../mesh/objects/replicated.ts";
export type { ReplicatedTypes } from "../mesh/objects/replicated.ts";
export type { Replicated, ReplicatedExplanation } from "../mesh/objects/handle.ts";
export type { ReplicatedOptions } from "../mesh/objects/handle.ts";
export type { Synced, SyncOptions } from "../mesh/anti-entropy/replicator.ts";
export { presence } from "../mesh/presence/presence.ts";
export type { Presence, PresenceChange, PresenceEntry } from "../mesh/presence/presence.ts";
export type { PresenceExplanation, PresenceOptions, Tracked } from "../mesh/presence/presence.ts";
export { quorumStore } from "../mesh/quorum/quorum-store.ts";
export type {
  CrdtQuorumStore,
  MergingQuorumStore,
  QuorumOptions,
  QuorumRead,
  QuorumReadOptions,
  QuorumStore,
  QuorumStoreExplanation,
  QuorumStoreOptions,
  QuorumWriteOptions,
  QuorumWritten,
} from "../mesh/quorum/api.ts";
export type { CreateCrdt } from "../mesh/quorum/values.ts";
export type { CallOptions } from "../contract/keyspace.ts";
export type { Key } from "../structures/hash.ts";
export type { PhiAccrualOptions } from "../structures/membership/phi-accrual.ts";
export type { Refused } from "../mechanisms/kit/object/object.ts";
export type { Logger } from "./connect.ts";
export type { StandardSchema } from "../mechanisms/kit/values/standard-schema.ts";
export type { JsonOf } from "../contract/json-data.ts";
export type { Party } from "../mechanisms/kit/methods/explanation.ts";
export type { Wait } from "../mechanisms/kit/methods/slowness.ts";
export type { Activity } from "../mechanisms/kit/records/stats.ts";
export type { OnCommitment } from "../contract/layer.ts";
export type { Accepted } from "../mechanisms/kit/object/results.ts";
export type { MapFieldType, MapFields } from "../structures/convergence/map-fields.ts";
export type { MapValue } from "../structures/convergence/or-map.ts";
export type { HasPeers } from "../mesh/peers.ts";
export type { Name } from "../mechanisms/kit/values/name.ts";
export type { Policy, PolicyExplanation } from "../structures/resilience/policy.ts";
export type { Crdt } from "../structures/convergence/crdt.ts";
export type { PolicyAttempt } from "../structures/resilience/call.ts";
