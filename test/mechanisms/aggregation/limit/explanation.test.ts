import assert from "node:assert/strict";
import { test } from "node:test";
import { limitDescriptor } from "../../../../src/mechanisms/aggregation/limit/descriptor.ts";
import { limitApi } from "../../../../src/mechanisms/aggregation/limit/methods.ts";
import { virtual } from "../../../../src/testing/index.ts";
import { take, times } from "../../../support/shorthands.ts";
import { lostReply, wrapped } from "../../../support/wrapped.ts";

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

test("[LIM-4] a reset with the wrong rate names the rates in use", async () => {
  await using world = await virtual();
  const options = { rate: "5/15min", algorithm: "sliding-log", onOutage: "closed" } as const;
  await world.q.limit("api", options).allow("ann");
  const at = { commitment: world.q.commitment, name: "api", options: {} };
  assert.deepEqual(await limitApi.methods["reset"]?.call(at, { key: "ann", rate: "5/min" }), {
    ok: false,
    reason: "not-found",
    why: "there is no key ann for the rate 5/min (token-bucket); rates in use: 5/15min (sliding-log)",
  });
});

test("[LIM-4] a reset returns not-found although the rates in use cannot be read", async () => {
  await using world = await virtual();
  const { commitment } = wrapped(world.q, (inner) => ({
    call: (request, options) =>
      request.kind === "range" ? Promise.reject(lostReply()) : inner.call(request, options),
  }));
  const at = { commitment, name: "api", options: {} };
  assert.deepEqual(await limitApi.methods["reset"]?.call(at, { key: "ann", rate: "5/min" }), {
    ok: false,
    reason: "not-found",
    why: "there is no key ann for the rate 5/min (token-bucket)",
  });
});

test("[HIS-66] the CLI shows a key with parts in the form that it accepts", async () => {
  await using world = await virtual();
  const api = world.q.limit("api", { rate: "1/h", onOutage: "closed" });
  for (const key of [["acme", "ann"], "acme/bob"]) await api.allow(key);
  const rows = limitDescriptor.tables?.((await api.explain()) as never)[0] ?? [];
  const shown = new Set(rows.map((row) => row["at the limit"]));
  assert.deepEqual(shown, new Set(['["acme","ann"]', "acme/bob"]));
});
