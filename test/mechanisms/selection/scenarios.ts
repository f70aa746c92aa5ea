/**
 * Programs that use a dispatch or a waiting room in the simulator. The checks read what riders,
 * drivers and visitors saw.
 */
import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import type { World } from "../../../src/testing/index.ts";

/**
 * Dispatches `count` rides to three candidates. The first is offline, the second always accepts,
 * and the third declines the first ride.
 */
export function rides(world: World, count: number): void {
  const names = Array.from({ length: count }, (_, i) => `ride ${i}`);
  const promised = new Map<string, string>();
  const driven = new Map<string, string>();
  const inCar = new Map<string, string>();
  let isOver = false;
  world.process("riders", async ({ q }) => {
    const dispatch = q.dispatch("rides");
    const requestRide = async (ride: string): Promise<void> => {
      for (; !promised.has(ride); await setTimeout(1_000)) {
        const result = await dispatch.offer(ride, {
          to: ["offline", "ann", "bob"],
          respondMs: 500,
        });
        // Yield first, so that a process that is killed as the reply arrives records nothing.
        await setTimeout(1);
        if (result.ok) promised.set(ride, result.taker);
      }
    };
    await Promise.all(names.map(requestRide));
    while ((await dispatch.explain()).taken > 0) await setTimeout(1_000);
    isOver = true;
  });
  for (const driver of ["ann", "bob"])
    world.process(driver, async ({ q }) => {
      const stop = new AbortController();
      setInterval(() => isOver && stop.abort(), 500);
      for await (const offer of q.dispatch("rides").offersFor(driver, { signal: stop.signal })) {
        if (driver === "bob" && offer.job === names[0]) await offer.decline();
        else if ((await offer.accept()).ok) {
          await setTimeout(1);
          assert.equal(driven.get(offer.job) ?? driver, driver, `${offer.job} has two drivers`);
          assert.equal(inCar.get(driver) ?? offer.job, offer.job, `${driver} has two rides`);
          driven.set(offer.job, driver);
          inCar.set(driver, offer.job);
          await setTimeout(700);
          inCar.delete(driver);
          assert.ok((await offer.complete()).ok, `${driver} lost ${offer.job}`);
        }
      }
    });
  world.check("each ride was driven by the driver that was promised", () => {
    assert.deepEqual(driven, promised);
    assert.deepEqual([driven.size, inCar.size], [count, 0]);
  });
}

/**
 * Runs two web servers with `count` visitors each, for a shop with a capacity of two. No place
 * expires during the run.
 */
export function shop(world: World, count: number): void {
  const inside = new Set<string>();
  const served = new Set<string>();
  const positions = new Map<string, number>();
  for (const server of ["web-1", "web-2"])
    world.process(server, async ({ q }) => {
      const room = q.waitingRoom("shop", {
        admit: "2/s",
        inside: 2,
        stayMs: 86_400_000,
        awayMs: 86_400_000,
      });
      const visit = async (visitor: string): Promise<void> => {
        while (!served.has(visitor)) {
          const place = await room.enter(visitor);
          const position = place.ok ? 0 : place.position;
          assert.ok(position <= (positions.get(visitor) ?? Infinity), `${visitor} fell back`);
          positions.set(visitor, position);
          if (place.ok) assert.ok(inside.add(visitor).size <= 2, "the shop is overfull");
          await setTimeout(place.ok ? 700 : place.retryAfterMs);
          if (inside.delete(visitor)) served.add(visitor);
        }
        await room.leave(visitor);
      };
      await Promise.all(Array.from({ length: count }, (_, i) => visit(`${server}/${i}`)));
    });
  world.check("everybody was served", () => served.size === 2 * count);
}
