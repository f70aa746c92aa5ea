/**
 * Follows one run. A watch reports each change of its record. Progress and the counts of items are
 * stored apart from that, so they are read once a second while work is in progress.
 *
 * Invariant: a read counts only if it has the record that the watch reported last. So no state is
 * skipped, and none follows a later one.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { sleep } from "../../../base/ports/clock.ts";
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { KeyValue } from "../../../contract/requests.ts";
import { watchKey } from "../../kit/object/follow.ts";
import type { PrimitiveObject } from "../../kit/object/object.ts";
import { isTemporary } from "../../kit/object/retry-waiting.ts";
import { isActive, type Run, runRecord } from "./layout.ts";
import type { FoundRun } from "./look.ts";

const POLL_MS = 1_000;

type Look = (call: CallOptions) => Promise<FoundRun | undefined>;

/** Yields the run with the record `key`, until that is deleted. The same state may come twice. */
export async function* followRun(
  on: PrimitiveObject,
  key: Bytes,
  look: Look,
  { signal: given, timeoutMs }: CallOptions,
): AsyncGenerator<FoundRun, void> {
  const leaving = new AbortController();
  const { signal, stop } = on.layer.anySignal([given, leaving.signal]);
  const changes = watchKey(on, key, { signal, timeoutMs }, (change) => change.kv);
  const lookAt = async ({ modRevision }: KeyValue): Promise<FoundRun | undefined> => {
    const found = await look({ signal, timeoutMs }).catch((error: unknown) => {
      // The watch outlasts an outage, and reports an abort.
      if (!isTemporary(error) && !signal.aborted) throw error;
    });
    return found?.revision === modRevision ? found : undefined;
  };
  let last: FoundRun | undefined;
  try {
    for (let next = changes.next(); ;) {
      const kv = (await next).value;
      if (kv === undefined) return;
      const run = runRecord.decode(kv);
      const isDoneChild = run.parent !== undefined && run.state === "done";
      const isFirst = last === undefined && hasWork(run);
      let found = isDoneChild ? await look({ signal, timeoutMs }) : undefined;
      if (isFirst || run.steps.some((step) => step.items && isActive(step)))
        found = await lookAt(kv);
      yield (last = found ?? { run, jobs: last?.jobs });

      next = changes.next();
      const change = whenSettled(next);
      while (hasWork(run) && !(await sleepUnless(on, change))) {
        const polled = await lookAt(kv);
        if (polled !== undefined) yield (last = polled);
      }
    }
  } finally {
    leaving.abort();
    stop();
    await changes.return();
  }
}

function hasWork({ steps }: Run): boolean {
  return steps.some(
    (step) => step.job !== undefined || (step.items !== undefined && isActive(step)),
  );
}

function whenSettled(promise: Promise<unknown>): AbortSignal {
  const settled = new AbortController();
  const abort = (): void => settled.abort();
  promise.then(abort, abort);
  return settled.signal;
}

/** Waits for the next poll. Returns true if `change` has aborted instead. */
async function sleepUnless(on: PrimitiveObject, change: AbortSignal): Promise<boolean> {
  await sleep(on.layer.clock, POLL_MS, change);
  return change.aborted;
}
