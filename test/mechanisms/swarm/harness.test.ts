/** Tests that the harness finds a broken promise, and shrinks its program. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VIRTUAL } from "./backends.ts";
import { runSeeds, type Swarm } from "./swarm.ts";

interface Adds {
  readonly options: { readonly max?: number };
  readonly steps: readonly { readonly add: number }[];
}

const neverTwo: Swarm<never, Adds> = {
  features: [],
  generate: (draw) => ({
    options: { max: 100 },
    steps: draw.steps([[undefined, 1, () => ({ add: 1 })]]),
  }),
  run: async (world, { options, steps }) => {
    const process = await world.start();
    const counter = process.q.counter("c", options);
    const handler = async (add: number): Promise<void> => {
      await process.sleep(1_000);
      const { value } = await counter.add(add);
      world.check("never-two", value !== 2, () => `the counter is ${value}`);
    };
    for (const { add } of steps)
      await world.wait(
        "add",
        handler(add).catch(() => {}),
      );
  },
};

test("a promise that breaks inside a handler is reported with the shortest program", async () => {
  await assert.rejects(runSeeds(neverTwo, VIRTUAL), {
    message: /^never-two: the counter is 2\n.*\n\{"options":\{\}\}\n(\{"add":1\}\n){2}The end/,
  });
});
