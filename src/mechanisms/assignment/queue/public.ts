/** The public types of `q.queue`. */
export type { BulkOptions } from "../../kit/object/bulk.ts";
export type { CheckedBatchHandler } from "../../kit/worker/batch-results.ts";
export type { BatchHandler, BatchOptions, BatchResults } from "./batches.ts";
export type {
  ClaimOptions,
  Claimed,
  CompleteOptions,
  FailOptions,
  JobClaim,
  QueueExtendOptions,
  QueueExtended,
  Settled,
} from "./claim-types.ts";
export type {
  QueueDefinition,
  QueueOptions,
  QueueOptionsFor,
  QueueSchemas,
  TenantLimits,
} from "./definition.ts";
export type { JobHolder, QueueExplanation } from "./explain.ts";
export type { ChildInfo, ChildQueue, FollowedJob, JobInfo } from "./job-info.ts";
export type { ChildPolicy, JobState } from "./layout.ts";
export type { OnSuccess } from "./on-success.ts";
export type { ChildJob, JobOptions, JobPolicy } from "./producer.ts";
export type {
  AddOptions,
  Added,
  BulkJob,
  CancelOptions,
  Cancelled,
  ChildrenOptions,
  JobResult,
  QueueHandle,
  Retried,
  RetryJobOptions,
} from "./queue.ts";
export type { Handler, JobFacts, RunningJob } from "./running-job.ts";
export type { TenantInfo, TenantOptions } from "./tenant-views.ts";
export type { ChildJobs } from "./child-types.ts";
export type { PolicyOf } from "./policy.ts";
export type { ExceptionsInfo, PauseInfo, TenantOverride } from "./pause-views.ts";
export type { PolicyOverride, ResumeOptions } from "./policy-calls.ts";
export type { EndedJob } from "./history.ts";
