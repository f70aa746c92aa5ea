/** Waits for a change in a queue. */
import { QuorateError } from "../../../base/errors.ts";
import type { Backoff } from "../../../base/ports/backoff.ts";
import { hasMissedEvents, type WatchEvent, type WatchRequest } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";

/** The abort reason for a finished wait. Without a reason, each abort would build a stack trace. */
export const FINISHED = "finished";

/**
 * Returns true at the first batch of events that `matches`. A batch holds whole revisions. Returns
 * false when `signal` aborts. If the watch fails, returns false after a pause of `backoff`.
 */
export async function waitForEvents(
  { keyspace }: CommitmentLayer,
  request: WatchRequest,
  signal: AbortSignal,
  backoff: Backoff,
  matches: (events: readonly WatchEvent[]) => boolean = () => true,
): Promise<boolean> {
  try {
    for await (const { events } of keyspace.watch(request, { signal })) {
      if (events.length === 0) continue;
      backoff.reset();
      if (matches(events)) return true;
    }
  } catch (error) {
    if (signal.aborted) return false;
    if (!QuorateError.is(error)) throw error;
    if (!hasMissedEvents(error.failure)) await backoff.pause(signal);
  }
  return false;
}
