/** Recipes for reservations, offers, lines and barriers. */
import { type Recipe, withQuorate } from "./recipe.ts";

type Name = "inventory" | "dispatch" | "waiting-room" | "latch" | "barrier" | "double-barrier";

export const SELECTION: Record<Name, Recipe> = {
  inventory: {
    use: "q.inventory",
    why: "A hold expires by itself, and only a hold that has not expired becomes a sale.",
    layer: "layered",
    bridge: "TTL",
    level: "layered",
    state: "records",
    failure:
      "A payment can arrive after its hold has expired. Then confirm refuses, and you must refund.",
    run: "ticketing",
    guide: "guide/sell-tickets.md",
    code: withQuorate(`
      const concert = q.inventory("advice-concert", { holdMs: 300_000 });
      await concert.stock(["A1", "A2"]);

      const ann = await concert.hold(["A1"], { for: "ann" });
      if (!ann.ok) throw new Error(ann.why);
      console.log((await concert.hold(["A1"], { for: "bob" })).ok); // false

      // Later, in any process, when the payment has arrived:
      console.log((await concert.confirm(ann.id, { key: "payment-17" })).ok); // true`),
  },
  dispatch: {
    use: "q.dispatch",
    why: "An offer reserves one candidate until a deadline. No job has two takers at a time, and no taker two jobs.",
    layer: "layered",
    bridge: "TTL",
    level: "layered",
    state: "records",
    failure:
      "Each candidate who is offline delays the job by respondMs. A job that is not completed or extended within holdMs, one hour by default, goes to the next candidate.",
    run: "rides",
    guide: "guide/dispatch.md",
    code: withQuorate(`
      const rides = q.dispatch("advice-rides");
      const search = rides.offer("ride-17", { to: ["ann", "bob"], respondMs: 60_000 });

      // In the process that serves Ann's phone:
      for await (const offer of rides.offersFor("ann")) {
        if (!(await offer.accept()).ok) continue;
        // Drive here.
        await offer.complete(); // this ends the job, and frees Ann for the next one
        break;
      }

      const ride = await search;
      console.log(ride.ok ? ride.taker : ride.why); // ann`),
  },
  "waiting-room": {
    use: "q.waitingRoom",
    why: "It admits visitors in arrival order, at a rate and up to a capacity.",
    layer: "commitment",
    level: "infrastructure",
    state: "records",
    failure:
      "A client that can invent visitor ids can fill the line. A place in the room reserves no seat.",
    run: "ticketing",
    guide: "guide/sell-tickets.md#add-a-waiting-room",
    code: withQuorate(`
      const room = q.waitingRoom("advice-concert", { admit: "200/min", inside: 1 });
      console.log((await room.enter("ann")).ok); // true

      const bob = await room.enter("bob"); // his browser repeats this call
      console.log(bob.ok ? "inside" : bob.position); // 1`),
  },
  latch: {
    use: "q.latch",
    why: "It opens for all waiters after the last countdown, and stays open.",
    layer: "commitment",
    level: "infrastructure",
    state: "records",
    failure:
      "A process that dies before it counts down keeps the latch closed. One that repeats its countdown opens it early.",
    run: "idempotent-producer",
    guide: "reference/primitives/latch.md",
    code: withQuorate(`
      const imported = q.latch("advice-imported", { count: 2 });
      await imported.countDown(); // in each importer
      await imported.countDown();
      console.log((await imported.wait({ waitMs: 60_000 })).ok); // true`),
  },
  barrier: {
    use: "q.barrier",
    why: "Nobody continues until all parties have arrived.",
    layer: "commitment",
    level: "infrastructure",
    state: "holds",
    failure: "A party that never arrives keeps the others waiting until waitMs.",
    run: "heartbeats",
    guide: "reference/primitives/barrier.md",
    code: withQuorate(`
      // Each party would be a process.
      const party = () => q.barrier("advice-load-test", { parties: 2 }).arrive({ waitMs: 60_000 });
      const arrivals = await Promise.all([party(), party()]);
      console.log(arrivals.every(({ ok }) => ok)); // true`),
  },
  "double-barrier": {
    use: "q.doubleBarrier",
    why: "Nobody begins until all have entered, and nobody goes on until all have left.",
    layer: "commitment",
    level: "infrastructure",
    state: "holds",
    failure: "A party that is paused past its session counts as gone, but may still resume.",
    run: "heartbeats",
    guide: "reference/primitives/double-barrier.md",
    code: withQuorate(`
      // Each party would be a process.
      async function party() {
        const entry = await q.doubleBarrier("advice-round", { parties: 2 }).enter({ waitMs: 60_000 });
        if (!entry.ok) throw new Error(entry.why);
        // Work here.
        return (await entry.leave()).ok;
      }
      console.log(await Promise.all([party(), party()])); // [ true, true ]`),
  },
};
