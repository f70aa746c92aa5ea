/**
 * Notices that Quorate gets no connection, because transactions have filled a pooler that it shares.
 * A call that waits inside one of them would then keep the pool full until it times out.
 *
 * Invariants:
 * - I1 Only reads count. A write can be slow for other reasons, such as a change of executor.
 * - I2 Silence is counted in ticks, so a blocked event loop does not look like a full pool.
 */
import type { Bytes } from "../../../base/bytes.ts";
import { type Clock, sleep } from "../../../base/ports/clock.ts";
import type { Keyspace } from "../../../contract/keyspace.ts";
import { PENDING } from "./staged.ts";

const TICK_MS = 250;
const TICKS_MAX = 8;

/** Resolves when no read has succeeded for 2 s, or when `signal` aborts. */
export async function untilStarved(
  keyspace: Pick<Keyspace, "call">,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  let silentTicks = 0;
  for (;;) {
    await sleep(clock, TICK_MS, signal);
    if (signal.aborted || ++silentTicks > TICKS_MAX) return;
    keyspace.call({ kind: "range", key: PENDING as Bytes }, { signal }).then(
      () => (silentTicks = 0),
      () => {},
    );
  }
}
