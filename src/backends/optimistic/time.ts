/** Keyspace time as a client reckons it: asked for now and then, carried forward by its own monotonic clock. */
import type { Keyspace } from "../../contract/keyspace.ts";
import type { StatusResponse } from "../../contract/requests.ts";
import type { Clock } from "../../base/ports/clock.ts";
import type { PumpOptions } from "./pump.ts";

const ASK_EVERY_MS = 10_000;

/** Keyspace time and token base of a backend that has them. Cost: 1 round trip every 10 s. */
export function keyspaceTime(
  keyspace: Keyspace,
  clock: Clock,
): Pick<PumpOptions, "now" | "tokenBase"> {
  let asked: { readonly at: number; readonly status: StatusResponse } | undefined;
  return {
    now: async () => {
      const at = clock.monotonicMs();
      if (asked === undefined || at - asked.at > ASK_EVERY_MS)
        asked = { at, status: await keyspace.call({ kind: "status" }) };
      return asked.status.time + (clock.monotonicMs() - asked.at);
    },
    tokenBase: () => asked?.status.tokenBase ?? 0,
  };
}
