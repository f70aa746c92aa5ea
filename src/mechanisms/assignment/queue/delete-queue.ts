/** The caller's side of deleting a queue. `deletion.ts` has the invariants. */
import { requireCallOptions } from "../../../contract/call-options.ts";
import { epochOf } from "../../../contract/epoch.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { readPages } from "../../kit/object/pages.ts";
import { type Deleted, notFound } from "../../kit/object/results.ts";
import { asIndefinite } from "../../kit/object/retry-waiting.ts";
import { type SweepStep, type Swept, SWEPT_RANGES } from "./deletion.ts";
import { keys } from "./layout.ts";
import { queueSteps } from "./procedures.ts";

const PAGING = { limit: 64, isSnapshot: false, keysOnly: true };

/** Reports whether a queue or an outbox has any key besides the tombstone of a deletion. */
async function queueExists(on: PrimitiveObject, call: CallOptions): Promise<boolean> {
  const tombstone = on.withNamespace(on.key(keys.tombstone));
  for await (const { kvs } of readPages(on, "", call, { ...PAGING, limit: 2 }))
    if (kvs.some(({ key }) => key !== tombstone)) return true;
  return false;
}

export async function deleteQueue(on: PrimitiveObject, call: CallOptions): Promise<Deleted> {
  if (typeof call !== "object" || call === null || Array.isArray(call) || "id" in call) {
    const remedy = `To remove one ${on.itemName}, call ${on.itemName === "job" ? "deleteJob" : "cancel"}(id).`;
    throw on.invalid(`delete removes all ${on.itemName}s, and takes no id`, remedy);
  }
  requireCallOptions(on.object, call, {});
  // Only this request waits for staged calls. Jobs that are staged later may outlive the deletion.
  if (!(await queueExists(on, call))) return notFound(on.object);
  for (;;) if (await sweepAll(on.unordered, call)) return { ok: true };
}

/** Returns false if the deletion must start again, because the store may have lost some of its steps. */
async function sweepAll(on: PrimitiveObject, call: CallOptions): Promise<boolean> {
  const epoch = epochOf(on.layer);
  const send = async (step: SweepStep): Promise<Swept> => {
    if (epoch !== epochOf(on.layer)) return { is: "swept", next: "nothing" };
    const reply = (await on.step(
      queueSteps,
      { do: "sweep", prefix: on.prefix, ...step },
      call,
    )) as Swept;
    return reply.next === "same" ? await send(step) : reply;
  };
  const { mark } = await send({});
  try {
    for (const range of SWEPT_RANGES) {
      const { length } = on.withNamespace(on.key(range));
      for await (const { kvs } of readPages(on, range, call, PAGING)) {
        const replies = await Promise.all(
          kvs.map(({ key }) => send({ mark, range, rest: key.slice(length) })),
        );
        if (replies.some(({ next }) => next === "nothing")) return epoch === epochOf(on.layer);
        if (replies.at(-1)?.next === "range") break;
      }
    }
    await send({ mark });
    return epoch === epochOf(on.layer);
  } catch (error) {
    if (epoch !== epochOf(on.layer)) return false;
    throw asIndefinite(error);
  }
}
