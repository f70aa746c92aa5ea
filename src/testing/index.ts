/** The public API of `quorate/testing`. */
export { virtual } from "./virtual.ts";
export type { Virtual, VirtualOptions, VirtualProcess } from "./virtual.ts";
export type { SqlTransaction } from "../contract/sql.ts";
export type { VirtualClock } from "./virtual-time.ts";
export { virtualNetwork } from "./mesh-network.ts";
export type { NetworkConditions, VirtualNetwork, VirtualNetworkOptions } from "./mesh-network.ts";
export { faultyTransport } from "./mesh-faults.ts";
export type { FaultyTransport } from "./mesh-faults.ts";
export { simulate } from "./simulate.ts";
export type { Simulated, SimulateOptions } from "./simulate.ts";
export type { Scenario } from "./run.ts";
export { SimulationError } from "./report.ts";
export type { Faults, Incarnation, Process, ProcessOptions, World } from "./world.ts";
export type { Effect, Resource, Writer, Written } from "./simulator/resource.ts";
export type { Ending, Recorder, Invocation } from "./simulator/recorder.ts";
export type { FaultKind } from "./simulator/plan.ts";
export { checkSaga, SagaCheckError } from "./check-saga.ts";
export type { CheckSagaOptions, SagaSetup } from "./check-saga.ts";
export { checkHistory } from "./check-history.ts";
export type { CheckedHistory, CheckHistoryOptions } from "./check-history.ts";
export { recordHistory } from "./record-history.ts";
export type { HistoryRecorder } from "./record-history.ts";
export type { Model as ConsistencyModel } from "./checker/verdict.ts";
export type {
  Acquired,
  GuardedCall,
  Released,
  TransactCall,
  TransactionStep,
} from "./checker/history/calls.ts";
export type {
  Answered,
  Delivered,
  Failed,
  Fault,
  HistoryEvent,
  Invoked,
  Lost,
  Observed,
  StateHash,
  WatchConfirmed,
  WatchEnded,
  WatchRequested,
} from "./checker/history/history.ts";
export type { NamedSchemas, SagaDefinition } from "../mechanisms/agreement/saga/definition.ts";
export type { StepResults } from "../mechanisms/agreement/saga/run-info.ts";
export type { InputOf } from "../mechanisms/kit/values/standard-schema.ts";
export type { Quorate } from "../sdk/quorate.ts";
export type { MeshEndpoint, MeshReceiver, MeshTransport } from "../mesh/transport.ts";
export type {
  AlarmRequest,
  AlarmResponse,
  AuthRequest,
  AuthResponse,
  AuthShowRequest,
  AuthShowResponse,
  CallerCloseRequest,
  CallerCloseResponse,
  CallerOpenRequest,
  CallerOpenResponse,
  CompactRequest,
  CompactResponse,
  Compare,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HashRequest,
  HashResponse,
  KeyValue,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  LeasesRequest,
  LeasesResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  Request,
  RunRequest,
  RunResponse,
  StatusRequest,
  StatusResponse,
  TxnRequest,
  TxnResponse,
} from "../contract/requests.ts";
export type { Steps } from "../mechanisms/agreement/saga/step-types.ts";
export type { SagaRunResult } from "../mechanisms/agreement/saga/run-info.ts";
export type { StandardSchema } from "../mechanisms/kit/values/standard-schema.ts";
export type { MeshOptions } from "../sdk/start-mesh.ts";
export type {
  Mesh,
  MeshBroadcast,
  MeshLoopOptions,
  MeshRequest,
  MeshRequestContext,
  MeshTopic,
} from "../mesh/mesh.ts";
export type { ByteStream, StreamHandler } from "../base/ports/network.ts";
export type { MovePage, MoveRequest, MoveResponse, MovedLease } from "../contract/move.ts";
export type { Bytes } from "../base/bytes.ts";
export type { CallOptions, WatchEvent } from "../contract/keyspace.ts";
export type { MeshLeft } from "../mesh/replication.ts";
export type { MeshJoined, MeshRegistry } from "../mesh/discovery.ts";
export type { MeshKey } from "../mesh/arguments.ts";
export type { Logger } from "../sdk/connect.ts";
export type { MeshMember, MeshView } from "../mesh/member.ts";
export type { Key } from "../structures/hash.ts";
export type { PhiAccrualOptions } from "../structures/membership/phi-accrual.ts";
export type { LinkState, MeshMonitor } from "../mesh/monitor.ts";
export type { MeshExplanation } from "../mesh/explanation.ts";
export type { KeyRange, Permission } from "../contract/auth.ts";
export type { Refused } from "../mechanisms/kit/object/object.ts";
export type { MeshDropped } from "../mesh/net/wire.ts";
