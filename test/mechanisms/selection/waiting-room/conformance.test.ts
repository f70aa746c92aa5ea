/**
 * Conformance tests for the waiting room. Tests that need exact timing are in
 * test/mechanisms/selection.
 */
import assert from "node:assert/strict";
import { until } from "../../../support/until.ts";
import { variants } from "../../../conformance/variants.ts";
import { onVariant } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("waiting room", variant, (test) => {
    test("[WAI-1] [WAI-2] concurrent visitors fill the room to capacity, and the rest are admitted in order", async ({
      a,
      b,
    }) => {
      const options = { admit: "1000/s", inside: 20 } as const;
      const [here, there] = [a.waitingRoom("crowd", options), b.waitingRoom("crowd", options)];
      const crowd = await Promise.all(
        Array.from({ length: 45 }, async (_, i) => {
          const place = await (i % 2 === 0 ? here : there).enter(`é/${i}`);
          return { id: `é/${i}`, position: place.ok ? 0 : place.position };
        }),
      );
      crowd.sort((x, y) => x.position - y.position);
      assert.deepEqual(
        crowd.map(({ position }) => position),
        crowd.map((_, i) => Math.max(0, i - 19)),
      );
      await Promise.all(crowd.slice(0, 20).map(({ id }) => there.leave(id)));
      const positionOf = async (id = ""): Promise<number> => {
        const place = await here.enter(id);
        return place.ok ? 0 : place.position;
      };
      await until(
        async () => (await positionOf(crowd[39]?.id)) === 0,
        () => "the next 20 are admitted",
      );
      const rest = await Promise.all(crowd.slice(20).map(({ id }) => positionOf(id)));
      assert.deepEqual(
        rest,
        rest.map((_, i) => Math.max(0, i - 19)),
      );
      const { admitted, waiting } = await there.explain();
      assert.deepEqual([admitted, waiting], [20, 5]);
    });

    test("[WAI-4] two concurrent requests from a new visitor take only one place", async ({
      a,
      b,
    }) => {
      const rooms = [a, b].map((q) => q.waitingRoom("tabs", { admit: "10/s", inside: 2 }));
      const [first, second] = await Promise.all(rooms.map((room) => room.enter("ann")));
      assert.deepEqual(first, second);
      assert.equal((await rooms[0]?.enter("bob"))?.ok, true);
    });

    test("[WAI-5] when an admitted visitor's time runs out, the next visitor is admitted", async ({
      a,
      b,
    }) => {
      const options = { admit: "1000/s", inside: 1, stayMs: 50 } as const;
      const ann = await a.waitingRoom("short", options).enter("ann");
      assert.ok(ann.ok);
      await until(
        async () => {
          const bob = await b.waitingRoom("short", options).enter("bob");
          assert.ok(!bob.ok || bob.expiresAt.getTime() - 50 >= ann.expiresAt.getTime());
          return bob.ok;
        },
        () => "bob is admitted",
      );
    });
  });
}
