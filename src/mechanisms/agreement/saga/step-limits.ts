/** What `explain` says about the limits of steps. */
import type { CallOptions } from "../../../contract/keyspace.ts";
import { usageSchema } from "../../assignment/queue/gates.ts";
import { ranges } from "../../assignment/queue/layout.ts";
import { read } from "../../assignment/queue/longest-wait.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readJson } from "../../kit/records/record.ts";
import { prefixEnd } from "../../kit/values/name.ts";
import type { Rate } from "../../kit/values/rate.ts";
import { STEPS_MAX } from "./layout.ts";

/** The limits of a step, as the worker that came last has declared them. */
export interface StepLimitInfo {
  readonly step: string;
  readonly rate?: Rate | undefined;
  /** For an `each` step, this is its `totalConcurrency`. */
  readonly concurrency?: number | undefined;
  /** The number of its calls that are running. */
  readonly running: number;
}

/** Returns the limits that count a call, or hold one back. Cost: one round trip. */
export async function readStepLimits(
  on: PrimitiveObject,
  call: CallOptions,
): Promise<readonly StepLimitInfo[]> {
  const key = on.withNamespace(on.key(ranges.gates));
  const range = { key, end: prefixEnd(key), limit: STEPS_MAX, skipCount: true };
  const [kvs = []] = (await read(on, [range], call)).pages;
  return kvs.flatMap((kv) => {
    const usage = readJson(kv.value, usageSchema);
    return usage ? { step: kv.key.slice(key.length), ...usage.limits, running: usage.running } : [];
  });
}
