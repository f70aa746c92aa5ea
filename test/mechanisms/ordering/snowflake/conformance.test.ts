/** Conformance tests for `q.snowflake`. */
import assert from "node:assert/strict";
import { variants } from "../../../conformance/variants.ts";
import { times } from "../../../support/shorthands.ts";
import { until } from "../../../support/until.ts";
import { onVariant } from "../../fixture.ts";

for (const variant of variants) {
  onVariant("snowflake", variant, (test) => {
    test("[FLAKE-1] [FLAKE-4] each connection leases its own machine id, until none is left", async ({
      open,
      a,
      b,
    }) => {
      const options = { machines: 2, ttlMs: 600_000 };
      const ids = await times(200, (at) => (at % 2 === 0 ? a : b).snowflake("two", options).next());
      assert.equal(new Set(ids).size, 200);
      const machineIds = ids.map((id) => a.snowflake("two").parse(id).machineId);
      assert.deepEqual(new Set(machineIds), new Set([0, 1]));
      const third = (await open.client("third")).snowflake("two", options);
      await assert.rejects(
        third.next(),
        /OVERLOADED \(definite\) snowflake two: all 2 machine ids/,
      );
      assert.equal((await third.explain()).holding, 2);
    });

    test("[FLAKE-2] the next lease of a machine id begins after the last one", async ({ a, b }) => {
      const first = await a.snowflake("reused", { machines: 1, ttlMs: 20 }).lease();
      assert.ok(first.ok);
      const second = await until(
        async () => {
          const result = await b.snowflake("reused", { machines: 1, ttlMs: 600_000 }).lease();
          return result.ok && result;
        },
        () => "the machine id is still leased",
      );
      assert.ok(second.startsAt >= first.expiresAt);
      const late = await a.snowflake("reused", { machines: 1 }).lease({ id: first.id });
      assert.equal(late.ok || late.reason, "full");
    });
  });
}
