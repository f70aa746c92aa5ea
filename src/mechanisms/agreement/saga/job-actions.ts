/** The two actions of a `job` step in a worker: building the job, and taking over its outcome. */
import { QuorateError } from "../../../base/errors.ts";
import { requireKnownOptions } from "../../../contract/call-options.ts";
import { QUEUE } from "../../assignment/queue/definition.ts";
import type { Outcome } from "../../assignment/queue/flows.ts";
import { JOB_OPTIONS, prepareJob } from "../../assignment/queue/producer.ts";
import { type PrimitiveObject, relatedObject } from "../../kit/object/object.ts";
import { JobError } from "../../kit/worker/outcome.ts";
import type { StepCode } from "./steps.ts";

/** Extends `prepare`, which evaluates the step's condition. */
export function preparingJob(
  on: PrimitiveObject,
  prepare: StepCode["prepare"],
  { queue, payload, options }: NonNullable<StepCode["job"]>,
): StepCode["prepare"] {
  const target = relatedObject(on.layer, QUEUE, queue.name);
  return async (context) => {
    const preparation = await prepare(context);
    if (preparation.isSkipped === true) return preparation;
    const [value, given = {}] = [await payload(context), await options?.(context)];
    try {
      requireKnownOptions(target.object, given, JOB_OPTIONS);
      return {
        newJob: { prefix: target.prefix, ...(await prepareJob(target, queue, value, given)) },
      };
    } catch (error) {
      if (!QuorateError.is(error, "INVALID")) throw error;
      throw new JobError(error.message, { retry: false });
    }
  };
}

/** Throws a final error unless the job is done. Its queue has already retried it. */
export function resultOfJob({ state, result, error }: Outcome): unknown {
  if (state === "done") return result;
  const ended = error === undefined ? "was cancelled" : `has expired: ${error}`;
  const what = state === "failed" ? `has failed: ${error}` : ended;
  throw new JobError(`its job ${what}`, { retry: false });
}
