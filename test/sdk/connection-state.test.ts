/** Tests what the handles of one connection share, also through different objects for a namespace. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fail } from "../../src/base/errors.ts";
import { virtual } from "../../src/testing/index.ts";

test("[LIM-14] handles share their local count in one namespace of one connection, and nowhere else", async () => {
  await using world = await virtual();
  const [first, second] = await Promise.all([world.another("first"), world.another("second")]);
  const allow = async ({ q }: typeof first, namespace: string): Promise<boolean> => {
    const limit = q.namespace(namespace).limit("l", { rate: "10/h", onOutage: "local-share" });
    return (await world.clock.runUntil(limit.allow("k"))).ok;
  };
  const down = fail("UNAVAILABLE", { object: "backend", what: "is down", remedy: "Wait." });
  for (const { q } of [first, second]) q.commitment.keyspace.run = () => Promise.reject(down);
  assert.deepEqual(
    [
      await allow(first, "a"),
      await allow(first, "a"),
      await allow(first, "b"),
      await allow(second, "a"),
    ],
    [true, false, true, true],
  );
});
