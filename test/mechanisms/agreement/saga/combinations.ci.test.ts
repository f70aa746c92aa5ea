/** Items and children together with listeners and releases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { define, steps } from "../../../../src/sdk/index.ts";
import { type Virtual, virtual } from "../../../../src/testing/index.ts";
import { upTo } from "../../../support/shorthands.ts";
import { rejects } from "./fixture.ts";

const [Parent, Child] = [define.saga("parent"), define.saga("child")];
const asChild = { saga: Child, input: () => 1 };
const quiet = { onError: () => {} };

/** Starts the run unless it exists. */
async function stateAfter({ q, clock }: Virtual, ms: number): Promise<string | undefined> {
  await q.saga(Parent).start(null, { id: "1" });
  await clock.advance(ms);
  return (await q.saga(Parent).get("1"))?.state;
}

test("[SAG-55] a listener learns that a failed step cannot undo a child", async () => {
  await using world = await virtual();
  const failed: string[] = [];
  world.q.saga(Child).work(steps(Child).pivot("pay", { run: () => 1 }));
  world.q.saga(Parent).work(steps(Parent).child("bill", asChild).step("last", { run: rejects }), {
    onError: (_error, { action, step }) => void failed.push(`${action} ${step}`),
  });
  assert.equal(await stateAfter(world, 500), "needs-attention");
  assert.deepEqual(failed.toSorted(), ["compensate bill", "run last"]);
});

test("[SAG-14] an older worker gets the later items whose compensation a new release lacks", async () => {
  await using world = await virtual();
  const all = { items: () => upTo(40), concurrency: 40, run: () => 1 };
  const older = steps(Parent).each("all", {
    ...all,
    compensate: () => world.clock.sleep(Math.max(0, 1_000 - world.clock.elapsedMs)),
  });
  world.q.saga(Parent).work(older.step("last", { run: rejects }), { ...quiet, concurrency: 4 });
  assert.equal(await stateAfter(world, 500), "compensating");
  (await world.another("newer")).q.saga(Parent).work(steps(Parent).each("all", all));
  assert.equal(await stateAfter(world, 40_000), "compensated");
});
