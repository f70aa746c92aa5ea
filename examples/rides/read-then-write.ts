/**
 * The hand-written dispatch that `--unsafe` uses. It makes the right checks, but another request
 * can run between a check and the write that follows.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Kv, DispatchHandle, Offer, TakerOptions, TakerResult } from "quorate";

/** The part of the dispatch API that the service uses. */
export interface Rides extends Pick<DispatchHandle, "offer" | "decline" | "complete"> {
  accept(ride: string, driver: string, options: TakerOptions): Promise<TakerResult>;
  offersFor(
    driver: string,
    options: { readonly signal: AbortSignal },
  ): AsyncIterable<Pick<Offer, "job" | "id" | "accepted">>;
}

const POLL_MS = 25;

export function readThenWrite(kv: Kv): Rides {
  const rideOf = async (driver: string): Promise<string | undefined> =>
    (await kv.get(`driver/${driver}`))?.value;
  const driverOf = async (ride: string): Promise<string | undefined> =>
    (await kv.get(`ride/${ride}`))?.value;
  const free: Rides["decline"] = async (ride, driver) => {
    if ((await rideOf(driver)) === ride) await kv.delete(`driver/${driver}`);
    return { ok: true, duplicate: false };
  };
  return {
    async offer(ride, { to, respondMs }) {
      for (const driver of to) {
        if ((await driverOf(ride)) !== undefined) break;
        if ((await rideOf(driver)) !== undefined) continue;
        await kv.put(`driver/${driver}`, ride);
        for (const deadline = Date.now() + respondMs; Date.now() < deadline; await sleep(POLL_MS))
          if ((await driverOf(ride)) !== undefined || (await rideOf(driver)) !== ride) break;
        if ((await driverOf(ride)) !== driver) await free(ride, driver);
      }
      const taker = await driverOf(ride);
      return taker === undefined
        ? { ok: false, reason: "nobody", why: "nobody accepted" }
        : { ok: true, duplicate: false, taker };
    },
    async *offersFor(driver, { signal }) {
      for (; !signal.aborted; await sleep(POLL_MS)) {
        const job = await rideOf(driver);
        if (job !== undefined) yield { job, id: job, accepted: (await driverOf(job)) === driver };
      }
    },
    async accept(ride, driver) {
      if ((await rideOf(driver)) !== ride || ((await driverOf(ride)) ?? driver) !== driver)
        return { ok: false, reason: "expired", why: "too late" };
      await kv.put(`ride/${ride}`, driver);
      return { ok: true, duplicate: false };
    },
    decline: free,
    complete: free,
  };
}
