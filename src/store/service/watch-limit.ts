/** Refuses watches. */
import type { Failure } from "../../base/errors.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import type { HubHandle } from "../keyspace/watcher.ts";

/** Returns a watch that ends with `reason`, once its caller has stored the handle. */
export function endedWatch(sink: WatchSink, reason: Failure): HubHandle {
  let isCancelled = false;
  void Promise.resolve().then(() => isCancelled || sink.ended(reason));
  const cancel = (): void => void (isCancelled = true);
  return { cancel, resume: () => {}, progress: () => {}, complete: () => false };
}
