/** Simulates members and followers while processes and servers are killed, paused and cut off. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { View } from "../../../../src/sdk/index.ts";
import { simulate, type World } from "../../../../src/testing/index.ts";
import { disturb } from "../../disturb.ts";
import { seeds } from "../../../support/effort.ts";

const NAMES = ["p", "q", "r"];

function scenario(world: World, byEpoch: Map<number, string>): void {
  const [wanted, finished] = [new Map<string, number>(), new Set<string>()];
  const note = (view: View): void => {
    const json = JSON.stringify(view);
    world.expect((byEpoch.get(view.epoch) ?? json) === json, `two views have epoch ${view.epoch}`);
    byEpoch.set(view.epoch, json);
  };
  let updates = 0;
  const want = (name: string): number => (wanted.set(name, ++updates), updates);
  for (const name of NAMES)
    world.process(name, async ({ q, calm }) => {
      await using me = await q.registry("r").join({ address: name, meta: want(name) });
      while (!calm.aborted) {
        await me.update({ meta: want(name) }).catch(() => {});
        await q
          .registry("r")
          .view()
          .then(note, () => {});
        await world.sleep(Math.random() * 4_000);
      }
      // The run fails unless both followers see the last update of every member.
      while (finished.size < 2) await world.sleep(500);
    });
  for (const name of ["f", "g"])
    world.process(name, async ({ q, calm }) => {
      let last: View | undefined;
      const isComplete = (): boolean =>
        calm.aborted &&
        last?.members.length === NAMES.length &&
        last.members.every(({ address, meta }) => wanted.get(address) === meta);
      const stop = new AbortController();
      const follow = async (): Promise<void> => {
        for await (const view of q.registry("r").views({ signal: stop.signal })) {
          world.expect(view.epoch > (last?.epoch ?? -1), "an epoch did not grow");
          note((last = view));
        }
      };
      const wait = async (): Promise<void> => {
        while (!isComplete()) await world.sleep(500);
        finished.add(name);
        stop.abort();
      };
      await Promise.all([follow(), wait()]);
    });
  disturb(world, [...NAMES, "f"]);
}

test("[REG-2] [REG-3] [REG-5] equal epochs mean equal views, and every update arrives, despite faults", async (t) => {
  const sum = { seeds: 0, views: 0 };
  for (const seed of seeds({ count: Infinity, ms: 1_500 })) {
    const byEpoch = new Map<number, string>();
    await simulate({ seed, faultsMs: 25_000, smallerRuns: 0 }, (world) => scenario(world, byEpoch));
    sum.seeds++;
    sum.views += byEpoch.size;
  }
  t.diagnostic(JSON.stringify(sum));
  assert.ok(sum.views > 0);
});
