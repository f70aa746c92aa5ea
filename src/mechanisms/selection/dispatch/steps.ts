/** Helpers for sending dispatch steps to the backend. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { requireId } from "../../kit/values/arguments.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { jobSteps, type JobReply, type JobStep } from "./procedures.ts";

export async function send(
  on: PrimitiveObject,
  step: JobStep,
  call?: CallOptions,
): Promise<JobReply> {
  requireId(on, "the job", step.job);
  return await on.step(jobSteps, step, call);
}
