/** The main entry point, `quorate`. */
export { connect } from "./connect.ts";
export type { ConnectOptions, LazyQuorate, Logger } from "./connect.ts";
export type { TlsConnectOptions } from "../host/tls-network.ts";
export type { Backend } from "./backend.ts";
export type { ConnectionState } from "./states.ts";
export { Quorate } from "./quorate.ts";
export { QuorateError } from "../base/errors.ts";
export type { ErrorCode, Failure, Outcome, Retry } from "../base/errors.ts";
export type { Guarantee } from "../contract/guarantee.ts";
export type { SqlTransaction } from "../contract/sql.ts";
export { JobError } from "../mechanisms/kit/outcome.ts";
export type { JsonOf } from "../contract/json-data.ts";
export { define } from "./define.ts";
export { steps } from "../mechanisms/agreement/saga/steps.ts";
export type { Explained, ExplainOptions, Primitive } from "../mechanisms/explain.ts";
export type { ListObjectsOptions } from "../mechanisms/list-objects.ts";
export type { RetryOptions } from "../contract/retry-options.ts";
export { guard } from "../mechanisms/selection/guard/guard.ts";
export { httpOf } from "../mechanisms/aggregation/limit/result.ts";
export { otServer } from "../mechanisms/convergence/ot/server.ts";

export type * from "../mechanisms/public.ts";
