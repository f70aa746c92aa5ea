/**
 * Estimates keyspace time in the client. Fetches the backend's time periodically and extrapolates
 * with the monotonic clock.
 */
import type { Keyspace } from "../../src/contract/keyspace.ts";
import type { StatusResponse } from "../../src/contract/requests.ts";
import type { Clock } from "../../src/base/ports/clock.ts";
import type { OptimisticOptions } from "../../src/backends/optimistic/optimistic.ts";

const REFRESH_MS = 10_000;

/**
 * Returns functions that read the current time and the fencing token offset from the backend's
 * status. Cost: 1 round trip every 10 s.
 */
export function keyspaceTime(
  keyspace: Keyspace,
  clock: Clock,
): Pick<OptimisticOptions, "now" | "tokenBase"> {
  let sample: { readonly at: number; readonly status: StatusResponse } | undefined;
  return {
    now: async () => {
      const at = clock.monotonicMs();
      // A store chooses its offset at its first write, so an offset of 0 is not final.
      if (sample === undefined || sample.status.tokenBase === 0 || at - sample.at > REFRESH_MS)
        sample = { at, status: await keyspace.call({ kind: "status" }) };
      return sample.status.time + (clock.monotonicMs() - sample.at);
    },
    tokenBase: () => sample?.status.tokenBase ?? 0,
  };
}
