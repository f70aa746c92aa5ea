/**
 * Ends a session that holds nothing, so that its heartbeat does not keep the user's PostgreSQL or
 * Redis awake. The next call that needs a session opens a new one.
 */
import { type Clock, idle, sleep } from "../base/ports/clock.ts";
import type { Keyspace } from "../contract/keyspace.ts";
import type { OwnedSession } from "../mechanisms/membership/session/session.ts";

const UNUSED_MS = 10_000;

/**
 * Watches `session` until it ends. `lastUsedAt` returns the monotonic time at which a call last
 * asked for the session, or the current time while the process holds or awaits something.
 */
export async function endWhenUnused(
  session: OwnedSession,
  keyspace: Keyspace,
  clock: Clock,
  lastUsedAt: () => number,
): Promise<void> {
  if (keyspace.status().endsUnusedSessions !== true) return;
  const isUnused = (): boolean => clock.monotonicMs() - lastUsedAt() >= UNUSED_MS;
  const request = { kind: "leaseTimeToLive", id: session.lease, keys: true } as const;
  for (;;) {
    await sleep(idle(clock), UNUSED_MS, session.signal);
    if (session.signal.aborted) return;
    if (!isUnused()) continue;
    const lease = await keyspace.call(request).catch(() => undefined);
    if (lease?.keys.length === 0 && isUnused()) return await session.end();
  }
}
