/** The part of `q.find` for queues and outboxes. */
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Finder } from "../../kit/descriptor.ts";
import type { QueueHandle } from "./queue.ts";

export function findJobs(
  handle: (on: OnCommitment, name: string) => Pick<QueueHandle, "get" | "lastEnded">,
): Finder {
  return async (on, name, id, options) => {
    const jobs = handle(on, name);
    // In this order, one of the two reads sees a job that ends meanwhile.
    const job = await jobs.get(id, options);
    const ends = (await jobs.lastEnded(options)).filter((end) => end.id === id);
    const earlier = ends
      .slice(ends[0]?.state === job?.state ? 1 : 0)
      .map(({ state, endedAt, error }) => ({ state, at: endedAt, detail: error }))
      .toReversed();
    if (job === undefined) return earlier;
    return [
      ...earlier,
      { id, state: job.state, at: job.endedAt ?? job.addedAt, detail: job.error },
    ];
  };
}
