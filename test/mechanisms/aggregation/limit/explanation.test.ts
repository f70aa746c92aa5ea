import assert from "node:assert/strict";
import { test } from "node:test";
import { virtual } from "../../../../src/testing/index.ts";
import { take, times } from "../../../support/shorthands.ts";

test("[HIS-66] explain says that it has read only some keys, and list finds the others", async () => {
  await using world = await virtual();
  const api = world.q.limit("api", { rate: "2/h", onOutage: "closed" });
  await times(1_100, (at) => api.allow(`user-${at}`));
  await api.allow("zoe", { cost: 2 });
  const { summary, isComplete } = await api.explain();
  assert.equal(summary, "2/h, 1101 keys in use, 0 of the first 1000 at the limit");
  const limited = await take(api.list({ state: "limited" }));
  assert.deepEqual([isComplete, limited.map(({ key }) => key)], [false, [["zoe"]]]);
});

test("[HIS-66] a listed key resets the long key that it stands for", async () => {
  await using world = await virtual();
  const api = world.q.limit("api", { rate: "1/h", onOutage: "closed" });
  await times(3, (at) => api.allow("a".repeat(at) + "/%".repeat(200)));
  for (const { key } of await take(api.list())) await api.reset(key);
  assert.deepEqual((await api.explain()).limited, []);
});
