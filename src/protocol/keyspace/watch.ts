/**
 * Serves one watch of a caller.
 *
 * Invariants:
 * - I1 The permission is checked after a message is ready and before it is sent. No change that
 *   follows the end of a permission is delivered.
 * - I2 The next batch is read only when the caller has taken the last one.
 * - I3 A watch ends after `WATCH_MS_MAX`, even if nobody reads it. The client then resumes it.
 * - I4 A revision is never split, so a client can resume at the next one.
 */
import { fail } from "../../base/errors.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { WatchRequest } from "../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../contract/layer.ts";
import { PING_MS, RESPONSE_BYTES_MAX, type ServerMessage } from "../../wire/http/messages.ts";
import type { Exchange } from "../exchange.ts";
import { Outgoing, rangeWithin } from "./namespace.ts";

const WATCH_MS_MAX = 300_000;

/** Yields the messages of a watch until `gone` aborts. Throws the error that ends the watch. */
export async function* watchMessages(
  { grant, countWatch }: Exchange,
  request: WatchRequest,
  gone: AbortSignal,
): AsyncGenerator<ServerMessage, void> {
  const { commitment } = grant;
  const { clock } = commitment;
  const over = new AbortController();
  const ended = commitment.anySignal([gone, over.signal]);
  const cancelTimer = clock.after(WATCH_MS_MAX, () => over.abort(), { idle: true });
  if (ended.signal.aborted) return cancelTimer();
  ended.signal.addEventListener("abort", cancelTimer, { once: true });
  try {
    countWatch(ended.signal);
    const changes = changesOf(commitment, request, ended.signal);
    for (let next = changes.next(); ;) {
      const step = await within(clock, PING_MS, next);
      if (step?.done === true || ended.signal.aborted) return;
      await grant.check();
      yield step?.value ?? { kind: "ping" };
      if (step !== undefined) next = changes.next();
    }
  } finally {
    over.abort();
  }
}

async function* changesOf(
  { keyspace, prefix }: CommitmentLayer,
  request: WatchRequest,
  signal: AbortSignal,
): AsyncGenerator<ServerMessage, void> {
  // Progress notifications advance the client's resume revision, keeping it ahead of compaction.
  const own = { ...rangeWithin(prefix, request), progress: true, fragment: false };
  const watch = keyspace.watch(own, { signal });
  yield { kind: "started", revision: await watch.ready };
  for await (const batch of watch) {
    const outgoing = new Outgoing(prefix);
    const message = { kind: "batch", batch: outgoing.batch(batch) } as const;
    if (outgoing.bytes > RESPONSE_BYTES_MAX)
      throw fail("SLOW_CONSUMER", {
        object: "watch",
        what: `has more than ${RESPONSE_BYTES_MAX} bytes of changes at revision ${batch.revision}`,
        remedy: "Read the current state and watch from the next revision.",
        details: { resumeRevision: batch.events[0]?.kv.modRevision ?? batch.revision },
      });
    yield message;
  }
}

/** Settles as `promise` does, or resolves with undefined after `waitMs`. */
function within<T>(clock: Clock, waitMs: number, promise: Promise<T>): Promise<T | undefined> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(waitMs, () => resolve(undefined));
    void promise.then(resolve, reject).finally(cancel);
  });
}
