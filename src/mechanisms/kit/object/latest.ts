/**
 * Lets a slow reader of states skip those that are out of date.
 *
 * Invariants:
 * - I1 The source is read at its own pace, and only its latest state is kept.
 * - I2 The last state is yielded before the source's end or error.
 */
import type { CallOptions } from "../../../contract/keyspace.ts";
import type { CommitmentLayer } from "../../../contract/layer.ts";

/** Yields the latest state of `follow` each time that the reader is ready for one. */
export async function* latestOf<T>(
  layer: Pick<CommitmentLayer, "anySignal" | "clock">,
  call: CallOptions,
  follow: (call: CallOptions) => AsyncGenerator<T, void>,
): AsyncGenerator<T, void> {
  const left = new AbortController();
  const { signal, stop } = layer.anySignal([call.signal, left.signal]);
  const source: { unread: T[]; hasEnded: boolean } = { unread: [], hasEnded: false };
  let wake = (): void => {};
  const read = async (): Promise<void> => {
    for await (const state of follow({ ...call, signal })) {
      source.unread = [state];
      wake();
    }
  };
  const reading = read().finally(() => {
    source.hasEnded = true;
    stop();
    wake();
  });
  reading.catch(() => {});
  try {
    while (!source.hasEnded || source.unread.length > 0) {
      if (source.unread.length === 0) await new Promise<void>((resolve) => (wake = resolve));
      // A reader that has blocked the event loop must let the source catch up.
      await new Promise<void>((resolve) => layer.clock.soon(resolve));
      yield* source.unread.splice(0);
    }
    await reading;
  } finally {
    left.abort();
  }
}
