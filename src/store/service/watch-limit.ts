/** Limits the memory of all watches of a server together. Each user gets a share. */
import { type Failure, failure } from "../../base/errors.ts";
import { Shares } from "../../base/shares.ts";
import { NOBODY } from "../../contract/auth.ts";
import type { WatchBatch } from "../../contract/keyspace.ts";
import type { WatchSink } from "../../contract/watch-stream.ts";
import type { Driver } from "../driver/api.ts";
import { wrapDriver } from "../driver/wrap.ts";
import { ownerOf } from "../keyspace/auth/authority.ts";
import type { HubHandle } from "../keyspace/watcher.ts";

/** The memory of a watch beside its keys. */
const WATCH_BYTES = 512;

const TOO_MANY = failure("OVERLOADED", {
  object: "watch",
  what: "exceeds this user's share of the server's memory for watches",
  remedy: "Close some watches, watch a range instead of single keys, or give the server more heap.",
});

export function limitWatches(driver: Driver, bytesMax: number): Driver {
  const shares = new Shares(bytesMax);
  return wrapDriver(driver, {
    watch: (request, sink, identity = NOBODY) => {
      // The hub keeps a second copy of the range, to find identical watches.
      const bytes = WATCH_BYTES + 2 * (request.key.length + (request.end?.length ?? 0));
      const owner = ownerOf(identity);
      if (!shares.take(owner, bytes)) return endedWatch(sink, TOO_MANY);
      const watch = new CountedWatch(sink, () => shares.release(owner, bytes));
      watch.handle = driver.watch(request, watch, identity);
      return watch;
    },
  });
}

/** Returns a watch that ends with `reason`, once its caller has stored the handle. */
export function endedWatch(sink: WatchSink, reason: Failure): HubHandle {
  const watch = new CountedWatch(sink, () => {});
  void Promise.resolve().then(() => watch.ended(reason));
  return watch;
}

/** Stands between a watch and its sink, and calls `release` when either ends it. */
class CountedWatch implements WatchSink, HubHandle {
  readonly #sink: WatchSink;
  #release: (() => void) | undefined;
  handle: HubHandle | undefined;

  constructor(sink: WatchSink, release: () => void) {
    this.#sink = sink;
    this.#release = release;
  }
  started(revision: number): void {
    this.#sink.started(revision);
  }
  hasCapacity(): boolean {
    return this.#sink.hasCapacity?.() ?? true;
  }
  batch(batch: WatchBatch): boolean {
    return this.#sink.batch(batch);
  }
  hint(): void {
    this.#sink.hint?.();
  }
  ended(reason: Failure): void {
    if (this.#release === undefined) return;
    this.cancel();
    this.#sink.ended(reason);
  }
  cancel(): void {
    this.#release?.();
    this.#release = undefined;
    this.handle?.cancel();
  }
  resume(): void {
    this.handle?.resume();
  }
  progress(): void {
    this.handle?.progress();
  }
  complete(): boolean {
    return this.handle?.complete() ?? false;
  }
}
