/** Finds out whether a full store has stopped the workers of a queue, an outbox or a saga. */
import type { Bytes } from "../../../base/bytes.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import { describeNoRoom, findNoRoom, SUSPECT_MS } from "../../kit/methods/full-store.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { workerOf } from "./layout.ts";

/**
 * `waitedMs` is how long a job has waited to be claimed or to end. It is Infinity if the job has no
 * worker, and 0 if it is paused. Cost: one round trip, only after a long wait.
 */
export async function findWorkersWithoutRoom(
  on: PrimitiveObject,
  records: readonly { readonly value: Bytes }[],
  waitedMs: number,
  call: CallOptions,
): Promise<string | undefined> {
  if (records.some((record) => workerOf(record)?.lacksRoom === 1))
    return describeNoRoom("the outcomes of finished work");
  // A worker that cannot register or claim has no way to say so in its record.
  return waitedMs < SUSPECT_MS ? undefined : await findNoRoom(on, "locks", "new claims", call);
}
