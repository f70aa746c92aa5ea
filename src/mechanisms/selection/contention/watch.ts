/** Implements `watch()`: the current queue, then every change in commit order. */
import { requireKnownOptions } from "../../../contract/call-options.ts";
import type { WatchEvent } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { followRange, keepingAlive } from "../../kit/object/follow.ts";
import { type ContenderInfo, contenderInfo } from "./explain.ts";
import { decodeRecord, decodeShared, isContender } from "./layout.ts";
import type { LockObject } from "./lock-object.ts";

export interface QueueEntry extends ContenderInfo {
  readonly key: string;
}

/**
 * An event of `watch()`. The first event is always `current`. If changes were missed, for example
 * in a fail-over, another `current` replaces them.
 */
export type LockEvent =
  | {
      readonly kind: "current";
      readonly revision: number;
      /** All holders and waiters, in arrival order. */
      readonly contenders: readonly QueueEntry[];
    }
  | {
      readonly kind: "joined" | "changed" | "left";
      readonly revision: number;
      readonly contender: QueueEntry;
    };

/** Yields events until `signal` aborts. Cost: one read and one watch. */
export function watch(
  on: LockObject,
  options: { readonly signal?: AbortSignal | undefined } = {},
): AsyncGenerator<LockEvent, void> {
  requireKnownOptions(on.object, options, { signal: true });
  return keepingAlive(on.layer, readEvents(on, options.signal));
}

async function* readEvents(
  on: LockObject,
  signal: AbortSignal | undefined,
): AsyncGenerator<LockEvent, void> {
  const prefix = on.withNamespace(on.prefix);
  for await (const update of followRange(on, "", { signal, prevKv: true })) {
    if (update.kind === "changes") {
      for (const event of update.events)
        if (isContender(prefix, event.kv.key)) yield eventOf(on, event);
      continue;
    }
    const contenders = update.kvs
      .filter((kv) => isContender(prefix, kv.key))
      .toSorted((a, b) => a.createRevision - b.createRevision)
      .map((kv) => entryOf(on, kv));
    yield { kind: "current", revision: update.revision, contenders };
  }
}

function eventOf(on: LockObject, { kind, kv, prevKv = kv }: WatchEvent): LockEvent {
  const revision = kv.modRevision;
  if (kind === "delete") return { kind: "left", revision, contender: entryOf(on, prevKv) };
  return { kind: kv.version === 1 ? "joined" : "changed", revision, contender: entryOf(on, kv) };
}

function entryOf(on: LockObject, kv: KeyValue): QueueEntry {
  const key = kv.key.slice(on.layer.prefix.length);
  return { key, ...contenderInfo(key, on.etcdName ? decodeShared(kv) : decodeRecord(kv)) };
}
