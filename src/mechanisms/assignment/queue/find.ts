/** The part of `q.find` for queues and outboxes. */
import { type Bytes, utf8 } from "../../../base/bytes.ts";
import { plural } from "../../../base/plural.ts";
import type { OnCommitment } from "../../../contract/layer.ts";
import type { Finder, Match } from "../../kit/methods/descriptor.ts";
import { type Kind, objectOf } from "../../kit/object/object.ts";
import { keys } from "./layout.ts";
import type { QueueHandle } from "./queue.ts";

export function findJobs(
  kind: Kind,
  handle: (on: OnCommitment, name: string) => Pick<QueueHandle, "get" | "lastEnded">,
): Finder {
  return async (on, name, id, options) => {
    const [jobs, object] = [handle(on, name), objectOf(on, kind, name)];
    // In this order, one of the two reads sees a job that ends meanwhile.
    const job = await jobs.get(id, options);
    const [all, failed] = await Promise.all([
      jobs.lastEnded(options),
      object.read((object.prefix + keys.failedWithId(utf8(id))) as Bytes, options),
    ]);
    const ends = all.filter((end) => end.id === id);
    const matches: Match[] = ends
      .slice(ends[0]?.state === job?.state ? 1 : 0)
      .map(({ state, endedAt, error }) => ({ state, at: endedAt, detail: error }))
      .toReversed();
    if (job !== undefined) {
      // A retried job was added before its failure, but its present state comes after it.
      const { state, addedAt, endedAt, error } = job;
      const last = ends[0]?.endedAt ?? addedAt;
      matches.push({ id, state, at: endedAt ?? (last > addedAt ? last : addedAt), detail: error });
    }
    // `get` finds only the latest job with an id. For earlier failed jobs, read the stored count.
    const shown = matches.filter(({ state }) => state === "failed").length;
    const others = Number(failed.kv?.value.split(" ", 1)[0]) - shown;
    if (others > 0) {
      const detail = `${plural(others, "earlier failure")} with this id: list the failed ones`;
      matches.push({ state: "failed", detail });
    }
    return matches;
  };
}
